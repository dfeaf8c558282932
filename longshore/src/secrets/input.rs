//! Reads a secret value, which must appear neither in the arguments nor on the screen.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

use longshore_protocol::encoding::decode;
use longshore_protocol::secret::{SECRET_BYTES_MAX, SecretValue};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::failure::Failure;
use crate::render::screen;

/// Reads all of standard input. From a terminal, reads one line without echoing it.
pub(crate) fn value(what: &str) -> Result<SecretValue, Failure> {
    let bytes = read(&format!("{what} (one line, not shown; for more, use `< FILE`):"))?;
    value_of(bytes).map_err(|reason| Failure::input(format!("{what}, from standard input: {reason}")))
}

/// Like [`value`], for one line that may be empty. Drops the white space around it.
pub(crate) fn optional_line(what: &str) -> Result<Option<String>, Failure> {
    let bytes = read(&format!("{what} (not shown; leave it empty if there is none):"))?;
    let text = decode(bytes).map_err(|_| Failure::input(format!("{what}, from standard input: it is not text")))?;
    Ok(Some(text.trim().to_owned()).filter(|line| !line.is_empty()))
}

fn read(question: &str) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = if io::stdin().is_terminal() {
        prompt(question, &mut bytes)
    } else {
        // Read just enough to detect a value that is too long even after its line ending is stripped.
        io::stdin().take(SECRET_BYTES_MAX as u64 + 3).read_to_end(&mut bytes)
    };
    read.map_err(|error| Failure::input(format!("standard input cannot be read: {error}")))?;
    Ok(bytes)
}

/// Prompts for one line without echoing it. Returns `None` if the line is empty or there is no terminal.
pub(crate) fn asked(question: &str) -> Result<Option<String>, Failure> {
    let mut bytes = Vec::new();
    if io::stdin().is_terminal() {
        prompt(question, &mut bytes)
            .map_err(|error| Failure::input(format!("the terminal cannot be read: {error}")))?;
    }
    Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned()).filter(|line| !line.is_empty()))
}

fn prompt(question: &str, bytes: &mut Vec<u8>) -> io::Result<usize> {
    let stdin = io::stdin();
    let before = tcgetattr(&stdin)?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&stdin, OptionalActions::Now, &silent)?;
    screen::note(question);
    let read = stdin.lock().read_until(b'\n', bytes);
    // Restore the terminal's settings and discard unread input, so that the rest of a pasted multi-line secret does not
    // reach the shell.
    tcsetattr(&stdin, OptionalActions::Flush, &before)?;
    read
}

/// Strips the line ending that `echo` and editors add to a token. A multi-line key keeps its final line ending.
fn value_of(bytes: Vec<u8>) -> Result<SecretValue, String> {
    // Decode the input as UTF-16 only if it has a byte order mark. Without the mark, UTF-16 text cannot be told apart
    // from a binary key.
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
