//! What went wrong with a repository, for its page and for `longshore doctor`. Each topic has only its last note.

use std::collections::HashMap;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_wire::repositories::note::{Note, SHOWN_MS, Topic};
use parking_lot::Mutex;

/// It may quote a forge, or a name that a stranger has chosen.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// What sets its note, or removes it.
pub fn note_changes(topic: Topic, repository: &str, message: Option<&str>) -> DocumentChanges {
    let at_ms = wall_ms();
    let lasts = topic.lasts();
    let document = message.map(|message| {
        let message = message.chars().take(MESSAGE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
        let note = Note { topic: topic, message: message.collect(), at_ms, lasts };
        Document::of(&note, (!lasts).then_some(at_ms + SHOWN_MS))
    });
    [((Kind::Note, format!("{repository}/{}", <&str>::from(topic))), document)].into()
}

/// Anybody can be refused, so that is noted only once in this time.
const NOTE_INTERVAL_MS: Millis = 10_000;

/// When a refusal was last noted, by repository and topic.
#[derive(Default)]
pub struct Refusals(Mutex<HashMap<(String, Topic), Millis>>);

impl Refusals {
    /// Whether one is to be noted now. Then the next ones are not.
    pub fn is_news(&self, repository: &str, topic: Topic) -> bool {
        let now = wall_ms();
        let mut all = self.0.lock();
        all.retain(|_, noted| now < *noted + NOTE_INTERVAL_MS);
        let key = (repository.to_owned(), topic);
        !all.contains_key(&key) && all.insert(key, now).is_none()
    }
}
