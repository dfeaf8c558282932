//! Named cases of a matrix, and the keys that take their values.

use super::{names, parse, plan};

#[test]
fn a_case_names_its_instance_and_gives_values_to_it_and_its_children() {
    let pipeline = plan(
        "name: p
steps:
- name: build
  matrix:
    case: {stable: {cc: gcc, os-name: a}, next: {cc: clang, os-name: b, new: true}}
    opt: [1, 2]
    exclude: [{case: next, opt: 1}]
  image: ${{ matrix.os-name }}
  allow_failure: ${{ matrix.new | default(false) }}
  run: x
- {name: test, from: build, matrix: {case: [next]}, command: ['${{ matrix.cc }}'], approval: 'With ${{ matrix.cc }}?'}",
    );
    let built = ["build[case=stable,opt=1]", "build[case=stable,opt=2]", "build[case=next,opt=2]"];
    assert_eq!(names(&pipeline)[..3], built);
    assert_eq!(pipeline.steps.iter().map(|step| step.allow_failure).collect::<Vec<_>>(), [false, false, true, false]);
    assert_eq!(pipeline.steps[3].spec.command.argv(), ["clang"]);
    assert_eq!(pipeline.steps[3].approval.as_deref(), Some("With clang?"));
    assert!(pipeline.is_beyond_second_release());
}

#[test]
fn a_template_decides_which_instances_need_an_approval() {
    let step = "{name: a, image: i, run: x, matrix: {to: [test, live]}, approval: '${{ matrix.to == \"live\" }}'}";
    let steps = plan(&format!("{{name: p, steps: [{step}]}}")).steps;
    assert_eq!([steps[0].approval.as_deref(), steps[1].approval.as_deref()], [None, Some("")]);
}

#[test]
fn every_limit_takes_a_template() {
    let file = |[time, size, count]: [&str; 3]| {
        plan(&format!(
            "name: p\nparameters: {{t: {{default: 5m}}, s: {{default: 1GiB}}, n: {{default: 9}}}}\ntimeout: {time}\nsteps:
- {{name: a, image: i, run: x, timeout: {time}, queue_timeout: {time}, output_max: {size},
   services: [{{name: db, image: i, ready: {{port: 1, timeout: {time}}}}}],
   resources: {{disk: {size}, shm: {size}, tmpfs: {{/t: {size}}}, ulimits: {{nofile: {count}}}}}}}"
        ))
    };
    let templated = file(["'${{ parameters.t }}'", "'${{ parameters.s }}'", "'${{ parameters.n }}'"]);
    assert_eq!(templated, file(["5m", "1GiB", "9"]));
}

#[test]
fn a_wrong_case_report_approval_or_secret_is_refused_at_its_line() {
    for (keys, says) in [
        ("matrix: {case: {a: {cc: x}}, cc: [y]}", "`cc` is already a name in the matrix"),
        ("matrix: {one: {a: {cc: x}}, two: {b: {cc: y}}}", "`cc` is already a name in a case of `one`"),
        ("matrix: {case: {a: [x]}}", "a mapping"),
        ("matrix: {case: {a: {cc: x}}, n: '${{ steps.first.all }}'}", "the matrix is computed"),
        ("matrix: {case: {a: {cc: x}, b: {cc: y}}, include: [{cc: x, o: 3}]}", "a value of the cases of `case`"),
        ("matrix: {include: {a: {cc: x}}}", "a list of mappings"),
        ("matrix: {case: {a: {cc: '${{ run.name }}'}}}", "cannot have a template"),
        ("user: ${{ matrix.cc }}\n  matrix: {case: {a: {cc: x}, b: {cx: y}}}", "the case `b` has no `matrix.cc`"),
        ("when: manual", "`approval: true`"),
        ("uses: actions/checkout", "there are no actions"),
        ("allow_failure: ${{ 'perhaps' }}", "true or false, not `perhaps`"),
        ("approval: \"two\\nlines\"", "one line"),
        ("reports: {junit: '{a,b}.xml'}", "{"),
        ("reports: {xunit: a.xml}", "unknown key `xunit`"),
        ("secrets: [{name: A, env: B, file: /b}]", "`env` or `file`"),
        ("secrets: [{name: A, env: B}, B]", "two secrets have the variable"),
        ("secrets: [{name: A, env: 'B C'}]", "the name of a variable"),
        ("approval: true\n  for_each: {range: 2}", "it cannot have `approval`"),
        ("allow_failure: true\n  for_each: {range: 2}", "it cannot have `allow_failure`"),
    ] {
        let text = format!(
            "name: p\ndefaults: {{image: i}}\nsteps:\n- {{name: first, run: x}}\n- name: a\n  run: x\n  {keys}"
        );
        let errors = format!("{:#}", parse(&text).expect_err(keys));
        assert!(
            errors.lines().any(|line| line.starts_with("pipeline.yaml:7:") && line.contains(says)),
            "{keys}: {errors}"
        );
    }
}

#[test]
fn keys_that_the_third_release_would_ignore_are_recognized() {
    for (keys, is_beyond) in [
        ("run: x, sudo: true, fresh: true, reports: {junit: a.xml}", false),
        ("run: x, docker: true", true),
        ("run: x, pull: always", true),
        ("run: x $@, split: {parts: 2, list: ls}", true),
        ("run: x, sources: [{path: ., target: /s}], cache: {files: [a], only_files: true}", true),
        ("from: a, push: {to: 'r.io/a:1'}", true),
    ] {
        let file = format!("name: p\ndefaults: {{image: i}}\nsteps: [{{name: a, run: x}}, {{name: b, {keys}}}]");
        assert_eq!(plan(&file).is_beyond_third_release(), is_beyond, "{keys}");
    }
}
