//! The tokens that a coordinator accepts, and the weights of their tenants.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use longshore_core::WEIGHT_MAX;
use longshore_documents::accounts::Tokens;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode_lines};

use crate::failure::Failure;

/// The weight of each tenant. A tenant that is not listed has weight 1.
type Weights = BTreeMap<String, u32>;

/// The tokens of `--token` and `--tokens`.
pub(super) fn read(token: Option<&str>, file: Option<&Path>) -> Result<(Tokens, Weights), Failure> {
    let mut weights = Weights::new();
    let admin = token.unwrap_or_default();
    let Some(file) = file else { return Ok((Tokens::default().with_admin(admin), weights)) };
    let unreadable = |why: String| Failure::input(format!("the tokens in {} cannot be read: {why}", file.display()));
    let bytes = fs::read(file).map_err(|error| unreadable(error.to_string()))?;
    // Hide the decoder's message, because it quotes a byte of this secret file.
    let text = decode_lines(bytes).map_err(|_| unreadable("it is not UTF-8 text".to_owned()).hint(SAVE_AS_UTF8))?;
    let tokens = Tokens::new(parse(file, &text, &mut weights)?).with_admin(admin);
    if tokens.is_empty() {
        return Err(Failure::input(format!("{} has no token, so everybody could use the coordinator", file.display()))
            .hint("add a line TOKEN TENANT, or give --token"));
    }
    Ok((tokens, weights))
}

/// Reads lines of the form `TOKEN TENANT [weight=N]`. Skips empty lines and those that begin with `#`. Errors never
/// quote a line, because it holds a secret (promise 8).
fn parse(file: &Path, text: &str, weights: &mut Weights) -> Result<Vec<(String, String)>, Failure> {
    let mut tokens = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let wrong = |what: &str| Failure::input(format!("line {} of {}: {what}", index + 1, file.display()));
        let words: Vec<&str> = line.split_whitespace().collect();
        let (token, tenant, weight) = match words[..] {
            [] => continue,
            [first, ..] if first.starts_with('#') => continue,
            [token, tenant] => (token, tenant, None),
            [token, tenant, weight] => (token, tenant, Some(weight)),
            _ => return Err(wrong("write TOKEN TENANT [weight=N]")),
        };
        tokens.push((token.to_owned(), tenant.to_owned()));
        let Some(weight) = weight else { continue };
        let number = weight.strip_prefix("weight=").and_then(|number| number.parse().ok());
        let Some(number) = number.filter(|number| (1..=WEIGHT_MAX).contains(number)) else {
            return Err(wrong(&format!("write the tenant's weight as weight=N, N from 1 to {WEIGHT_MAX}")));
        };
        if weights.insert(tenant.to_owned(), number).is_some_and(|before| before != number) {
            return Err(wrong(&format!("tenant {tenant} has a different weight in an earlier line")));
        }
    }
    Ok(tokens)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_file(bytes: &[u8], token: Option<&str>) -> Result<Tokens, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        read(token, Some(file.path())).map(|(tokens, _)| tokens).map_err(|failure| failure.into_text_and_hint().0)
    }

    #[test]
    fn a_file_has_its_tokens_however_it_was_saved() {
        let text = "first red\n# more\nsecond blue\n";
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.replace('\n', "\r").as_bytes(), marked.as_bytes(), &utf16] {
            let tokens = of_file(bytes, None).unwrap();
            assert_eq!(["first", "second"].map(|token| &*tokens.grant(token).unwrap().tenant), ["red", "blue"]);
        }
    }

    #[test]
    fn a_file_that_leaves_no_token_is_refused() {
        for text in ["", "\u{feff}", "# none yet\n\n"] {
            for token in [None, Some("")] {
                assert!(of_file(text.as_bytes(), token).unwrap_err().contains("has no token"), "{text:?}");
            }
            assert!(!of_file(text.as_bytes(), Some("admin")).unwrap().is_empty());
        }
    }

    #[test]
    fn an_error_does_not_show_the_line_with_its_token() {
        let file = Path::new("tokens");
        let mut weights = BTreeMap::new();
        let text = "# ours\n\ns3cret red\n  t0ken   blue weight=3 \nan0ther blue\n";
        let read = parse(file, text, &mut weights).unwrap();
        let pair = |token: &str, tenant: &str| (token.to_owned(), tenant.to_owned());
        assert_eq!(read, [pair("s3cret", "red"), pair("t0ken", "blue"), pair("an0ther", "blue")]);
        assert_eq!(weights, BTreeMap::from([("blue".to_owned(), 3)]));
        for (bad, says) in [
            ("ok red\ns3cret\n", "TOKEN TENANT [weight=N]"),
            ("ok red\ns3cret red 3\n", "weight=N"),
            ("ok red\ns3cret red weight=0\n", "from 1 to 1000"),
            ("ok red weight=2\ns3cret red weight=3\n", "a different weight"),
        ] {
            let (message, _) = parse(file, bad, &mut BTreeMap::new()).unwrap_err().into_text_and_hint();
            assert!(message.contains("line 2") && message.contains(says), "{message}");
            assert!(!message.contains("s3cret"), "{message}");
        }
    }
}
