//! Notes about a repository's problems, for the web UI and `longshore doctor`. Only the latest note on each topic is
//! kept.

use std::collections::HashMap;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_wire::repositories::note::{Note, SHOWN_MS, Topic};
use parking_lot::Mutex;

/// The length at which a note's message is truncated. A message can quote a Git host, or a name that an untrusted user
/// chose.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// Identifies a note.
#[derive(Clone, Copy)]
pub struct NoteKey<'a> {
    /// The repository's id.
    pub repository: &'a str,
    /// What the note is about.
    pub topic: Topic,
}

/// The latest note of each repository on each topic.
pub struct Notes;

impl Collection for Notes {
    const KIND: Kind = Kind::Note;
    type Value = Note;
    type Key<'a> = NoteKey<'a>;

    fn id(key: NoteKey<'_>) -> String {
        format!("{}/{}", key.repository, <&str>::from(key.topic))
    }
}

/// The changes that set a repository's note on a topic, or delete the note if `message` is `None`.
pub fn note_changes(topic: Topic, repository: &str, message: Option<&str>) -> DocumentChanges {
    let key = NoteKey { repository, topic };
    let Some(message) = message else { return Notes::delete(key) };
    let at_ms = wall_ms();
    let lasts = topic.lasts();
    let message = message.chars().take(MESSAGE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
    let note = Note { topic, message: message.collect(), at_ms, lasts };
    Notes::put(key, &note, (!lasts).then_some(at_ms + SHOWN_MS))
}

/// The minimum time between two problem reports about rejected webhook deliveries. The reports are rate-limited because
/// anybody can send such a delivery.
const NOTE_INTERVAL_MS: Millis = 10_000;

/// Rate-limits notes about rejected deliveries. Holds the time of the last note for each repository and topic.
#[derive(Default)]
pub struct Refusals(Mutex<HashMap<(String, Topic), Millis>>);

impl Refusals {
    /// Returns whether a rejected webhook delivery may be reported now. If so, further reports for this repository and
    /// topic are suppressed for a while.
    pub fn admit(&self, repository: &str, topic: Topic) -> bool {
        let now = wall_ms();
        let mut all = self.0.lock();
        all.retain(|_, noted| now < *noted + NOTE_INTERVAL_MS);
        let key = (repository.to_owned(), topic);
        !all.contains_key(&key) && all.insert(key, now).is_none()
    }
}
