//! Chooses the modification times of a step's sources, if its parent got only some of them (`cache.only_files`, P36).
//!
//! Build tools compare times. A file that the parent's snapshot already has keeps its time, so that what the parent
//! built from it stays up to date. Every other file gets a time after the parent's work, because the parent may have
//! built something from a stub in its place.

use std::collections::BTreeMap;

use longshore_engine::clock::now_ms;
use longshore_engine::{ContainerName, Engine};
use longshore_protocol::job::Source;
use longshore_protocol::sources::{Entry, Kind, Layout, Name};

use super::survey::{self, Scan};
use super::{read, unprepared, update};
use crate::state::context::Context;
use crate::step::task::End;

/// The most files that are read by name. Beyond that, one walk of the source directories is cheaper.
const NAMED_MAX: usize = 100;

/// Modification times, in seconds since the Unix epoch.
pub(super) struct Times {
    /// The times of the files that the container has with the same content, by their paths in the container.
    pub(super) kept: BTreeMap<Name, u64>,
    pub(super) of_others: u64,
}

/// Compares the files that the container has from the `inherited` sources with the step's `own` sources.
pub(super) async fn times<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    inherited: &[Source],
    own: &[Source],
) -> Result<Times, End> {
    let mut kept = BTreeMap::new();
    // A client before 0.5.0 sends no manifests here.
    if inherited.iter().chain(own).all(|source| source.manifest.is_some()) {
        let seen = Layout::load(inherited, |blob| read(context, blob)).await.map_err(unprepared)?;
        let layout = Layout::load(own, |blob| read(context, blob)).await.map_err(unprepared)?;
        let shared: Vec<&Name> = seen.files().filter(|name| layout.entry(name).is_some()).collect();
        let patterns = if shared.len() > NAMED_MAX {
            survey::patterns_of(own)
        } else {
            shared.iter().map(|name| survey::literal(&format!("/{}", String::from_utf8_lossy(name)))).collect()
        };
        if !patterns.is_empty() {
            let note = |name: &[u8], found: &Entry, _| {
                let is_same = layout.entry(name).is_some_and(|own| own.has_content_of(found));
                if is_same && found.kind == Kind::File && seen.entry(name).is_some() {
                    kept.insert(name.to_vec(), found.mtime);
                }
            };
            if survey::scan(context, container, patterns, &layout, note).await.map_err(unprepared)? != Scan::Complete {
                kept.clear();
            }
        }
    }
    Ok(Times { kept, of_others: update::time_after(now_ms() / 1000).await })
}
