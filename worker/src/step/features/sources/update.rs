//! Brings the sources in a container up to date, when its cached snapshot was made with the sources of another run
//! (P36).

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::{self, Cursor};
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_engine::clock::now_ms;
use longshore_protocol::Blob;
use longshore_protocol::features::TrackedSources;
use longshore_protocol::job::Source;
use longshore_protocol::sources::{Name, Owner, Update, name_in_container};

use super::inject::{Destination, Layers};
use super::{read, unprepared};
use crate::files::filter::Choice;
use crate::state::context::Context;
use crate::step::task::End;

/// The longest wait for the clock to pass the time of the cached build, so that updated sources look newer than that
/// build. Modification times are in whole seconds, so an update right after the build waits for the next second. If a
/// longer wait would be needed, the clocks of two hosts differ. The files then get a time in the future, which at worst
/// makes a build tool rebuild them twice.
const WAIT_MAX_MS: u64 = 2000;

/// How far file times can lag behind the clock. The kernel gives files the time of its last timer tick.
const TICK_MS: u64 = 20;

/// Writes the changed and new sources of the step's ancestors, if the job asks for that.
pub(super) async fn apply<E: Engine>(
    context: &Context<E>,
    to: Destination<'_>,
    tracked: &TrackedSources,
) -> Result<(), End> {
    let Some(survey) = &tracked.update else { return Ok(()) };
    let update = load(context, survey, &tracked.inherited).await?;
    let mtime = time_after(update.built_at).await;
    if !update.cleared.is_empty() {
        // Empty these directories by replacing each with a file. The directory's own tar entry later replaces that
        // file.
        let tar = empty_files(&update.cleared).map_err(|error| unprepared(error.to_string()))?;
        let clear = || context.engine.inject(to.container, Some("0:0"), "/", Cursor::new(tar.clone()));
        context.retrying("inject", clear).await.map_err(End::unprepared)?;
    }
    for (index, Owner { uid, gid }) in &update.owners {
        let source = &tracked.inherited[*index];
        let is_written = |name: &[u8]| update.written.get(&name_in_container(&source.target, name)) == Some(index);
        let mut layers = Layers::load(context, source).await?;
        let in_deltas = layers.changes.keys().filter(|name| is_written(name)).count();
        layers.skips_base = in_deltas == update.written.values().filter(|source| *source == index).count();
        let choose = |name: &[u8]| if is_written(name) { Choice::CopyWithTime(mtime) } else { Choice::Skip };
        let owner = format!("{uid}:{gid}");
        Box::pin(layers.inject(context, Destination { user: Some(&owner), ..to }, Some(&choose))).await?;
    }
    Ok(())
}

pub(super) async fn load<E: Engine>(context: &Context<E>, survey: &Blob, sources: &[Source]) -> Result<Update, End> {
    let update = Update::load(survey, sources, |blob| read(context, blob)).await;
    update.map_err(|reason| unprepared(format!("the cached sources cannot be updated: {reason}")))
}

/// Returns a modification time that is later than `built_at`, but not later than the files that the next command
/// builds. Waits briefly if necessary. Both times are in seconds.
pub(super) async fn time_after(built_at: u64) -> u64 {
    let now = now_ms().saturating_sub(TICK_MS);
    let mtime = built_at.saturating_add(1).max(now / 1000);
    if let wait @ 1..=WAIT_MAX_MS = mtime.saturating_mul(1000).saturating_sub(now) {
        tokio::time::sleep(Duration::from_millis(wait)).await;
    }
    mtime
}

fn empty_files(names: &BTreeSet<Name>) -> io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    for name in names {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(0);
        tar.append_data(&mut header, OsStr::from_bytes(name), io::empty())?;
    }
    tar.into_inner()
}
