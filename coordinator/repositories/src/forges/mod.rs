//! The clients for Git hosts: GitHub, Gitea and Forgejo. Identifiers call a Git host a *forge*.
//!
//! The coordinator reaches a repository through a [`Connection`], and the host's API through a [`Forge`].
//! **To add a Git host, start in `hosts.rs`.**
//!
//! | module | what it does |
//! |---|---|
//! | [`hosts`] | lists the supported hosts, and chooses between [`gitea`] and [`github`] |
//! | [`forge`], [`dialect`] | define what each host must implement |
//! | [`connection`] | gives git the repository's address and credentials |
//! | [`pulls`], [`statuses`], [`hooks`], [`actions`], [`organisation`] | make the API calls that all hosts share |
//! | [`identity`], [`location`] | find a repository by its id, even after a rename |
//! | [`delivery`], [`pull_request`], [`job`] | parse webhook deliveries, pull requests and jobs |
//! | [`sign_in`] | lets people sign in with their account at a host |
//! | [`client`], [`responses`], [`error`] | send requests, cache their responses, and classify failures |
//! | [`budget`], [`quota`] | keep the requests within the rate limits |

mod actions;
mod budget;
mod client;
mod connection;
mod delivery;
mod dialect;
mod error;
mod forge;
mod gitea;
mod github;
mod hooks;
mod hosts;
mod identity;
mod job;
mod location;
mod organisation;
mod pull_request;
mod pulls;
mod quota;
mod responses;
mod sign_in;
mod statuses;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use self::budget::Budgets;
pub use self::connection::Connection;
pub(crate) use self::delivery::is_signed;
pub use self::delivery::{Delivery, ForgeDeliveries, Hint};
pub use self::error::ForgeError;
pub use self::forge::Forge;
pub(crate) use self::github::{Rerun, RerunTarget};
pub(crate) use self::hooks::JOB_EVENT;
pub(crate) use self::hosts::detect_kind;
pub use self::job::{Job, Registration, RunRef, RunnerDownload, WorkflowRun};
pub use self::location::About;
pub(crate) use self::location::Expected;
pub use self::organisation::repositories_of;
pub use self::pull_request::{End, PullRequest};
pub use self::sign_in::{SignInApp, SignInApps};
