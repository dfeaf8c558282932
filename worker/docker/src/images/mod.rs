//! Images: pulled once however many steps ask, and described so that every Engine gives the same hash.

mod authorities;
mod credentials;
mod empty;
mod hash;
mod layered;
mod pull;
mod reference;

pub(crate) use self::empty::{EMPTY_IMAGE, ensure_empty_image};
pub(crate) use self::pull::Images;
