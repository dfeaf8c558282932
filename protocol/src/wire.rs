//! How messages are encoded: JSON with a version (P1).

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version of every message. Increase it when an old reader would misunderstand a message, not when a field is
/// added.
pub const VERSION: u32 = 1;

/// The first bytes of every encoded message. If a body starts with them, the decoder skips parsing it a second time for
/// the version, which would take a millisecond per megabyte.
const PREFIX: &[u8] = br#"{"v":1,"#;
const _: () = assert!(VERSION == 1, "PREFIX contains the version");

/// The maximum size of a message body. Larger bodies are rejected. Longshore's own messages are much smaller.
pub const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Separates messages in one body. Our JSON contains no newline.
const SEPARATOR: u8 = b'\n';

/// The largest body that [`share`] builds: it fits into one AMQP frame of RabbitMQ.
const SHARED_BYTES_MAX: usize = 120 * 1024;

/// Why a body cannot be read. The text becomes the dead letter's `x-longshore-reason` header.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// Larger than [`BODY_BYTES_MAX`].
    #[error("{bytes} bytes, at most {BODY_BYTES_MAX} are read")]
    TooLarge {
        /// The size of the body.
        bytes: usize,
    },
    /// Not JSON, or not an object with a number `v`.
    #[error("not a message: {0}")]
    NotAMessage(serde_json::Error),
    /// Written by another version of Longshore.
    #[error("version {found}, this Longshore reads {VERSION}")]
    Version {
        /// The message's version.
        found: u64,
    },
    /// The version matches, but fields are missing or wrong.
    #[error("not understood: {0}")]
    Shape(serde_json::Error),
}

#[derive(Serialize)]
struct Outgoing<'a, M> {
    v: u32,
    #[serde(flatten)]
    message: &'a M,
}

#[derive(Deserialize)]
struct Version {
    v: u64,
}

/// Encodes a message.
pub fn encode<M: Serialize>(message: &M) -> Vec<u8> {
    serde_json::to_vec(&Outgoing { v: VERSION, message }).expect("messages have string keys and no failing serializers")
}

/// Decodes a message. Ignores unknown fields.
pub fn decode<M: DeserializeOwned>(body: &[u8]) -> Result<M, Unreadable> {
    if body.len() > BODY_BYTES_MAX {
        return Err(Unreadable::TooLarge { bytes: body.len() });
    }
    if body.starts_with(PREFIX) {
        return serde_json::from_slice(body).map_err(Unreadable::Shape);
    }
    let Version { v } = serde_json::from_slice(body).map_err(Unreadable::NotAMessage)?;
    if v != u64::from(VERSION) {
        return Err(Unreadable::Version { found: v });
    }
    serde_json::from_slice(body).map_err(Unreadable::Shape)
}

/// Appends another message to a non-empty body, which the receiver splits again with [`decode_all`]. Batching saves
/// work, because the broker's cost is per body. Returns `false` and changes nothing if the body would become too large.
pub fn share(body: &mut Vec<u8>, message: &[u8]) -> bool {
    let fits = body.len() + 1 + message.len() <= SHARED_BYTES_MAX;
    if fits {
        body.push(SEPARATOR);
        body.extend_from_slice(message);
    }
    fits
}

/// How many messages a body has.
pub fn count(body: &[u8]) -> usize {
    memchr::memchr_iter(SEPARATOR, body).count() + 1
}

/// Decodes the messages of one body, in order. Each message is one line, and most bodies contain only one message.
/// Fails if any message cannot be read, because only the whole body can be acked.
pub fn decode_all<M: DeserializeOwned>(body: &[u8]) -> Result<Vec<M>, Unreadable> {
    if body.len() > BODY_BYTES_MAX {
        return Err(Unreadable::TooLarge { bytes: body.len() });
    }
    body.split(|byte| *byte == SEPARATOR).map(decode).collect()
}

/// Decodes the messages in a body, in order, and skips those that are invalid. Also returns the first error, if any.
/// Use this for messages that may safely arrive twice, because the readable ones are processed even though the body is
/// dead-lettered.
pub fn decode_some<M: DeserializeOwned>(body: &[u8]) -> (Vec<M>, Option<Unreadable>) {
    if body.len() > BODY_BYTES_MAX {
        return (Vec::new(), Some(Unreadable::TooLarge { bytes: body.len() }));
    }
    let mut messages = Vec::new();
    let mut unreadable = None;
    for line in body.split(|byte| *byte == SEPARATOR) {
        match decode(line) {
            Ok(message) => messages.push(message),
            Err(reason) => unreadable = unreadable.or(Some(reason)),
        }
    }
    (messages, unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::heartbeat::HeartbeatMessage;
    use crate::ids::Epoch;

    const TICK: HeartbeatMessage = HeartbeatMessage::Tick { epoch: Epoch(3), number: 9 };

    #[test]
    fn p1_unknown_fields_are_ignored() {
        let body = br#"{"v":1,"type":"tick","epoch":3,"number":9,"since":"later"}"#;
        assert_eq!(decode::<HeartbeatMessage>(body).unwrap(), TICK);
        assert_eq!(decode::<HeartbeatMessage>(&encode(&TICK)).unwrap(), TICK);
    }

    #[test]
    fn p1_a_body_with_several_messages_is_read_whole_or_not_at_all() {
        let tick = |number| HeartbeatMessage::Tick { epoch: Epoch(3), number };
        let mut body = encode(&tick(1));
        assert_eq!(decode_all::<HeartbeatMessage>(&body).unwrap(), [tick(1)]);
        let mut expected = vec![tick(1)];
        while share(&mut body, &encode(&tick(7))) {
            expected.push(tick(7));
        }
        assert_eq!(decode_all::<HeartbeatMessage>(&body).unwrap(), expected);
        assert!(expected.len() > 1_000 && body.len() <= SHARED_BYTES_MAX, "{}", expected.len());
        body.extend_from_slice(b"\n{\"v\":2}");
        let reason = decode_all::<HeartbeatMessage>(&body).unwrap_err().to_string();
        assert!(reason.contains("version 2"), "{reason}");
        assert!(decode_all::<HeartbeatMessage>(b"").is_err());
    }

    #[test]
    fn p1_an_unreadable_message_has_a_reason() {
        let reason = |body: &[u8]| decode::<HeartbeatMessage>(body).unwrap_err().to_string();
        assert!(reason(b"\xff garbage").contains("not a message"));
        assert!(reason(br#"{"v":2,"type":"tick"}"#).contains("version 2"));
        assert!(reason(br#"{"v":1,"type":"tock"}"#).contains("not understood"));
        assert!(reason(&vec![b' '; BODY_BYTES_MAX + 1]).contains("at most"));
    }
}
