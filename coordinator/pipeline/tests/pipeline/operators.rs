//! Values in expressions are strings. Each operator must either give the result that a reader expects, or reject the
//! file and name the line.

use std::collections::BTreeMap;

use longshore_pipeline::{self as pipeline, Pipeline, Scope, StepResult};

const VALUES: [(&str, &str); 12] = [
    ("yes", "true"),
    ("no", "false"),
    ("python", "False"),
    ("zero", "0"),
    ("nine", "9"),
    ("ten", "10"),
    ("off", "off"),
    ("empty", ""),
    ("name", "api"),
    ("day", "2026-03-01"),
    ("none", "[]"),
    ("dirs", r#"["api-docs", "web"]"#),
];

/// The prefixes from which a value can come. The tests replace `V.` in an expression with each prefix in turn.
const SOURCES: [&str; 2] = ["steps.a.", "parameters."];

fn planned(keys: &str) -> Result<Pipeline, String> {
    let parameters = VALUES.map(|(name, value)| format!("{name}: {{default: {value:?}}}")).join(", ");
    let text = format!(
        "name: p\nparameters: {{{parameters}, n: {{type: number, default: 3}}}}\ndefaults: {{image: i}}\nsteps:\n\
         - {{name: a, run: x}}\n- {{name: b, run: x, matrix: {{debug: [false], jobs: [4]}}, {keys}}}"
    );
    pipeline::parse("p.yaml", &text).map_err(|errors| format!("{errors:#}"))
}

fn evaluated<T>(pipeline: &Pipeline, ask: impl FnOnce(Scope<'_>) -> T) -> T {
    let values: BTreeMap<_, _> = VALUES.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let deferred = pipeline.steps[1].deferred.clone().unwrap_or_default();
    ask(Scope::new(&deferred, |_| StepResult { outcome: "passed", values: Some(&values) }))
}

#[test]
fn conditions_read_texts_as_their_reader_does() {
    for (code, expected) in [
        ("V.no and V.yes", false),
        ("V.yes and V.no", false),
        ("V.yes and V.yes", true),
        ("V.no or V.yes", true),
        ("V.no or V.no or V.python", false),
        ("not V.no", true),
        ("not V.yes", false),
        ("not (V.no or V.zero or V.off or V.empty or V.none or V.python)", true),
        ("V.name and V.yes", true),
        ("V.empty and V.yes", false),
        ("V.yes if V.no else V.no", false),
        ("(V.no and V.yes) or (V.zero and V.yes)", false),
        ("V.no | default('true') and V.yes", false),
        ("V.no or 'true'", false),
        ("V.empty or 'true'", true),
        ("V.no == 'false' and V.yes != 'false'", true),
        ("matrix.debug and V.yes", false),
        ("0 < V.zero | int", false),
        ("V.nine | int < V.ten | int <= 10", true),
        ("V.day > '2026-01-31'", true),
        ("V.ten | string < V.nine", true),
        ("V.none | length > 0", false),
        ("V.dirs | length == 2 and V.name | length == 3", true),
        ("V.name in V.dirs", false),
        ("V.name in V.dirs | string", true),
        ("(V.no and V.no) == 'false' and (V.no or V.no) == 'false'", true),
        ("not (V.zero and V.yes and V.yes)", true),
        ("'web' in V.dirs and 'p' in V.name and 'x' not in V.dirs", true),
        ("V.name in ('api',) and V.name is startingwith 'a'", true),
    ] {
        for code in SOURCES.map(|source| code.replace("V.", source)) {
            let pipeline = planned(&format!("when: {code:?}")).unwrap();
            assert_eq!(evaluated(&pipeline, |scope| scope.holds()), Ok(expected), "{code}");
        }
    }
}

#[test]
fn values_stay_texts() {
    for (code, expected) in [
        ("V.no", "false"),
        ("V.no or 'fallback'", "false"),
        ("V.zero or 'fallback'", "0"),
        ("V.empty or V.no or 'fallback'", "false"),
        ("V.empty or 'fallback'", "fallback"),
        ("V.empty or V.name", "api"),
        ("V.zero or V.nine", "0"),
        ("V.no or V.yes", "true"),
        ("V.no and V.yes", "false"),
        ("V.empty and '-x'", ""),
        ("'f=' ~ (V.no and V.yes and V.yes)", "f=false"),
        ("V.no and V.yes or V.name", "api"),
        ("V.no and 'a' or 'b'", "b"),
        ("'-g' if V.no else '-O'", "-O"),
        ("'a' if V.zero else 'b' if V.name else 'c'", "b"),
        ("V.nine ~ V.ten ~ 1.50 ~ '\"\\n'", "9101.5\"\n"),
        ("'v' + V.nine + V.ten", "v910"),
        ("-(V.nine | int) + (V.ten | int - 2) // 3", "-7"),
        ("V.day[:4] ~ V.day[-2:] ~ (V.day | split('-'))[1] ~ {'a': V.name}['a']", "20260103api"),
        ("V.dirs | first ~ V.name | last", "api-docsi"),
    ] {
        for code in SOURCES.map(|source| code.replace("V.", source)) {
            let pipeline = planned(&format!("env: {{A: {:?}}}", format!("${{{{ {code} }}}}"))).unwrap();
            let spec = &pipeline.steps[1].spec;
            let (_, late) = evaluated(&pipeline, |scope| scope.command_and_env(spec)).unwrap();
            assert_eq!(late.get("A").unwrap_or(&spec.env["A"]), expected, "{code}");
        }
    }
}

#[test]
fn what_could_mean_a_number_or_a_text_is_refused_with_its_line() {
    for (code, words) in [
        ("0 < V.zero", "is a text, and `0` is not"),
        ("V.zero == 0.0", "is a text"),
        ("-1 != (V.zero)", "is a text"),
        ("1 < V.nine | int < V.ten", "is a text"),
        ("true == V.yes", "is a text, and `true` is not"),
        ("V.nine | trim > 3", "is a text"),
        ("V.nine | default(0) > 3", "only sometimes a text"),
        ("V.no | default(false) == 'true'", "put its default in quotes"),
        ("V.nine > parameters.n", "is a text"),
        ("V.nine | int == '9'", "without quotes"),
        ("V.none == []", "is a text"),
        ("V.nine in [9, 10]", "is a text"),
        ("9 not in V.day | split('-')", "is a text"),
        ("V.nine < V.ten", "10 comes before 9"),
        ("V.ten >= '3.9'", "10 comes before 9"),
        ("V.nine + V.ten == '19'", "join texts with `~`"),
        ("V.ten - 1 == 9", "| int"),
        ("matrix.jobs * 2 == 8", "`matrix.jobs` is a text"),
        ("matrix.jobs is even", "`matrix.jobs` is a text"),
        ("matrix.debug is false", "`matrix.debug` is a text"),
        ("[matrix.jobs, '10'] | max == '10'", "are texts"),
    ] {
        for code in SOURCES.map(|source| code.replace("V.", source)) {
            let error = planned(&format!("when: {code:?}")).expect_err(&code);
            assert!(error.contains("p.yaml:6:") && error.contains(words), "{code}: {error}");
        }
    }
}

#[test]
fn what_an_older_client_has_planned_ends_as_an_error() {
    let mut pipeline = planned("when: steps.a.yes").unwrap();
    pipeline.steps[1].deferred.as_mut().unwrap().condition = Some("0 < steps.a.zero".to_owned());
    assert!(evaluated(&pipeline, |scope| scope.holds()).unwrap_err().contains("`steps.a.zero` is a text"));
}
