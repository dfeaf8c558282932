//! Gives the bracket expressions of an ignore file the meaning that they have in Git. The `ignore` crate knows no named
//! classes, as in `[[:digit:]]`, and lets `[!a]` match a `/`.

/// The members of each class, except `/`.
const CLASSES: [(&str, &str); 12] = [
    ("[:alnum:]", "0-9A-Za-z"),
    ("[:alpha:]", "A-Za-z"),
    ("[:blank:]", "\t "),
    ("[:cntrl:]", "\x01-\x1f\x7f"),
    ("[:digit:]", "0-9"),
    ("[:graph:]", "0-~!-."),
    ("[:lower:]", "a-z"),
    ("[:print:]", "0-~ -."),
    ("[:punct:]", ":-@!-.[-`{-~"),
    ("[:space:]", "\t\n\r "),
    ("[:upper:]", "A-Z"),
    ("[:xdigit:]", "0-9A-Fa-f"),
];

/// Returns the line in the form that the `ignore` crate needs.
pub(super) fn rewritten(line: &str) -> String {
    let mut new = String::new();
    let mut rest = line;
    while let Some(next) = rest.chars().next() {
        if let Some((expression, after)) = rest.strip_prefix('[').and_then(bracket_expression) {
            new.push_str(&expression);
            rest = after;
        } else {
            let length = rest.chars().take(if next == '\\' { 2 } else { 1 }).map(char::len_utf8).sum();
            new.push_str(&rest[..length]);
            rest = &rest[length..];
        }
    }
    // A `/` in brackets would tie the pattern to the directory of the ignore file.
    let is_anchored = |line: &str| line.trim_end().trim_end_matches('/').contains('/');
    if is_anchored(&new) && !is_anchored(line) && !line.starts_with('#') {
        new.insert_str(usize::from(line.starts_with('!')), "**/");
    }
    new
}

/// Reads what follows a `[`. Returns the rewritten expression and the text after it, or `None` if it has no end.
fn bracket_expression(text: &str) -> Option<(String, &str)> {
    let negated = text.strip_prefix(['!', '^']);
    let mut rest = negated.unwrap_or(text);
    let mut members = String::new();
    while members.is_empty() || !rest.starts_with(']') {
        if let Some((name, class)) = CLASSES.iter().find(|(name, _)| rest.starts_with(name)) {
            members.push_str(class);
            rest = &rest[name.len()..];
        } else {
            let member = rest.chars().next()?;
            members.push(member);
            rest = &rest[member.len_utf8()..];
        }
    }
    if negated.is_some() {
        // A final `-` must stay final, where it is no range.
        members.insert(members.strip_suffix('-').unwrap_or(&members).len(), '/');
        members.insert(0, '!');
    }
    Some((format!("[{members}]"), &rest[1..]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::CLASSES;
    use crate::sources::test_project::{Project, leaves};

    fn assert_hides_what_git_hides(project: &Project, rules: &str) {
        std::fs::write(project.path().join(".longshoreignore"), rules).unwrap();
        let listed = project.shell("git ls-files -z --others --exclude-from .longshoreignore");
        let mut packed = leaves(&project.pack("sources: [{path: ., target: /src}]").unwrap().1);
        packed.retain(|name| !project.path().join(name).is_dir());
        assert_eq!(packed, listed.split_terminator('\0').map(str::to_owned).collect(), "{rules}");
    }

    #[test]
    fn each_named_class_has_the_members_that_it_has_in_git() {
        let project = Project::after("git init -q; put x/y");
        for member in ('\x01'..='\x7f').filter(|member| *member != '/') {
            std::fs::write(project.path().join(format!("x{member}y")), "").unwrap();
        }
        for (name, _) in CLASSES {
            assert_hides_what_git_hides(&project, &format!("x[{name}]y"));
            assert_hides_what_git_hides(&project, &format!("x[!{name}]y"));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn brackets_hide_what_they_hide_in_git(
            rules in prop::collection::vec(r"!?/?(a|\*)\[[!^]?\]?(\[:digit:\]|a-c|x)-?\](b|\*)?/?", 1..4),
        ) {
            let project = Project::after("git init -q; put a/b a1b a-b a]b axb aab/c sub/a/b sub/a1b sub/ax/b sub/a.b");
            assert_hides_what_git_hides(&project, &rules.join("\n"));
        }
    }
}
