//! `longshore secret set NAME`, `list`, `remove NAME`: the secrets of a fleet's tenant.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

use longshore_coordinator::api::types::SecretInfo;
use longshore_protocol::encoding::decode;
use longshore_protocol::secret::{SECRET_BYTES_MAX, SecretValue, check_secret_name};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::json;

use crate::cli::{Output, SecretArgs, SecretCommand};
use crate::failure::Failure;
use crate::render::format::local_time;
use crate::render::table::{Align, Table};
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(args: &SecretArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet_if_any(&args.remote)?.ok_or_else(|| {
        Failure::input("no coordinator is named").hint(
            "give its address with --coordinator or LONGSHORE_COORDINATOR; `longshore run` takes secrets from the \
             environment or --secrets-file",
        )
    })?;
    let text = match &args.command {
        SecretCommand::List => list(&client.secrets().await?, output),
        SecretCommand::Set { name } => {
            check_secret_name(name).map_err(Failure::input)?;
            client.set_secret(name, read_value(name)?).await?;
            changed(name, true, output)
        }
        SecretCommand::Remove { name } => {
            check_secret_name(name).map_err(Failure::input)?;
            client.remove_secret(name).await?;
            changed(name, false, output)
        }
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn changed(name: &str, is_set: bool, output: Output) -> String {
    match output {
        Output::Text => format!("secret {name} is {}\n", if is_set { "set" } else { "removed" }),
        Output::Json => json::line("secret_changed", &json!({ "name": name, "set": is_set })),
    }
}

fn list(secrets: &[SecretInfo], output: Output) -> String {
    match output {
        Output::Json => secrets.iter().map(|secret| json::line("secret", secret)).collect(),
        Output::Text if secrets.is_empty() => "no secrets yet; set one with `longshore secret set NAME`\n".to_owned(),
        Output::Text => {
            let mut table = Table::new([("secret", Align::Left), ("set", Align::Left)]);
            for secret in secrets {
                table.row([secret.name.clone(), local_time(secret.set_at_ms)]);
            }
            table.render()
        }
    }
}

/// All of standard input; from a terminal one line, which is not shown.
fn read_value(name: &str) -> Result<SecretValue, Failure> {
    let mut bytes = Vec::new();
    let read = if io::stdin().is_terminal() {
        prompt(name, &mut bytes)
    } else {
        // Enough to see that it is too long, even without its line end.
        io::stdin().take(SECRET_BYTES_MAX as u64 + 3).read_to_end(&mut bytes)
    };
    read.map_err(|error| Failure::input(format!("standard input cannot be read: {error}")))?;
    value_of(bytes).map_err(|reason| Failure::input(format!("the secret {name}, from standard input: {reason}")))
}

fn prompt(name: &str, bytes: &mut Vec<u8>) -> io::Result<usize> {
    let (stdin, before) = (io::stdin(), tcgetattr(io::stdin())?);
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&stdin, OptionalActions::Now, &silent)?;
    screen::note(&format!("the value of {name} (one line, not shown; for more, use `< FILE`):"));
    let read = stdin.lock().read_until(b'\n', bytes);
    // Further lines that were pasted must not reach the shell.
    tcsetattr(&stdin, OptionalActions::Flush, &before)?;
    read
}

/// `echo` and editors end a line that is no part of a token. A key of several lines needs its last one.
fn value_of(bytes: Vec<u8>) -> Result<SecretValue, String> {
    // Only a mark tells UTF-16 from a key that is no text.
    let is_marked = matches!(*bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0xef, 0xbb, 0xbf, ..]);
    let text = if is_marked { decode(bytes).ok() } else { String::from_utf8(bytes).ok() };
    let text = &*text.ok_or("the value is not UTF-8 text; encode it with base64")?;
    let line = text.strip_suffix("\r\n").or_else(|| text.strip_suffix('\n')).filter(|line| !line.contains('\n'));
    let value = SecretValue(line.unwrap_or(text).to_owned());
    value.check().map(|()| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_loses_its_end() {
        for (given, kept) in
            [("a", "a"), ("a \n", "a "), ("\u{feff}a\r\n", "a"), ("a\nb\n", "a\nb\n"), ("a\n\n", "a\n\n")]
        {
            assert_eq!(value_of(given.into()).unwrap().0, kept);
        }
        assert_eq!(value_of(b"\xff\xfea\0\r\0\n\0".to_vec()).unwrap().0, "a", "as PowerShell writes it");
        for (given, reason) in [(&b"\n"[..], "empty"), (b"a\0", "NUL"), (b"\xff", "UTF-8")] {
            assert!(value_of(given.to_vec()).unwrap_err().contains(reason), "{reason}");
        }
    }
}
