//! `for_each`: what it resolves to, what its steps may wait for, and what templates make of a row.

use longshore_pipeline::{
    self as pipeline, Deferred, ForEach, Part, Pipeline, PlannedStep, RowData, RowLimits, RowSource, Scope, StepResult,
    Submission, Template,
};
use longshore_protocol::BlobHash;
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::job::{Command, Resources};

use super::{Change, parse, plan};

fn file(steps: &str) -> String {
    format!("name: p\nparameters: {{k: {{default: 5}}}}\ndefaults: {{image: i}}\nsteps:\n{steps}")
}

/// One step with rows and these keys.
fn head(keys: &str) -> PlannedStep {
    plan(&file(&format!("- {{name: a, for_each: t.jsonl, {keys}}}"))).steps.remove(0)
}

fn rows(step: &PlannedStep) -> &ForEach {
    step.for_each.as_deref().unwrap()
}

fn with_row<T>(step: &PlannedStep, row: &str, ask: impl FnOnce(Scope<'_>) -> T) -> T {
    let mut scope = Scope::new(step.deferred.as_ref().unwrap(), |_| StepResult { outcome: "passed", values: None });
    scope.enter_row(row).unwrap();
    ask(scope)
}

fn rendered(code: &str, row: &str) -> Result<String, String> {
    let step = head(&format!("run: x, env: {{V: {}}}", serde_json::json!(format!("${{{{ {code} }}}}"))));
    with_row(&step, row, |scope| scope.command_and_env(&step.spec)).map(|(_, env)| env["V"].clone())
}

#[test]
fn rows_come_from_a_file_a_range_or_a_step() {
    let of = |for_each: &str| {
        let steps = format!("- {{name: w, run: x, outputs: [out]}}\n- {{name: a, run: x, for_each: {for_each}}}");
        plan(&file(&steps)).steps.remove(1)
    };
    let short = of("t.csv");
    assert_eq!(rows(&short).source, RowSource::File { path: "t.csv".to_owned() });
    assert_eq!((rows(&short).repeat, rows(&short).parallel, &rows(&short).key), (1, None, &None));
    assert_eq!(rows(&short).min_passed_percent.to_string(), "100");
    assert!(short.spec.features.values && short.deferred.is_none());
    let long = of("{file: t.csv, key: id, repeat: '${{ parameters.k }}', parallel: 8, min_passed: 99.5%}");
    assert_eq!((rows(&long).repeat, rows(&long).parallel, rows(&long).key.as_deref()), (5, Some(8), Some("id")));
    assert_eq!(rows(&long).min_passed_percent.to_string(), "99.5");
    for (range, first, last) in
        [("3", 1, 3), ("[-2, 0]", -2, 0), ("[0, '${{ parameters.k }}']", 0, 5), ("10000000", 1, 10_000_000)]
    {
        assert_eq!(rows(&of(&format!("{{range: {range}}}"))).source, RowSource::Range { first, last });
    }
    let written = of("{step: w, file: ./out/t.jsonl}");
    assert_eq!(rows(&written).source, RowSource::Output { step: "w".into(), path: "out/t.jsonl".to_owned() });
    assert_eq!(written.needs, ["w".into()]);
}

#[test]
fn each_instance_of_a_matrix_has_all_rows_and_its_members_wait_for_their_own() {
    let pipeline = plan(&file(
        "- {name: prepare, run: x}\n\
         - {name: other, run: x, needs: [prepare]}\n\
         - {name: answer, needs: [other], matrix: {m: [a, b]}, for_each: t.jsonl, run: x, outputs: [o]}\n\
         - {name: test, from: answer, matrix: {py: [1, 2]}, run: x, env: {T: '${{ row.tests }}'}}\n\
         - {name: grade, from: answer, needs: [test, prepare], run: x, when: steps.answer.ok, inputs: [{from: answer, target: /o}]}\n\
         - {name: report, needs: [grade], when: outcome('test') == 'failed', run: x}",
    ));
    let step = |name: &str| pipeline.steps.iter().find(|step| step.name.as_str() == name).unwrap();
    assert_eq!(step("grade[m=b]").needs, ["test[m=b,py=1]".into(), "test[m=b,py=2]".into(), "prepare".into()]);
    assert_eq!(step("report").needs.len(), 6);
    for name in ["answer[m=a]", "answer[m=b]"] {
        assert_eq!(rows(step(name)).fields, ["tests"]);
    }
    for step in &pipeline.steps {
        assert_eq!(step.spec.features.values, step.name.as_str().contains('['), "{}", step.name);
    }
}

#[test]
fn a_field_is_required_unless_its_expression_allows_for_its_absence() {
    for (code, fields) in [
        ("row.a ~ row['odd name'] ~ row.a", &["a", "odd name"][..]),
        ("row.meta.id ~ row.list[0] ~ row.sha[:7]", &["meta.id", "list", "sha"]),
        ("row.a ~ row.b | default('') ~ row.c | default(row.d)", &["a"]),
        ("row.meta.id | default('')", &["meta"]),
        ("row.a if row.a is defined else row.b", &[]),
        ("row ~ 'row.a'", &[]),
    ] {
        assert_eq!(rows(&head(&format!("command: [x, \"${{{{ {code} }}}}\"]"))).fields, fields, "{code}");
    }
    let step = head("run: x, image: \"${{ row.repo }}:${{ row.tag | default('1') }}\", timeout: '${{ row.t }}s'");
    assert_eq!(rows(&step).fields, ["repo", "t"]);
    assert_eq!(rows(&step).image_fields, ["repo", "tag"]);
    assert_eq!(with_row(&step, r#"{"repo":"a/b"}"#, |scope| scope.image()), Ok(Some("a/b:1".to_owned())));
    assert!(with_row(&step, r#"{"repo":"longshore/x"}"#, |scope| scope.image()).unwrap_err().contains("reserved"));
}

#[test]
fn a_rows_values_are_texts_as_they_are_written() {
    let row = r#"{"s":"a\n\"é\" ${{ row.n }} $(x)","n":3.10,"big":12345678901234567890123,"yes":true,"no":false,
        "none":null,"list":[1.50,"b",{"c":2}],"meta":{"id":"m","z":null},"odd name":"o","sha":"0123456789"}"#;
    for (code, text) in [
        ("row.s", "a\n\"é\" ${{ row.n }} $(x)"),
        ("row['s'] | trim", "a\n\"é\" ${{ row.n }} $(x)"),
        ("row.n", "3.10"),
        ("row.big ~ row.yes", "12345678901234567890123true"),
        ("row.n | float + 1 > 4", "true"),
        ("'x' if row.no else 'y'", "y"),
        ("row.none | default('d')", "d"),
        ("row.list", r#"[1.50,"b",{"c":2}]"#),
        ("row['meta']", r#"{"id":"m","z":null}"#),
        ("'=' ~ row.meta", r#"={"id":"m","z":null}"#),
        ("row.meta.id ~ row.list[0] ~ row.list[-1].c ~ row['odd name']", "m1.502o"),
        ("row.list | length", "3"),
        ("'b' in row.list", "true"),
        ("row.sha[:7]", "0123456"),
        ("row", row),
    ] {
        assert_eq!(rendered(code, row).as_deref(), Ok(text), "{code}");
    }
    let error = rendered("row.none", row).unwrap_err();
    assert!(error.contains("does not exist; the fields of the row are s, n, big, yes, no, list"), "{error}");
}

#[test]
fn no_row_harms_the_coordinator() {
    let deep = format!("{}{}", "[".repeat(20_000), "]".repeat(20_000));
    assert_eq!(rendered("row.a == row.b", &format!(r#"{{"a":{deep},"b":{deep}}}"#)).as_deref(), Ok("true"));
    assert!(rendered("row.a", &format!(r#"{{"a":"{}"}}"#, "x".repeat(200_000))).unwrap_err().contains("Linux takes"));
    assert!(rendered("row.a", r#"{"a":"\u0000"}"#).unwrap_err().contains("zero byte"));
    assert!(rendered("row.a | default('')", r#"{"a":"\ud83d"}"#).unwrap_err().contains("not valid Unicode"));
    let nothing = Deferred::default();
    let mut scope = Scope::new(&nothing, |_| StepResult { outcome: "passed", values: None });
    for wrong in ["", "[]", "{", "{} {}"] {
        assert!(scope.enter_row(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_row_decides_its_limits() {
    let step = head(
        "run: x, timeout: '${{ row.t }}s', resources: {memory: '${{ row.m }}', gpus: '${{ row.g }}', cpus: '${{ row.c }}', pids: 9}",
    );
    let limits = |row: &str| with_row(&step, row, |scope| scope.limits(&step.spec));
    let resources = Resources { memory_bytes: Some(2 << 30), cpus: Some(0.5), pids: Some(9) };
    let good = r#"{"t":90,"m":"2GiB","g":"2","c":0.5}"#;
    assert_eq!(limits(good), Ok(Some(RowLimits { resources, gpus: 2, timeout_ms: 90_000 })));
    for (from, to, says) in [
        ("90", "0", "`timeout: ${{ row.t }}s`: `timeout` must be at least `1ms`"),
        ("2GiB", "2GB", "is not a size"),
        ("\"2\"", "65", "`gpus` must be 0 to 64"),
        ("0.5", "\"NaN\"", "`cpus` must be 0.01"),
    ] {
        let error = limits(&good.replace(from, to)).unwrap_err();
        assert!(error.contains(says), "{error}");
    }
    let plain = head("command: [x, '${{ row.a }}'], timeout: '${{ parameters.k }}m'");
    assert_eq!((plain.spec.timeout_ms, with_row(&plain, "{}", |scope| scope.limits(&plain.spec))), (300_000, Ok(None)));
}

#[test]
fn fresh_and_gpus_come_from_the_step_or_the_defaults() {
    let pipeline = plan(
        "name: p\ndefaults: {image: i, fresh: true, resources: {gpus: '${{ row.g }}'}}\nsteps:\n\
         - {name: a, run: x, resources: {gpus: 0}}\n- {name: b, run: x, fresh: false, for_each: t.csv}",
    );
    let [a, b] = &pipeline.steps[..] else { panic!() };
    assert!(a.spec.features.fresh && a.deferred.is_none() && !b.spec.features.fresh);
    let all = [Capability::Fresh, Capability::Gpus, Capability::Rows];
    assert!(pipeline.needs().covers(all.into_iter().fold(Capabilities::NONE, |all, one| all.with_if(true, one))));
    assert_eq!(head("run: x, resources: {gpus: 2}").spec.features.shape.gpus, 2);
}

#[test]
fn only_a_pipeline_with_rows_reserves_their_names() {
    let named = "- {name: 'fix #12', run: x}\n";
    plan(&file(named));
    let errors = parse(&file(&format!("{named}- {{name: a, run: x, for_each: t.csv}}"))).unwrap_err();
    assert!(errors.to_string().contains("as the names of rows do"), "{errors}");
}

#[test]
fn a_row_as_shell_code_and_an_image_for_each_row_get_a_warning() {
    let warnings = |keys: &str| {
        let text = file(&format!("- {{name: a, for_each: t.csv, {keys}}}"));
        pipeline::parse_for(&Submission::default(), "p.yaml", &text).unwrap().warnings.join("\n")
    };
    assert!(warnings("command: [sh, -c, '${{ row.a }}']").contains("`row.a` becomes shell code"));
    assert!(warnings("run: x, cache: true, sources: [{path: ., target: /a}]").contains("an edit of one row runs all"));
    assert!(warnings("run: x, snapshot: always").contains("an image for each row"));
    assert_eq!(warnings("command: [sh, -c, 'echo $0', '${{ row.a }}']"), "");
}

#[test]
fn a_cache_behind_an_uncached_step_of_the_row_gets_a_warning() {
    let warnings = |of_a: &str, of_b: &str| {
        let text = file(&format!("- {{name: a, run: x, {of_a}}}\n- {{name: b, run: x, from: a, cache: true, {of_b}}}"));
        pipeline::parse_for(&Submission::default(), "p.yaml", &text).unwrap().warnings.join("\n")
    };
    assert!(warnings("for_each: t.csv", "").contains("step `b`: its cached results are never reused"));
    assert_eq!(warnings("for_each: t.csv, cache: true", ""), "");
    assert_eq!([warnings("", ""), warnings("", "for_each: t.csv")], ["", ""]);
}

fn data(count: u64) -> RowData {
    RowData { by_image: Some((BlobHash::of(b"b"), 1000)), ..RowData::new(count, (BlobHash::of(b"a"), 1000)) }
}

#[test]
fn rows_are_selected_and_their_blobs_count_once() {
    let mut pipeline = plan(&file("- {name: a, run: x, matrix: {m: [1, 2]}, for_each: t.csv}"));
    assert!(pipeline.reads_files() && !plan(&file("- {name: a, run: x, for_each: {range: 1}}")).reads_files());
    pipeline.select_rows(Some(3), &["k".to_owned()]).unwrap();
    assert!(pipeline.steps.iter().all(|step| rows(step).limit == Some(3) && rows(step).only_keys == ["k"]));
    assert!(pipeline.select_rows(Some(0), &[]).is_err() && pipeline.select_rows(None, &[String::new()]).is_err());
    let before = pipeline.bytes();
    pipeline.steps.iter_mut().for_each(|step| step.for_each.as_mut().unwrap().data = Some(data(3)));
    assert_eq!((pipeline.row_blobs().count(), (pipeline.bytes() - before) / 1000), (4, 2));
    let mut plain = plan(&file("- {name: a, run: x}"));
    assert!(plain.select_rows(Some(1), &[]).unwrap_err().contains("no step has `for_each`"));
    assert_eq!(plain.select_rows(None, &[]), Ok(()));
}

#[test]
fn submitted_rows_are_validated() {
    fn for_each(pipeline: &mut Pipeline) -> &mut ForEach {
        pipeline.steps[1].for_each.as_mut().unwrap()
    }
    fn deferred(pipeline: &mut Pipeline, step: usize) -> &mut Deferred {
        pipeline.steps[step].deferred.get_or_insert_default()
    }
    fn field() -> Template {
        Template(vec![Part::Expression("row.a".to_owned())])
    }
    let good = plan(&file(
        "- {name: w, run: x, outputs: [t]}\n- {name: a, run: x, for_each: {step: w, file: t, repeat: 2}}\n\
         - {name: late, run: x}\n- {name: b, from: a, run: x}\n- {name: c, needs: [b], run: x}",
    ));
    let changes: [(&str, Change); 17] = [
        ("`repeat` must be", |p| for_each(p).repeat = 0),
        ("`repeat` must be", |p| for_each(p).repeat = 1001),
        ("`parallel` must be", |p| for_each(p).parallel = Some(0)),
        ("`min_passed` must be", |p| for_each(p).min_passed_percent = f64::NAN),
        ("are 10000002, the limit", |p| for_each(p).data = Some(data(5_000_001))),
        ("no rows", |p| for_each(p).data = Some(data(0))),
        ("more than 10000000 rows", |p| for_each(p).source = RowSource::Range { first: i64::MIN, last: i64::MAX }),
        ("does not wait for it", |p| p.steps[1].needs.clear()),
        ("no `outputs`", |p| p.steps[0].spec.features.outputs.clear()),
        ("continues each row of `a`", |p| p.steps[3].for_each = p.steps[1].for_each.clone()),
        ("add `late` to the `needs` of `a`", |p| p.steps[3].needs.push("late".into())),
        ("names of rows", |p| p.steps[4].name = "b#1".into()),
        ("has no rows", |p| deferred(p, 4).env.extend([("A".to_owned(), field())])),
        ("its condition uses `row`", |p| deferred(p, 3).condition = Some("row.a".to_owned())),
        ("would become shell code", |p| deferred(p, 3).command = vec![field()]),
        ("can be deferred", |p| deferred(p, 3).image = Some(field())),
        ("can be deferred", |p| {
            p.steps[1].spec.features.build =
                plan(&file("- {name: a, run: x, image: {build: .}}")).steps.remove(0).spec.features.build;
            deferred(p, 1).image = Some(field());
        }),
    ];
    for (message, change) in changes {
        let mut bad = good.clone();
        change(&mut bad);
        let error = pipeline::validate(&bad).expect_err(message);
        assert!(error.contains(message), "{error} should contain {message}");
    }
    let mut argument = good;
    argument.steps[3].spec.command = Command::Argv(vec!["x".to_owned()]);
    deferred(&mut argument, 3).command = vec![field()];
    assert_eq!(pipeline::validate(&argument), Ok(()));
}
