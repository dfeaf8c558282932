//! A pipeline of one step, `prepare`, and its children `child[n=1]`, …, which check the files that they got.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use longshore_core::view::{RunOutcome, RunView, StepView};
use longshore_protocol::WorkerId;

use crate::gate::GATE;
use crate::run::Run;

/// The image that every Engine of the tests has.
pub const BUSYBOX: &str = "longshore-test/busybox:latest";

/// Describes the pipeline. `prepare` runs in the default pool.
#[derive(Clone, Copy, Debug)]
pub struct FanOut<'a> {
    /// The image of `prepare`.
    pub image: &'a str,
    /// How many random bytes `prepare` writes.
    pub bytes: u64,
    /// More keys of `prepare`, as lines of YAML.
    pub keys: &'a [&'a str],
    /// The number of child steps.
    pub children: u32,
    /// How long each child step takes.
    pub secs: u32,
    /// The pool of the child steps. Any pool other than `default` forces a transfer of the parent's files.
    pub pool: &'a str,
    /// If set, the child steps also wait for a step `gate` in this pool: see [`Run::open_gate`].
    pub gate: Option<&'a str>,
}

impl FanOut<'_> {
    /// A pipeline with `children` child steps that take `secs` seconds each, and a parent that writes a layer of 1 MB.
    pub const fn of(children: u32, secs: u32) -> Self {
        Self { image: BUSYBOX, bytes: 1_000_000, keys: &[], children, secs, pool: "default", gate: None }
    }

    /// The pipeline file. Besides the random bytes, the parent's layer contains a deleted file, links, and a changed
    /// owner and mode.
    pub fn pipeline(&self) -> String {
        let Self { image, bytes, secs, pool, .. } = self;
        let keys = self.keys.join("\n    ");
        let numbers = (1..=self.children).collect::<Vec<_>>();
        let mut text = format!(
            r#"
name: fan-out
steps:
  - name: prepare
    image: "{image}"
    {keys}
    run: |
      head -c {bytes} /dev/urandom > /data
      chown 1000:1000 /data; chmod 640 /data; ln /data /hard; ln -s hard /soft; rm /usr/bin/yes
      md5sum < /data
  - name: child
    from: prepare
    pool: {pool}
    matrix: {{n: {numbers:?}}}
    run: |
      test "$(stat -c '%u %a %h' /data)" = '1000 640 2'
      test ! -e /usr/bin/yes
      mkdir /no-sibling-sees-this
      md5sum < /soft
      sleep {secs}
"#
        );
        if let Some(pool) = self.gate {
            let _ = write!(
                text,
                "    needs: [gate]\n  - name: gate\n    image: {BUSYBOX}\n    pool: {pool}\n    run: {GATE}\n"
            );
        }
        text
    }
}

impl Run<'_> {
    /// Waits until a [`FanOut`] has passed. Each child must have read what `prepare`, or a rebuild of it, wrote.
    pub async fn passes_with_the_right_files(&self) -> RunView {
        let view = self.settles(RunOutcome::Passed).await;
        let mut written = vec![self.log("prepare").await];
        for rebuild in view.steps.iter().flat_map(|step| &step.rebuilds) {
            if let Some(last) = rebuild.attempts.last() {
                written.push(self.log_of_rebuild(rebuild.name.as_str(), last.attempt.0).await);
            }
        }
        for child in children(&view) {
            let read = self.log_of(child).await;
            assert!(!read.is_empty() && written.contains(&read), "{} read {read:?}, not {written:?}", child.step);
        }
        view
    }
}

/// The children in a run.
pub fn children(view: &RunView) -> impl Iterator<Item = &StepView> {
    view.steps.iter().filter(|step| step.step.as_str().starts_with("child"))
}

/// When the last attempts of the children started, by worker.
pub fn starts_by_worker(view: &RunView) -> BTreeMap<&WorkerId, Vec<u64>> {
    let mut starts = BTreeMap::<_, Vec<_>>::new();
    for attempt in children(view).filter_map(|child| child.attempts.last()) {
        if let (Some(worker), Some(at)) = (&attempt.worker, attempt.started_at_ms) {
            starts.entry(worker).or_default().push(at);
        }
    }
    starts
}

/// Checks that each child ran once and nothing was rebuilt, because a transfer must never make an attempt fail.
pub fn nothing_ran_twice(view: &RunView) {
    for step in &view.steps {
        let claimed = step.attempts.iter().filter(|attempt| attempt.accepted_at_ms.is_some());
        assert!(claimed.count() <= 1 && step.rebuilds.is_empty(), "{} ran again: {step:#?}", step.step);
    }
}
