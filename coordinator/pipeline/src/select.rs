//! Selects steps of a run by a name that somebody typed.

use super::normalize::{comparable, find_name};

/// Says for each name whether `typed` selects it. A step with exactly this name is preferred. Otherwise, the name of a
/// matrix step selects all its instances. If `typed` has `*` (any text) or `?` (any character), it selects all names
/// that match. Brackets have no special meaning, because they are part of instances' names.
pub fn select_names<'a>(typed: &str, names: impl Iterator<Item = &'a str> + Clone) -> Vec<bool> {
    if let Some(found) = find_name(typed, names.clone()) {
        return names.map(|name| name == found).collect();
    }
    let typed = &*comparable(typed);
    if !typed.contains(['*', '?']) {
        let is_instance = |name: &str| comparable(name).strip_prefix(typed).is_some_and(|rest| rest.starts_with('['));
        return names.map(is_instance).collect();
    }
    let pattern: Vec<char> = typed.chars().collect();
    names.map(|name| matches(&pattern, &comparable(name).chars().collect::<Vec<_>>())).collect()
}

/// Whether a name matches a wildcard pattern. The search backtracks only to the last `*`, so the time is at most the
/// product of both lengths.
fn matches(pattern: &[char], name: &[char]) -> bool {
    let mut p = 0;
    let mut n = 0;
    let mut star = None;
    while n < name.len() {
        match pattern.get(p) {
            Some('*') => {
                star = Some((p, n));
                p += 1;
            }
            Some(c) if *c == '?' || *c == name[n] => {
                p += 1;
                n += 1;
            }
            _ => {
                let Some((at, taken)) = star else { return false };
                star = Some((at, taken + 1));
                p = at + 1;
                n = taken + 1;
            }
        }
    }
    pattern[p..].iter().all(|c| *c == '*')
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 5] = ["build", "test[cc=gcc,o=1]", "test[cc=gcc,o=2]", "test[cc=clang,o=1]", "tester"];

    fn selected(typed: &str) -> Vec<&'static str> {
        let selected = select_names(typed, NAMES.into_iter());
        NAMES.into_iter().zip(selected).filter_map(|(name, selected)| selected.then_some(name)).collect()
    }

    #[test]
    fn a_name_selects_a_step_its_instances_or_what_matches() {
        assert_eq!(selected("build"), ["build"]);
        assert_eq!(selected("test"), NAMES[1..4]);
        assert_eq!(selected("test[cc=gcc,o=2]"), [NAMES[2]]);
        assert_eq!(selected("test[cc=gcc,*"), NAMES[1..3]);
        assert_eq!(selected("*o=1]"), [NAMES[1], NAMES[3]]);
        assert_eq!(selected("?est*"), NAMES[1..]);
        assert_eq!(selected("*"), NAMES);
        assert_eq!(selected("te?"), [""; 0]);
        assert_eq!(selected("tes"), [""; 0]);
        assert_eq!(selected(""), [""; 0]);
    }

    #[test]
    fn a_name_in_any_language_is_found_in_any_spelling() {
        const NAMES: [&str; 3] = ["Übersetzen", "Run unit tests[os=Fenêtre]", "Run unit tests[os=linux]"];
        for (typed, expected) in [
            ("U\u{308}bersetzen", [true, false, false]),
            ("?bersetzen", [true, false, false]),
            ("Run  unit tests", [false, true, true]),
            ("Run unit tests[os=Fene\u{302}tre]", [false, true, false]),
            ("*Fene\u{302}*", [false, true, false]),
        ] {
            assert_eq!(select_names(typed, NAMES.into_iter()), expected, "{typed}");
        }
    }
}
