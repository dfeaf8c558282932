//! Plays the scripts that prepare the layers of runners, and takes the files that are uploaded for them.

use std::sync::Arc;

use longshore_fake_engine::{Caller, Played, Supervisors};
use longshore_supervisor::calls::{self, Call, Entry, EntryKind, FileAction, Reply};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::AsyncReadExt as _;

/// A script's text is this word of its command. The name of the shell and the arguments follow.
const TEXT: usize = 4;

/// The scripts in the sandboxes of one Engine.
#[derive(Clone, Default)]
pub struct Scripts(Arc<Mutex<ScriptsState>>);

/// How the scripts behave.
#[derive(Default)]
pub struct ScriptsState {
    /// What a survey of the warm directories prints.
    pub change: String,
    /// The script that fails, as [`Scripts::take_log`] would show it.
    pub failing: Option<&'static str>,
    log: Vec<String>,
}

impl Scripts {
    /// From now on, answers every process without a tag, and every upload.
    pub fn play(supervisors: &Supervisors) -> Self {
        let scripts = Self::default();
        let mut uploads = supervisors.divert(|call| matches!(call, Call::File(_, FileAction::Write { .. })));
        let own = scripts.clone();
        let supervisors = supervisors.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    process = supervisors.started(|start| start.tag.is_none()) => own.run(&process),
                    Some(caller) = uploads.recv() => drop(tokio::spawn(own.clone().receive(caller))),
                }
            }
        });
        scripts
    }

    /// Locks the state for changing it.
    pub fn state(&self) -> MutexGuard<'_, ScriptsState> {
        self.0.lock()
    }

    /// The scripts and uploads since the last call. A script is shown by its first two arguments or else by its text,
    /// after `#` if it ran as root.
    pub fn take_log(&self) -> Vec<String> {
        std::mem::take(&mut self.state().log)
    }

    fn run(&self, process: &Played) {
        let argv = &process.start.argv;
        let words = if argv.len() > TEXT + 2 { &argv[TEXT + 2..argv.len().min(TEXT + 4)] } else { &argv[TEXT..=TEXT] };
        let prompt = if process.start.user.as_deref() == Some("0") { "# " } else { "" };
        let shown = format!("{prompt}{}", words.join(" ").trim());
        let mut state = self.state();
        match words[0].as_str() {
            "id -u" => process.print("1000\n"),
            "survey" => process.print(&state.change),
            "pack" => {
                process.complain("a warning");
                process.print("tar");
            }
            _ => {}
        }
        let fails = state.failing == Some(&shown);
        if fails {
            process.complain("broken");
        }
        state.log.push(shown);
        process.exit(fails.into());
    }

    async fn receive(self, mut caller: Caller) -> std::io::Result<()> {
        caller.reply(&Reply::Done).await;
        let mut file = Vec::new();
        loop {
            let mut header = [0; 5];
            caller.socket.read_exact(&mut header).await?;
            let mut piece = vec![0; calls::header(header)?.1];
            if caller.socket.read_exact(&mut piece).await? == 0 {
                break;
            }
            file.extend(piece);
        }
        self.state().log.push(format!("upload {}", String::from_utf8_lossy(&file)));
        let entry = Entry {
            path: "/opt/longshore/upload".to_owned(),
            kind: EntryKind::File,
            bytes: file.len() as u64,
            mode: 0o644,
            owner: "user".to_owned(),
            group: "user".to_owned(),
            modified_ms: 0,
            target: None,
            attributes: [].into(),
        };
        caller.reply(&Reply::Entry(entry)).await;
        Ok(())
    }
}
