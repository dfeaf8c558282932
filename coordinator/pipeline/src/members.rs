//! The rules for dependencies between steps that run once per data set row and other steps. The planner reports each
//! violation with its location in the file. [`validate`](super::validate) reports only the first.

use std::collections::HashMap;

use longshore_protocol::StepName;

use super::expression::references;
use super::model::{Parent, PlannedStep};
use super::rows::{RowId, RowSource};

/// A step that breaks a rule.
pub(super) struct Violation<'a> {
    pub(super) step: &'a StepName,
    pub(super) cause: Cause<'a>,
    /// The error message, in which "it" refers to the step.
    pub(super) message: String,
    pub(super) hint: String,
}

/// What in a step breaks the rule.
#[derive(Clone, Copy)]
pub(super) enum Cause<'a> {
    Key(&'static str),
    /// The step's reference to this other step.
    Link(&'a StepName),
}

/// An analysis of which pipeline steps run once per data set row. It ignores references to later or unknown steps,
/// because other checks report those.
pub(super) struct Members<'a> {
    steps: &'a [PlannedStep],
    by_name: HashMap<&'a StepName, usize>,
    /// For each step, the index of the `for_each` step that supplies its rows, or `None` if it does not run once per
    /// row.
    heads: Vec<Option<usize>>,
    /// For each step, a bit set of the steps that it waits for, directly or indirectly. Searching from each `for_each`
    /// step instead would take seconds in the largest pipeline.
    earlier: Vec<Vec<u64>>,
}

/// For each step, returns the index of the `for_each` step that supplies its rows, or `None` if it does not run once
/// per row.
pub(super) fn heads_of(steps: &[PlannedStep]) -> Vec<Option<usize>> {
    Members::of(steps).map_or_else(|| vec![None; steps.len()], Members::into_heads)
}

impl<'a> Members<'a> {
    /// Analyses which steps run once per row. Returns `None` if no step has rows.
    pub(super) fn of(steps: &'a [PlannedStep]) -> Option<Self> {
        steps.iter().find(|step| step.for_each.is_some())?;
        let mut all = Self { steps, by_name: HashMap::new(), heads: Vec::new(), earlier: Vec::new() };
        for (at, step) in steps.iter().enumerate() {
            let inherited = all.head_of_parent(step);
            all.heads.push(inherited.or(step.for_each.is_some().then_some(at)));
            let mut earlier = vec![0_u64; at.div_ceil(64)];
            for &other in step.waits_for().filter_map(|name| all.by_name.get(name)) {
                earlier[other / 64] |= 1 << (other % 64);
                earlier.iter_mut().zip(&all.earlier[other]).for_each(|(own, theirs)| *own |= theirs);
            }
            all.earlier.push(earlier);
            all.by_name.insert(&step.name, at);
        }
        Some(all)
    }

    /// For each step, the index of the `for_each` step that supplies its rows, as in [`heads_of`].
    pub(super) fn into_heads(self) -> Vec<Option<usize>> {
        self.heads
    }

