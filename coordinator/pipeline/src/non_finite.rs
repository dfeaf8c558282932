//! `NaN`, `Infinity` and `-Infinity` in rows. Python writes and reads them, but they are not JSON.
//!
//! A stored row must be valid JSON, so each of these numbers is stored as a string. The string's first character is
//! escaped, to distinguish it from a real string. A JSON parser then sees the number's original spelling as a string,
//! which is how templates see all numbers. The row's command gets the unquoted word again.

use std::borrow::Cow;

/// A number that JSON cannot express.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NonFinite {
    /// The number as Python writes it.
    pub word: &'static str,
    /// The JSON string that represents the number in a stored row. INVARIANT: the data file reader never encodes a real
    /// string like this.
    pub stored: &'static str,
}

impl NonFinite {
    /// `NaN`, `Infinity` and `-Infinity`.
    pub const ALL: [Self; 3] = [
        Self { word: "NaN", stored: r#""\u004eaN""# },
        Self { word: "Infinity", stored: r#""\u0049nfinity""# },
        Self { word: "-Infinity", stored: r#""\u002dInfinity""# },
    ];

    /// Replaces the strings that represent `NaN`, `Infinity` and `-Infinity` in a stored object or list with the
    /// unquoted words. Borrows `json` if there is nothing to replace.
    pub fn restore(json: &str) -> Cow<'_, str> {
        let mut restored = String::new();
        let mut copied = 0;
        for (at, _) in json.match_indices(r#""\u00"#) {
            // Replace only where a JSON value begins. A quote inside a string cannot pass this check, because it is
            // preceded by a backslash.
            let begins_value = json[..at].ends_with([':', ',', '[']);
            if begins_value && let Some(number) = Self::ALL.iter().find(|it| json[at..].starts_with(it.stored)) {
                restored.extend([&json[copied..at], number.word]);
                copied = at + number.stored.len();
            }
        }
        if copied == 0 { Cow::Borrowed(json) } else { Cow::Owned(restored + &json[copied..]) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_number_is_its_word_for_a_parser_and_bare_for_a_command() {
        for NonFinite { word, stored } in NonFinite::ALL {
            assert_eq!(serde_json::from_str::<String>(stored).unwrap(), word);
            assert_eq!(NonFinite::restore(&format!("[{stored},\"{word}\"]")), format!("[{word},\"{word}\"]"));
            let within_text = format!("[\"x\\{stored}]");
            assert_eq!(NonFinite::restore(&within_text), within_text);
        }
    }
}
