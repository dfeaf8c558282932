//! The state that is not in the journal, because no scheduling decision depends on it: [`accounts`], the [`policy`],
//! [`repositories`], [`sandboxes`], [`webhooks`], and the keys of [`id_tokens`]. [`secrets`] encrypts values before they
//! are stored.

pub mod accounts;
pub mod equipment;
pub mod id_tokens;
pub mod policy;
pub mod random;
pub mod repositories;
pub mod sandbox_summary;
pub mod sandboxes;
pub mod secrets;
#[cfg(test)]
mod stored_tests;
pub mod webhooks;
