//! P34: a sandbox that has started gets no other attempt. Its [user](crate::agent) checks its commands.

use super::Checker;

impl Checker<'_> {
    pub(super) fn check_sandboxes(&self) {
        for state in self.tables.runs.keys().filter_map(|run| self.tables.run(*run)) {
            let attempts = &state.view.steps[0].attempts;
            if attempts.iter().rev().skip(1).any(|attempt| attempt.started_at_ms.is_some()) {
                self.violated(format!("a sandbox was made again: {attempts:?} (P34)"));
            }
        }
    }
}
