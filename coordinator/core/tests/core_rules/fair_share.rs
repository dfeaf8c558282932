//! Tenants and runs share the slots fairly: long simulations with thousands of steps.

use longshore_pipeline::PlannedStep;
use longshore_protocol::RunId;
use longshore_protocol::job::Job;

use crate::harness::{SimulatedFleet, child, jain_index, step};

/// Steps that wait for no other.
fn roots(count: usize) -> Vec<PlannedStep> {
    (0..count).map(|n| step(&format!("s{n}"))).collect()
}

/// Chains in the order of a pipeline file: the first step of every chain, then the second of every chain, and so on.
fn chains(count: usize, length: usize) -> Vec<PlannedStep> {
    let name = |chain: usize, n: usize| format!("c{chain}-{n}");
    let link = |chain: usize, n: usize| match n {
        0 => step(&name(chain, 0)),
        _ => child(&name(chain, n), &name(chain, n - 1)),
    };
    (0..length).flat_map(|n| (0..count).map(move |chain| link(chain, n))).collect()
}

fn with_priority(priority: i32, steps: Vec<PlannedStep>) -> Vec<PlannedStep> {
    steps.into_iter().map(|step| PlannedStep { priority, ..step }).collect()
}

#[test]
#[ignore = "long: ten thousand steps"]
fn a_small_run_starts_within_one_steps_length_beside_ten_thousand_waiting_steps() {
    for (workers, slots) in [(1, 2), (1, 8), (4, 4)] {
        for (shape, large) in [("roots", roots(10_000)), ("chains", chains(100, 100))] {
            let mut fleet = SimulatedFleet::new(&[], |_| 10_000);
            (0..workers).for_each(|_| fleet.join(slots));
            fleet.submit("large", large);
            fleet.run_until(fleet.now + 25_000);
            let submitted_at = fleet.now;
            let run = fleet.submit("small", vec![step("a"), child("b", "a"), child("c", "b")]);
            fleet.run_until_settled(run);
            let waited = fleet.first_start(run).unwrap() - submitted_at;
            assert!(waited <= 10_000, "{shape} on {workers} × {slots} slots: it started after {waited} ms");
            let took = fleet.now - submitted_at;
            assert!(took <= 60_000, "{shape}: three steps of 10 s took {took} ms");
            let queued = fleet.queued_max;
            let slots = workers * slots;
            assert!(queued < slots, "{queued} jobs were queued for {slots} slots");
        }
    }
}

#[test]
#[ignore = "long: simulates a busy fleet"]
fn tenants_receive_slot_time_by_weight_however_long_their_steps_are() {
    type Duration = fn(&Job) -> u64;
    let durations: [(&str, Duration); 3] = [
        ("1 s and 10 s", |job| if job.tenant == "one" { 1_000 } else { 10_000 }),
        ("10 s and 1 s", |job| if job.tenant == "one" { 10_000 } else { 1_000 }),
        ("5 s each", |_| 5_000),
    ];
    for (steps, duration) in durations {
        let mut fleet = SimulatedFleet::new(&[("three", 3)], duration);
        fleet.join(8);
        fleet.join(8);
        fleet.submit("one", roots(10_000));
        fleet.submit("three", roots(10_000));
        // Both tenants always have steps waiting.
        let start = fleet.now;
        let end = fleet.now + 600_000;
        fleet.run_until(end);
        let [one, three] = ["one", "three"].map(|tenant| fleet.received(tenant, start, end) as f64);
        let ratio = three / one;
        assert!((2.7..3.3).contains(&ratio), "steps of {steps}: 1:{ratio:.2}");
        let used = (one + three) / (16.0 * 600_000.0);
        assert!(used > 0.99, "steps of {steps}: {used:.3} of the slot-time was used");
    }
}

#[test]
#[ignore = "long: simulates a busy fleet"]
fn ten_tenants_receive_the_same_slot_time_whatever_the_length_and_shape_of_their_steps() {
    let mut fleet = SimulatedFleet::new(&[], |job| 1_000 + 700 * (job.tenant.len() as u64 % 7));
    (0..5).for_each(|_| fleet.join(4));
    let tenants: Vec<String> = (1..=10).map(|length| "t".repeat(length)).collect();
    let start = fleet.now;
    let end = fleet.now + 1_800_000;
    for (n, tenant) in tenants.iter().enumerate() {
        fleet.submit(tenant, if n % 2 == 0 { roots(5_000) } else { chains(200, 25) });
    }
    fleet.run_until(end);
    let shares: Vec<f64> = tenants.iter().map(|tenant| fleet.received(tenant, start, end) as f64).collect();
    let jain = jain_index(&shares);
    assert!(jain >= 0.95, "Jain's index is {jain:.3}: {shares:?}");
}

