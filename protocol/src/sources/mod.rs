//! How the sources of steps are described and compared (P36, `docs/internals/decisions/sources.md`).
//!
//! A [`Manifest`] lists the entries of one packed directory, or the changes since an earlier upload. A [`Layout`]
//! merges the manifests of all of a step's sources, by their paths in the container. A [`Survey`] records which of
//! those paths a cached step changed. From a survey and a later run's layout, an [`Update`] works out whether and how
//! the cached snapshot can be brought up to date.

mod layout;
mod manifest;
mod survey;
mod update;

pub use self::layout::{Layout, name_in_container, targets_overlap};
pub use self::manifest::{Decoder, Entry, Kind, MANIFEST_BYTES_MAX, Manifest, Name, ancestors, encode_bytes};
pub use self::survey::{Owner, Survey, Surveyor};
pub use self::update::{NotUpdatable, Update};
