//! `longshore completion SHELL`: prints a completion script.

use crate::cli::{self, CompletionArgs};
use crate::failure::Failure;
use crate::render::screen;

pub(super) fn run(args: &CompletionArgs) -> Result<u8, Failure> {
    // The generator would panic at a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut cli::command(), "longshore", &mut script);
    screen::print(&script)?;
    Ok(0)
}
