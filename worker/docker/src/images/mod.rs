//! Images: pulled once however many steps ask, and described so that every Engine gives the same hash.

mod authorities;
mod credentials;
mod empty;
mod hash;
mod layered;
mod open_pulls;
mod pull;
mod reference;
mod sync;

pub(crate) use self::empty::{EMPTY_IMAGE, ensure_empty_image};
pub(crate) use self::pull::Images;
pub(crate) use self::sync::sync_image;
