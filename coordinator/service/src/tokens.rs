//! API tokens and their tenants.

use longshore_protocol::policy::FORK_TENANTS;

use crate::error::ServiceError;

/// Names and tenants stand in tables.
pub const NAME_CHARS_MAX: usize = 100;

pub fn check_tenant(tenant: &str) -> Result<(), ServiceError> {
    if !is_text(tenant) {
        return Err(ServiceError::BadRequest(format!("a tenant has 1 to {NAME_CHARS_MAX} printable characters")));
    }
    if tenant == "*" || tenant.contains(char::is_whitespace) || tenant.starts_with(FORK_TENANTS) {
        let reason = format!("a tenant is one word, is not `*`, and does not begin with `{FORK_TENANTS}`");
        return Err(ServiceError::BadRequest(reason));
    }
    Ok(())
}

pub fn is_text(text: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&text.chars().count()) && !text.contains(char::is_control)
}
