//! Quotas for the open runs of a tenant.

use std::collections::BTreeMap;

use longshore_pipeline::{Pipeline, size_bytes};

/// Limits on what all unfinished runs of a tenant may use together. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The number of open runs.
    pub runs: Option<u64>,
    /// The total number of steps in the unfinished runs, as counted when each run was submitted.
    pub steps: Option<u64>,
    /// The [size](Pipeline::bytes) of the open runs' pipelines and sources.
    pub bytes: Option<u64>,
}

/// The limits of all tenants. By default there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantLimits {
    each: Limits,
    named: BTreeMap<String, Limits>,
}

impl TenantLimits {
    /// Adds a rule such as `runs=100,steps=20000,bytes=10GiB`. With `tenant=NAME` it is for that tenant alone.
    ///
    /// # Errors
    /// Returns a message for the user if the rule cannot be parsed.
    pub fn add(&mut self, rule: &str) -> Result<(), String> {
        let mut limits = Limits::default();
        let mut tenant = None;
        for part in rule.split(',') {
            let number = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a whole number"));
            match part.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
                Some(("tenant", name)) => tenant = Some(name),
                Some(("runs", runs)) => limits.runs = Some(number(runs)?),
                Some(("steps", steps)) => limits.steps = Some(number(steps)?),
                Some(("bytes", size)) => limits.bytes = Some(size_bytes(size)?),
                _ => return Err(format!("`{part}` is not one of tenant=NAME, runs=N, steps=N and bytes=SIZE")),
            }
        }
        let known = tenant.map_or(&mut self.each, |tenant| self.named.entry(tenant.to_owned()).or_default());
        *known = limits.or(*known);
        Ok(())
    }

    /// The limits of one tenant. Where the tenant has no limit of its own, the general limit applies.
    pub fn of(&self, tenant: &str) -> Limits {
        self.named.get(tenant).map_or(self.each, |own| own.or(self.each))
    }
}

impl Limits {
    fn or(self, other: Self) -> Self {
        Self { runs: self.runs.or(other.runs), steps: self.steps.or(other.steps), bytes: self.bytes.or(other.bytes) }
    }

    /// Fails with the first limit that `usage` exceeds.
    pub fn check(&self, usage: Usage) -> Result<(), Exceeded> {
        let all =
            [("runs", self.runs, usage.runs), ("steps", self.steps, usage.steps), ("bytes", self.bytes, usage.bytes)];
        all.into_iter().try_for_each(|(what, limit, wanted)| match limit {
            Some(limit) if wanted > limit => Err(Exceeded { what, limit, wanted }),
            _ => Ok(()),
        })
    }
}

/// How much of a tenant's quota one or more runs use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    runs: u64,
    steps: u64,
    bytes: u64,
}

impl Usage {
    /// The usage of one run of this pipeline.
    pub fn of(pipeline: &Pipeline) -> Self {
        Self { runs: 1, steps: pipeline.steps.len() as u64, bytes: pipeline.bytes() }
    }

    /// Adds another usage.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// Subtracts another usage, stopping at zero.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    fn combine(self, other: Self, by: fn(u64, u64) -> u64) -> Self {
        Self { runs: by(self.runs, other.runs), steps: by(self.steps, other.steps), bytes: by(self.bytes, other.bytes) }
    }
}

/// A limit that a run would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{wanted} open {what}, and its limit is {limit}")]
pub struct Exceeded {
    what: &'static str,
    limit: u64,
    wanted: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenants_own_limits_come_before_those_of_all() {
        let mut limits = TenantLimits::default();
        limits.add("tenant=red, runs=5").unwrap();
        limits.add("runs=100,bytes=1KiB").unwrap();
        assert_eq!(limits.of("red"), Limits { runs: Some(5), steps: None, bytes: Some(1024) });
        assert_eq!(limits.of("blue"), Limits { runs: Some(100), steps: None, bytes: Some(1024) });
        for wrong in ["", "runs", "runs=-1", "run=1", "bytes=much"] {
            assert!(limits.add(wrong).is_err(), "{wrong}");
        }
    }
}
