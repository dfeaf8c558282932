//! Tests the pipeline keys for CI jobs: what they resolve to, and how expressions that are deferred to run time are
//! evaluated.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_pipeline::{
    self as pipeline, Checkout, Git, Parent, Pipeline, PlannedStep, Scope, StepResult, Submission,
};
use longshore_protocol::job::Command;
use longshore_protocol::{BlobHash, RunId};

use super::{Change, names, plan};

fn steps(steps: &str) -> Pipeline {
    plan(&format!("name: p\ndefaults: {{image: i}}\nsteps:\n{steps}"))
}

fn step<'a>(pipeline: &'a Pipeline, name: &str) -> &'a PlannedStep {
    pipeline.steps.iter().find(|step| step.name.as_str() == name).unwrap()
}

fn script(step: &PlannedStep) -> String {
    step.spec.command.argv().last().unwrap().clone()
}

fn needs(step: &PlannedStep) -> Vec<&str> {
    step.needs.iter().map(longshore_protocol::StepName::as_str).collect()
}

/// Evaluates a step as if all the steps that it refers to had passed with these values.
fn evaluate<T>(step: &PlannedStep, values: &[(&str, &str)], ask: impl FnOnce(Scope<'_>) -> T) -> T {
    let values: BTreeMap<_, _> = values.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    ask(Scope::new(step.deferred.as_ref().unwrap(), |_| StepResult { outcome: "passed", values: Some(&values) }))
}

#[test]
fn every_new_key_keeps_a_pipeline_from_older_coordinators() {
    let with = |keys: &str| steps(&format!("- {{name: a, run: x}}\n- {{name: b, run: x, {keys}}}"));
    for keys in [
        "outputs: [a]",
        "when: always",
        "when: false",
        "env: {A: '${{ steps.a.x }}'}",
        "secrets: [A]",
        "services: [{name: db, image: i}]",
        "caches: [{path: /a}]",
        "image: {build: .}",
        "entrypoint: true",
        "resources: {shm: 1GiB}",
    ] {
        assert!(with(keys).is_extended(), "{keys}");
    }
    assert!(plan("{name: p, concurrency: g, steps: [{name: a, image: i, run: x}]}").is_extended());
    assert!(!with("when: true, matrix: {n: [1, 2], exclude: [{n: 1}]}, env: {A: '${{ run.name }}'}").is_extended());
}

#[test]
fn a_fan_in_keeps_instances_apart_and_an_equal_matrix_pairs_them() {
    let pipeline = steps(
        "- {name: a, matrix: {os: [x, y]}, outputs: [o], run: x}\n\
         - {name: all, inputs: [{from: a, path: ./o/, target: /in/}], run: x}\n\
         - {name: own, matrix: {os: [y]}, inputs: [{from: a, target: /in}], run: x}",
    );
    let inputs = |name| -> Vec<_> {
        step(&pipeline, name).inputs.iter().map(|it| format!("{} {} {}", it.from, it.path, it.target)).collect()
    };
    assert_eq!(inputs("all"), ["a[os=x] o /in/os=x", "a[os=y] o /in/os=y"]);
    assert_eq!(inputs("own[os=y]"), ["a[os=y]  /in"]);
    assert_eq!(needs(step(&pipeline, "all")), ["a[os=x]", "a[os=y]"]);
}

#[test]
fn a_value_is_never_taken_for_a_template() {
    let pipeline = steps(
        "- {name: a, run: x}\n\
         - {name: b, run: 'echo ${{ \"${{\" }} ${{ steps.a.x }} ${{ run.name }}', env: {A: '${{ steps.a.x | upper }}'}}",
    );
    let b = step(&pipeline, "b");
    assert!(needs(b) == ["a"] && step(&pipeline, "a").spec.features.values && !b.spec.features.values);
    let (command, env) =
        evaluate(b, &[("x", "${{ steps.a.y }}"), ("y", "no")], |it| it.command_and_env(&b.spec)).unwrap();
    assert!(matches!(command, Some(Command::Script { script, .. }) if script == "echo ${{ ${{ steps.a.y }} p"));
    assert_eq!(env["A"], "${{ STEPS.A.Y }}");
    let error = evaluate(b, &[("y", "1")], |it| it.command_and_env(&b.spec)).unwrap_err();
    assert_eq!(error, "`${{ steps.a.x }}` uses a value that does not exist; the values of a are y");
}

#[test]
fn a_condition_is_true_false_or_an_error() {
    let holds = |code: &str| {
        let pipeline = steps(&format!("- {{name: a, run: x}}\n- name: b\n  run: x\n  when: {code}"));
        evaluate(step(&pipeline, "b"), &[("n", "10"), ("on", "false"), ("tag", "v1")], |scope| scope.holds())
    };
    for code in [
        "steps.a.n | int > 9",
        "${{ outcome('a') == 'passed' }}",
        "steps.a.tag is startingwith('v')",
        "steps.a.x is not defined",
    ] {
        assert_eq!(holds(code), Ok(true), "{code}");
    }
    for code in ["steps.a.on", "false", "steps.a.x | default('false')", "steps.a.n == '9' or run.name != 'p'"] {
        assert_eq!(holds(code), Ok(false), "{code}");
    }
    assert!(holds("steps.a.tag").unwrap_err().contains("not true or false"));
    assert!(holds("steps.a.x == 'a'").unwrap_err().contains("does not exist"));
}

#[test]
fn a_cleanup_step_waits_for_all_but_cleanup_steps_and_those_behind_them() {
    let pipeline = steps(
        "- {name: last, when: always, run: x}\n- {name: behind, needs: [last], run: x}\n- {name: a, run: x}\n\
         - {name: maybe, when: 'steps.a.x == \"1\"', run: x}\n- {name: own, from: a, when: failed, run: x}",
    );
    assert_eq!((needs(step(&pipeline, "last")), needs(step(&pipeline, "own"))), (vec!["a", "maybe"], vec![]));
    let going = pipeline.steps.iter().filter(|step| step.keep_going).map(|step| step.name.as_str());
    assert_eq!(going.collect::<Vec<_>>(), ["last", "own"]);
}

#[test]
fn a_computed_matrix_has_an_instance_for_each_entry_of_a_list() {
    let pipeline = steps(
        "- {name: a, run: x}\n\
         - {name: b, image: 'i:${{ matrix.v }}', run: x, \
            matrix: {v: '${{ steps.a.list }}', os: [x, y], exclude: [{v: 1, os: y}]}}",
    );
    let b = step(&pipeline, "b");
    let long = format!("[{:?}]", "x".repeat(1025));
    let instances = |list| {
        evaluate(b, &[("list", list)], |mut scope| {
            let instances = scope.instances(&b.name, b.deferred.as_ref().unwrap().matrix.as_ref().unwrap())?;
            let described = instances.iter().map(|instance| {
                scope.enter(instance);
                format!("{} {}", instance.name, scope.image().unwrap().unwrap())
            });
            Ok::<_, String>(described.collect::<Vec<_>>())
        })
    };
    assert_eq!(instances("[1, 3.10]").unwrap(), ["b[v=1,os=x] i:1", "b[v=3.10,os=x] i:3.10", "b[v=3.10,os=y] i:3.10"]);
    assert!(instances("[]").unwrap().is_empty());
    for (list, reason) in [("a b", "not a list"), ("[2, 2]", "twice"), (&long, "limit is 1024")] {
        assert!(instances(list).unwrap_err().contains(reason), "{list}");
    }
}

#[test]
fn a_chain_inherits_its_matrix_with_what_include_added() {
    let pipeline = steps(
        "- {name: a, matrix: {os: [x, y], include: [{os: y, flag: f}, {os: z}]}, run: x}\n\
         - {name: b, from: a, run: '${{ matrix.os }} ${{ matrix.flag | default(\"none\") }}'}\n\
         - {name: c, from: b, matrix: {os: [x], n: [1, 2]}, run: x}",
    );
    assert_eq!(names(&pipeline)[3..], ["b[os=x]", "b[os=y,flag=f]", "b[os=z]", "c[os=x,n=1]", "c[os=x,n=2]"]);
    assert_eq!(pipeline.steps[3..6].iter().map(script).collect::<Vec<_>>(), ["x none", "y f", "z none"]);
    assert_eq!(pipeline.steps[4].parent, Parent::Step("a[os=y,flag=f]".into()));
}

#[test]
fn the_lists_of_defaults_hold_unless_a_step_has_its_own() {
    let pipeline = plan(
        "{name: p, defaults: {image: i, sources: [{path: ., target: /s}], caches: [{path: /c}], secrets: [A], \
          services: [{name: db, image: i}]}, steps: [{name: a, run: x}, {name: b, from: a, run: x}, \
          {name: c, run: x, sources: [], caches: [], secrets: [], services: []}]}",
    );
    let counts = pipeline.steps.iter().map(|step| {
        let features = &step.spec.features;
        [step.sources.len(), features.shape.caches.len(), features.secrets.len(), features.services.len()]
    });
    assert_eq!(counts.collect::<Vec<_>>(), [[1, 1, 1, 1], [0, 1, 1, 1], [0, 0, 0, 0]]);
}

#[derive(Debug)]
struct Repository;

impl Checkout for Repository {
    fn git(&self) -> Result<Git, String> {
        Ok(Git { commit: "c0ffee".to_owned(), branch: "main".to_owned(), tag: String::new() })
    }

    fn hash(&self, pattern: &str) -> Result<BlobHash, String> {
        Ok(BlobHash::of(pattern.as_bytes()))
    }

    fn text(&self, _: &str) -> Result<String, String> {
        Err("there is no such file".to_owned())
    }
}

#[test]
fn templates_know_the_submission() {
    let run = RunId::new();
    let render = |template: &str, set: &[(&str, &str)]| {
        let parameters = set.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let submission = Submission {
            event: longshore_pipeline::Event::default(),
            parameter_flag: None,
            run: Some(run),
            name: Some("named".to_owned()),
            parameters,
            checkout: Some(Arc::new(Repository)),
        };
        let text = format!(
            "name: p\nparameters: {{n: {{type: number, default: 1}}, on: {{default: false}}, v: {{default: 3.10}}}}\n\
             steps:\n- name: a\n  image: i\n  run: {template}"
        );
        pipeline::parse_for(&submission, "p.yaml", &text)
            .map(|it| script(&it.pipeline.steps[0]))
            .map_err(|it| format!("{it:#}"))
    };
    let all = "${{ parameters.n + 1 }} ${{ parameters.on }} ${{ parameters.v }}";
    assert_eq!(render(all, &[]).unwrap(), "2 false 3.10");
    assert_eq!(render(all, &[("n", "2"), ("n", "4"), ("on", "true"), ("v", "${{ x }}")]).unwrap(), "5 true ${{ x }}");
    assert!(render(all, &[("n", "x")]).unwrap_err().contains("--set n=x: the value must be a number"));
    assert!(render(all, &[("onn", "true")]).unwrap_err().contains("no such parameter"));
    assert_eq!(render("${{ run.id }} ${{ run.name }}", &[]).unwrap(), format!("{run} named"));
    assert_eq!(
        render("${{ git.commit }} ${{ git.branch }} ${{ git.tag or 'none' }}", &[]).unwrap(),
        "c0ffee main none"
    );
    assert_ne!(render("${{ hash('a') }}", &[]).unwrap(), render("${{ hash('a', 'b') }}", &[]).unwrap());
}

#[test]
fn a_submitted_job_is_validated() {
    let good = plan(include_str!("plans/job.yaml"));
    let changes: [(&str, Change); 6] = [
        ("does not wait for it", |p| p.steps[2].needs.clear()),
        ("absolute", |p| p.steps[2].inputs[0].target = "app".to_owned()),
        ("`..`", |p| p.steps[0].spec.features.outputs.push("../x".to_owned())),
        ("name of a secret", |p| p.steps[2].spec.features.secrets[0].name = "A=B".to_owned()),
        ("cannot multiply", |p| p.steps[2].deferred.as_mut().unwrap().condition = Some("'a' * 9999".to_owned())),
        ("computed matrix", |p| {
            p.steps[3].needs.clear();
            p.steps[3].parent = Parent::Step("test".into());
        }),
    ];
    for (message, change) in changes {
        let mut bad = good.clone();
        change(&mut bad);
        let error = pipeline::validate(&bad).expect_err(message);
        assert!(error.contains(message), "{error} should contain {message}");
    }
}

fn refusal(steps: &str) -> String {
    let text = format!("name: p\ndefaults: {{image: i}}\nsteps:\n{steps}");
    format!("{:#}", pipeline::parse_for(&Submission::default(), "p.yaml", &text).unwrap_err())
}

/// The names of the instances of a computed matrix, each rendered as the core does it.
fn computed(step: &PlannedStep, values: &[(&str, &str)]) -> Result<Vec<String>, String> {
    evaluate(step, values, |mut scope| {
        let instances = scope.instances(&step.name, step.deferred.as_ref().unwrap().matrix.as_ref().unwrap())?;
        let rendered = instances.iter().map(|instance| {
            scope.enter(instance);
            scope.command_and_env(&step.spec).map(|_| instance.name.to_string())
        });
        rendered.collect()
    })
}

#[test]
fn a_computed_matrix_agrees_with_what_it_inherits() {
    let file = |matrix: &str| {
        format!(
            "- {{name: l, run: x}}\n- {{name: a, matrix: {{cc: [gcc, clang]}}, run: x}}\n\
             - {{name: b, from: a, run: x, workdir: '/${{{{ matrix.cc }}}}', matrix: {matrix}}}"
        )
    };
    let of = |matrix| {
        let pipeline = steps(&file(matrix));
        ["b[cc=gcc]", "b[cc=clang]"].map(|name| computed(step(&pipeline, name), &[("d", "[1, 2]")]).unwrap().concat())
    };
    assert_eq!(
        of("{cc: [gcc, clang], d: '${{ steps.l.d }}'}"),
        ["b[cc=gcc,d=1]b[cc=gcc,d=2]", "b[cc=clang,d=1]b[cc=clang,d=2]"]
    );
    assert_eq!(
        of("{d: '${{ steps.l.d }}', include: [{cc: gcc, f: O3}], exclude: [{cc: clang, d: 1}]}"),
        ["b[cc=gcc,d=1,f=O3]b[cc=gcc,d=2,f=O3]", "b[cc=clang,d=2]"]
    );
    assert!(refusal(&file("{cc: '${{ steps.l.d }}'}")).contains("`cc` cannot be computed"));
}

#[test]
fn include_and_exclude_see_inherited_names() {
    let file = |matrix: &str| {
        format!("- {{name: a, matrix: {{cc: [gcc, clang]}}, run: x}}\n- {{name: b, from: a, run: x, matrix: {matrix}}}")
    };
    let of = |matrix| names(&steps(&file(matrix)))[2..].concat();
    assert_eq!(of("{include: [{cc: gcc, f: O3}]}"), "b[cc=gcc,f=O3]b[cc=clang]");
    assert_eq!(of("{exclude: [{cc: gcc}]}"), "b[cc=clang]");
    assert_eq!(
        of("{n: [1], exclude: [{cc: clang, n: 1}], include: [{n: 2}]}"),
        "b[cc=gcc,n=1]b[cc=gcc,n=2]b[cc=clang,n=2]"
    );
    assert!(refusal(&file("{exclude: [{cc: tcc}]}")).contains("no value `tcc`"));
}

#[test]
fn what_include_adds_to_some_instances_does_not_break_pairs() {
    let pipeline = steps(
        "- {name: a, matrix: {cc: [clang, gcc], include: [{cc: gcc, f: O3}]}, outputs: [o], run: x}\n\
         - {name: b, matrix: {cc: [clang, gcc]}, inputs: [{from: a, target: /in}], run: x}\n\
         - {name: c, from: a, matrix: {f: [O3]}, run: x}",
    );
    let b = step(&pipeline, "b[cc=gcc]");
    assert_eq!((needs(b), &*b.inputs[0].target), (vec!["a[cc=gcc,f=O3]"], "/in"));
    assert_eq!(names(&pipeline)[4..], ["c[cc=gcc,f=O3]"]);
}

#[test]
fn a_matrix_name_does_not_change_how_booleans_are_spelled() {
    for name in ["git", "run", "hash", "parameters"] {
        let pipeline =
            steps(&format!("- {{name: a, matrix: {{{name}: [x]}}, run: '${{{{ matrix.{name} == \"x\" }}}}'}}"));
        assert_eq!(script(&pipeline.steps[0]), "True");
    }
}

#[test]
#[ignore = "long: evaluates up to the limit of work"]
fn the_work_of_one_evaluation_is_bounded() {
    let list = format!("{:?}", (0..10_000).collect::<Vec<_>>());
    let count = |code: &str| {
        let env = (0..10).map(|n| format!("V{n}: '${{{{ {code} }}}}'")).collect::<Vec<_>>().join(", ");
        let pipeline = steps(&format!(
            "- {{name: a, run: x}}\n- {{name: b, run: x, matrix: {{n: '${{{{ steps.a.list }}}}'}}, env: {{{env}}}}}"
        ));
        let values =
            [("list", &*list), ("tag", "v1.2.3"), ("few", &format!("{:?}", [1; 100])), ("big", &"x".repeat(200_000))];
        computed(step(&pipeline, "b"), &values).map(|names| names.len())
    };
    assert_eq!(count("steps.a.tag | upper ~ matrix.n"), Ok(10_000));
    assert_eq!(count("matrix.n in steps.a.few"), Ok(10_000));
    for code in ["steps.a.big | upper | length", "matrix.n in steps.a.big", "steps.a.big | trim(steps.a.big)"] {
        assert!(count(code).unwrap_err().contains("too much work"), "{code}");
    }
}

#[test]
fn filters_take_named_arguments() {
    let pipeline = steps("- {name: a, run: x}\n- {name: b, run: x, when: 'steps.a.n | int(base=16) == 255'}");
    assert_eq!(evaluate(step(&pipeline, "b"), &[("n", "ff")], |scope| scope.holds()), Ok(true));
}

#[test]
fn what_is_deferred_counts_as_text() {
    let mut pipeline = steps("- {name: a, run: x}\n- {name: b, run: 'echo ${{ steps.a.x }}'}");
    let known = [("x".to_owned(), "x".repeat(pipeline::TEXT_BYTES_MAX).into())];
    pipeline.steps[1].deferred.as_mut().unwrap().known.insert("parameters".to_owned(), known.into());
    assert!(pipeline::validate(&pipeline).unwrap_err().contains("scripts and environments have"));
}

#[test]
fn a_secrets_file_is_not_in_a_cache() {
    let file = |path| format!("- {{name: a, run: x, caches: [{{path: /c/}}], secrets: [{{name: A, file: {path}}}]}}");
    assert!(refusal(&file("/c/a")).contains("must not be in the cache"));
    let mut pipeline = steps(&file("/cc/a"));
    pipeline.steps[0].spec.features.secrets[0].file = Some("/c/a".to_owned());
    assert!(pipeline::validate(&pipeline).unwrap_err().contains("must not be in the cache"));
}

#[test]
fn an_output_that_only_a_shell_would_expand_is_refused_before_the_command_runs() {
    let file = |pattern| format!("- {{name: a, run: x, outputs: ['{pattern}']}}");
    for pattern in ["dist/*.{js,css}", "!dist/*.map", "~/report", "$HOME/report"] {
        assert!(refusal(&file(pattern)).contains(&format!("in the output `{pattern}`")), "{pattern}");
    }
    for pattern in ["a!b", "~backup", "Outer$Inner.class", "{id}/a,b"] {
        steps(&file(pattern));
    }
}
