//! `paths` skips a step only if an earlier run shows that it passes.

use longshore_pipeline::{Baseline, Submission, parse_for};

const FILE: &str = "
name: p
defaults: {image: i}
steps:
  - {name: build, run: x, paths: [src]}
  - {name: test, run: x, from: build}
  - {name: lint, run: x, paths: [docs]}
  - {name: site, run: x, needs: [build], paths: [site]}
  - {name: release, run: x, from: build, when: 'false'}
  - {name: unlock, run: x, when: always}
";
const ALL: [&str; 4] = ["build", "lint", "site", "test"];

fn baseline(changed: &str, failed: &str) -> Baseline {
    let passed = ALL.iter().map(|step| ((*step).into(), *step != failed)).collect();
    Baseline { commit: "old".to_owned(), changed: vec![changed.to_owned()], passed }
}

fn running(changed: &str, baselines: &[Baseline]) -> Vec<&'static str> {
    let mut planned = parse_for(&Submission::default(), "ci.yaml", FILE).unwrap();
    planned.paths.skip_unchanged(&mut planned.pipeline, &[changed.to_owned()], baselines);
    let runs = |name: &&str| planned.pipeline.steps.iter().any(|it| it.name.as_str() == *name && it.deferred.is_none());
    assert!(runs(&"unlock"), "a step without paths always runs");
    ALL.into_iter().filter(runs).collect()
}

#[test]
fn only_the_steps_of_changed_files_run_after_a_pass() {
    assert_eq!(running("README", &[baseline("README", "")]), [""; 0]);
    assert_eq!(running("src/a.c", &[baseline("src/a.c", "")]), ["build", "test"]);
    assert_eq!(running("docs/a", &[baseline("README", "")]), ["lint"], "a revert is a change too");
}

#[test]
fn nothing_is_skipped_without_a_pass_of_the_same_files_and_pipeline() {
    assert_eq!(running("README", &[]), ALL);
    assert_eq!(running("README", &[baseline("ci.yaml", "")]), ALL);
    assert_eq!(running("README", &[baseline("docs/a", "")]), ["lint"]);
    assert_eq!(running("README", &[baseline("README", "lint")]), ["lint"]);
}

#[test]
fn a_step_that_must_run_brings_the_steps_that_it_needs() {
    assert_eq!(running("README", &[baseline("README", "test")]), ["build", "test"]);
    assert_eq!(running("site/a", &[baseline("site/a", "")]), ["build", "site"]);
}

#[test]
fn the_first_baseline_with_the_same_files_decides() {
    assert_eq!(running("README", &[baseline("README", "lint"), baseline("README", "")]), ["lint"]);
    assert_eq!(running("README", &[baseline("docs/a", "lint"), baseline("README", "")]), [""; 0]);
}

#[test]
fn a_step_that_needs_one_without_paths_depends_on_all_files() {
    let steps =
        "[{name: build, run: x}, {name: lint, run: x, paths: [docs]}, {name: test, run: x, needs: [build, lint]}]";
    let file = format!("{{name: p, defaults: {{image: i}}, steps: {steps}}}");
    let mut planned = parse_for(&Submission::default(), "ci.yaml", &file).unwrap();
    planned.paths.skip_unchanged(&mut planned.pipeline, &["src/a.c".to_owned()], &[baseline("src/a.c", "")]);
    assert!(planned.pipeline.steps.iter().all(|step| step.unchanged_since().is_none()));
}
