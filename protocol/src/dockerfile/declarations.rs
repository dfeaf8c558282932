//! The instructions that declare variables.

use super::dialects::Expansion;
use super::expand::expand;
use super::instructions::Instruction;
use super::value::{Problem, VALUE_BYTES_MAX};
use super::variables::{Args, Variables};
use super::words::{self, Quoting};

/// Applies `ARG NAME=default` or `ENV NAME=value`.
pub(super) fn declare(variables: &mut Variables, instruction: &Instruction, args: &Args) {
    for word in words::quoted(instruction.arguments(), instruction.escape, Quoting::Shell) {
        let (name, default) = word.split_once('=').map_or((word, None), |(name, default)| (name, Some(default)));
        let value = match (args.get(name), default) {
            (Some(given), _) => Some(given).filter(|it| it.len() <= VALUE_BYTES_MAX).cloned().ok_or(Problem::Unknown),
            _ if is_proxy(name) => Err(Problem::Unknown),
            (None, Some(default)) => expand(default, instruction.escape, variables),
            (None, None) if variables.rules == Expansion::Newest => continue,
            (None, None) => Ok(String::new()),
        };
        variables.set(name, if value == Err(Problem::Rejected) { Some(String::new()) } else { value.ok() });
    }
}

/// Whether a worker may pass this variable to each build, from Docker's proxy settings.
fn is_proxy(name: &str) -> bool {
    matches!(name.to_ascii_uppercase().strip_suffix("_PROXY"), Some("HTTP" | "HTTPS" | "FTP" | "NO" | "ALL"))
}
