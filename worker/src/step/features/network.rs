//! Tells a step that failed on a name lookup that it has no network. Most other systems give one unasked.

use longshore_protocol::Outcome;
use longshore_protocol::job::Network;

use crate::step::task::Task;

/// What resolvers and the usual tools say then, in lower case.
const FAILED_LOOKUPS: [&str; 17] = [
    "temporary failure in name resolution", // glibc
    "name or service not known",
    "name does not resolve", // musl
    "[errno -3] try again",
    "bad address '",                     // BusyBox
    "temporary failure resolving",       // apt
    "temporary error (try again later)", // apk
    "could not resolve",                 // curl, git, ssh, dnf, Gradle
    "couldn't resolve host",             // cargo
    "unable to resolve host",            // wget
    "failed to resolve",                 // urllib3
    "failed to lookup address",          // Rust
    "dial tcp: lookup",                  // Go
    "getaddrinfo",                       // Node, Ruby, PHP
    "unknownhostexception",              // Java
    "unknown host",
    "network is unreachable",
];

/// Call it last: people look at a log's last line.
pub(super) async fn explain_failure(task: &mut Task, outcome: &Outcome) {
    let has_failed = matches!(outcome, Outcome::Failed { .. } | Outcome::TimedOut);
    if has_failed && task.job.spec.network == Network::None && names_a_failed_lookup(task.spool.tail()) {
        task.note("this step has no network; if it needs one, write `network: bridge`").await;
    }
}

fn names_a_failed_lookup(output: &[u8]) -> bool {
    let output = String::from_utf8_lossy(output).to_ascii_lowercase();
    FAILED_LOOKUPS.iter().any(|words| output.contains(words))
}
