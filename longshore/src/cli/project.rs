//! The commands that set up a project and a shell.

use clap::{Args, ValueEnum};

#[derive(Args, Debug)]
pub(crate) struct InitArgs {
    /// Write steps only for this language or build tool [default: all that the project has]
    #[arg(long, value_enum)]
    pub(crate) language: Option<Language>,

    /// Image with the language's tools [default: the official one, in the project's version]
    #[arg(long)]
    pub(crate) image: Option<String>,

    /// Replace an existing .longshore/ci.yaml
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Language {
    Python,
    Node,
    Rust,
    Go,
    Maven,
    Gradle,
    Cmake,
}

#[derive(Args, Debug)]
pub(crate) struct CompletionArgs {
    /// The shell that reads the script
    pub(crate) shell: clap_complete::Shell,
}
