//! The state that is not in the journal, because no scheduling decision depends on it: [`accounts`], [`repositories`],
//! [`sandboxes`] and [`webhooks`]. [`secrets`] encrypts values before they are stored.

pub mod accounts;
pub mod equipment;
pub mod random;
pub mod repositories;
pub mod sandbox_summary;
pub mod sandboxes;
pub mod secrets;
#[cfg(test)]
mod stored_tests;
pub mod webhooks;