#[test]
fn a_tenant_gets_no_credit_for_the_time_in_which_it_had_no_steps() {
    let mut fleet = SimulatedFleet::new(&[], |_| 1_000);
    fleet.join(4);
    fleet.submit("stayed", roots(10_000));
    fleet.submit("returned", roots(40));
    fleet.run_until(fleet.now + 600_000);
    let start = fleet.now;
    let end = fleet.now + 200_000;
    fleet.submit("returned", roots(5_000));
    fleet.run_until(end);
    let [stayed, returned] = ["stayed", "returned"].map(|tenant| fleet.received(tenant, start, end) as f64);
    assert!((0.9..1.15).contains(&(returned / stayed)), "{stayed} and {returned}");
}

/// The core expects a tenant's steps to take as long as its last ones: twenty minutes. It charges that in advance.
#[test]
fn advance_payments_for_steps_that_end_early_delay_neither_another_tenant_nor_another_run() {
    let duration = |job: &Job| if job.step.as_str().starts_with("long") { 1_200_000 } else { 1_000 };
    for tenant in ["new", "old"] {
        let mut fleet = SimulatedFleet::new(&[], duration);
        fleet.join(8);
        let long = fleet.submit("old", (0..40).map(|n| step(&format!("long{n}"))).collect());
        fleet.run_until_settled(long);
        fleet.submit("old", roots(5_000));
        fleet.run_until(fleet.now + 3_000);
        let submitted_at = fleet.now;
        let run = fleet.submit(tenant, roots(3));
        fleet.run_until(submitted_at + 30_000);
        let waited = fleet.first_start(run).map(|at| at - submitted_at);
        assert!(waited.is_some_and(|waited| waited <= 2_000), "{tenant}: {waited:?}");
    }
}

#[test]
#[ignore = "long: simulates a busy fleet"]
fn the_runs_of_a_tenant_share_alike_and_its_higher_priorities_go_first() {
    let mut fleet = SimulatedFleet::new(&[], |_| 1_000);
    fleet.join(4);
    let runs = [fleet.submit("t", roots(2_000)), fleet.submit("t", roots(2_000))];
    fleet.run_until(fleet.now + 100_000);
    let started = |fleet: &SimulatedFleet, run: RunId| fleet.started.iter().filter(|step| step.run == run).count();
    let [one, other] = runs.map(|run| started(&fleet, run));
    assert!(one.abs_diff(other) <= 8, "{one} and {other}");
    // An urgent run goes before both, though it was submitted last.
    let urgent = fleet.submit("t", with_priority(5, roots(40)));
    let before = fleet.started.len();
    fleet.run_until(fleet.now + 11_000);
    assert_eq!(started(&fleet, urgent), 40);
    let others = fleet.started[before..].iter().filter(|step| step.run != urgent).count();
    assert!(others <= 4 + 3 + 4, "{others} others started: those that were queued, and those after the urgent run");
}

#[test]
fn a_tenants_priority_takes_nothing_from_another_tenant() {
    let mut fleet = SimulatedFleet::new(&[], |_| 1_000);
    fleet.join(4);
    fleet.submit("loud", with_priority(100, roots(5_000)));
    fleet.submit("quiet", roots(5_000));
    let start = fleet.now;
    let end = fleet.now + 300_000;
    fleet.run_until(end);
    let [loud, quiet] = ["loud", "quiet"].map(|tenant| fleet.received(tenant, start, end) as f64);
    assert!((0.95..1.05).contains(&(loud / quiet)), "{loud} and {quiet}");
}

#[test]
fn a_run_continues_its_chains_before_it_starts_others() {
    let mut fleet = SimulatedFleet::new(&[], |_| 1_000);
    fleet.join(1);
    fleet.submit("t", chains(50, 10));
    fleet.run_until(fleet.now + 500_000);
    assert_eq!(fleet.started.len(), 500);
    let open_chains = fleet.started.iter().scan(0_i64, |open, started| {
        *open += i64::from(!started.is_child) - i64::from(started.step.ends_with("-9"));
        Some(*open)
    });
    let open_max = open_chains.max();
    assert!(open_max <= Some(2), "{open_max:?} chains were open on one slot");
}
