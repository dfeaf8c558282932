//! Who may do what, and how much.
//!
//! * [`scope`]: what a token allows;
//! * [`tokens`]: those that a coordinator is started with; [`stored`]: those that are added through the API;
//! * [`session`]: a browser that has signed in with one of either kind;
//! * [`limits`]: how much a tenant may have open.

mod limits;
mod scope;
mod session;
mod stored;
mod tokens;

pub(crate) use limits::{Exceeded, Usage};
pub use limits::{Limits, TenantLimits};
pub use scope::{Grant, Scope};
pub(crate) use session::{SESSION_MS, Session};
pub(crate) use stored::StoredToken;
pub use stored::TokenInfo;
pub use tokens::{DEFAULT_TENANT, Tokens};
