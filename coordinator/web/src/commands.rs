//! Reads the commands of a sandbox from the logs of its runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_protocol::RunId;
use longshore_service::{Service, ServiceError};
use longshore_storage::logs::reader::LogReader;
use longshore_storage::store::log_rows::Selection;
use longshore_supervisor::calls::Logged;
use longshore_wire::logs::event::LogEvent;
use serde::Serialize;

/// The logs of older runs are read only while the page has fewer commands.
const COMMANDS_MAX: usize = 1000;

#[derive(Default, Serialize)]
pub(crate) struct Commands {
    /// Oldest first.
    list: Vec<Command>,
    /// Whether some commands were not recorded, or are not shown.
    has_more: bool,
    /// Whether a log can still grow.
    is_open: bool,
}

#[derive(Serialize)]
struct Command {
    text: String,
    at_ms: u64,
    /// How the command has ended, and after how many milliseconds.
    end: Option<(String, u64)>,
    has_container: bool,
}

impl Commands {
    pub(crate) async fn of(service: &Service, oldest_first: &[RunId]) -> Result<Self, ServiceError> {
        let mut all = Self::default();
        for run in oldest_first.iter().rev() {
            if all.list.len() >= COMMANDS_MAX {
                return Ok(Self { has_more: true, ..all });
            }
            all.prepend(service, *run).await?;
        }
        Ok(all)
    }

    async fn prepend(&mut self, service: &Service, run: RunId) -> Result<(), ServiceError> {
        let has_container = service.store.summary(run).await?.is_some_and(|(_, done)| !done);
        self.is_open |= has_container;
        let selection = Selection { run, execution: None, attempt: None };
        let mut reader = LogReader::new(Arc::clone(&service.store), service.chunks.clone(), selection);
        let mut commands = BTreeMap::new();
        loop {
            let page = reader.next_lines().await?;
            if page.is_empty() {
                self.list.splice(..0, commands.into_values());
                return Ok(());
            }
            for (_, event) in page {
                let LogEvent::Line(line) = event else { continue };
                match Logged::parse(&String::from_utf8_lossy(&line.data.0)) {
                    Some(Logged::Started { number, command }) => {
                        commands.insert(number, Command { text: command, at_ms: line.at_ms, end: None, has_container });
                    }
                    Some(Logged::Ended { number, result, ms }) => {
                        commands.entry(number).and_modify(|it| it.end = Some((result, ms)));
                    }
                    Some(Logged::Full) => self.has_more = true,
                    None => {}
                }
            }
        }
    }
}
