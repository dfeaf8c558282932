//! Finds the deliveries of a channel that one `basic.ack` can cover.
//!
//! An ack with the flag `multiple` covers every earlier delivery of its channel. A quorum queue writes each ack to its
//! log, so one such ack saves RabbitMQ an entry for each further message.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// A channel's deliveries by their tags, until their ack or rejection has been sent.
#[derive(Debug, Default)]
pub(super) struct Unsettled(Mutex<BTreeMap<u64, State>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Held,
    /// The ack of another delivery may cover this one.
    Finished,
    /// The delivery's ack is being sent. No other ack may cover the delivery, because RabbitMQ closes the channel if a
    /// tag is acked twice.
    Acking,
}

/// The ack to send for a delivery.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Ack {
    pub(super) tag: u64,
    pub(super) multiple: bool,
}

impl Unsettled {
    pub(super) fn delivered(&self, tag: u64) {
        self.0.lock().insert(tag, State::Held);
    }

    pub(super) fn finished(&self, tag: u64) {
        self.0.lock().insert(tag, State::Finished);
    }

    /// Returns `None` if an earlier ack covers this delivery. Otherwise call [`sent`](Self::sent) after sending the ack.
    pub(super) fn ack_for(&self, tag: u64) -> Option<Ack> {
        let mut tags = self.0.lock();
        tags.get(&tag).filter(|state| **state != State::Acking)?;
        let finished = tags.iter().take_while(|(_, state)| **state == State::Finished).map(|(tag, _)| *tag);
        let ack = match finished.last().filter(|last| *last >= tag) {
            Some(last) => {
                *tags = tags.split_off(&last);
                Ack { tag: last, multiple: true }
            }
            None => Ack { tag, multiple: false },
        };
        tags.insert(ack.tag, State::Acking);
        Some(ack)
    }

    pub(super) fn sent(&self, tag: u64) {
        self.0.lock().remove(&tag);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_ack_covers_the_finished_deliveries_before_the_first_that_is_held() {
        let unsettled = Unsettled::default();
        (1..=5).for_each(|tag| unsettled.delivered(tag));
        let finished = [1, 2, 3, 5];
        for tag in finished {
            unsettled.finished(tag);
        }
        let acks = finished.map(|tag| unsettled.ack_for(tag));
        assert_eq!(acks, [Some(Ack { tag: 3, multiple: true }), None, None, Some(Ack { tag: 5, multiple: false })]);
    }
}
