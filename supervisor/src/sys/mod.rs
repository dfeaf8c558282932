//! Wraps the system calls that have no safe Rust API. This is the only module in Longshore that may use `unsafe`.

#![allow(unsafe_code)]

mod admin_filter;
mod affinity;
mod bpf;
mod capabilities;
mod exec;
mod ipc;
mod process;
mod ready;
mod signal_filter;
mod terminal;

pub(crate) use admin_filter::refuse_admin_calls;
pub(crate) use affinity::{affinity, current_processor, set_affinity};
pub(crate) use exec::{ExecPlan, SIGNAL_MAX, SpawnError, spawn, spawn_filtered};
pub(crate) use ipc::{IpcKind, remove_ipc};
pub(crate) use process::{
    Reaped, Signals, acting_as, close_on_exec_all, hide, in_child, reap, signal_all, signal_one, with_groups,
};
pub(crate) use ready::Ready;
pub(crate) use signal_filter::{
    SignalCall, SignalFilter, SignalListener, SignalTarget, Verdict, has_no_new_privileges,
};
pub(crate) use terminal::open_terminal;
