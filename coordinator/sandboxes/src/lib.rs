//! Sandboxes: containers in which a program runs command after command (P34, `docs/internals/decisions/sandboxes.md`).
//!
//! A sandbox is a run of one step, so it is placed, charged and limited like any other. What the core need not know is in
//! its [`Record`]. Only the leader serves sandboxes, and nothing here knows the protocol of [their clients](longshore_e2b).
//!
//! | module | what it does |
//! |---|---|
//! | [`life`], [`snapshots`] | create, pause, resume and kill; snapshot and fork |
//! | [`commands`], [`files`], [`listeners`] | run and follow processes; read and write files; check a port |
//! | [`builds`], [`recipe`], [`templates`] | build templates as cached steps; find what a name stands for |
//! | [`expansion`], [`build_steps`], [`default_user`] | turn a recipe into those steps |
//! | [`upkeep`] | does what is due, and notices what has ended |
//! | [`launch`], [`spares`], [`room`], [`patience`] | start the run of a sandbox, on demand or in advance, and find memory for it |
//! | [`call`], [`links`] | reach a sandbox's supervisor through its worker |
//! | [`table`], [`term`], [`record`], [`config`], [`error`] | what all of these share |

mod build_steps;
mod builds;
mod call;
mod commands;
mod config;
mod default_user;
mod error;
mod expansion;
mod files;
mod launch;
mod life;
mod links;
mod listeners;
mod patience;
mod recipe;
mod room;
mod snapshots;
mod spares;
pub mod table;
mod templates;
mod term;
mod upkeep;

use std::sync::Arc;

use longshore_service::Service;
use tokio::sync::Mutex;

pub use self::builds::{BuildOrder, BuildState};
pub use self::commands::{Following, Output};
pub use self::config::SandboxConfig;
pub use self::error::SandboxError;
pub use self::life::{Resumption, Wanted};
use self::links::Links;
pub use self::patience::Patience;
pub use self::recipe::{Action, Instruction, Recipe};
use self::spares::Spares;
pub use self::table::Sandbox;
use self::table::Table;
pub use self::templates::{Template, TemplateName};

/// The service.
pub struct Sandboxes {
    pub config: SandboxConfig,
    pub service: Arc<Service>,
    table: Table,
    links: Links,
    spares: Spares,
    /// Held while tags change.
    naming: Mutex<()>,
    /// Held while a paused sandbox gives its memory back.
    making_room: Mutex<()>,
}

impl Sandboxes {
    pub fn new(config: SandboxConfig, service: Arc<Service>) -> Self {
        Self {
            config,
            service,
            table: Table::default(),
            links: Links::default(),
            spares: Spares::default(),
            naming: Mutex::default(),
            making_room: Mutex::default(),
        }
    }
}
