//! Connects the user's terminal to a shell in a container.

use std::io::{self, IsTerminal as _};

use longshore_protocol::debug::{Terminal, TerminalSize};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};

/// Returns the type and size of the user's terminal. Returns `None` if stdin or stdout is redirected, because a
/// pseudo-terminal would alter the bytes.
pub(crate) fn find() -> Option<Terminal> {
    let name = std::env::var("TERM").unwrap_or_else(|_| "xterm".to_owned());
    io::stdin().is_terminal().then(size)?.map(|size| Terminal { name, size })
}

fn size() -> Option<TerminalSize> {
    tcgetwinsize(io::stdout()).ok().map(|size| TerminalSize { rows: size.ws_row, columns: size.ws_col })
}

/// Keeps the terminal in raw mode. Until this guard is dropped, every key arrives at once and unchanged, Ctrl-C too.
pub(crate) struct RawMode(Termios);

impl RawMode {
    pub(crate) fn enter() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw)?;
        Ok(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        if let Err(error) = tcsetattr(io::stdin(), OptionalActions::Now, &self.0) {
            tracing::debug!(%error, "cannot restore the terminal, which may have hung up");
        }
    }
}
