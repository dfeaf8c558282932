//! `longshore login [URL]` and `longshore logout`: save the fleet that other commands use, show it, or forget it.

use longshore_client::ClientError;
use reqwest::StatusCode;
use serde_json::json;

use crate::cli::{LoginArgs, Output};
use crate::failure::Failure;
use crate::render::{json, screen};
use crate::runs;
use crate::secrets::input;
use crate::state_dir::Login;

pub(super) async fn login(args: LoginArgs, output: Output) -> Result<u8, Failure> {
    let Some(url) = args.url else {
        let not_logged_in = || Failure::input("you are not logged in").hint("`longshore login URL` saves a fleet");
        let Login { coordinator, .. } = Login::load()?.ok_or_else(not_logged_in)?;
        return report(Some(&coordinator), &format!("logged in to {coordinator}"), output);
    };
    let mut login = Login { coordinator: url.trim_end_matches('/').to_owned(), token: None };
    // Refuse a wrong address before the user types a token.
    runs::connect(&login)?;
    login.token = match args.token.filter(|token| !token.is_empty()) {
        Some(token) => Some(token),
        None => input::optional_line(&format!("the token for {}", login.coordinator))?,
    };
    match runs::connect(&login)?.runs(&[("limit", "1".to_owned())]).await {
        // A token that may not read runs is valid all the same.
        Ok(_) | Err(ClientError::Refused { status: StatusCode::FORBIDDEN, .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let path = login.save()?;
    if std::env::var("LONGSHORE_COORDINATOR").is_ok_and(|other| !other.is_empty() && !login.is_for(&other)) {
        screen::note("longshore: LONGSHORE_COORDINATOR names another fleet, which commands use until you unset it");
    }
    report(
        Some(&login.coordinator),
        &format!("logged in to {}; saved in {}", login.coordinator, path.display()),
        output,
    )
}

pub(super) fn logout(output: Output) -> Result<u8, Failure> {
    let text = if Login::remove()? { "logged out; the token itself stays valid" } else { "you were not logged in" };
    report(None, text, output)
}

fn report(coordinator: Option<&str>, text: &str, output: Output) -> Result<u8, Failure> {
    match output {
        Output::Json => json::print("login", &json!({ "coordinator": coordinator }))?,
        Output::Text => screen::print(format!("{text}\n").as_bytes())?,
    }
    Ok(0)
}
