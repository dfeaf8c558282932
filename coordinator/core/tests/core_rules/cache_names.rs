//! Tests which steps share cached files. Two steps share them if their snapshots get the same cache name.

use longshore_pipeline::{PlannedStep, SourceDir};
use longshore_protocol::job::{Command, Handover, StepSpec};
use longshore_protocol::{BlobHash, SnapshotId};

use crate::harness::{ReadDecision, TestCore, child, claim, step, with_cache_key};

/// The name under which the files of the last of these steps are cached. Each step is the parent of the next one.
fn cache_name(tenant: &str, steps: &[PlannedStep]) -> SnapshotId {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, mut decision) = core.submit_for(tenant, steps.to_vec());
    for parent in &steps[..steps.len() - 1] {
        decision = core.commit("a", &claim(run, parent.name.as_str(), 1));
    }
    let Handover::Cached { id } = decision.first_job().handover else { panic!("the last step has no cache key") };
    id
}

fn with_command(command: &str, step: PlannedStep) -> PlannedStep {
    let command = Command::Argv(vec![command.to_owned()]);
    PlannedStep { spec: StepSpec { command, ..step.spec.clone() }, ..step }
}

fn with_source(content: &[u8], step: PlannedStep) -> PlannedStep {
    let blob = Some((BlobHash::of(content), 1));
    PlannedStep {
        sources: vec![SourceDir { path: "s".to_owned(), target: "/s".to_owned(), blob, ..SourceDir::default() }],
        ..step
    }
}

#[test]
fn steps_with_the_same_key_share_cached_files_if_tenant_and_command_are_the_same() {
    let keyed = |step| [with_cache_key(step)];
    let name = cache_name("t", &keyed(step("s")));
    assert_eq!(cache_name("t", &keyed(step("another"))), name, "the step's name does not matter");
    let [a, b] = [b"a", b"b"].map(|content| cache_name("t", &keyed(with_source(content, step("s")))));
    assert_eq!(a, b, "the key stands for the content of sources");
    assert_ne!(cache_name("u", &keyed(step("s"))), name);
    assert_ne!(cache_name("t", &keyed(with_command("else", step("s")))), name);
}

#[test]
fn children_share_cached_files_only_if_their_parents_do_the_same() {
    let with_parent = |parent| [parent, with_cache_key(child("t", "s"))];
    let name = cache_name("t", &with_parent(step("s")));
    assert_ne!(name, cache_name("t", &[with_cache_key(step("s"))]), "a child starts from other files");
    assert_eq!(cache_name("t", &with_parent(step("s"))), name, "in another run");
    assert_ne!(cache_name("t", &with_parent(with_command("else", step("s")))), name);
    let [a, b] = [b"a", b"b"].map(|content| cache_name("t", &with_parent(with_source(content, step("s")))));
    assert_ne!(a, b, "a parent without a key counts with its sources");
}
