//! How the sources of steps are described and compared (P36, `docs/internals/decisions/sources.md`).
//!
//! A [`Manifest`] lists the entries of one packed directory or of one delta. A [`Layout`] places all sources that a step
//! sees at their targets. A [`Survey`] records what a cached step did to that layout, and decides whether its snapshot can
//! get an [`Update`] to the layout of another run.

mod layout;
mod manifest;
mod survey;
mod update;

pub use self::layout::{Layout, name_in_container, targets_overlap};
pub use self::manifest::{Decoder, Entry, Kind, MANIFEST_BYTES_MAX, Manifest, Name, ancestors, encode_bytes};
pub use self::survey::{Owner, Survey, Surveyor};
pub use self::update::{NotUpdatable, Update};
