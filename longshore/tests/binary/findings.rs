//! `longshore run` probes only once how commands can run on its Docker Engine, and caches these findings.

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{BUSYBOX, Process, Sandbox, ends_with, finish, objects, stdout};

fn one_step(sandbox: &Sandbox, script: &str) {
    sandbox.file("p.yaml", &format!("{{name: p, steps: [{{name: a, image: '{BUSYBOX}', run: '{script}'}}]}}"));
}

/// Starts a run, and returns how many containers it has besides its step's container and the mounter.
fn holders_made(sandbox: &Sandbox) -> usize {
    one_step(sandbox, "echo ready; sleep 600");
    let mut run = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    run.wait_for("ready");
    let containers = sandbox.all_containers().iter().filter(|name| !name.contains(".mount")).count();
    run.signal(Signal::INT);
    run.end();
    containers - 1
}

#[test]
fn only_the_first_run_on_an_engine_starts_a_test_container() {
    let sandbox = Sandbox::new();
    let file = sandbox.state().join("engine.json");
    assert_eq!(holders_made(&sandbox), 1);
    assert_eq!(holders_made(&sandbox), 0);

    let mut findings: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    findings["subject"]["boot"] = "an earlier one".into();
    for other in [findings.to_string(), "{".to_owned()] {
        std::fs::write(&file, other).unwrap();
        assert_eq!(holders_made(&sandbox), 1);
    }
    assert_eq!(sandbox.all_containers(), Vec::<String>::new());
}

/// The Docker Engine can no longer see the state directory, and the key of the cached findings does not reflect that.
#[test]
fn outdated_findings_cost_a_step_one_attempt_and_are_forgotten() {
    let sandbox = Sandbox::new();
    holders_made(&sandbox);
    one_step(&sandbox, "echo k=v > $LONGSHORE_OUTPUT");
    // Only this process sees the mount.
    let script = "mount -t tmpfs none state/workers && exec \"$0\" run p.yaml";
    let run = sandbox.with_docker(&[]);
    let mut hidden = std::process::Command::new("unshare");
    hidden.args(["--map-root-user", "--mount", "sh", "-c", script]).arg(run.get_program());
    hidden.current_dir(sandbox.path("")).envs(run.get_envs().filter_map(|(name, value)| Some((name, value?))));
    ends_with(0, hidden);
    let shown = objects(&stdout(&finish(sandbox.longshore(&["show", "--output", "json"]))));
    let step = &shown[0]["steps"][0];
    assert_eq!((step["attempts"].as_array().unwrap().len(), &step["outputs"]["values"]["k"]), (2, &"v".into()));
    assert!(!sandbox.state().join("engine.json").exists());
    assert_eq!(sandbox.all_containers(), Vec::<String>::new());
}
