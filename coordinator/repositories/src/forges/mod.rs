//! The servers that host repositories: GitHub, Gitea and Forgejo.
//!
//! The coordinator reaches a repository through a [`Connection`], and its API through a [`Forge`]. All that differs
//! between servers is behind the interface in [`host`], which [`gitea`] and [`github`] implement.
//!
//! | module | what it does |
//! |---|---|
//! | [`connection`] | chooses the implementation, and gives git its address and credentials |
//! | [`forge`], [`pulls`], [`statuses`], [`hooks`] | the calls that all servers share |
//! | [`identity`] | finds a repository by its id, whatever it is called now |
//! | [`delivery`] | reads what a webhook delivers |
//! | [`sign_in`] | lets people sign in with their account at a server |
//! | [`client`], [`budget`] | send requests within the rate limits, and classify their failures |

mod budget;
mod client;
mod connection;
mod delivery;
mod forge;
mod gitea;
mod github;
mod hooks;
mod host;
mod identity;
mod pulls;
mod sign_in;
mod statuses;

pub(crate) use self::budget::Budgets;
pub use self::client::ForgeError;
pub use self::connection::Connection;
pub use self::delivery::{Delivery, Hint, is_signed};
pub use self::forge::Forge;
pub use self::github::Rerun;
pub use self::github::RerunTarget;
pub(crate) use self::identity::Expected;
pub use self::pulls::PullRequest;
pub use self::sign_in::SignInApp;

/// Shortens a text to `chars_max` characters, of which the last is then an ellipsis.
fn cut(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max - 1) {
        Some((end, _)) if text.chars().count() > chars_max => format!("{}…", &text[..end]),
        _ => text.to_owned(),
    }
}
