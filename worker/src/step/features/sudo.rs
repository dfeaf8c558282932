//! Explains in the log what a step is missing when its `sudo` has failed.

use crate::step::task::Task;

/// The messages that newer and older versions of sudo print when they cannot gain privileges.
const COMPLAINTS: [&str; 2] = ["\"no new privileges\" flag is set", "sudo: effective uid is not 0"];

/// Adds a hint to the log if `sudo` failed in a step without `sudo: true`. This applies even if the step passed,
/// because a script continues after `sudo … || true`.
pub(super) async fn explain_failure(task: &mut Task) {
    let tail = task.spool.tail();
    let complains = COMPLAINTS.iter().any(|words| memchr::memmem::find(tail, words.as_bytes()).is_some());
    if complains && !task.job.spec.features.shape.sudo {
        task.note("`sudo` works only in a step with `sudo: true`").await;
    }
}
