//! Pulls and inspects images. Steps that need the same image share one pull, and an image gets the same content hash on
//! every Docker Engine.

mod authorities;
mod catalog;
mod credentials;
mod damage;
mod empty;
pub(crate) mod exchanged;
pub(crate) mod hash;
pub(crate) mod layered;
mod pull;
pub(crate) mod reference;
mod repair;
pub(crate) mod saved;
mod sync;
mod unstarted;
mod verify;

pub(crate) use self::catalog::Images;
pub(crate) use self::empty::{EMPTY_IMAGE, ensure_empty_image};
pub(crate) use self::pull::discard;
pub(crate) use self::sync::{sync_by_engine, sync_image, sync_volumes};
pub(crate) use self::unstarted::{read_tar, with_unstarted};
pub(crate) use self::verify::{Verification, verify};
