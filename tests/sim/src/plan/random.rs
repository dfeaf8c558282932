//! Draws a plan from a seed.

use std::ops::RangeInclusive;

use longshore_protocol::RunId;
use uuid::Uuid;

use super::{
    Action, AgentPlan, Cache, FIRST_HISTORY, Fault, Image, Noise, Plan, RowsPlan, RunPlan, StepPlan, StorageFault,
    TENANTS,
};
use crate::rng::Rng;

/// The last fault starts before this time, which leaves enough time for a lease to expire.
const LAST_FAULT_MS: u64 = 18_000;

/// Out of this many schedules, one has data rows and one has sandboxes. Each of the two takes about as long as three
/// ordinary schedules.
const SPECIAL_EVERY: u64 = 16;

impl Plan {
    /// The plan of a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let coordinators = 1 + rng.index(2);
        let fans_out = rng.permille(200);
        let hosts = rng.between(1 + u64::from(fans_out), 3);
        let workers: Vec<u32> = (0..hosts).map(|_| if rng.permille(600) { 1 } else { 2 }).collect();
        let image = match rng.below(10) {
            0 => Image::OnHost(rng.index(hosts)),
            1..=4 => Image::OnEachHost,
            _ => Image::InRegistry,
        };
        let actions = if seed >= FIRST_HISTORY { rng.between(3, 9) } else { 0 };
        let history = (0..actions).map(|_| Action::random(&mut rng)).collect();
        let (runs, agents) = match seed % SPECIAL_EVERY {
            _ if actions > 0 => (Vec::new(), Vec::new()),
            15 => (vec![RunPlan::with_rows(&mut rng)], Vec::new()),
            // The remainder is even, so that some of these schedules are among those that run twice (`TWICE_EVERY`).
            6 => (Vec::new(), (0..rng.between(1, 3)).map(|_| AgentPlan::random(&mut rng)).collect()),
            _ => (random_runs(&mut rng, fans_out), Vec::new()),
        };
        // One schedule in eight has no faults, and one in eight a mild one. Then no step may fail because of the fleet.
        let (noise, general, storage) = match rng.below(8) {
            0 => (Noise::default(), 0, 0),
            1 => (Noise::default(), 0, 1),
            _ => (Noise::random(&mut rng), rng.below(8), rng.below(if fans_out { 5 } else { 2 })),
        };
        let mut faults: Vec<_> = (0..general)
            .map(|_| (rng.below(LAST_FAULT_MS), Fault::random(&mut rng, coordinators as u64, hosts)))
            .collect();
        faults.extend((0..storage).map(|_| StorageFault::random(&mut rng, hosts)));
        let seed = rng.next_u64();
        // Consumers declare a deleted queue again at once. So the broker can return a job as unroutable only while the
        // consumers are down (P2).
        if general > 0 && runs.len() > 1 && rng.permille(60) {
            let at = runs[1].submitted_ms.saturating_sub(10);
            faults.extend((0..workers.len()).map(|which| (at, Fault::KillWorker { which, ms: 3_000 })));
            faults.push((at + 5, Fault::Delete { kind: 0 }));
        }
        faults.sort_by_key(|(at, _)| *at);
        Self { seed, runs, agents, history, coordinators, workers, image, noise, faults }
    }
}

fn random_runs(rng: &mut Rng, fans_out: bool) -> Vec<RunPlan> {
    let mut steps = if fans_out { fan_out(rng) } else { random_steps(rng) };
    if rng.permille(250) {
        for step in &mut steps {
            step.cache = rng.permille(750).then(|| Cache::random(rng));
        }
        let first_ms = rng.below(2_000);
        return (0..rng.between(2, 3)).map(|_| RunPlan::nearly_equal(rng, steps.clone(), first_ms)).collect();
    }
    let mut runs = vec![RunPlan::random(rng, steps, 0..=2_000)];
    if !fans_out && rng.permille(400) {
        let steps = random_steps(rng);
        runs.push(RunPlan::random(rng, steps, 0..=8_000));
    }
    runs
}

fn random_steps(rng: &mut Rng) -> Vec<StepPlan> {
    (0..=rng.index(5)).map(|at| StepPlan::random(rng, at)).collect()
}

