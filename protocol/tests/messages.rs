//! Tests the examples in `docs/internals/messages.md`: there is one of every message, and each can be read.

// A test fails by panicking, also in its helpers.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::{Event, EventMessage, Phase};
use longshore_protocol::heartbeat::HeartbeatMessage;
use longshore_protocol::job::{Base, Command, Handover, Job, Network};
use longshore_protocol::outcome::{CancelledBy, InfraStage, Outcome};
use longshore_protocol::output::{Ending, OutputMessage, Stream};
use longshore_protocol::{ExecutionId, wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

const PAGE: &str = include_str!("../../docs/internals/messages.md");

/// Names of variants, as `Enum::Variant`.
type Seen = BTreeSet<&'static str>;

/// Generates a function for each enum that returns the name of a value's variant, and the list of all names. The match
/// is exhaustive: a new variant does not compile until it is added here, and then the test asks for an example.
macro_rules! variants {
    ($($function:ident: $enum:ident { $($variant:ident),+ })+) => {
        $(
            fn $function(value: &$enum) -> &'static str {
                match value {
                    $($enum::$variant { .. } => concat!(stringify!($enum), "::", stringify!($variant)),)+
                }
            }
        )+

        fn all() -> Seen {
            [$($(concat!(stringify!($enum), "::", stringify!($variant)),)+)+].into()
        }
    };
}

variants! {
    base: Base { Image, Parent }
    handover: Handover { Nothing, Live, Snapshot, Always, Cached }
    command: Command { Script, Argv }
    network: Network { None, Bridge }
    event: Event { Hello, Accepted, Started, Finished, Records, Transfer, Resolved, Scanned, DatasetChanged }
    phase: Phase { Preparing, Running, Snapshotting, Finished }
    outcome: Outcome { Passed, Failed, Signaled, TimedOut, OomKilled, Error, Cancelled, Skipped, Infra }
    cancelled_by: CancelledBy { User, Sibling, RunTimeout, NewerRun }
    stage: InfraStage { Queue, Claim, Prepare, Exec, Snapshot, Lease }
    heartbeat: HeartbeatMessage { Heartbeat, Tick }
    stream: Stream { Stdout, Stderr }
    ending: Ending { Newline, Split, Eof }
    control: Control { Abandon, Go, Heard, Secrets, Cancel, Settled, Sync, Listed, List, Resend, Stored, Follow, Release, RemoveSnapshot, Push, Fetch, Resolve, Scan, Evict, Drain, Debug, Refused }
}

/// The type and the JSON of every example.
fn examples() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGE.split("\n```json ").skip(1).map(|rest| {
        let (kind, rest) = rest.split_once('\n').expect("a block has a first line");
        let (body, _) = rest.split_once("\n```").expect("a block has an end");
        (kind.trim(), body)
    })
}

/// Reads an example and writes it again. Both must be equal, so no field is missing or ignored.
fn read<M: Serialize + DeserializeOwned>(body: &str) -> M {
    let message = wire::decode::<M>(body.as_bytes()).unwrap_or_else(|error| panic!("{error}\n{body}"));
    let again: serde_json::Value = serde_json::from_slice(&wire::encode(&message)).unwrap();
    assert_eq!(again, serde_json::from_str::<serde_json::Value>(body).unwrap());
    message
}

fn see_outcome(value: &Outcome, seen: &mut Seen) {
    seen.insert(outcome(value));
    match value {
        Outcome::Cancelled { by } => seen.insert(cancelled_by(by)),
        Outcome::Infra { stage: which, .. } => seen.insert(stage(which)),
        _ => false,
    };
}

fn see_phase(value: &Phase, seen: &mut Seen) {
    seen.insert(phase(value));
    if let Phase::Finished(finished) = value {
        see_outcome(&finished.result.outcome, seen);
    }
}

