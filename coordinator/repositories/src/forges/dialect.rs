//! The constants in which the APIs of Git hosts differ.

use std::time::Duration;

/// The facts about a host's API that hold for every repository and every token.
pub(super) struct Dialect {
    /// Derives the API's address from the address that browsers use. Neither ends with `/`.
    pub(super) api_url: fn(&str) -> String,
    /// Every request to the API carries these headers.
    pub(super) headers: &'static [(&'static str, &'static str)],
    /// A path below the API's address that exists only on this kind of host.
    pub(super) probe_path: &'static str,
    /// The query parameter that sets the size of a list's pages.
    pub(super) page_size_parameter: &'static str,
    /// A page with fewer entries than this is the last one, however the host is configured.
    pub(super) full_page_min: usize,
    /// The OAuth scopes with which a person's token can read their name and their rights in repositories.
    pub(super) sign_in_scopes: Option<&'static str>,
    /// The rate limit points that one account may spend in a minute, if the host has such a limit.
    pub(super) points_per_minute: Option<u32>,
    /// How long the cached metadata of an idle repository, such as its name and visibility, is reused.
    pub(super) idle_about_age: Duration,
    /// The least average time between two requests for metadata that must be current, and that callers can share.
    pub(super) shared_about_gap: Duration,
}
