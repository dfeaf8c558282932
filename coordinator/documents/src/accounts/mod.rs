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
pub mod stored;
mod tokens;
mod uploads;

pub use self::audit::{audit_documents, audit_entry, cancels_of};
pub use self::guesses::{GUESSES_MS, Guesses};
pub use self::limits::{Exceeded, Limits, TenantLimits, Usage};
pub use self::pass::WorkerPass;
pub use self::person::{Person, Right};
pub use self::scope::Holder;
pub use self::session::{SESSION_MS, Session, SignedIn};
pub use self::stored::StoredToken;
pub use self::tokens::Tokens;
pub use self::uploads::{Upload, Uploads};
