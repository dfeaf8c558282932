use std::collections::BTreeMap;

use super::*;
use crate::fixtures::recipe;

#[test]
fn only_variables_are_expanded() {
    let word = expanding("$A ${A}b ${B:-\"${A}\"} $$ $1 `id` $(id) \"q\" 'r' \\n");
    let printed = std::process::Command::new("sh").args(["-c", &format!("v_A=a; x={word}; printf %s \"$x\"")]).output();
    assert_eq!(printed.unwrap().stdout, b"a ab a $$ $1 `id` $(id) \"q\" 'r' \\n");
}

#[test]
fn text_outside_and_inside_braces_is_quoted_for_bash() {
    for (text, word) in [
        ("$_a $1 ${1} }", r#""$v__a \$1 \${1} }""#),
        ("${A:-${B}c}d", r#"""${v_A:-${v_B}c}"d""#),
        (r"${A:-\}x}\}", r#"""${v_A:-\}x}"\\}""#),
        ("${A:-'(}'(", r#"""${v_A:-\'\(}"'(""#),
        (r#"${A:-"'("'}""#, r#"""${v_A:-"'("\'}"\"""#),
    ] {
        assert_eq!(expanding(text), word, "{text}");
    }
}

#[test]
fn the_script_reports_each_argument_with_the_variables_before_its_instruction() {
    let lines = ["ENV A=$IMAGE/%\na", "WORKDIR ${A}", "RUN@$IMAGE echo $A", "COPY $A /$IMAGE $IMAGE", "USER app"];
    let written = recipe(&lines);
    let output = tempfile::NamedTempFile::new().unwrap();
    let mut bash = std::process::Command::new("/bin/bash");
    bash.args(["-c", &script(&written).unwrap()]).env_clear().env("IMAGE", "i").env("LONGSHORE_OUTPUT", output.path());
    assert!(bash.status().unwrap().success());
    let reported = std::fs::read_to_string(output.path()).unwrap();
    let pairs = reported.lines().filter_map(|line| line.split_once('='));
    let values: BTreeMap<_, _> = pairs.map(|(name, value)| (name, value.to_owned())).collect();

    let literal = apply(&written, |name| values.get(name)).unwrap();
    let expected = recipe(&["ENV A=i/%\na", "WORKDIR i/%\na", "RUN@i echo $A", "COPY $A /i i", "USER app"]);
    assert_eq!(format!("{literal:?}"), format!("{expected:?}"));
}

#[test]
fn a_recipe_without_variables_needs_no_values_and_any_other_needs_all() {
    let plain = recipe(&["ENV A=a", "RUN echo $A"]);
    assert_eq!(script(&plain), None);
    assert!(apply(&plain, |_| None).is_ok());
    let with_variable = recipe(&["ENV A=$B"]);
    assert_eq!(apply(&with_variable, |_| None).unwrap_err(), "cannot expand `$B`");
    let too_long = "x".repeat(40_000);
    assert!(apply(&with_variable, |_| Some(&too_long)).is_err());
}
