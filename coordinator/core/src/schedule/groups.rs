//! Concurrency groups limit how many steps of a tenant's group run at a time.
//!
//! A step holds a place in its group from when it is admitted until its attempt has ended (P11). An attempt ends when
//! its worker reports a result or the worker's lease expires. Waiting steps are ordered by priority, then by age. No
//! step overtakes another: while the first step must wait, so must the rest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::RunId;

use crate::journal::Millis;

/// Identifies a concurrency group by its tenant and its name.
pub(crate) type GroupName = (Arc<str>, String);

#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// The concurrency groups by name. INVARIANT: no group is empty.
    groups: BTreeMap<GroupName, Group>,
    /// Groups in which a step may be able to begin.
    changed: BTreeSet<GroupName>,
}

#[derive(Debug, Default)]
struct Group {
    holders: BTreeSet<(RunId, usize)>,
    waiting: BTreeMap<(Reverse<i32>, Millis, RunId, usize), u32>,
}

/// A step that needs a place in a concurrency group.
#[derive(Clone, Debug)]
pub(crate) struct GroupMember {
    pub(crate) step: (RunId, usize),
    pub(crate) priority: i32,
    /// When the step became ready.
    pub(crate) since: Millis,
    /// The most steps that may run at the same time, this one included.
    pub(crate) max: u32,
}

impl GroupMember {
    fn key(&self) -> (Reverse<i32>, Millis, RunId, usize) {
        (Reverse(self.priority), self.since, self.step.0, self.step.1)
    }
}

impl Groups {
    pub(crate) fn holds(&self, name: &GroupName, id: RunId, index: usize) -> bool {
        self.groups.get(name).is_some_and(|group| group.holders.contains(&(id, index)))
    }

    /// The steps that currently count against this concurrency group's limit.
    pub(crate) fn holders(&self, name: &GroupName) -> impl Iterator<Item = (RunId, usize)> {
        self.groups.get(name).into_iter().flat_map(|group| group.holders.iter().copied())
    }

    /// The number of steps that wait before this one; `None` if it does not wait.
    pub(crate) fn position(&self, name: &GroupName, group_member: &GroupMember) -> Option<usize> {
        let waiting = &self.groups.get(name)?.waiting;
        waiting.contains_key(&group_member.key()).then(|| waiting.range(..group_member.key()).count())
    }

    pub(crate) fn wait(&mut self, name: GroupName, group_member: &GroupMember) {
        let group = self.groups.entry(name.clone()).or_default();
        group.waiting.insert(group_member.key(), group_member.max);
        self.changed.insert(name);
    }

    /// Records that a dispatched step holds a place in its group.
    pub(crate) fn hold(&mut self, name: GroupName, group_member: &GroupMember) {
        let group = self.groups.entry(name).or_default();
        group.waiting.remove(&group_member.key());
        group.holders.insert(group_member.step);
    }

    /// Removes a step from its group, whether it held a place or was waiting for one.
    pub(crate) fn leave(&mut self, name: &GroupName, group_member: &GroupMember) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let was_there = group.holders.remove(&group_member.step) | group.waiting.remove(&group_member.key()).is_some();
        if group.holders.is_empty() && group.waiting.is_empty() {
            self.groups.remove(name);
        } else if was_there {
            self.changed.insert(name.clone());
        }
    }

    /// Admits waiting steps to the concurrency groups that are below their limit, and returns the admitted steps.
    pub(crate) fn admit(&mut self) -> Vec<(RunId, usize)> {
        let mut admitted = Vec::new();
        for name in std::mem::take(&mut self.changed) {
            let Some(group) = self.groups.get_mut(&name) else { continue };
            while let Some(first) = group.waiting.first_entry()
                && group.holders.len() < *first.get() as usize
            {
                let ((_, _, run, step), _) = first.remove_entry();
                group.holders.insert((run, step));
                admitted.push((run, step));
            }
        }
        admitted
    }
}
