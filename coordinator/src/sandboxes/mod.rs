//! Sandboxes: containers in which a program runs command after command (P34, `docs/internals/decisions/sandboxes.md`).
//!
//! A sandbox is a run of one step, so it is placed, charged and limited like any other. What the core need not know is in
//! its [`Record`]. Only the leader serves sandboxes, and nothing here knows the protocol of [their clients](crate::e2b).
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
mod record;
mod room;
mod snapshots;
mod spares;
mod table;
mod templates;
mod term;
mod upkeep;

use tokio::sync::Mutex;

pub(crate) use self::builds::{BuildOrder, BuildState};
pub(crate) use self::commands::{Following, Output};
pub use self::config::SandboxConfig;
pub(crate) use self::error::SandboxError;
pub(crate) use self::life::{Resumption, Wanted};
use self::links::Links;
pub(crate) use self::patience::Patience;
pub(crate) use self::recipe::{Action, Instruction, Recipe};
pub(crate) use self::record::{OnTimeout, Phase, Ports, Record, Sizes};
use self::spares::Spares;
use self::table::Table;
pub(crate) use self::table::{Sandbox, stored};
pub(crate) use self::templates::{Template, TemplateName};
use crate::api::ApiState;

/// The service.
pub(crate) struct Sandboxes {
    pub(crate) config: SandboxConfig,
    pub(crate) api: ApiState,
    table: Table,
    links: Links,
    spares: Spares,
    /// Held while tags change.
    naming: Mutex<()>,
    /// Held while a paused sandbox gives its memory back.
    making_room: Mutex<()>,
}

impl Sandboxes {
    pub(crate) fn new(config: SandboxConfig, api: ApiState) -> Self {
        Self {
            config,
            api,
            table: Table::default(),
            links: Links::default(),
            spares: Spares::default(),
            naming: Mutex::default(),
            making_room: Mutex::default(),
        }
    }
}
