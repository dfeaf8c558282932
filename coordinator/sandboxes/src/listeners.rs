//! Finds out whether a server in a sandbox listens on all addresses, or only on the loopback.

use std::pin::pin;
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use longshore_supervisor::calls::{Cause, Place};

use crate::{SandboxError, Sandboxes, Target};

/// How much of the kernel's socket table is read. Listening sockets come first, and thousands of them fit.
const TABLE_BYTES_MAX: usize = 1 << 20;

/// The state of a listening socket in the kernel's tables.
const LISTEN: &str = "0A";

impl Sandboxes {
    /// Fails unless every server on `port` listens on all addresses. Without this check, servers that listen only on
    /// localhost would be exposed too, because the supervisor connects to them from inside the container.
    pub async fn check_exposed(self: &Arc<Self>, sandbox: &Target, port: u16) -> Result<(), SandboxError> {
        let (ipv4, ipv6) = tokio::try_join!(self.socket_table(sandbox, "tcp"), self.socket_table(sandbox, "tcp6"))?;
        let addresses: Vec<&str> = ipv4.lines().chain(ipv6.lines()).filter_map(|line| listener(line, port)).collect();
        if !addresses.is_empty() && addresses.iter().all(|address| address.bytes().all(|digit| digit == b'0')) {
            return Ok(());
        }
        let reason = format!("port {port} of the sandbox is not open on all addresses, and localhost is not exposed");
        Err(SandboxError::Inside(Cause::Refused.because(reason)))
    }

    async fn socket_table(self: &Arc<Self>, sandbox: &Target, name: &str) -> Result<String, SandboxError> {
        let place = Place { user: Some("0".to_owned()), path: format!("/proc/net/{name}") };
        let mut pieces = pin!(match self.read(sandbox.clone(), place).await {
            // Treat a missing table as empty, because a kernel without IPv6 has no `tcp6` table.
            Err(SandboxError::Inside(failure)) if failure.cause == Cause::NotFound => return Ok(String::new()),
            pieces => pieces?,
        });
        let mut table = String::new();
        while table.len() < TABLE_BYTES_MAX
            && let Some(piece) = pieces.try_next().await?
        {
            table += &String::from_utf8_lossy(&piece);
        }
        Ok(table)
    }
}

/// Parses one line of the kernel's socket table. If the socket is listening on `port`, returns its address in
/// hexadecimal.
fn listener(line: &str, port: u16) -> Option<&str> {
    let mut fields = line.split_whitespace();
    let (address, its_port) = fields.nth(1)?.split_once(':')?;
    (fields.nth(1)? == LISTEN && u16::from_str_radix(its_port, 16) == Ok(port)).then_some(address)
}
