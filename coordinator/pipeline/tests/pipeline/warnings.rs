//! Pipelines that are valid but get a warning.

use longshore_pipeline::{self as pipeline, Submission};

/// The warnings for a pipeline that has the steps `a` and `b` with these keys.
fn warnings(a: &str, b: &str) -> Vec<String> {
    let text = format!("name: p\ndefaults: {{image: i}}\nsteps:\n- {{name: a, run: x, {a}}}\n- {{name: b, {b}}}");
    pipeline::parse_for(&Submission::default(), "p.yaml", &text).unwrap().warnings
}

#[test]
fn only_a_value_in_a_script_gets_a_warning() {
    let warnings = |keys: &str| warnings("", keys).len();
    assert_eq!(warnings("matrix: {n: [1, 2]}, run: 'echo ${{ steps.a.x }}'"), 1);
    assert_eq!(warnings("matrix: {n: '${{ steps.a.x }}'}, run: 'echo ${{ matrix.n }}'"), 1);
    assert_eq!(warnings("env: {A: '${{ steps.a.x }}'}, run: 'echo ${{ outcome(\"a\") }}'"), 0);
    assert_eq!(warnings("command: [echo, '${{ steps.a.x }}']"), 0);
    assert_eq!(warnings("command: [/bin/sh, -ec, 'echo ${{ steps.a.x }}']"), 1);
    assert_eq!(warnings("command: [sh, -c, 'echo $0', '${{ steps.a.x }}']"), 0);
}

#[test]
fn a_child_that_leaves_its_parents_pool_must_say_so() {
    let [warning] = &warnings("pool: arm", "from: a, run: x")[..] else { panic!() };
    assert!(warning.contains("it runs in pool default") && warning.contains("write `pool: arm`"), "{warning}");
    for child in ["from: a, pool: default", "from: a, pool: arm", "needs: [a]"] {
        assert_eq!(warnings("pool: arm", &format!("run: x, {child}")), [""; 0], "{child}");
    }
}

#[test]
fn sources_in_a_cache_get_a_warning() {
    let of =
        |cache| warnings("", &format!("run: x, sources: [{{path: ., target: /app}}], caches: [{{path: {cache}}}]"));
    assert_eq!(["/app/", "/app/build", "/ap"].map(|cache| of(cache).len()), [1, 0, 0]);
}
