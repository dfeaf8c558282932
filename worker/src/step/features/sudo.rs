//! Tells a step whose `sudo` has failed what it lacks.

use crate::step::task::Task;

/// What sudo says without its privileges, in newer and in older versions.
const COMPLAINTS: [&str; 2] = ["\"no new privileges\" flag is set", "sudo: effective uid is not 0"];

/// Also if the step has passed: scripts go on after `sudo … || true`.
pub(super) async fn explain_failure(task: &mut Task) {
    let tail = task.spool.tail();
    let complains = COMPLAINTS.iter().any(|words| memchr::memmem::find(tail, words.as_bytes()).is_some());
    if complains && !task.job.spec.features.shape.sudo {
        task.note("`sudo` works only in a step with `sudo: true`").await;
    }
}
