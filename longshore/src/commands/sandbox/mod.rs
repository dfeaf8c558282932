//! `longshore sandbox`: the operations of E2B's SDKs, on the command line.

mod create;

use std::path::{Path, PathBuf};

use futures_util::TryStreamExt as _;
use longshore_client::Client;
use longshore_client::sandboxes::{Exec, Sandbox};
use longshore_protocol::debug::BATCH_MAX;
use longshore_wire::transport::{E2B_API_PATH, E2B_SANDBOX_PATH};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;

use super::attend::attend;
use crate::cli::{ExecPlace, Output, SandboxArgs, SandboxCommand};
use crate::failure::Failure;
use crate::render::format::{local_time, shell_quoted};
use crate::render::sanitize::printable;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::{runs, terminal};

const LOGIN_SHELL: &str = "[ -x /bin/bash ] && exec /bin/bash -l; exec /bin/sh -l";

pub(super) async fn run(args: SandboxArgs, output: Output) -> Result<u8, Failure> {
    let login = runs::login_for(&args.remote)?;
    let client = runs::connect(&login)?;
    let started = match args.command {
        SandboxCommand::Env => return env(&client, login.token.as_deref().unwrap_or_default(), output).await,
        SandboxCommand::Ls => return list(&client, output).await,
        SandboxCommand::Exec { at, command } => return exec(&client, at, command).await,
        SandboxCommand::Shell(at) => {
            return exec(&client, at, ["/bin/sh", "-c", LOGIN_SHELL].map(str::to_owned).into()).await;
        }
        SandboxCommand::Cp { from, to } => return copy(&client, &from, &to).await.map(|()| 0),
        SandboxCommand::Rm { sandboxes } => {
            for name in sandboxes {
                client.kill_sandbox(&find(&client, &name).await?).await?;
            }
            return Ok(0);
        }
        SandboxCommand::Create(new) => vec![Ok(create::create(&client, *new).await?)],
        SandboxCommand::Fork { sandbox, count, timeout } => {
            client.fork_sandbox(&find(&client, &sandbox).await?, count, timeout.div_ceil(1000)).await?
        }
    };
    for sandbox in started.iter().flatten() {
        match output {
            Output::Json => json::print("sandbox", sandbox)?,
            Output::Text => screen::print(format!("{}\n", sandbox.id).as_bytes())?,
        }
    }
    started
        .into_iter()
        .find_map(Result::err)
        .map_or(Ok(0), |reason| Err(Failure::infra(format!("a fork did not start: {}", printable(&reason)))))
}

/// Prints the environment variables that point E2B's SDKs at this coordinator. Contacts the coordinator first, so that
/// a wrong token fails now and not in the middle of an evaluation.
async fn env(client: &Client, token: &str, output: Output) -> Result<u8, Failure> {
    client.sandboxes().await?;
    // Encode the token as `e2b_` followed by hex digits, because older E2B SDKs accept only that format. They also
    // reject an empty key, so use a placeholder if there is no token.
    let token = if token.is_empty() { "none" } else { token };
    let key = token.bytes().fold("e2b_".to_owned(), |key, byte| format!("{key}{byte:02x}"));
    let variables = [
        ("E2B_API_URL", client.url_of(E2B_API_PATH)),
        ("E2B_SANDBOX_URL", client.url_of(E2B_SANDBOX_PATH)),
        ("E2B_API_KEY", key),
    ];
    let export = |(name, value): &(&str, String)| format!("export {name}={}\n", shell_quoted(value));
    let text = match output {
        Output::Json => json::line("sandbox_env", &variables.into_iter().collect::<serde_json::Value>()),
        Output::Text => variables.each_ref().map(export).concat(),
    };
    Ok(screen::print(text.as_bytes()).map(|()| 0)?)
}

async fn list(client: &Client, output: Output) -> Result<u8, Failure> {
    let all = client.sandboxes().await?;
    if output == Output::Json {
        return Ok(all.iter().try_for_each(|sandbox| json::print("sandbox", sandbox)).map(|()| 0)?);
    }
    let mut table = Table::new(["SANDBOX", "TEMPLATE", "STATE", "STARTED", "ENDS"]);
    let time = |at: jiff::Timestamp| local_time(at.as_millisecond().unsigned_abs());
    for it in &all {
        let ends = if it.state == "running" { time(it.ends_at) } else { String::new() };
        table.row([it.id.clone(), printable(&it.template), printable(&it.state), time(it.started_at), ends]);
    }
    Ok(screen::print(if all.is_empty() { "no sandboxes\n".to_owned() } else { table.render() }.as_bytes())
        .map(|()| 0)?)
}

