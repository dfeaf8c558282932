//! Pull policies, and registries that limit the rate of pulls (P24).

use longshore_core::journal::RetryCause;
use longshore_core::{CoreConfig, Decision};
use longshore_pipeline::Pipeline;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptResult, Event, Finished, Hello};
use longshore_protocol::job::Job;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::pull::PullPolicy;
use longshore_protocol::{InfraStage, Outcome, RunId};

use crate::harness::{ReadDecision, TestCore, child, claim_of, hello, image, orders, own_queue, pipeline, step};

/// The hosts `a` and `b`, with this default policy.
fn fleet(policy: PullPolicy) -> TestCore {
    let mut core = TestCore::new();
    for host in ["a", "b"] {
        let capabilities = Capabilities::of_this_version();
        core.join_saying(host, Hello { capabilities, pull: Some(policy), ..hello(host, 2, Vec::new()) });
    }
    core
}

/// The registry refuses the pull that worker `a` makes to resolve an image for the core.
fn refuse_question(core: &mut TestCore, run: RunId) -> Decision {
    core.event(
        "a",
        Event::Resolved {
            run,
            reference: "base".to_owned(),
            image: None,
            digest: None,
            id: None,
            layers: Vec::new(),
            pulled: false,
            rate_limited: true,
        },
    )
}

/// The registry refuses the pull that worker `a` makes to run a job.
fn refuse_job(core: &mut TestCore, job: &Job) {
    let outcome = Outcome::infra(InfraStage::Prepare, InfraCause::RateLimited);
    let result = AttemptResult { rate_limited_image: Some("base".into()), ..AttemptResult::bare(outcome) };
    core.accept("a", &claim_of(job));
    core.event("a", Event::Finished(Finished { claim: claim_of(job), result }));
}

#[test]
fn p24_steps_that_share_an_image_get_one_content_by_the_strictest_policy() {
    let mut core = fleet(PullPolicy::Missing);
    let (run, asked) = core.submit_file("steps:\n- {name: x, pull: 1h}\n- {name: y, pull: always}");
    let commands = asked.commands();
    let [(_, Control::Resolve { images, .. })] = &commands[..] else { panic!("{commands:?}") };
    assert_eq!((images.policy, images.required), (Some(PullPolicy::Always), true));
    assert!(!orders(&core.ticks(3)).contains(&"b: look".to_owned()), "another host's copy may be stale");
    let jobs = core.resolve("a", run, Some(image())).jobs();
    assert_eq!(jobs.iter().map(|(_, job)| job.images.pinned["base"].image).collect::<Vec<_>>(), [image(); 2]);
}

#[test]
fn p24_a_pool_has_the_strictest_policy_of_its_live_workers() {
    let mut core = fleet(PullPolicy::Missing);
    let capabilities = Capabilities::of_this_version();
    core.join_saying("c", Hello { capabilities, pull: Some(PullPolicy::Always), ..hello("c", 2, Vec::new()) });
    let policy_of_next_run = |core: &mut TestCore| {
        let commands = core.submit(vec![step("x"), step("y")]).1.commands();
        let [(_, Control::Resolve { images, .. })] = &commands[..] else { panic!("{commands:?}") };
        images.policy
    };
    assert_eq!(policy_of_next_run(&mut core), Some(PullPolicy::Always));

    // The leases of `b` and `c` end. `a` has the same policy as `b`.
    for _ in 0..=CoreConfig::default().lease_ticks {
        core.heartbeat("a", Vec::new());
        core.ticks(1);
    }
    assert_eq!(policy_of_next_run(&mut core), Some(PullPolicy::Missing));
}

#[test]
fn p24_the_image_of_a_step_that_may_be_rebuilt_is_pinned() {
    let mut core = fleet(PullPolicy::Missing);
    let (run, asked) = core.submit(vec![step("s"), child("c", "s")]);
    assert_eq!(orders(&asked), ["a: pull"]);
    assert_eq!(core.resolve("a", run, Some(image())).first_job().images.pinned["base"].image, image());
}

#[test]
fn p24_an_image_with_one_user_is_left_to_its_worker() {
    let mut core = fleet(PullPolicy::Missing);
    let job =
        core.submit_pipeline(RunId::new(), "t", Pipeline { no_cache: true, ..pipeline(vec![step("s")]) }).first_job();
    assert_eq!((job.images.policy, job.images.required), (Some(PullPolicy::Always), false));
    assert!(job.images.pinned.is_empty());
}

#[test]
fn p24_all_runs_wait_for_a_limited_registry_and_one_worker_probes_it() {
    let mut core = fleet(PullPolicy::Missing);
    let (first, _) = core.submit(vec![step("s"), step("t")]);
    assert_eq!(orders(&refuse_question(&mut core, first)), ["b: look"]);
    assert!(core.resolve("b", first, None).jobs().is_empty());
    core.ticks(1);
    let (second, asked) = core.submit(vec![step("s")]);
    assert_eq!(orders(&asked), ["a: look"]);
    core.resolve("a", second, None);
    core.resolve("b", second, None);
    assert!(core.explained(second, "s").contains("waits for the registry docker.io"));

    assert_eq!(orders(&core.ticks(2)), ["a: pull"]);
    refuse_question(&mut core, first);
    assert_eq!(orders(&core.ticks(3)), ["a: pull"]);
    let ended = core.resolve("a", second, Some(image()));
    assert_eq!(ended.first_job().run, second);
    assert_eq!(orders(&ended), ["a: pull"]);
    assert_eq!(core.resolve("a", first, Some(image())).jobs().len(), 2);
    assert!(core.retry_causes().is_empty());
}

#[test]
fn p24_a_refused_step_runs_on_a_host_that_has_its_image_and_is_not_charged() {
    let mut core = fleet(PullPolicy::Missing);
    let (run, submitted) = core.submit(vec![step("s")]);
    refuse_job(&mut core, &submitted.first_job());
    assert_eq!(orders(&core.wake()), ["a: look"]);
    core.resolve("a", run, None);
    assert_eq!(core.resolve("b", run, Some(image())).queues(), [own_queue("b")]);
    assert_eq!(core.retry_causes(), [RetryCause::RateLimited]);
}

#[test]
fn p24_a_queue_timeout_ends_the_wait_for_a_registry() {
    let mut core = fleet(PullPolicy::Always);
    let (run, _) = core.submit_file("steps:\n- {name: x, queue_timeout: 1m}\n- {name: y}");
    refuse_question(&mut core, run);
    core.wake();
    assert!(core.outcome_text(run, "x").contains("the registry docker.io was limiting"));
}

#[test]
fn p24_a_queue_timeout_does_not_count_a_pull() {
    let mut core = fleet(PullPolicy::Missing);
    let (run, _) = core.submit_file("steps:\n- {name: x, queue_timeout: 1m}\n- {name: y}");
    core.wake();
    core.now += 30_000;
    assert_eq!(core.resolve("a", run, Some(image())).jobs().len(), 2);
    assert!(core.wake().entry_types().is_empty());
    core.wake();
    assert!(core.outcome_text(run, "x").contains("queue_timeout"));
}
