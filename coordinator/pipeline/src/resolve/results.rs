//! Resolves the ways in which a step uses other steps' results: `when`, `inputs`, and references in expressions.

use longshore_protocol::StepName;

use super::condition::Condition;
use super::links::{Links, Named};
use super::misplaced::Misplaced;
use super::names::{Link, Target};
use super::resolver::Resolver;
use super::template::Matrix;
use crate::deferred::{ComputedMatrix, Deferred};
use crate::diagnostic::Diagnostic;
use crate::expression::truth_of;
use crate::features::outputs;
use crate::file::keys::RawStep;
use crate::limits;
use crate::matrix::{Values, instance_name, instance_target};
use crate::model::{PlannedInput, When};
use crate::reader::Reader as _;
use crate::row_value::uses_row;
use crate::syntax::tree::Node;

impl Resolver<'_> {
    /// Returns the step instances that a dependency refers to. The matrix values in `own` can narrow the result to one
    /// instance. Instances that run for the same `for_each` rows as the current step are preferred to all others.
    pub(super) fn linked(&self, link: &Link, own: Option<&Values>) -> Vec<StepName> {
        let at = link.target.step();
        let all = &self.expansions[link.target.step()].instances;
        let instances = match link.target {
            Target::Instance(_, one) => &all[one..=one],
            Target::Step(_) => {
                own.and_then(|own| self.names.same_values(at, own)).map_or(&all[..], |one| &all[one..=one])
            }
        };
        let mut names: Vec<StepName> =
            instances.iter().map(|values| instance_name(&self.raw.steps[at].name, values).into()).collect();
        let has_same_rows = |name: &StepName| self.heads.get(name) == self.head.as_ref();
        if self.head.is_some() && names.iter().any(has_same_rows) {
            names.retain(has_same_rows);
        }
        names
    }

    /// Resolves `when`. A condition that cannot be decided yet is added to the step's deferred parts.
    pub(super) fn when(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<When> {
        let code = match Condition::of(step) {
            Condition::Word(when) => return Some(when),
            Condition::Expression(code) => code,
        };
        let place = node.get("when");
        // GitHub Actions writes its words as functions.
        let word = code.strip_suffix("()").unwrap_or(code);
        if word.chars().all(|c| c.is_ascii_alphabetic() || c == '_') && code.to_lowercase().parse::<bool>().is_err() {
            let error =
                Diagnostic::new(format!("`when` must be passed, failed, always or an expression, not `{code}`"));
            let error = error.at(node.place("when"), "unknown value");
            self.diagnostics.add(match word {
                "manual" => error.hint("replace `when` by `approval: true`"),
                "never" => error.hint("write `false`"),
                "on_failure" | "failure" => error.hint("write `failed`"),
                "on_success" | "success" => error.hint("write `passed`, or leave it out"),
                _ => error.suggest(word, Condition::WORDS.map(|(word, _)| word)),
            });
            return None;
        }
        if uses_row(code) {
            self.diagnostics.add(Misplaced::InCondition.error(code).at(place, self.text));
            return None;
        }
        // The condition is evaluated before the matrix is computed, so it cannot use computed values.
        let matrix = Matrix { values, cases: self.cases, computed: &[] };
        let spelled = self.templates.spelled(code, matrix);
        let holds = self.templates.evaluate(&spelled, code, matrix, &mut self.deferred.known, true, truth_of);
        self.deferred.condition = match holds.map_err(|error| self.diagnostics.add(error.at(place, self.text))).ok()? {
            Some(true) => None,
            Some(false) => Some(false.to_string()),
            None => Some(spelled),
        };
        Some(When::Passed)
    }

    pub(super) fn inputs(
        &mut self,
        step: &RawStep,
        node: &Node,
        links: &Links,
        values: &Values,
    ) -> Option<Vec<PlannedInput>> {
        let mut inputs = Vec::new();
        let mut valid = true;
        let places = self.list("inputs", node.get("inputs"))?;
        for ((input, link), place) in step.inputs.iter().zip(&links.inputs).zip(places) {
            let path = self.optional(input.path.as_ref(), place.get("path"), values, outputs::check_input_path);
            let check = |target: &str| limits::absolute("the target", target);
            let target = self.checked(&input.target, place.get("target"), values, check);
            let link = link.as_ref().filter(|link| self.hands_out_files(link));
            let (Some(path), Some(target), Some(link)) = (path, target, link) else {
                valid = false;
                continue;
            };
            let path = outputs::as_stored(&path.unwrap_or_default());
            let is_fan_in = self.is_whole_matrix(link, values);
            // For a computed matrix, the core adds the per-instance directories later.
            let is_computed = self.expansions[link.target.step()].computed.is_some();
            for from in self.linked(link, Some(values)) {
                let target =
                    if is_fan_in && !is_computed { instance_target(&target, from.as_str()) } else { target.clone() };
                inputs.push(PlannedInput { from, path: path.clone(), target });
            }
        }
        valid.then_some(inputs)
    }

    /// Whether a link refers to every instance of a matrix, even if the matrix has only one.
    fn is_whole_matrix(&self, link: &Link, own: &Values) -> bool {
        let Target::Step(at) = link.target else { return false };
        let has_matrix = self.expansions[at].instances.iter().any(|values| !values.is_empty());
        has_matrix && self.names.same_values(at, own).is_none()
    }

    fn hands_out_files(&mut self, link: &Link) -> bool {
        let other = &self.raw.steps[link.target.step()];
        let services = other.services.as_ref().or(self.raw.defaults.services.as_ref());
        let has_docker = other.docker.is_some() || self.raw.defaults.docker.is_some();
        let has_files =
            !other.outputs.is_empty() || has_docker || services.is_some_and(|services| !services.is_empty());
        if !has_files {
            let error = Diagnostic::new(format!("`{}` has no `outputs`", other.name));
            let error = error.at(link.span.clone(), "has no output files").may_follow();
            self.diagnostics.add(error.hint("list under `outputs` the files that other steps may get"));
        }
        has_files
    }

    /// Completes and returns the parts of the current instance that can be evaluated only during the run.
    pub(super) fn take_deferred(&mut self, at: usize, links: &Links, values: &Values) -> Option<Deferred> {
        let mut deferred = std::mem::take(&mut self.deferred);
        for Named { reference, link, in_condition } in &links.named {
            let steps = self.linked(link, Some(values));
            let is_computed = self.expansions[link.target.step()].computed.is_some();
            if !reference.is_outcome && (is_computed || self.is_whole_matrix(link, values)) {
                let error =
                    Diagnostic::new(format!("`{}` has several instances, each with its values", reference.step));
                let hint = match steps.first().filter(|_| !is_computed) {
                    Some(first) => format!("name one, as in `steps[\"{first}\"]`, or give this step the same matrix"),
                    None => "let them write files, and take those with `inputs`".to_owned(),
                };
                self.diagnostics.add(error.at(link.span.clone(), "which instance?").hint(hint));
                return None;
            }
            deferred.may_fail.extend(steps.iter().filter(|_| reference.is_outcome && *in_condition).cloned());
            deferred.steps.insert(reference.step.clone(), steps);
        }
        if let Some((matrix, known)) = self.expansions[at].computed.clone() {
            deferred.matrix = Some(ComputedMatrix { inherited: values.clone(), ..matrix });
            for (group, values) in known {
                deferred.known.entry(group).or_default().extend(values);
            }
        }
        Some(deferred)
    }
}
