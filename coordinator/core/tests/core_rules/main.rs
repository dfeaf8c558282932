//! The rules of the core, one by one. The simulator (`tests/sim`) shows that they hold together under faults.
//!
//! A test sends a [`TestCore`](harness::TestCore) one message at a time, and checks what the core decides. The number
//! of a rule in `docs/internals/protocol.md` begins the name of its tests: `p5_…`.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

mod harness;

// What workers say, and what their silence means.
mod event_numbers;
mod heartbeats;
mod incarnations;
mod inventories;
mod leases;
mod ownership;
mod secrets;
mod unclaimed_jobs;

// How runs begin, and how they and their steps end.
mod allowed_failures;
mod approvals;
mod cancellation;
mod exchanged_layers;
mod exclusive_steps;
mod large_fleets;
mod locality;
mod rerun;
mod retries;
mod sandboxes;
mod step_cancellation;
mod submission;
mod timeouts;

// The files of steps.
mod cache_names;
mod jobs;
mod parked_containers;
mod pins;
mod placement;
mod pulls;
mod rebuilds;
mod snapshots;
mod source_updates;
mod transfers;

// Steps that use the results of others.
mod clock_set_back;
mod computed_matrices;
mod conditions;
mod inputs_and_values;
mod random_pipelines;
mod row_faults;
mod row_images;
mod row_pins;
mod row_restarts;
mod row_retries;
mod rows;

// Steps that need not run.
mod cache_records;
mod datasets;
mod followers;
mod shared_faults;

// Scheduling: which step runs next, and where.
mod capacity;
mod concurrency_groups;
mod fair_share;
mod mixed_fleets;
mod run_groups;
mod slots;

// What the core stores, and what it shows to users.
mod journal;
mod logs;
mod waiting;
mod why;

mod scaling;
