//! A command that a client runs in a container.

use bollard::models::ExecConfig;
use longshore_supervisor::calls::Start;
use tokio::sync::watch;

use crate::error::Error;
use crate::process::Process;
use crate::spec::{Spec, with_surroundings};

pub(crate) struct Exec {
    pub(crate) config: ExecConfig,
    pub(crate) stage: watch::Sender<Stage>,
}

#[derive(Clone)]
pub(crate) enum Stage {
    Created,
    Starting,
    Running(Process),
    Ended {
        pid: u32,
        code: i64,
    },
    /// The program could not be started.
    Refused {
        why: String,
        code: i64,
    },
    /// The command's result is unknown.
    Lost(Error),
}

impl Exec {
    /// Returns `false` if the command was started before.
    pub(crate) fn begin(&self) -> bool {
        self.stage.send_if_modified(|stage| {
            let is_new = matches!(stage, Stage::Created);
            if is_new {
                *stage = Stage::Starting;
            }
            is_new
        })
    }

    /// The current stage, once a start that is in progress has succeeded or failed.
    pub(crate) async fn after_start(&self) -> Stage {
        let mut stage = self.stage.subscribe();
        stage.wait_for(|it| !matches!(it, Stage::Starting)).await.expect("INVARIANT: `self` holds the sender").clone()
    }

    pub(crate) fn start_in(&self, container: &Spec) -> Start {
        let config = self.config.clone();
        let start = Start {
            argv: config.cmd.unwrap_or_default(),
            env: container.start.env.clone(),
            user: config.user.filter(|it| !it.is_empty()),
            workdir: config.working_dir.filter(|it| !it.is_empty()),
            input: config.attach_stdin == Some(true),
            ..Start::default()
        };
        let size = config.console_size.into_iter().flatten().map(|it| u16::try_from(it).unwrap_or(0));
        with_surroundings(start, config.env.as_deref(), (config.tty == Some(true)).then_some(size))
    }
}