fn see_event(message: &EventMessage, seen: &mut Seen) {
    seen.insert(event(&message.event));
    match &message.event {
        Event::Finished(finished) => see_outcome(&finished.result.outcome, seen),
        Event::Hello(hello) => hello.records.iter().for_each(|record| see_phase(&record.phase, seen)),
        Event::Records { records } => records.iter().for_each(|record| see_phase(&record.phase, seen)),
        Event::Accepted(_)
        | Event::Started(_)
        | Event::Transfer(_)
        | Event::Resolved { .. }
        | Event::Scanned { .. }
        | Event::DatasetChanged { .. } => {}
    }
}

fn see_job(job: &Job, seen: &mut Seen) {
    seen.extend([base(&job.base), handover(&job.handover), command(&job.spec.command), network(&job.spec.network)]);
    assert_eq!(job.execution, ExecutionId::of_step(job.run, &job.step), "the example's execution is its step's");
}

fn see_output(message: &OutputMessage, body: &str, seen: &mut Seen) {
    for run in &message.runs {
        seen.extend([stream(&run.stream), ending(&run.ending)]);
    }
    for pair in message.runs.windows(2).filter(|pair| pair[0].stream == pair[1].stream) {
        assert_eq!(pair[0].end(), pair[1].offset, "segments of a stream follow one another");
    }
    seen.extend(body.contains("\"text\"").then_some("LineData::text"));
    seen.extend(body.contains("\"base64\"").then_some("LineData::base64"));
}

#[test]
fn every_message_has_an_example_that_can_be_read() {
    let mut seen = Seen::new();
    for (kind, body) in examples() {
        match kind {
            "Job" => see_job(&read(body), &mut seen),
            "EventMessage" => see_event(&read(body), &mut seen),
            "HeartbeatMessage" => {
                seen.insert(heartbeat(&read(body)));
            }
            "OutputMessage" => see_output(&read(body), body, &mut seen),
            "ControlMessage" => {
                let message: ControlMessage = read(body);
                seen.insert(control(&message.control));
                if let Control::Cancel { by, .. } = &message.control {
                    seen.insert(cancelled_by(by));
                }
            }
            other => panic!("there is no message type {other:?}"),
        }
    }
    let mut wanted = all();
    wanted.extend(["LineData::text", "LineData::base64"]);
    wanted.remove("InfraStage::Queue"); // only the coordinator uses it: no message has it
    let missing: Vec<_> = wanted.difference(&seen).copied().collect();
    assert!(missing.is_empty(), "docs/internals/messages.md has no example of {missing:?}");
}

/// Adds a field to every object at any depth. Skips objects whose keys the user chooses, and objects whose only field
/// selects an enum variant.
fn add(value: &mut serde_json::Value, name: &str) {
    match value {
        serde_json::Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, value)| add(value, name));
            let is_scan = name == "result" && fields.contains_key("version");
            if !is_scan
                && !matches!(name, "env" | "args" | "values" | "ulimits" | "command" | "by" | "probe" | "answer")
            {
                fields.insert("since_then".to_owned(), serde_json::json!([1, { "x": null }]));
            }
        }
        serde_json::Value::Array(values) => values.iter_mut().for_each(|value| add(value, name)),
        _ => {}
    }
}

#[test]
fn p1_every_example_can_be_read_with_additional_fields() {
    for (kind, body) in examples() {
        let mut more: serde_json::Value = serde_json::from_str(body).unwrap();
        add(&mut more, "");
        let more = more.to_string();
        let understood = match kind {
            "Job" => wire::decode::<Job>(more.as_bytes()).is_ok(),
            "EventMessage" => wire::decode::<EventMessage>(more.as_bytes()).is_ok(),
            "HeartbeatMessage" => wire::decode::<HeartbeatMessage>(more.as_bytes()).is_ok(),
            "OutputMessage" => wire::decode::<OutputMessage>(more.as_bytes()).is_ok(),
            _ => wire::decode::<ControlMessage>(more.as_bytes()).is_ok(),
        };
        assert!(understood, "{more}");
    }
}
