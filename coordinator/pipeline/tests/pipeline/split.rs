//! The key `split`: the parts that it makes, and the steps that cannot have it.

use longshore_pipeline::{self as pipeline, Parent, Pipeline};
use longshore_protocol::features::Split;

use super::{names, parse, plan};

const SPLIT: &str = "split: {parts: 2, list: ls}";
const RUN: &str = "run: 'x \"$@\"'";

/// A pipeline with the step `build`, and the step `test` that has these keys.
fn file(keys: &str) -> String {
    format!("name: p\ndefaults: {{image: i}}\nsteps:\n- {{name: build, run: x}}\n- {{name: test, {keys}}}\n")
}

fn last_split(pipeline: &Pipeline) -> &Split {
    pipeline.steps.last().unwrap().spec.features.split.as_deref().unwrap()
}

fn errors(text: &str) -> String {
    format!("{:#}", parse(text).map(drop).expect_err(text))
}

#[test]
fn each_instance_of_the_matrix_gets_all_parts() {
    let pipeline = plan(&file(&format!(
        "matrix: {{v: [a, b, c], exclude: [{{v: b}}]}}, shell: [bash, -e], {RUN}, \
         split: {{parts: 2, list: 'ls ${{{{ matrix.v }}}}', containing: '::'}}"
    )));
    assert_eq!(names(&pipeline)[1..], ["test[v=a,part=1]", "test[v=a,part=2]", "test[v=c,part=1]", "test[v=c,part=2]"]);
    let list = ["bash", "-e", "-c", "ls c"].map(str::to_owned).into();
    assert_eq!(last_split(&pipeline), &Split { part: 2, parts: 2, list, containing: "::".to_owned(), durations: None });
    pipeline::validate(&pipeline).unwrap();
    assert_eq!(serde_json::from_str::<Pipeline>(&serde_json::to_string(&pipeline).unwrap()).unwrap(), pipeline);
}

#[test]
fn a_child_continues_each_part_and_needs_waits_for_all() {
    let others = "- {name: child, from: test, run: x}\n- {name: end, needs: [test], run: x}";
    let pipeline = plan(&(file(&format!("{SPLIT}, {RUN}")) + others));
    assert_eq!(names(&pipeline)[3..], ["child[part=1]", "child[part=2]", "end"]);
    assert_eq!(pipeline.steps[4].parent, Parent::Step("test[part=2]".into()));
    assert_eq!(pipeline.steps[4].spec.features.split, None);
    assert_eq!(pipeline.steps[5].needs, ["test[part=1]".into(), "test[part=2]".into()]);
}

#[test]
fn only_a_list_with_a_pipe_needs_pipefail() {
    let list = |script: &str| {
        last_split(&plan(&file(&format!("command: [x], split: {{parts: 1, list: '{script}'}}")))).list.clone()
    };
    assert_eq!(list("a || b"), ["/bin/sh", "-e", "-c", "a || b"]);
    assert!(list("a | b")[3].ends_with("set -o pipefail\na | b"));
}

#[test]
fn a_key_that_is_switched_off_does_not_exclude_split() {
    for keys in ["cache: false", "cache: False", "entrypoint: FALSE"] {
        assert_eq!(plan(&file(&format!("{SPLIT}, {RUN}, {keys}"))).steps.len(), 3);
    }
}

#[test]
fn a_step_that_cannot_be_split_is_refused() {
    let long = format!("matrix: {{a: [{0}], b: [{0}], c: [{0}]}}", "x".repeat(90));
    for (keys, says) in [
        ("cache: true", "cannot have `cache` (cache the build in another step"),
        ("cache: {ttl: 1h}", "cannot have `cache`"),
        ("for_each: {range: 2}", "cannot have `for_each`"),
        ("entrypoint: true", "cannot have `entrypoint`"),
        ("push: {to: r.io/a:1}", "cannot have `push`"),
        ("matrix: {part: [1]}", "use another name in the matrix"),
        ("matrix: {v: [1], include: [{v: 1, part: 1}]}", "use another name in the matrix"),
        ("matrix: {v: [1], exclude: [{part: 1}]}", "the matrix has no name `part`"),
        ("matrix: {v: '${{ steps.build.v }}'}", "cannot have a computed matrix"),
        (&long, "too long"),
    ] {
        let errors = errors(&file(&format!("{SPLIT}, {RUN}, {keys}")));
        assert!(errors.contains(says), "{keys}: {errors}");
    }
    assert!(errors(&file(&format!("{SPLIT}, run: x"))).contains("every part would run all tests"));
    let twice = file(&format!("{SPLIT}, {RUN}")) + &format!("- {{name: again, from: test, {SPLIT}, {RUN}}}");
    assert!(errors(&twice).contains("cannot inherit the matrix name `part`"));
}

#[test]
fn wrong_values_are_refused() {
    for (split, says) in [
        ("4", "write for example `{parts: 4, list: go list ./...}`"),
        ("{parts: 0, list: ls}", "from 1 to 256"),
        ("{parts: 257, list: ls}", "from 1 to 256"),
        ("{parts: 2}", "has no `list`"),
        ("{list: ls}", "has no `parts`"),
        ("{parts: 2, list: '${{ steps.build.v }}'}", "not known until the run is under way"),
    ] {
        let errors = errors(&file(&format!("split: {split}, {RUN}")));
        assert!(errors.contains(says), "{split}: {errors}");
    }
    let untrusted = file(&format!("split: {{parts: 2, list: 'ls ${{{{ event.title }}}}'}}, {RUN}")) + "on: push";
    assert!(errors(&untrusted).contains("cannot be used in `split.list`"));
    let values: Vec<_> = (0..40).collect();
    let many = file(&format!("split: {{parts: 256, list: ls}}, {RUN}, matrix: {{v: {values:?}}}"));
    assert!(errors(&many).contains("more than 10000 steps"));
}

#[test]
fn a_submitted_part_is_validated() {
    let mut pipeline = plan(&file(&format!("{SPLIT}, {RUN}")));
    pipeline.steps[2].spec.features.split.as_mut().unwrap().part = 3;
    assert!(pipeline::validate(&pipeline).unwrap_err().contains("no part 3 of 2"));
}

#[test]
fn a_command_that_would_lose_tests_is_refused() {
    for command in ["[pytest]", "[pytest, -c, setup.cfg]", "[sh, -c, 'pytest \"$@\"', sh]"] {
        plan(&file(&format!("{SPLIT}, command: {command}")));
    }
    for (command, words) in
        [("[sh, -c, 'pytest \"$@\"']", "first test"), ("[bash, -ec, pytest]", "first test"), ("[pytest, $@]", "remove")]
    {
        assert!(errors(&file(&format!("{SPLIT}, command: {command}"))).contains(words), "{command}");
    }
    for script in ["x $*", "echo \"$*\"; x \"$@\"", "IFS='|'; go test -run \"$*\""] {
        plan(&file(&format!("{SPLIT}, run: {script:?}")));
    }
    for (script, words) in [("cargo test \"$*\"", "into one name"), ("# x \"$@\"\nx", "all tests")] {
        assert!(errors(&file(&format!("{SPLIT}, run: {script:?}"))).contains(words), "{script}");
    }
    let templated = format!("split: {{parts: 2, list: ls, containing: '${{{{ run.name }}}}'}}, {RUN}");
    assert!(errors(&file(&templated)).contains("as it is written"));
}
