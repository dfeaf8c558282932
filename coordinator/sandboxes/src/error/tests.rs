use super::*;
use crate::fixtures::{record, running};

#[test]
fn a_sandbox_beyond_its_timeout_has_ended_or_is_paused_as_it_was_asked() {
    let unusable = |on_timeout| SandboxError::unusable(&Record { on_timeout, ..record(running(0)) });
    assert!(matches!(unusable(OnTimeout::End), SandboxError::Ended(_, Ending::TimedOut)));
    assert!(matches!(unusable(OnTimeout::Store), SandboxError::Paused(_)));
}
