//! What steps and files share: merge keys, `x-` keys, `extends` and `include`.

use std::sync::Arc;

use longshore_pipeline::{Checkout, Git, Pipeline, PipelineErrors, Submission, parse_for, triggers_of};
use longshore_protocol::BlobHash;
use miette::{GraphicalReportHandler, GraphicalTheme};

#[derive(Debug)]
struct Files(Vec<(String, String)>);

impl Checkout for Files {
    fn git(&self) -> Result<Git, String> {
        Ok(Git::default())
    }

    fn hash(&self, pattern: &str) -> Result<BlobHash, String> {
        Ok(BlobHash::of(pattern.as_bytes()))
    }

    fn text(&self, path: &str) -> Result<String, String> {
        let found = self.0.iter().find(|(name, _)| name == path);
        found.map(|(_, text)| text.clone()).ok_or_else(|| "there is no such file".to_owned())
    }
}

fn plan(text: &str, files: &[(&str, &str)]) -> Result<Pipeline, PipelineErrors> {
    let files = Files(files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect());
    let submission = Submission { checkout: Some(Arc::new(files)), ..Submission::default() };
    parse_for(&submission, "p.yaml", &format!("name: p\n{text}")).map(|planned| planned.pipeline)
}

#[track_caller]
fn assert_same(short: &str, files: &[(&str, &str)], long: &str) {
    assert_eq!(plan(short, files).unwrap(), plan(long, &[]).unwrap());
}

fn errors(text: &str, files: &[(&str, &str)]) -> String {
    format!("{:#}", plan(text, files).unwrap_err())
}

#[test]
fn own_keys_win_over_merged_ones_and_earlier_mappings_over_later_ones() {
    assert_same(
        "x-a: &a {image: a, user: a, env: &e {A: 1}}\nx-b: &b {image: b, workdir: /b, env: {B: 1}}\n\
         steps: [{user: own, <<: [*a, *b], name: s, run: x}, {<<: *b, name: t, run: x, env: {<<: *e, C: 1}}]",
        &[],
        "steps: [{name: s, image: a, user: own, workdir: /b, env: {A: 1}, run: x},\
         {name: t, image: b, workdir: /b, env: {A: 1, C: 1}, run: x}]",
    );
}

#[test]
fn a_step_extends_mappings_and_steps() {
    assert_same(
        "x-base: {image: i, run: base, env: {A: 1, B: 1, env: 1}, resources: {cpus: 1}, outputs: [a]}\n\
         x-big: {resources: {memory: 1GiB}, env: {B: 2}, pool: 'big-${{ matrix.os }}', matrix: {os: [x]}}\n\
         steps:\n- {name: b, extends: a, from: a, command: [own], outputs: [b]}\n\
         - {name: a, extends: [x-base, x-big], env: {C: 3}}",
        &[],
        "defaults: {env: {A: 1, B: 2, env: 1, C: 3}, resources: {cpus: 1, memory: 1GiB}, pool: big-x}\nsteps:\n\
         - {name: b, from: a, command: [own], outputs: [b]}\n- {name: a, image: i, run: base, outputs: [a], matrix: {os: [x]}}",
    );
}

#[test]
fn included_files_count_once_and_as_if_they_stood_there() {
    let files = [
        (
            "ci/a.yaml",
            "\u{feff}include: ci/base.yaml\r\ndefaults: {env: {A: a, B: a}}\r\nsteps: [{name: a, extends: x-s}]",
        ),
        ("ci/b.yaml", "include: [./ci//base.yaml]\ndefaults: {env: {B: b}, user: b}"),
        ("ci/base.yaml", "x-s: {run: shared}\ndefaults: {image: i}\nsteps: [{name: base, run: x}]"),
    ];
    assert_same(
        "include: [ci/a.yaml, ci/b.yaml]\ndefaults: {user: own}\nsteps: [{name: own, extends: x-s}]",
        &files,
        "defaults: {image: i, user: own, env: {A: a, B: b}}\n\
         steps: [{name: base, run: x}, {name: a, run: shared}, {name: own, run: shared}]",
    );
    let alone = "name: p\non: push\ninclude: ci/a.yaml\nsteps: [{name: own, extends: x-s}]";
    assert!(triggers_of("p.yaml", alone).unwrap().is_some(), "what starts it needs no other file");
}