    /// The violations of the rules, at most one for each step.
    pub(super) fn violations(&self) -> impl Iterator<Item = Violation<'a>> {
        self.steps.iter().enumerate().filter_map(|(at, step)| {
            let found = self.own_keys(at).or_else(|| self.source(at)).or_else(|| self.waiting(at));
            let (cause, message, hint) = found.or_else(|| self.results(at))?;
            Some(Violation { step: &step.name, cause, message, hint })
        })
    }

    fn head_of(&self, name: &StepName) -> Option<usize> {
        self.heads[*self.by_name.get(name)?]
    }

    fn head_of_parent(&self, step: &PlannedStep) -> Option<usize> {
        if let Parent::Step(parent) = &step.parent { self.head_of(parent) } else { None }
    }

    fn own_keys(&self, at: usize) -> Option<(Cause<'a>, String, String)> {
        let step = &self.steps[at];
        if RowId::of_name(step.name.as_str()).is_some() {
            let message = "its name ends in `#` and a number, as the names of rows do".to_owned();
            return Some((Cause::Key("name"), message, "give it another name".to_owned()));
        }
        let head = self.heads[at]?;
        if head != at && step.for_each.is_some() {
            let message = format!("it has `for_each`, but continues each row of `{}`", self.steps[head].name.base());
            let hint = "remove its `for_each`, or let it start from a step without rows".to_owned();
            return Some((Cause::Key("for_each"), message, hint));
        }
        let refused = [
            (step.allow_failure, "allow_failure", "give `for_each` a `min_passed`"),
            (
                step.approval.is_some(),
                "approval",
                "put the approval on a step without rows, and add that step to `needs`",
            ),
        ];
        if let Some((_, key, hint)) = refused.into_iter().find(|(has, ..)| *has) {
            return Some((Cause::Key(key), format!("it has rows, so it cannot have `{key}`"), hint.to_owned()));
        }
        let message = "it has rows, so its matrix cannot be computed";
        let hint = "write the matrix out, or let a step write the rows: `for_each: {step: NAME, file: PATH}`";
        step.is_placeholder().then(|| (Cause::Key("matrix"), message.to_owned(), hint.to_owned()))
    }

    /// Checks a `for_each` step's dependency on the step that writes its rows.
    fn source(&self, at: usize) -> Option<(Cause<'a>, String, String)> {
        let step = &self.steps[at];
        let RowSource::Output { step: name, .. } = &step.for_each.as_ref()?.source else { return None };
        let wrong = |why: &str, hint: &str| {
            Some((Cause::Link(name), format!("it takes its rows from `{name}`, {why}"), hint.to_owned()))
        };
        if !step.waits_for().any(|other| other == name) {
            return wrong("but does not wait for it", "add that step to `needs`");
        }
        let source = &self.steps[*self.by_name.get(name)?];
        if self.head_of(name).is_some() || source.is_placeholder() {
            return wrong("which runs many times", "let one step without rows or a computed matrix write the file");
        }
        if source.spec.features.outputs.is_empty() {
            return wrong("which has no `outputs`", "list the file there");
        }
        None
    }

    /// Checks the dependencies of a step that runs once per row. Rows start as soon as the `for_each` step is ready, so
    /// from then on a row's step can wait only for other steps of the same row.
    fn waiting(&self, at: usize) -> Option<(Cause<'a>, String, String)> {
        let head = self.heads[at].filter(|head| *head != at)?;
        let is_earlier =
            |other: usize| self.earlier[head].get(other / 64).is_some_and(|bits| bits >> (other % 64) & 1 == 1);
        let is_late = |other: &usize| self.heads[*other] != Some(head) && !is_earlier(*other);
        let late = self.steps[at].needs.iter().filter_map(|name| self.by_name.get(name).copied()).find(is_late)?;
        let other = &self.steps[late].name;
        let name = &self.steps[head].name;
        let is_of_other_instance = self.heads[late].is_some_and(|it| self.steps[it].name.base() == name.base());
        let (why, hint) = if is_of_other_instance {
            ("which has the rows of another instance".to_owned(), "name a step with the same matrix values".to_owned())
        } else {
            (format!("but `{name}` does not"), format!("add `{}` to the `needs` of `{}`", other.base(), name.base()))
        };
        Some((Cause::Link(other), format!("it continues each row of `{name}` and waits for `{other}`, {why}"), hint))
    }

    /// Checks that a row's files and values are used only by steps of the same row.
    fn results(&self, at: usize) -> Option<(Cause<'a>, String, String)> {
        let step = &self.steps[at];
        let is_foreign = |name: &&StepName| self.head_of(name).is_some_and(|head| self.heads[at] != Some(head));
        if let Some(other) = step.inputs.iter().map(|input| &input.from).find(is_foreign) {
            let message = format!("it takes inputs from `{other}`, which has outputs for each of its rows");
            let hint = "continue each row with `from`, or download a row's files with `longshore get --row`";
            return Some((Cause::Link(other), message, hint.to_owned()));
        }
        let deferred = step.deferred.as_deref()?;
        let named = deferred.codes().flat_map(|code| references(code).unwrap_or_default());
        let mut read: Vec<String> = named.filter(|named| !named.is_outcome).map(|named| named.step).collect();
        read.sort_unstable();
        read.dedup();
        let other = read.iter().filter_map(|name| deferred.steps.get(name)).flatten().find(is_foreign)?;
        let message = format!("it uses the values of `{other}`, which has values for each of its rows");
        let hint = "continue each row with `from`, or read all values with `longshore results`";
        Some((Cause::Link(other), message, hint.to_owned()))
    }
}
