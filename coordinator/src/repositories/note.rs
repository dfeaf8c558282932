//! What went wrong with a repository, for its page and for `longshore doctor`. Each topic has only its last note.

use std::collections::HashMap;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::store::documents::{Document, DocumentChanges, Kind};

/// How long something that has happened is shown.
const SHOWN_MS: Millis = 24 * 60 * 60 * 1000;

/// It may quote a forge, or a name that a stranger has chosen.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// One thing that went wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Note {
    /// What it is about.
    pub topic: Topic,
    /// For people.
    pub message: String,
    /// When, or since when, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// Whether it holds up runs or statuses until it is over. Then it is removed; the others are after a day.
    pub lasts: bool,
}

/// What a note is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// The repository cannot be read.
    Fetch,
    /// The runs of an event cannot start.
    Start,
    /// The forge takes no statuses.
    Statuses,
    /// A delivery had a wrong signature.
    Signature,
    /// A delivery came again.
    Replay,
    /// A delivery was too large, could not be read or acted on, or did not arrive.
    Delivery,
    /// A branch or a tag was deleted.
    Deleted,
    /// A branch or a tag has lost commits.
    ForcePush,
    /// A commit was gone when it was needed.
    Gone,
    /// The forge will never take one status.
    Refused,
}

impl Topic {
    fn lasts(self) -> bool {
        matches!(self, Self::Fetch | Self::Start | Self::Statuses)
    }

    /// What sets its note, or removes it.
    pub(crate) fn note(self, repository: &str, message: Option<&str>) -> DocumentChanges {
        let (at_ms, lasts) = (wall_ms(), self.lasts());
        let document = message.map(|message| {
            let message = message.chars().take(MESSAGE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
            let note = Note { topic: self, message: message.collect(), at_ms, lasts };
            Document::of(&note, (!lasts).then_some(at_ms + SHOWN_MS))
        });
        [((Kind::Note, format!("{repository}/{}", <&str>::from(self))), document)].into()
    }
}

impl Note {
    /// The store removes documents only some time after their end.
    pub(crate) fn is_current(&self, now: Millis) -> bool {
        self.lasts || now < self.at_ms + SHOWN_MS
    }
}

/// Anybody can be refused, so that is noted only once in this time.
const NOTE_INTERVAL_MS: Millis = 10_000;

/// When a refusal was last noted, by repository and topic.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<HashMap<(String, Topic), Millis>>);

impl Refusals {
    /// Whether one is to be noted now. Then the next ones are not.
    pub(crate) fn is_news(&self, repository: &str, topic: Topic) -> bool {
        let (now, mut all) = (wall_ms(), self.0.lock());
        all.retain(|_, noted| now < *noted + NOTE_INTERVAL_MS);
        let key = (repository.to_owned(), topic);
        !all.contains_key(&key) && all.insert(key, now).is_none()
    }
}