/// Finds a sandbox by a suffix of its id. Ids begin with a timestamp, so they differ mostly at the end.
async fn find(client: &Client, name: &str) -> Result<String, Failure> {
    let all = client.sandboxes().await?;
    match all.iter().filter(|it| !name.is_empty() && it.id.ends_with(name)).collect::<Vec<_>>()[..] {
        [only] => Ok(only.id.clone()),
        // Accept a full id that is not listed, because the coordinator may know how that sandbox ended.
        [] if name.len() == 32 && name.bytes().all(|it| it.is_ascii_hexdigit()) => Ok(name.to_owned()),
        [] => Err(Failure::input(format!("there is no sandbox {}", printable(name)))
            .hint("`longshore sandbox ls` lists them")),
        _ => Err(Failure::input(format!("the ids of several sandboxes end with {name}"))),
    }
}

async fn open(client: &Client, name: &str) -> Result<Sandbox, Failure> {
    let (name, service) = name.split_at(name.find('-').unwrap_or(name.len()));
    let mut sandbox = client.open_sandbox(&find(client, name).await?).await?;
    sandbox.id.push_str(service);
    Ok(sandbox)
}

async fn exec(client: &Client, at: ExecPlace, argv: Vec<String>) -> Result<u8, Failure> {
    let sandbox = open(client, &at.sandbox).await?;
    let exec = Exec { argv, user: at.user, workdir: at.workdir, terminal: terminal::find() };
    let (inputs, to_send) = mpsc::channel(BATCH_MAX);
    let (received, outputs) = mpsc::channel(BATCH_MAX);
    let (code, session) =
        tokio::join!(attend(exec.terminal.is_some(), inputs, outputs), client.exec(&sandbox, &exec, to_send, received));
    session.map_err(Failure::from).and(code)
}

async fn copy(client: &Client, from: &str, to: &str) -> Result<(), Failure> {
    // Split `SANDBOX:PATH`. A local path that contains a colon can be written with a leading `./`.
    let inside = |text: &'_ str| {
        text.split_once(':')
            .filter(|(name, _)| !name.contains('/'))
            .map(|(name, path)| (name.to_owned(), path.to_owned()))
    };
    let unusable = |path: &Path, error: &std::io::Error| Failure::input(format!("{}: {error}", path.display()));
    let name_of = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
    match (inside(from), inside(to)) {
        (None, Some((sandbox, path))) => {
            let file = tokio::fs::File::open(from).await.map_err(|error| unusable(from.as_ref(), &error))?;
            let about = file.metadata().await?;
            if !about.is_file() {
                let hint = format!("for a directory: tar -c DIR | longshore sandbox exec {sandbox} tar -x");
                return Err(Failure::input(format!("{from} is not a regular file")).hint(hint));
            }
            let path = if path.is_empty() || path.ends_with('/') { path + &name_of(from) } else { path };
            Ok(client.write_file(&open(client, &sandbox).await?, &path, file, about.len()).await?)
        }
        (Some((sandbox, path)), None) => {
            let mut pieces = client.read_file(&open(client, &sandbox).await?, &path).await?;
            let to = if Path::new(to).is_dir() { Path::new(to).join(name_of(&path)) } else { PathBuf::from(to) };
            // An existing file is replaced only when the download is complete.
            let dir = to.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
            let new = tempfile::Builder::new()
                .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o666))
                .tempfile_in(dir);
            let (file, name) = new.map_err(|error| unusable(dir, &error))?.into_parts();
            let mut file = tokio::fs::File::from_std(file);
            while let Some(piece) = pieces
                .try_next()
                .await
                .map_err(|reason| Failure::infra(format!("the file transfer was interrupted: {reason}")))?
            {
                file.write_all(&piece).await?;
            }
            file.flush().await?;
            name.persist(&to).map_err(|error| unusable(&to, &error.error))
        }
        _ => Err(Failure::input("one of the two paths must be in a sandbox").hint("write SANDBOX:PATH")),
    }
}