/// One or two steps that prepare files, and more children of them than one host has slots.
fn fan_out(rng: &mut Rng) -> Vec<StepPlan> {
    let parent = usize::from(rng.permille(300));
    let count = parent + 4 + rng.index(3);
    let step = |at: usize| {
        let step = StepPlan { needs: Vec::new(), ..StepPlan::random(rng, at) };
        if at <= parent {
            StepPlan { from: at.checked_sub(1), fails: 0, adds: false, runs_ms: rng.below(900), ..step }
        } else {
            StepPlan {
                from: Some(parent),
                keep_going: true,
                adds: rng.permille(750),
                runs_ms: rng.below(3_000),
                ..step
            }
        }
    };
    (0..count).map(step).collect()
}

impl RunPlan {
    fn random(rng: &mut Rng, steps: Vec<StepPlan>, submitted_within_ms: RangeInclusive<u64>) -> Self {
        let id =
            RunId(Uuid::from_u64_pair(rng.next_u64() & 0xffff_ffff_ffff_0fff | 0x7000, rng.next_u64() >> 2 | 1 << 63));
        let submitted_ms = rng.between(*submitted_within_ms.start(), *submitted_within_ms.end());
        let cancelled_ms = rng.permille(120).then(|| submitted_ms + rng.between(1, 20_000));
        let timeout_s = rng.permille(80).then(|| rng.between(3, 20));
        let retried = rng.permille(80);
        Self {
            id,
            tenant: TENANTS[0],
            no_cache: false,
            retried,
            submitted_ms,
            cancelled_ms,
            timeout_s,
            steps,
            rows: None,
        }
    }

    fn with_rows(rng: &mut Rng) -> Self {
        Self {
            rows: Some(RowsPlan::random(rng)),
            retried: rng.permille(400),
            ..Self::random(rng, Vec::new(), 0..=2_000)
        }
    }

    /// Makes one of several runs with these steps, submitted at the same time or later. The runs differ only in
    /// settings that are not part of the cache key.
    fn nearly_equal(rng: &mut Rng, mut steps: Vec<StepPlan>, first_ms: u64) -> Self {
        if rng.permille(200) {
            steps.truncate(1 + rng.index(steps.len() as u64));
        }
        for step in &mut steps {
            match rng.below(30) {
                0 => step.always = !step.always,
                1 => step.timeout_s = 1,
                2 => step.cache = None,
                _ => {}
            }
        }
        let within_ms = if rng.permille(650) { 1_000 } else { 12_000 };
        let mut run = Self::random(rng, steps, first_ms..=first_ms + within_ms);
        run.tenant = TENANTS[usize::from(rng.permille(100))];
        run.no_cache = rng.permille(100);
        if rng.permille(250) {
            run.cancelled_ms = Some(run.submitted_ms + rng.between(1, 4_000));
            run.retried = rng.permille(300);
        }
        run
    }
}

impl Cache {
    fn random(rng: &mut Rng) -> Self {
        match rng.below(5) {
            0 => Self::Key,
            1 => Self::Ttl { s: rng.between(1, 6) },
            _ => Self::Content,
        }
    }
}

impl StepPlan {
    fn random(rng: &mut Rng, at: usize) -> Self {
        // Generate about as many chains as branches, because a container is kept without a commit only if its step has
        // exactly one child.
        let from = (at > 0 && rng.permille(700)).then(|| if rng.permille(600) { at - 1 } else { rng.index(at as u64) });
        let needs = (0..at).filter(|before| Some(*before) != from && rng.permille(150)).collect();
        let exclusive = rng.permille(100);
        let slow = rng.permille(if exclusive { 600 } else { 150 });
        let fails = if rng.permille(200) { 1 + u32::try_from(rng.below(3)).unwrap_or(0) } else { 0 };
        Self {
            name: format!("s{at}"),
            from,
            needs,
            lines: rng.below(4),
            errors: rng.below(2),
            runs_ms: if slow { rng.between(3_000, if exclusive { 20_000 } else { 10_000 }) } else { rng.below(2_000) },
            fails,
            code: u8::try_from(rng.between(3, 120)).unwrap_or(3),
            // Steps that pass may get retries too, so that a rebuild may fail where the step had passed (P20).
            retries: if rng.permille(if fails > 0 { 600 } else { 150 }) { 2 } else { 0 },
            keep_going: rng.permille(150),
            always: rng.permille(100),
            cache: rng.permille(100).then(|| Cache::random(rng)),
            adds: rng.permille(300),
            exclusive,
            grouped: rng.permille(150),
            timeout_s: if rng.permille(60) { 1 } else { 60 },
        }
    }
}
