//! Authentication, quotas and the audit log.
//!
//! * [`Tokens`] are configured at startup, and a [`StoredToken`] is added through the API. Both identify a [`Holder`].
//! * A [`Session`] belongs to a browser that signed in with a token, or as a [`Person`] through a Git host.
//! * [`Guesses`] rate-limits wrong tokens.
//! * A [`WorkerPass`] proves that a worker has presented a token.
//! * [`TenantLimits`] caps a tenant's open runs, and [`Uploads`] counts the blobs that no run uses yet.
//! * [`SubmitKeys`] makes submitting a run idempotent.
//! * The [`AuditLog`] records who did what.

mod audit;
mod guesses;
mod holder;
mod limits;
mod pass;
mod person;
mod session;
mod stored;
mod submit_keys;
mod tokens;
mod uploads;

pub use self::audit::{AuditLog, audit_documents, audit_entry, cancels_of};
pub use self::guesses::{GUESSES_MS, Guesses};
pub use self::holder::Holder;
pub use self::limits::{Exceeded, Limits, TenantLimits, Usage};
pub use self::pass::WorkerPass;
pub use self::person::{Person, Right};
pub use self::session::{SESSION_MS, Session, SignedIn};
pub use self::stored::{StoredToken, StoredTokens, token_holder};
pub use self::submit_keys::SubmitKeys;
pub use self::tokens::Tokens;
pub use self::uploads::{Upload, Uploads};
