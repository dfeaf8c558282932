//! The tokens that a coordinator accepts, and the weights of their tenants.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use longshore_coordinator::Tokens;
use longshore_coordinator::core::WEIGHT_MAX;

use crate::failure::Failure;

/// By tenant. One that is not listed has weight 1.
type Weights = BTreeMap<String, u32>;

/// The tokens of `--token` and `--tokens`.
pub(super) fn read(token: Option<&str>, file: Option<&Path>) -> Result<(Tokens, Weights), Failure> {
    let mut weights = Weights::new();
    let mut all = Vec::new();
    if let Some(file) = file {
        let text = fs::read_to_string(file)
            .map_err(|error| Failure::input(format!("the tokens in {} cannot be read: {error}", file.display())))?;
        all.extend(parse(file, &text, &mut weights)?);
    }
    Ok((Tokens::new(all).with_admin(token.unwrap_or_default()), weights))
}

/// Reads lines of the form `TOKEN TENANT [weight=N]`. Skips empty lines and those that begin with `#`. No error repeats
/// a line: it is a secret (promise 8).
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
            return Err(wrong(&format!("tenant {tenant} has another weight above")));
        }
    }
    Ok(tokens)
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("ok red weight=2\ns3cret red weight=3\n", "another weight"),
        ] {
            let (message, _) = parse(file, bad, &mut BTreeMap::new()).unwrap_err().into_text_and_hint();
            assert!(message.contains("line 2") && message.contains(says), "{message}");
            assert!(!message.contains("s3cret"), "{message}");
        }
    }
}