#[test]
fn an_error_is_at_the_line_where_its_text_was_written() {
    let files =
        [("a.yaml", "x-s:\n  image: i\n  run: echo ${{ event.title }}\n  wrkdir: /\nsteps: [{name: a, extends: x-s}]")];
    let found = plan("on: push\ninclude: a.yaml\nsteps:\n- {name: a, extends: x-s}", &files).unwrap_err();
    let places: Vec<_> = format!("{found:#}").lines().map(|line| line.split(' ').next().unwrap().to_owned()).collect();
    assert_eq!(places, ["p.yaml:5:10:", "a.yaml:3:13:", "a.yaml:4:3:"], "{found:#}");
    let mut drawn = String::new();
    GraphicalReportHandler::new_themed(GraphicalTheme::none()).render_report(&mut drawn, &found).unwrap();
    for part in ["[p.yaml:5:10]", "[a.yaml:5:16]", "[a.yaml:4:3]", "4 |   wrkdir: /"] {
        assert!(drawn.contains(part), "{part} in {drawn}");
    }
    assert!(errors("include: a.yaml", &[("a.yaml", "env:\n  A: [")]).starts_with("a.yaml:2:"));
    assert!(errors("include: a.yaml", &[("a.yaml", "")]).starts_with("a.yaml:1:1: the file is empty"));
    assert!(errors("include: a.yaml", &[("a.yaml", "env: {}\non: push")]).starts_with("a.yaml:2:1: an included file"));
}

#[test]
fn circles_long_chains_and_paths_that_lead_out_are_refused_with_their_chain() {
    let circle = errors("include: a", &[("a", "include: b"), ("b", "\ninclude: a")]);
    assert_eq!(circle, "b:2:10: cannot include `a`: the files include each other (p.yaml → a → b → a)");
    for path in ["../x", "/etc/passwd", "a/../../x", "https://example.org/x"] {
        let found = errors("include: a", &[("a", &format!("include: {path}"))]);
        assert!(
            found.ends_with(&format!("must be relative, and must not contain `..` (p.yaml → a → {path})")),
            "{found}"
        );
    }
    let chain: Vec<_> = (0..20).map(|n| (format!("f{n}"), format!("include: f{}", n + 1))).collect();
    let chain: Vec<_> = chain.iter().map(|(name, text)| (&**name, &**text)).collect();
    assert!(errors("include: f0", &chain).contains("10 levels deep (p.yaml → f0 → f1"));
    let tens = |n: usize| format!("x-{}: &a{0} [{}]\n", n + 1, format!("*a{n},").repeat(10));
    let large = format!("x-0: &a0 [a, b, c, d, e, f, g, h]\n{}", (0..4).map(tens).collect::<String>());
    let files = ["a", "b", "c", "d", "e"].map(|name| (name, &*large));
    assert!(errors("include: [a, b, c, d, e]", &files).contains("the aliases of the files expand"));
    assert!(errors("include: a", &[("a", &"#".repeat(1 << 20))]).contains("together the files have more"));

    let circle = errors("x-a: {extends: s}\nsteps: [{name: s, extends: x-a}]", &[]);
    assert_eq!(circle, "p.yaml:2:16: cannot extend `s`: they extend each other (s → x-a → s)");
    assert!(errors("x-base: {}\nsteps: [{name: s, extends: base}]", &[]).ends_with("(did you mean `x-base`?)"));
    let levels = |count: usize, times: usize| {
        let level = |n: usize| format!("x-{n}: {{extends: [{}]}}\n", format!("x-{},", n + 1).repeat(times));
        let levels: String = (0..count).map(level).collect();
        errors(&format!("{levels}x-{count}: {{}}\nsteps: [{{name: s, extends: x-0}}]"), &[])
    };
    assert!(levels(20, 1).contains("more than 10 levels deep (s → x-0 → x-1"));
    assert!(levels(9, 9).contains("expand to more than 16 MiB"));
}
