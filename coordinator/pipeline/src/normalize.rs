//! Normalizes names, so that each has one spelling. Names may be in any language, and the same name can be typed in
//! several ways: `é` as one character or as two, or with an extra space.

use std::borrow::Cow;

use unicode_normalization::UnicodeNormalization;
use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

/// The name as it is stored and shown: composed characters (Unicode NFC), one space between words, none around them.
pub fn normalized(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Cow::Borrowed(name);
    }
    let composed: String = name.nfc().collect();
    Cow::Owned(composed.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Finds the name that a user typed: an exact match, or else the first name that looks the same.
pub fn find_name<'a>(typed: &str, mut names: impl Iterator<Item = &'a str> + Clone) -> Option<&'a str> {
    let exact = names.clone().find(|name| *name == typed);
    exact.or_else(|| {
        let typed = comparable(typed);
        names.find(|name| comparable(name) == typed)
    })
}

/// A comparison key that is equal for names that look the same.
pub(super) fn comparable(name: &str) -> Cow<'_, str> {
    match normalized(name) {
        Cow::Owned(name) if name.contains(is_joiner) => Cow::Owned(name.replace(is_joiner, "")),
        name => name,
    }
}

/// Whether a character is invisible, or changes the direction of the text around it.
pub(super) fn is_invisible(c: char) -> bool {
    let category = matches!(
        c.general_category(),
        GeneralCategory::Control
            | GeneralCategory::Format
            | GeneralCategory::PrivateUse
            | GeneralCategory::LineSeparator
            | GeneralCategory::ParagraphSeparator
    );
    let blank_letter = matches!(c, '\u{34f}' | '\u{115f}' | '\u{1160}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}');
    (category || blank_letter) && !is_joiner(c)
}

/// Whether a character is a joiner or a variation selector. Persian, Indian languages and emoji need joiners. The
/// selectors choose whether a symbol is shown as text or as a picture.
fn is_joiner(c: char) -> bool {
    matches!(c, '\u{200c}' | '\u{200d}' | '\u{fe0e}' | '\u{fe0f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_spelling() {
        for (typed, name) in [
            ("build", "build"),
            ("Run unit tests", "Run unit tests"),
            (" Run\u{a0}unit \t tests\n", "Run unit tests"),
            ("Cafe\u{301}", "Café"),
            ("\u{1112}\u{1161}\u{11ab}", "한"),
            ("", ""),
            ("\u{3000}", ""),
        ] {
            assert_eq!(normalized(typed), name, "{typed:?}");
            assert_eq!(normalized(name), name);
        }
    }

    #[test]
    fn the_exact_name_comes_before_one_that_reads_the_same() {
        let names = ["Cafe\u{301}", "Café", "✔\u{fe0f} Lint", "a  b"];
        let find = |typed| find_name(typed, names.into_iter());
        assert_eq!(find("Café"), Some("Café"));
        assert_eq!(find(" Café"), Some("Cafe\u{301}"));
        assert_eq!(find("✔ Lint"), Some("✔\u{fe0f} Lint"));
        assert_eq!(find("a b"), Some("a  b"));
        assert_eq!(find("lint"), None);
    }

    #[test]
    fn letters_are_visible_and_control_characters_are_not() {
        for name in ["a\u{202e}b", "a\u{200b}b", "a\u{ad}b", "a\u{7}b", "\u{2066}a", "a\u{3164}", "a\u{feff}"] {
            assert!(name.contains(is_invisible), "{name:?}");
        }
        for name in ["Тесты", "می\u{200c}خواهم", "क्\u{200d}ष", "👩\u{200d}🔬 ✔\u{fe0f}", "x\u{302}", "テスト 1"]
        {
            assert!(!name.contains(is_invisible), "{name:?}");
        }
    }
}
