//! `longshore docker`: the fleet as one Docker Engine.

use std::ffi::OsString;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::ExitStatusExt as _;

use longshore_docker_api::{Config, Fleet, serve};
use rustix::process::{Pid, Signal, getpgrp, kill_process};
use rustix::termios::tcgetpgrp;
use tokio::net::UnixListener;
use tokio::process::Command;
use tokio::signal::unix::SignalKind;

use crate::cli::{DockerApiArgs, Output};
use crate::daemon::allow_more_open_files;
use crate::failure::Failure;
use crate::render::format::shell_quoted;
use crate::render::{json, screen};
use crate::runs;
use crate::signals::{Interrupts, catch};

/// These would lead Docker's clients past `DOCKER_HOST`, or make them speak TLS to it.
const OVERRIDING: [&str; 4] = ["DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"];

pub(crate) async fn run(args: DockerApiArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet(&args.remote)?;
    // A wrong address or token fails now, and not in the middle of an evaluation.
    client.sandboxes().await?;
    allow_more_open_files();
    let no_socket = |error| Failure::infra(format!("cannot create a socket in the temporary directory: {error}"));
    // Whoever can open the socket acts with the user's token.
    let private = tempfile::Builder::new().prefix("longshore-").permissions(Permissions::from_mode(0o700)).tempdir();
    let private = private.map_err(no_socket)?;
    let socket = private.path().join("docker.sock");
    let listener = UnixListener::bind(&socket).map_err(no_socket)?;
    let host = format!("unix://{}", socket.display());
    let config = Config {
        pool: args.pool,
        network: args.network,
        reserved_bytes: args.reserve,
        ignored_capabilities: args.ignore_cap,
        ignores_host_network: args.ignore_host_network,
        mountable: args.allow_mount,
    };
    let until = async {
        match args.command.split_first() {
            Some((program, arguments)) => run_command(program, arguments, &host).await,
            None => announce(&host, output).await,
        }
    };
    match serve(Fleet::new(client, config), listener, until).await {
        // An agent takes the error of `docker exec` for its command's output, and goes on.
        (Ok(0), lost @ 1..) if !args.command.is_empty() => Err(Failure::infra(format!(
            "the fleet has lost {lost} of the command's containers, so their results cannot be trusted"
        ))
        .hint("the warnings above name them; run those tasks again")),
        (result, _) => result,
    }
}

async fn announce(host: &str, output: Output) -> Result<u8, Failure> {
    let mut interrupts = Interrupts::catch()?;
    if output == Output::Json {
        screen::print(json::line("docker_env", &serde_json::json!({ "DOCKER_HOST": host })).as_bytes())?;
    } else {
        screen::print(format!("export DOCKER_HOST={}\n", shell_quoted(host)).as_bytes())?;
        screen::note("set that in another terminal; Ctrl-C here removes all containers");
    }
    interrupts.next().await;
    Ok(0)
}

/// Signals are passed on, so that the command can still use its containers while it cleans up.
async fn run_command(program: &OsString, arguments: &[OsString], host: &str) -> Result<u8, Failure> {
    let mut interrupt = catch(SignalKind::interrupt())?;
    let mut terminate = catch(SignalKind::terminate())?;
    let mut command = Command::new(program);
    for name in OVERRIDING {
        command.env_remove(name);
    }
    // That reaper needs a host mount, and this process does its job.
    command.env("TESTCONTAINERS_RYUK_DISABLED", "true");
    let child = command.args(arguments).env("DOCKER_HOST", host).spawn();
    let mut child = child.map_err(|error| Failure::input(format!("cannot run {}: {error}", program.display())))?;
    // Caught only now, so that the command still ignores it under `nohup`.
    let mut hangup = catch(SignalKind::hangup())?;
    loop {
        let signal = tokio::select! {
            status = child.wait() => {
                let status = status?;
                let code = status.code().or(status.signal().map(|signal| 128 + signal));
                return Ok(code.and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX));
            }
            _ = interrupt.recv() => Signal::INT,
            _ = hangup.recv() => Signal::HUP,
            _ = terminate.recv() => Signal::TERM,
        };
        // A terminal sends Ctrl-C to the command too.
        let has_it =
            signal == Signal::INT && std::fs::File::open("/dev/tty").is_ok_and(|tty| tcgetpgrp(tty) == Ok(getpgrp()));
        if !has_it && let Some(pid) = child.id().and_then(|pid| Pid::from_raw(pid.cast_signed())) {
            let _ = kill_process(pid, signal); // the command may just have ended
        }
    }
}
