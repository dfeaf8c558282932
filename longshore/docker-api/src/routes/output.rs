//! `docker attach` and `docker logs`. Both read the container's log, so a slow client holds up nothing.

use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;

use super::detach;
use super::request::{Named, Options};
use super::streams::{Sink, Upgrade, Wanted, beside, respond};
use crate::container::{Container, State};
use crate::error::{Error, Result};
use crate::log::{Lines, Piece};

#[derive(Clone)]
struct Reader {
    container: Arc<Container>,
    at: u64,
    /// The reader does not wait for more than this.
    end: u64,
    /// The reader ends when the program has ended more often than this.
    exits: u64,
}

impl Reader {
    fn new(container: &Arc<Container>, follows: bool) -> Self {
        let state = container.state();
        Self {
            container: Arc::clone(container),
            at: 0,
            end: if follows { u64::MAX } else { state.log_end },
            exits: state.exits,
        }
    }

    async fn next(&mut self) -> Result<Option<Piece>> {
        let is_over = |state: &State| self.at >= self.end || state.exits > self.exits || state.is_removed;
        let state = self.container.until(|state| state.log_end > self.at || is_over(state)).await;
        if self.at >= state.log_end.min(self.end) {
            return state.known().map(|_| None);
        }
        let (piece, next) = self.container.log.read(self.at).await?;
        self.at = next;
        Ok(Some(piece))
    }

    async fn next_lines(&mut self, lines: &mut Lines) -> Result<Option<Vec<Piece>>> {
        Ok(match self.next().await? {
            Some(piece) => Some(lines.push(&piece)),
            None => Some(lines.finish()).filter(|rest| !rest.is_empty()),
        })
    }
}

pub(super) async fn attach(Named(container): Named, options: Options, upgrade: Upgrade) -> Result<Response> {
    container.check_unpaused()?;
    let keys = detach::keys(options.text("detachKeys"))?;
    let types = options.flag("stdin") && container.spec.start.input && container.spec.start.terminal.is_some();
    let wanted = Wanted { detach_keys: types.then_some(keys), ..wanted(&container, &options) };
    let mut reader = Reader::new(&container, options.flag("stream"));
    if !options.flag("logs") {
        reader.at = container.state().log_end;
    }
    Ok(respond(upgrade, wanted, move |mut input, mut sink| async move {
        let spec = &container.spec;
        let feed = async {
            if options.flag("stdin")
                && spec.start.input
                && let Some(program) = container.until(|state| state.program.is_some()).await.program
            {
                program.feed(&mut input, spec.config.stdin_once == Some(true) && spec.start.terminal.is_none()).await;
            }
        };
        let output = async {
            while let Some(piece) = reader.next().await? {
                sink.send(piece.kind, &piece.bytes).await?;
            }
            Result::Ok(())
        };
        let error = beside(feed, output).await.err();
        sink.close(input, error.as_ref()).await;
    }))
}

pub(super) async fn logs(Named(container): Named, options: Options) -> Result<Response> {
    if container.spec.log_driver() == "none" {
        let message = "configured logging driver does not support reading".to_owned();
        return Err(Error::Refused(StatusCode::NOT_IMPLEMENTED, message));
    }
    let until = options.number("until")?.filter(|it| *it > 0.0);
    let period = options.number("since")?.unwrap_or(0.0)..=until.unwrap_or(f64::MAX);
    let mut reader = Reader::new(&container, true);
    if !options.flag("follow") || container.program().is_err() {
        reader.end = container.state().log_end;
    }
    Ok(respond(None, wanted(&container, &options), move |input, mut sink| async move {
        let error = send_lines(reader, &options, period, &mut sink).await.err();
        sink.close(input, error.as_ref()).await;
    }))
}

async fn send_lines(mut reader: Reader, options: &Options, period: RangeInclusive<f64>, sink: &mut Sink) -> Result<()> {
    let mut lines = Lines::default();
    let mut skipped = 0_usize;
    // For Docker, whatever is not a count means `all`.
    if let Ok(Some(tail)) = options.number("tail") {
        let mut counting = Reader { end: reader.end.min(reader.container.state().log_end), ..reader.clone() };
        while let Some(some) = counting.next_lines(&mut lines).await? {
            skipped += some.len();
        }
        skipped = skipped.saturating_sub(tail);
    }
    let has_times = options.flag("timestamps");
    while let Some(some) = reader.next_lines(&mut lines).await? {
        for Piece { kind, time, bytes } in some.iter().skip(skipped) {
            if period.contains(&time.as_duration().as_secs_f64()) {
                let prefix = if has_times { format!("{time:.9} ") } else { String::new() };
                sink.send(*kind, &[prefix.as_bytes(), bytes].concat()).await?;
            }
        }
        skipped = skipped.saturating_sub(some.len());
    }
    Ok(())
}

fn wanted(container: &Container, options: &Options) -> Wanted {
    Wanted {
        stdout: options.flag("stdout"),
        stderr: options.flag("stderr"),
        is_raw: container.spec.start.terminal.is_some(),
        detach_keys: None,
    }
}
