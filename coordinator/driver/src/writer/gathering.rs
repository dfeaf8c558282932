//! Tells the workers which logs somebody follows, so that they do not gather those logs' output (P15).

use std::collections::BTreeSet;

use longshore_core::journal::{Effect, Millis};
use longshore_protocol::control::Control;
use longshore_protocol::event::AttemptId;
use longshore_protocol::{Incarnation, RunId, WorkerId};

use super::Writer;
use super::changes::Changes;

/// How long output may contradict a `follow` message before that message is sent again. Until then, the output was
/// probably sent before the message arrived.
const REPEAT_AFTER_MS: Millis = 5_000;

/// The worker of an attempt whose output can be gathered.
pub(super) struct Gatherer {
    worker: WorkerId,
    incarnation: Incarnation,
    /// Whether the worker believes that the log is followed, or will once it has got the last `follow` message.
    followed: bool,
    told_at: Option<Millis>,
}

impl Gatherer {
    pub(super) fn new(worker: WorkerId, incarnation: Incarnation, followed: bool) -> Self {
        Self { worker, incarnation, followed, told_at: None }
    }
}

impl Writer {
    /// Notes what a worker's output says about its gathering, and corrects the worker if necessary. Returns whether
    /// somebody follows the log.
    pub(super) fn check_gathering(&mut self, claim: &AttemptId, says: Gatherer, changes: &mut Changes) -> bool {
        let is_outdated = self.gatherers.get(claim).is_some_and(|known| {
            known.incarnation == says.incarnation && known.told_at.is_some_and(|at| self.now < at + REPEAT_AFTER_MS)
        });
        if !is_outdated {
            self.gatherers.insert(claim.clone(), says);
        }
        self.correct_gathering(claim, changes)
    }

    /// Ends the gathering of those logs of these runs that somebody has begun to follow.
    pub(super) fn newly_followed(&mut self, runs: BTreeSet<RunId>, changes: &mut Changes) {
        for run in runs {
            let gathered = self.gatherers.range(AttemptId::all_of(run)).filter(|(_, gatherer)| !gatherer.followed);
            for claim in gathered.map(|(claim, _)| claim.clone()).collect::<Vec<_>>() {
                self.correct_gathering(&claim, changes);
            }
        }
    }

    fn correct_gathering(&mut self, claim: &AttemptId, changes: &mut Changes) -> bool {
        let followed = self.shared.feed.followers.follow(claim, self.core.is_of_data_row(claim));
        if let Some(gatherer) = self.gatherers.get_mut(claim).filter(|gatherer| gatherer.followed != followed) {
            gatherer.followed = followed;
            gatherer.told_at = Some(self.now);
            let control = Control::Follow { claim: claim.clone(), followed };
            let effect = Effect::Tell { worker: gatherer.worker.clone(), incarnation: gatherer.incarnation, control };
            self.queue_message(effect, changes);
        }
        followed
    }
}
