//! Whether the core stays small and fast with many open steps. `make bench` measures the same with a million.
//!
//! `LONGSHORE_STEPS` lists the numbers of steps to measure: 50000,10000 by default. The largest comes first, because
//! freed memory is not given back. `LONGSHORE_WORKERS` is the number of workers: 1000 by default.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

mod large_fleet;
mod measure;

use crate::large_fleet::{LargeFleet, Start};
use crate::measure::{Measured, measure};

/// The most memory that one open step may use, not counting its journal entries. Includes the allocator's overhead.
const BYTES_MAX: f64 = 1024.0;

/// How many times as long an event may take with five times as many steps. The goal is 1.2 on a quiet machine, but
/// other tests run beside this one. A scan of all steps would give 5.
const GROWTH_MAX: f64 = 2.0;

/// The most memory for a snapshot that only one host lists. Its name alone has 97 bytes.
const SNAPSHOT_BYTES_MAX: f64 = 320.0;

/// How many times as long a sandbox may take on ten times as many hosts. A scan of all hosts would give about 10.
const HOSTS_GROWTH_MAX: f64 = 3.0;

/// How long a small run may wait beside large ones, s: the length of the longest step.
const DELAY_MAX: f64 = 10.0;

fn measured(workers: usize, steps: usize) -> Measured {
    let measured = measure(workers, steps, 1);
    let Measured { bytes_of_a_step, micros_of_an_event, jain, delay: [median, worst] } = measured;
    println!(
        "{steps} steps on {workers} workers: {bytes_of_a_step:.0} bytes for an open step, {micros_of_an_event:.1} µs \
         for an event ({:.0} events/s), Jain's index {jain:.4}, a small run starts after {median:.1} s \
         (p99 {worst:.1} s)",
        1e6 / micros_of_an_event
    );
    assert!(jain >= 0.95, "Jain's index is {jain:.3}");
    assert!(worst <= DELAY_MAX, "a small run waited {worst:.1} s");
    measured
}

/// The numbers in an environment variable.
fn numbers(variable: &str, default: &str) -> Vec<usize> {
    let text = std::env::var(variable).unwrap_or_else(|_| default.to_owned());
    text.split(',').map(|n| n.parse().unwrap_or_else(|error| panic!("{variable}={text}: {error}"))).collect()
}

/// How many times as long an event takes with the most steps as with the fewest.
fn growth(all: &[Measured]) -> f64 {
    let growth = all.first().unwrap().micros_of_an_event / all.last().unwrap().micros_of_an_event;
    println!("an event takes {growth:.2} times as long");
    growth
}

#[test]
#[ignore = "long: tens of thousands of steps"]
fn an_open_step_is_small_and_the_cost_of_an_event_does_not_grow_with_their_number() {
    let workers = numbers("LONGSHORE_WORKERS", "1000")[0];
    let steps = numbers("LONGSHORE_STEPS", "50000,10000");
    let all = || -> Vec<Measured> { steps.iter().map(|n| measured(workers, *n)).collect() };
    let first = all();
    assert!(first[0].bytes_of_a_step <= BYTES_MAX, "{:.0} bytes", first[0].bytes_of_a_step);
    let mut least = growth(&first);
    // Something else may have slowed the machine down during the large measurement. It will not do so three times.
    for _ in 0..2 {
        if least > GROWTH_MAX {
            least = least.min(growth(&all()));
        }
    }
    assert!(least <= GROWTH_MAX, "{least:.2}");
}

#[test]
#[ignore = "long: hundreds of thousands of snapshots"]
fn a_listed_snapshot_is_small_and_costs_later_heartbeats_nothing() {
    let (bytes, [first, next]) = LargeFleet::new(100).list_snapshots();
    println!("a listed snapshot: {bytes:.0} bytes; a heartbeat with 2,000: {first:.0} µs at first, then {next:.1} µs");
    assert!(bytes <= SNAPSHOT_BYTES_MAX, "{bytes:.0} bytes");
    assert!(next * 10.0 < first);
}

#[test]
#[ignore = "long: thousands of sandboxes"]
fn the_cost_of_a_sandbox_does_not_grow_with_the_number_of_hosts() {
    let hosts = numbers("LONGSHORE_WORKERS", "1000")[0];
    for start in [Start::CommonImage, Start::PopularImage, Start::Snapshot, Start::NewImage] {
        let growth = || {
            let [few, many] = [hosts / 10, hosts].map(|hosts| LargeFleet::new(hosts).fill_with_sandboxes(start));
            println!("a sandbox from {start:?}: {few:.0} µs on {} hosts, {many:.0} µs on {hosts}", hosts / 10);
            many / few
        };
        // Something else may have slowed the machine down. It will not do so three times.
        assert!((0..3).any(|_| growth() <= HOSTS_GROWTH_MAX), "{start:?}");
    }
}

#[test]
#[ignore = "long: tens of thousands of running steps"]
fn the_time_of_a_replay_grows_only_with_the_number_of_running_steps() {
    let hosts = numbers("LONGSHORE_WORKERS", "1000")[0];
    let secs_of_a_step = |hosts| {
        let mut fleet = LargeFleet::new(hosts);
        fleet.fill_with_steps();
        let secs = fleet.fail_over();
        let steps = fleet.running();
        println!("{steps} running steps: replayed in {secs:.2} s, {:.0} µs for a heartbeat", fleet.heartbeats());
        secs / steps as f64
    };
    assert!((0..3).any(|_| secs_of_a_step(hosts) <= secs_of_a_step(hosts / 10) * HOSTS_GROWTH_MAX));
}
