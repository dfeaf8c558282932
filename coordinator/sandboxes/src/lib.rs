//! Sandboxes: containers in which a program runs command after command (P34, `docs/internals/decisions/sandboxes.md`).
//!
//! A sandbox is a run with one step, so it is scheduled, charged and limited like any other run. What the core does not
//! need to know is in the sandbox's [`Record`](longshore_documents::sandboxes::Record). Only the leader serves
//! sandboxes.
//!
//! # Adding another protocol
//!
//! This crate knows neither HTTP nor any client protocol, so a new protocol needs no change here. Each protocol is a
//! crate that translates its requests into calls on [`Sandboxes`]. `coordinator/e2b` is the example to follow.
//!
//! 1. Create a crate beside `coordinator/e2b` that depends on this crate, and add it to the workspace.
//! 2. Authenticate each request with `longshore_http::auth::identify`, and require `Scope::Sandbox`. On a standby,
//!    pass the request to the leader with `longshore_http::forwarder::Forwarder`.
//! 3. Get a sandbox from [`Sandboxes::create`], or from [`Sandboxes::find_of`], which checks the tenant. Then call
//!    methods such as [`start`](Sandboxes::start), [`read`](Sandboxes::read), [`write`](Sandboxes::write),
//!    [`pause`](Sandboxes::pause), [`fork`](Sandboxes::fork) and [`kill`](Sandboxes::kill).
//! 4. Wrap each call that changes a sandbox's record or a template in [`Finish::finish`], so that a client that
//!    disconnects cannot leave the change half done. [`Sandbox::term`] and [`Sandboxes::term`] return the
//!    current term of leadership, on which to call `finish`.
//! 5. Map [`SandboxError`] to the protocol's errors.
//! 6. Mount the routes in `Coordinator::router` (`coordinator/src/coordinator.rs`), next to `longshore_e2b::before`.
//!    The E2B crate already accepts the connections from workers (*links*), which all protocols share.
//!
//! # Modules
//!
//! | module | what it does |
//! |---|---|
//! | `lifecycle` | defines what can happen to a sandbox in each state |
//! | `operations`, `requests` | create, pause, resume and kill a sandbox |
//! | `equip`, `startup`, `target` | give a sandbox what steps have; start its services; address one of them |
//! | `snapshots`, `unwanted` | snapshot and fork a sandbox; list the snapshots to delete |
//! | `commands`, `files`, `listeners` | run and follow processes; read and write files; check a port |
//! | `builds`, `rebuilds`, `recipe`, `templates` | build templates as cached steps; resolve a template's name |
//! | `expansion`, `build_steps`, `default_user`, `bare_image` | turn a recipe into the steps of a build |
//! | `internal` | serves the sandboxes that the coordinator drives itself |
//! | `upkeep` | handles timeouts, and notices sandboxes that have ended |
//! | `launch`, `room`, `patience` | start a sandbox's run, and find memory for it |
//! | `run_watch`, `hosts` | look at a sandbox's run and at its worker, without reading the store |
//! | `call`, `links` | reach a sandbox's supervisor through its worker |
//! | `table`, `census` | keep the records of all sandboxes in the leader's memory, and their totals |
//! | `finish`, `config`, `error` | define types that the other modules share |

mod bare_image;
mod build_steps;
mod builds;
mod call;
mod census;
mod commands;
mod config;
mod default_user;
mod equip;
mod error;
mod expansion;
mod files;
mod finish;
#[cfg(test)]
mod fixtures;
mod hosts;
mod internal;
mod launch;
mod lifecycle;
mod links;
mod listeners;
mod operations;
mod patience;
mod rebuilds;
mod recipe;
mod requests;
mod room;
mod run_watch;
mod snapshots;
mod startup;
mod table;
mod target;
mod templates;
mod unwanted;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::RunId;
use longshore_service::Service;
use tokio::sync::Mutex;

pub use self::builds::{BuildOrder, BuildState};
pub use self::commands::{Following, Output};
pub use self::config::SandboxConfig;
pub use self::error::SandboxError;
pub use self::finish::Finish;
pub use self::internal::InternalSandbox;
use self::links::Links;
pub use self::patience::Patience;
pub use self::recipe::{Action, Instruction, Recipe};
pub use self::requests::{Resumption, Wanted};
pub use self::table::Sandbox;
use self::table::Table;
pub use self::target::Target;
pub use self::templates::{Template, TemplateName};

/// All operations on sandboxes and templates.
pub struct Sandboxes {
    /// The operator's settings for sandboxes.
    pub config: SandboxConfig,
    /// The service layer, through which runs are submitted and documents are stored.
    pub service: Arc<Service>,
    table: Table,
    links: Links,
    /// The builds that have started, and have neither failed nor stored their template.
    open_builds: parking_lot::Mutex<BTreeSet<RunId>>,
    /// For a build whose files are lost: the build that replaces it.
    rebuilds: Mutex<BTreeMap<RunId, RunId>>,
    /// Held while the tags of a template change.
    naming: Mutex<()>,
    /// Held while a paused sandbox's files are saved to a snapshot, so that its container's memory can be freed.
    making_room: Mutex<()>,
}

impl Sandboxes {
    /// Creates the sandbox service. It serves requests only while [`run`](Self::run) is running.
    pub fn new(config: SandboxConfig, service: Arc<Service>) -> Self {
        Self {
            config,
            service,
            table: Table::default(),
            links: Links::default(),
            open_builds: parking_lot::Mutex::default(),
            rebuilds: Mutex::default(),
            naming: Mutex::default(),
            making_room: Mutex::default(),
        }
    }
}
