//! Parses and formats the broker's URI, and checks the length of AMQP names.

use lapin::types::ShortString;
use lapin::uri::AMQPUri;

use crate::broker::BrokerError;

/// The AMQP heartbeat interval, in seconds. RabbitMQ closes a connection after two to three missed heartbeats. A frozen
/// process's unacked messages must return to their queue in less than 10 s (P21).
const HEARTBEAT_SECS: u16 = 3;

/// The maximum size of an AMQP frame, fixed at RabbitMQ's default.
///
/// We do not let lapin negotiate the size, because lapin would then allocate four small ring buffers of 32 frames and
/// grow them later. Growing touches every memory page, which costs 16 MiB in an idle worker.
///
/// The size must not be below RabbitMQ's. A message's headers must fit into one frame, so a message with larger headers
/// from another program would close our consumer's connection (P1).
const FRAME_BYTES_MAX: u32 = 128 * 1024;

/// Formats a URI for display, without user and password, and without the vhost `/`. `None` if the URI is invalid.
pub fn shown_address(uri: &str) -> Option<String> {
    parse(uri).ok().map(|uri| shown(&uri))
}

/// Like [`shown_address`], for a URI that is already parsed.
pub(super) fn shown(uri: &AMQPUri) -> String {
    let host = &uri.authority.host;
    let port = uri.authority.port;
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let vhost = if uri.vhost == "/" { String::new() } else { format!("/{}", uri.vhost) };
    format!("{}://{host}:{port}{vhost}", uri.scheme)
}

/// Parses a URI and sets Longshore's own parameters. Does not use the parser's error text, which may contain the
/// password.
pub(super) fn parse(text: &str) -> Result<AMQPUri, BrokerError> {
    let mut uri: AMQPUri = text.parse().map_err(|_| BrokerError::Refused {
        reason: "the broker's address is invalid; write it as amqp://user:password@host:5672/%2f \
                 and percent-encode what is not a letter or a digit in user, password and vhost"
            .to_owned(),
    })?;
    uri.query.heartbeat = Some(HEARTBEAT_SECS);
    uri.query.frame_max.get_or_insert(FRAME_BYTES_MAX);
    // RabbitMQ's operator and many hosted brokers end their addresses with a slash, and mean the default vhost. The
    // parser takes that for a vhost without a name.
    if uri.vhost.is_empty() {
        uri.vhost.push('/');
    }
    // Restore an IPv6 host. The parser supports only host names, and replaces an IPv6 address with localhost.
    if let Some(host) = ipv6_literal(text) {
        host.clone_into(&mut uri.authority.host);
    }
    Ok(uri)
}

/// The IPv6 address between `[` and `]` in a valid URI, if its host is one.
fn ipv6_literal(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    Some(host.strip_prefix('[')?.split_once(']')?.0)
}

/// Converts a string to an AMQP name, which has at most 255 bytes. Lapin would panic on a longer name.
pub(super) fn name(text: &str) -> Result<ShortString, BrokerError> {
    ShortString::try_new(text).map_err(|_| BrokerError::Refused {
        reason: format!("{text:?} has more than the 255 bytes of a name in AMQP; use a shorter prefix"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_address_gives_a_hint_without_the_password() {
        for wrong in ["", "localhost", "http://u:secret@host", "amqp:u:secret", "amqp://u:secret@host:port"] {
            let error = parse(wrong).unwrap_err();
            assert!(matches!(&error, BrokerError::Refused { reason } if reason.contains("amqp://user")), "{error}");
            assert!(!error.to_string().contains("secret"), "{error}");
        }
    }

    #[test]
    fn an_ipv6_address_stays_the_host() {
        for (text, host, shown) in [
            ("amqp://[::1]:5673", "::1", "amqp://[::1]:5673"),
            ("amqps://u:p%40[@[2001:db8::2]/v", "2001:db8::2", "amqps://[2001:db8::2]:5671/v"),
            ("amqp://u:p@10.0.0.1/%2f", "10.0.0.1", "amqp://10.0.0.1:5672"),
            ("amqp://u:p@rabbit", "rabbit", "amqp://rabbit:5672"),
        ] {
            assert_eq!(parse(text).unwrap().authority.host, host, "{text}");
            assert_eq!(shown_address(text).as_deref(), Some(shown), "{text}");
        }
        assert!(parse("amqp://[::1").is_err());
    }

    #[test]
    fn a_slash_at_the_end_is_the_default_vhost() {
        for (text, vhost) in
            [("amqp://host:5672/", "/"), ("amqp://host/?frame_max=8192", "/"), ("amqp://host/ci", "ci")]
        {
            assert_eq!(parse(text).unwrap().vhost, vhost, "{text}");
        }
    }

    #[test]
    fn p21_the_address_cannot_change_the_heartbeat() {
        assert_eq!(parse("amqp://localhost?heartbeat=600").unwrap().query.heartbeat, Some(3));
    }

    #[test]
    fn a_name_that_is_too_long_does_not_panic() {
        assert!(matches!(name(&"q".repeat(256)), Err(BrokerError::Refused { .. })));
        assert!(name(&"q".repeat(255)).is_ok());
    }
}
