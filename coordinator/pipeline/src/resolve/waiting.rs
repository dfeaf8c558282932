//! Resolves the pipeline keys for timeouts, approvals, concurrency groups and retries.

use super::resolver::Resolver;
use crate::file::keys::{RawGroup, RawRetry, RawRetryRule, RawStep};
use crate::matrix::Values;
use crate::model::{Concurrency, RunGroup};
use crate::reader::Reader as _;
use crate::retry::{Retry, RetryOn};
use crate::syntax::scalars::Either;
use crate::syntax::tree::Node;
use crate::{limits, units};

#[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
impl Resolver<'_> {
    /// The timeout of the whole run.
    pub(super) fn run_timeout(&mut self) -> Option<Option<u64>> {
        let timeout = self.raw.timeout.as_ref();
        let place = self.root.get("timeout");
        self.duration(timeout, place, &Values::new(), limits::timeout_ms)
    }

    /// The concurrency group of the whole run.
    pub(super) fn run_group(&mut self) -> Option<Option<RunGroup>> {
        let place = self.root.get("concurrency");
        let (group, cancel, place) = match &self.raw.concurrency {
            None => return Some(None),
            Some(Either::Short(group)) => (group, false, place),
            Some(Either::Long(long)) => (&long.group, long.cancel.unwrap_or_default(), place?.get("group")),
        };
        Some(Some(RunGroup { group: self.checked(group, place, &Values::new(), limits::group)?, cancel, kind: None }))
    }

    /// The queue timeout from the step, or else from `defaults`, or else from the pipeline.
    pub(super) fn queue_timeout(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Option<u64>> {
        let defaults = self.root.get("defaults").and_then(|defaults| defaults.get("queue_timeout"));
        let place = node.get("queue_timeout").or(defaults).or_else(|| self.root.get("queue_timeout"));
        let raw = self.raw;
        let text = step.queue_timeout.as_ref().or(raw.defaults.queue_timeout.as_ref()).or(raw.queue_timeout.as_ref());
        self.duration(text, place, values, limits::queue_timeout_ms)
    }

    /// The question for whoever approves the step. It is empty for `approval: true`.
    pub(super) fn approval(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Option<String>> {
        match &step.approval {
            None | Some(Either::Short(false)) => Some(None),
            Some(Either::Short(true)) => Some(Some(String::new())),
            Some(Either::Long(question)) => {
                let question = self.render(question, node.get("approval"), values)?.trim().to_owned();
                self.check(limits::question(&question), node.get("approval"))?;
                Some(match &*question.to_lowercase() {
                    "false" | "no" => None,
                    "true" | "yes" => Some(String::new()),
                    _ => Some(question),
                })
            }
        }
    }

    pub(super) fn allow_failure(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<bool> {
        let Some(written) = &step.allow_failure else { return Some(false) };
        let text = self.render(&written.text, node.get("allow_failure"), values)?;
        let wrong = |_| format!("`allow_failure` must be true or false, not `{text}`");
        self.check(text.to_lowercase().parse().map_err(wrong), node.get("allow_failure"))
    }

    /// The step's own group, or that of `defaults`.
    pub(super) fn concurrency(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Option<Concurrency>> {
        let defaults = self.root.get("defaults").and_then(|defaults| defaults.get("concurrency"));
        let raw = self.raw;
        let (written, place) = match (&step.concurrency, &raw.defaults.concurrency) {
            (Some(written), _) => (written, node.get("concurrency")),
            (None, Some(written)) => (written, defaults),
            (None, None) => return Some(None),
        };
        let (group, max, group_place) = match written {
            Either::Short(group) => (group, 1, place),
            Either::Long(RawGroup { group, max }) => {
                (group, max.unwrap_or(1), place.and_then(|place| place.get("group")))
            }
        };
        let concurrency = Concurrency { group: self.render(group, group_place, values)?, max };
        self.check(limits::concurrency(&concurrency.group, max), place)?;
        Some(Some(concurrency))
    }

    /// The step's own retry rule, or else the rule in `defaults`. The two are not merged, because the result would be a
    /// rule that nobody wrote.
    pub(super) fn retry(&mut self, step: &RawStep, node: &Node) -> Option<Retry> {
        let (rule, place) = match (&step.retry, &self.raw.defaults.retry) {
            (Some(rule), _) => (rule, node.get("retry")),
            (None, Some(rule)) => (rule, self.root.get("defaults").and_then(|defaults| defaults.get("retry"))),
            (None, None) => return Some(Retry::default()),
        };
        let rule = match rule {
            RawRetry::Times(max) => Retry::times(*max),
            RawRetry::Rule(RawRetryRule { max, on, backoff }) => {
                let backoff = backoff.as_ref().map_or(Ok(0), |text| units::duration_ms(&text.0));
                let backoff = self.check(backoff, place.and_then(|rule| rule.get("backoff")));
                let places = place.and_then(|rule| rule.get("on")).map_or_default(Node::items);
                let entries = on.iter().flatten().zip(places);
                let on: Vec<_> = entries.map(|(on, place)| self.check(RetryOn::parse(&on.0), Some(place))).collect();
                Retry { max: *max, on: on.into_iter().collect::<Option<_>>()?, backoff_ms: backoff? }
            }
        };
        self.check(limits::retry(&rule), place)?;
        Some(rule)
    }
}
