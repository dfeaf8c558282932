//! Chooses the version of Python 3 for a project.

use serde_json::Value;

use super::super::{Project, version_numbers};
use crate::failure::Failure;

/// Minor versions in order of preference. Most packages have wheels for the first.
const PREFERRED_MINORS: [u32; 9] = [13, 12, 11, 10, 9, 8, 7, 14, 15];

/// Returns the release that `pyproject.toml` insists on, or the minor version that `.python-version` names, or else one
/// that `pyproject.toml` allows.
pub(super) fn choose(project: &Project, pyproject: &Value) -> Result<String, Failure> {
    let of_poetry = pyproject["tool"]["poetry"]["dependencies"]["python"].as_str();
    let range = pyproject["project"]["requires-python"].as_str().or(of_poetry).unwrap_or_default();
    if let [3, minor, patch] = version_numbers(range)[..]
        && range.trim_start_matches(['=', ' ']).trim_end() == format!("3.{minor}.{patch}")
    {
        return Ok(format!("3.{minor}.{patch}"));
    }
    let named = project.lines(".python-version")?.iter().find_map(|line| minor_in(line));
    let allowed = PREFERRED_MINORS.into_iter().find(|minor| allows(range, *minor));
    Ok(format!("3.{}", named.or(allowed).or_else(|| minor_in(range)).unwrap_or(PREFERRED_MINORS[0])))
}

fn minor_in(text: &str) -> Option<u32> {
    match version_numbers(text)[..] {
        [3, minor, ..] => Some(minor),
        _ => None,
    }
}

/// Whether a range in the syntax of PEP 440 or of Poetry allows the newest release of a minor version.
fn allows(range: &str, minor: u32) -> bool {
    // Poetry also separates clauses with a space.
    let range = range.replace(" <", ",<").replace(" >", ",>").replace(" !", ",!");
    range.split("||").any(|clauses| clauses.split(',').all(|clause| clause_allows(clause, minor)))
}

fn clause_allows(clause: &str, minor: u32) -> bool {
    let numbers = version_numbers(clause);
    // A clause such as `<4` or `>=2.7` holds for every Python 3.
    let [3, bound, ..] = numbers[..] else { return true };
    let has_patch = numbers.len() > 2;
    match clause.split('3').next().unwrap_or_default().trim() {
        "<" | "<=" => minor < bound,
        ">" | ">=" | "^" => minor >= bound,
        "~=" if !has_patch => minor >= bound,
        "!=" => has_patch || minor != bound,
        _ => minor == bound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preferred_version_within_a_range_is_chosen() {
        for (range, expected) in [
            ("", 13),
            (">=3.9", 13),
            (">=3.14", 14),
            ("<3.13, >= 3.9", 12),
            (">=2.7,!=3.13.*,<4", 12),
            ("~=3.10", 13),
            ("~=3.10.2", 10),
            ("==3.11.*", 11),
            ("^3.9", 13),
            (">=3.9 <3.12", 11),
            ("~3.9 || ~3.10", 10),
        ] {
            assert_eq!(PREFERRED_MINORS.into_iter().find(|minor| allows(range, *minor)), Some(expected), "{range}");
        }
    }
}
