//! Who may do what, and how much.
//!
//! * [`scope`]: what a token allows;
//! * [`tokens`]: those that a coordinator is started with; [`stored`]: those that are added through the API;
//! * [`session`]: a browser that has signed in with one of either kind, or as a [`person`] of a forge;
//! * [`guesses`]: who has tried too many wrong ones;
//! * [`pass`]: a worker that has shown one;
//! * [`limits`]: how much a tenant may have open; [`uploads`]: what it has sent ahead of its runs;
//! * [`audit`]: who did what.

mod audit;
mod guesses;
mod limits;
mod pass;
mod person;
mod scope;
mod session;
mod stored;
mod tokens;
mod uploads;

pub use audit::{Action, AuditEntry};
pub(crate) use guesses::{GUESSES_MS, Guesses};
pub(crate) use limits::{Exceeded, Usage};
pub use limits::{Limits, TenantLimits};
pub use longshore_protocol::DEFAULT_TENANT;
pub(crate) use pass::WorkerPass;
pub(crate) use person::{Person, Right};
pub(crate) use scope::Holder;
pub use scope::{Grant, Scope};
pub(crate) use session::{SESSION_MS, Session, SignedIn};
pub(crate) use stored::StoredToken;
pub use stored::TokenInfo;
pub use tokens::Tokens;
pub(crate) use uploads::{Upload, Uploads};
