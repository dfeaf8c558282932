//! Sets up Longshore's own diagnostic logging to stderr.

use std::io::{IsTerminal, stderr};

use tracing_subscriber::EnvFilter;

use crate::cli::{Command, LogFormat};
use crate::failure::Failure;
use crate::render::screen::LogWriter;

/// Sets up logging with the filter in `LONGSHORE_LOG`, such as `debug` or `longshore_worker=debug,info`. By default,
/// daemons log more than other commands.
pub(crate) fn init(command: &Command) -> Result<(), Failure> {
    let (default, format) = match command {
        Command::Coordinator(args) => ("info", args.fleet.log_format),
        #[cfg(has_worker)]
        Command::Worker(args) => ("info", args.fleet.log_format),
        // Silence sqlx's warnings about slow statements, which are irrelevant to a user who is running a pipeline.
        _ => ("warn,sqlx=error", LogFormat::Text),
    };
    let directives = std::env::var("LONGSHORE_LOG").unwrap_or_default();
    // An empty value counts as unset.
    let filter = filter(if directives.is_empty() { default } else { &directives })?;
    let ansi = stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(LogWriter).with_ansi(ansi);
    // The library would report a failed write with `eprintln!`, which panics if stderr is a closed pipe.
    let builder = builder.log_internal_errors(false);
    match format {
        LogFormat::Text => builder.init(),
        LogFormat::Json => builder.json().init(),
    }
    Ok(())
}

/// Builds the log filter. The AMQP library lapin is silenced unless the directives name it. It logs outages that
/// `longshore_protocol` already reports, and it logs the whole body of every returned message.
fn filter(directives: &str) -> Result<EnvFilter, Failure> {
    EnvFilter::builder().parse(format!("lapin=off,{directives}")).map_err(|error| {
        Failure::input(format!("LONGSHORE_LOG is not a log filter: {error}"))
            .hint("write a level, or something like `longshore_worker=debug,info`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lapin_is_silent_unless_it_is_named() {
        let lapin = |directives: &str| {
            let filter = filter(directives).unwrap().to_string();
            let directives = filter.split(',').filter(|directive| directive.starts_with("lapin"));
            directives.map(str::to_owned).collect::<Vec<_>>()
        };
        for directives in ["info", "trace", "longshore_worker=debug,info", "[span]=debug"] {
            assert_eq!(lapin(directives), ["lapin=off"], "{directives}");
        }
        assert_eq!(lapin("info,lapin=warn"), ["lapin=warn"]);
        assert!(lapin("lapin::channel=debug").contains(&"lapin::channel=debug".to_owned()));
        assert!(filter("longshore=loud").is_err());
    }
}
