//! Each file in `examples/` does on a fleet of two hosts what its comments say. `make test-fleet` runs those that need
//! large images: `ci.yaml` and `docker.yaml`.

use std::collections::BTreeSet;
use std::path::Path;

use longshore_core::view::RunOutcome;
use longshore_protocol::Outcome;
use longshore_protocol::outcome::CancelledBy;
use longshore_tests::examples::{example, provide_batch, provide_busybox};
use longshore_tests::host::run_command;
use longshore_tests::{Fleet, Run};

#[tokio::test]
#[ignore = "long: runs examples on a real fleet"]
async fn files_and_values_pass_between_steps() {
    let fleet = two_hosts().await;
    outputs(&fleet).await;
    values(&fleet).await;
    computed_matrix(&fleet).await;
    test_reports(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: runs examples on a real fleet"]
async fn a_file_says_what_runs_and_when() {
    let fleet = two_hosts().await;
    for name in ["hello", "matrix"] {
        passes(&fleet, name, &[]).await;
    }
    parameters(&fleet).await;
    after_failure(&fleet).await;
    defaults(&fleet).await;
    newest_run(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: runs examples on a real fleet"]
async fn a_step_gets_secrets_and_services() {
    let fleet = two_hosts().await;
    secrets(&fleet).await;
    services(&fleet).await;
    docker_is_refused(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: runs examples on a real fleet"]
async fn a_host_keeps_caches_and_built_images() {
    let fleet = two_hosts().await;
    caches(&fleet).await;
    built_image(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: runs examples on a real fleet"]
async fn exactly_the_broken_answers_to_human_eval_fail() {
    let fleet = two_hosts().await;
    provide_batch(fleet.dir(), ["one", "two"].map(|worker| fleet.engine_of(worker)));
    let file = fleet.dir().join("batch/human-eval.yaml");
    let flags = ["--set=model=broken", "--limit=9"];
    let records = ends(&fleet, &file, &flags, RunOutcome::Passed).await.results("test").await;
    let verdicts: Vec<_> = records.iter().map(|record| &record["verdict"]).collect();
    assert_eq!(verdicts, ["failed", "passed", "passed"].repeat(3));
    fleet.check_and_stop().await;
}

async fn outputs(fleet: &Fleet) {
    let run = passes(fleet, "outputs", &[]).await;
    let summary = std::fs::read_to_string(fleet.download(run.id, "summary").await.join("summary.txt"));
    let expected = "/reports/who=ada/greeting.txt:hello, ada\n/reports/who=linus/greeting.txt:hello, linus\n";
    assert_eq!(summary.expect("an output"), expected);
}

async fn values(fleet: &Fleet) {
    let run = passes(fleet, "values", &[]).await;
    assert_eq!(run.log("release").await, "Release 1.4.2\nStarts faster.\nReads \"$HOME/.config\" too.\n");
    assert_eq!(run.step("preview").await.outcome, Some(skipped(Outcome::CONDITION)));
}

async fn computed_matrix(fleet: &Fleet) {
    let run = passes(fleet, "computed-matrix", &[]).await;
    assert_eq!(instances(run, "test").await, ["package=api", "package=web"]);
    assert_eq!(run.log("summary").await, "api is fine\nweb is fine\n");
}

async fn test_reports(fleet: &Fleet) {
    let run = passes(fleet, "test-reports", &[]).await;
    for (channel, failed) in [("stable", 0), ("nightly", 1)] {
        let step = run.step(&format!("test[channel={channel}]")).await;
        let counts = step.outputs.and_then(|outputs| outputs.tests).expect("a report").counts;
        assert_eq!((counts.failed, counts.passed, step.failure_allowed), (failed, 1 - failed, failed == 1));
    }
}

async fn parameters(fleet: &Fleet) {
    let run = passes(fleet, "parameters", &[]).await;
    assert_eq!(run.log("plan").await, format!("run {} wants 2 cores in staging\n", run.id));
    assert_eq!(run.step("deploy").await.outcome, Some(skipped(Outcome::CONDITION)));

    let set = ["--set", "stage=production", "--set", "replicas=3", "--set", "dry_run=false"];
    let run = passes(fleet, "parameters", &set).await;
    assert_eq!(run.log("plan").await, format!("run {} wants 6 cores in production\n", run.id));
    assert_eq!(run.log("deploy").await, "deployed to production\n");
}

async fn after_failure(fleet: &Fleet) {
    let run = ends(fleet, &example("after-failure"), &[], RunOutcome::Failed).await;
    assert_eq!(run.step("build").await.outcome, Some(skipped("configure")));
    assert_eq!(run.log("show-log").await, "checking for zlib.h... no\n");
    assert_eq!(run.log("clean-up").await, "configure failed; releasing the test machine\n");
}

async fn defaults(fleet: &Fleet) {
    let run = passes(fleet, "defaults", &[]).await;
    let expected = ["os=linux,arch=amd64", "os=linux,arch=arm64", "os=bsd,arch=amd64", "os=linux,arch=riscv64"];
    assert_eq!(instances(run, "build").await, expected);
    assert_eq!(instances(run, "test").await, expected);
    assert_eq!(run.log("test[os=bsd,arch=amd64]").await, "hello, bsd-amd64\n");
}

async fn newest_run(fleet: &Fleet) {
    let (older, submit) = fleet.submit_by_command(&example("newest-run"), &["--set", "seconds=600"]);
    assert_eq!(submit.exits().await.0, 0);
    let older = fleet.run(older);
    older.until_running("preview").await;
    passes(fleet, "newest-run", &["--set", "branch=other"]).await;
    assert!(!older.view().await.summary.cancelling, "cancelled by a run of another group");

    passes(fleet, "newest-run", &[]).await;
    older.settles(RunOutcome::Cancelled).await;
    assert_eq!(older.step("preview").await.outcome, Some(Outcome::Cancelled { by: CancelledBy::NewerRun }));
}

async fn secrets(fleet: &Fleet) {
    fleet.set_secret("API_TOKEN", "first-secret").await;
    let run = ends(fleet, &example("secrets"), &[], RunOutcome::Failed).await;
    assert!(error_of(run, "sign").await.contains("SIGNING_KEY"));

    fleet.set_secret("SIGNING_KEY", "second-secret").await;
    let run = passes(fleet, "secrets", &[]).await;
    let signature = run_command("sh", &["-c", "printf first-secretsecond-secret | sha256sum"]);
    assert_eq!(run.log("sign").await, format!("the log hides the token: ***\nsignature: {signature}"));
}

async fn services(fleet: &Fleet) {
    let run = passes(fleet, "services", &[]).await;
    let step = run.log("fetch").await;
    let service = run.log("requests").await;
    assert!(step.contains("hello from the service\n") && !step.contains("url:"), "{step}");
    assert!(service.contains("url:/index.html"), "{service}");
}

/// The workers lack `--allow-privileged`.
async fn docker_is_refused(fleet: &Fleet) {
    let run = ends(fleet, &example("docker"), &[], RunOutcome::Failed).await;
    assert!(error_of(run, "build-and-run").await.contains("--allow-privileged"));
}

async fn caches(fleet: &Fleet) {
    // Copy the example so that this test can change its list and get a unique cache key. Caches outlive a fleet, and
    // all tests share the Docker Engines.
    run_command("cp", &["-r", "examples", &fleet.dir().display().to_string()]);
    let packages = format!("left-pad\n{}\n", fleet.prefix());
    std::fs::write(fleet.dir().join("examples/app/packages.lock"), packages).expect("writable");
    let mut hosts = BTreeSet::new();
    // With three runs on two hosts, at least two runs use the same host.
    for _ in 0..3 {
        let run = ends(fleet, &fleet.dir().join("examples/caches.yaml"), &[], RunOutcome::Passed).await;
        let is_first = hosts.insert(run.step("install").await.attempts[0].worker.clone());
        let word = if is_first { "downloading" } else { "cached" };
        assert_eq!(run.log("install").await, format!("left-pad: {word}\n{}: {word}\n", fleet.prefix()));
    }
}

async fn built_image(fleet: &Fleet) {
    let run = passes(fleet, "built-image", &[]).await;
    let log = run.log("script").await;
    let mib_of = |dir| log.lines().find(|line| line.ends_with(dir)).and_then(|line| line.split_whitespace().nth(1));
    assert!(log.contains("ahoy, script\n") && log.contains("open files: 4096\n"), "{log}");
    assert_eq!((mib_of(" /dev/shm"), mib_of(" /scratch")), (Some("128"), Some("16")), "{log}");
    assert!(run.log("entrypoint").await.contains("ahoy, world\n"));
}

async fn two_hosts() -> Fleet {
    let fleet = Fleet::new().worker("one", 1).worker("two", 2).with_secrets().start().await;
    for worker in ["one", "two"] {
        provide_busybox(fleet.engine_of(worker));
    }
    fleet
}

async fn passes<'a>(fleet: &'a Fleet, name: &str, flags: &[&str]) -> Run<'a> {
    ends(fleet, &example(name), flags, RunOutcome::Passed).await
}

/// Runs `longshore submit FILE --watch FLAGS`.
async fn ends<'a>(fleet: &'a Fleet, file: &Path, flags: &[&str], outcome: RunOutcome) -> Run<'a> {
    let (run, watch) = fleet.submit_by_command(file, &[&["--watch"], flags].concat());
    let (code, output) = watch.exits().await;
    assert_eq!(code, i32::from(outcome != RunOutcome::Passed), "{}:\n{}", file.display(), output.join("\n"));
    fleet.run(run).settles(outcome).await;
    fleet.run(run)
}

/// The matrix values of each instance of a step.
async fn instances(run: Run<'_>, step: &str) -> Vec<String> {
    let values = |name: &str| Some(name.strip_prefix(step)?.strip_prefix('[')?.strip_suffix(']')?.to_owned());
    run.view().await.steps.iter().filter_map(|view| values(view.step.as_str())).collect()
}

async fn error_of(run: Run<'_>, step: &str) -> String {
    match run.step(step).await.outcome {
        Some(Outcome::Error { reason }) => reason,
        other => panic!("{step} ended as {other:?}"),
    }
}

fn skipped(because: &str) -> Outcome {
    Outcome::Skipped { because: because.to_owned() }
}
