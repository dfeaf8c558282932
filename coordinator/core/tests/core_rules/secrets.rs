//! P29: who gets a step's secrets.

use longshore_core::Decision;
use longshore_core::journal::{Input, SecretsWanted};
use longshore_protocol::Outcome;
use longshore_protocol::event::AttemptId;
use longshore_protocol::heartbeat::Heartbeat;

use crate::harness::{NOTHING, ReadDecision, TestCore, claim_of, preparing};

fn granted(decision: &Decision) -> Vec<String> {
    let describe = |wanted: &SecretsWanted| {
        let names: Vec<_> = wanted.spec.features.secrets.iter().map(|secret| &*secret.name).collect();
        format!("{}: {}", wanted.worker, names.join(" "))
    };
    decision.secrets.iter().map(describe).collect()
}

fn ask(core: &mut TestCore, worker: &'static str, claim: &AttemptId) -> Decision {
    let heartbeat = core.new_heartbeat(worker, vec![preparing(claim)]);
    core.input(&Input::Heartbeat(Heartbeat { needs_secrets: vec![claim.clone()], ..heartbeat }))
}

/// An ID token follows from the request. A restarted worker must get the same token, or it could not mask that.
#[test]
fn p29_a_repeated_request_is_the_same_request() {
    let mut core = TestCore::with_current_worker();
    let (_, submitted) = core.submit_file("steps:\n- {name: deploy, secrets: [{name: ID, audience: cloud}]}");
    let claim = claim_of(&submitted.first_job());
    let first = core.accept("a", &claim).secrets;
    core.restart();
    assert_eq!((first.len(), ask(&mut core, "a", &claim).secrets), (1, first));
}

#[test]
fn p29_only_the_owner_gets_them_and_only_until_its_attempt_ends() {
    let mut core = TestCore::with_current_worker();
    core.join_current("b", "f", 1);
    let (_, submitted) = core.submit_file("steps:\n- {name: publish, secrets: [TOKEN, {name: KEY, file: /run/key}]}");
    let claim = claim_of(&submitted.first_job());
    assert_eq!(granted(&submitted), NOTHING);
    assert_eq!(granted(&core.accept("a", &claim)), ["a: TOKEN KEY"]);
    assert_eq!(granted(&core.accept("b", &claim)), NOTHING);
    assert_eq!(granted(&ask(&mut core, "b", &claim)), NOTHING);
    core.restart();
    assert_eq!(granted(&ask(&mut core, "a", &claim)), ["a: TOKEN KEY"], "the first message may be lost");
    core.finish("a", &claim, Outcome::Passed);
    assert_eq!(granted(&ask(&mut core, "a", &claim)), NOTHING);
}
