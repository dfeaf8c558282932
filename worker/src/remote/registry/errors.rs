//! Reads why a registry has refused a request. The status alone does not tell an immutable tag from a wrong manifest.

use longshore_engine::layers::Login;
use longshore_supervisor::mask::Masker;
use reqwest::Response;
use reqwest::header::HeaderValue;
use serde::Deserialize;

use crate::remote::{RemoteError, collect, http};

/// How much of a registry's explanation is shown.
const EXPLANATION_CHARS_MAX: usize = 1000;

/// The body of an error, as the OCI distribution specification defines it.
#[derive(Deserialize)]
struct Errors {
    errors: Vec<Error>,
}

#[derive(Deserialize)]
struct Error {
    code: String,
    message: Option<String>,
}

/// Like [`http::check`], but adds the registry's own words. They may quote the request, so the login and the
/// header `Authorization` are masked.
pub(super) async fn check(
    answer: Response,
    login: Option<&Login>,
    authorization: Option<HeaderValue>,
) -> Result<Response, RemoteError> {
    if answer.status().is_success() {
        return Ok(answer);
    }
    let of_login = login.map(|(Login::Password(_, secret) | Login::Token(secret))| secret.as_str());
    let of_header = authorization.as_ref().and_then(|value| Some(value.to_str().ok()?.split_once(' ')?.1));
    let credentials: Vec<_> = of_login.into_iter().chain(of_header).filter(|text| !text.is_empty()).collect();
    let mut error = http::failure(&answer);
    if let Some(text) = collect(http::body(answer)).await.ok().and_then(|body| explanation(&body, &credentials)) {
        error.reason_mut().extend([": ", &text]);
    }
    Err(error)
}

fn explanation(body: &[u8], credentials: &[&str]) -> Option<String> {
    let Errors { errors } = serde_json::from_slice(body).ok()?;
    let describe = |Error { code, message }| message.map_or_else(|| code.clone(), |text| format!("{text} ({code})"));
    let text = errors.into_iter().map(describe).collect::<Vec<_>>().join("; ");
    let mut masker = Masker::new(credentials.iter().copied());
    let masked = [masker.push(text.as_bytes()), masker.finish()].concat();
    let line = String::from_utf8_lossy(&masked).replace(char::is_control, " ");
    (!line.is_empty()).then(|| line.chars().take(EXPLANATION_CHARS_MAX).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_registrys_own_errors_are_shown_without_credentials() {
        let explain = |body: &str| explanation(body.as_bytes(), &["open-sesame"]);
        let body =
            r#"{"errors": [{"code": "DENIED", "message": "open-sesame\nis wrong", "detail": 1}, {"code": "X"}]}"#;
        assert_eq!(explain(body).unwrap(), "*** is wrong (DENIED); X");
        for other in ["", "<html>open-sesame</html>", r#"{"errors": []}"#] {
            assert_eq!(explain(other), None);
        }
    }
}
