//! The limits of a step that may differ by row. Values from the pipeline file and values from a row are parsed by the
//! same rules.

use longshore_protocol::job::StepSpec;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::limits::{self, Check};
use super::rows::RowLimits;
use super::units;

/// A limit whose value may come from a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// `resources.cpus`.
    Cpus,
    /// `resources.memory`.
    Memory,
    /// `resources.pids`.
    Pids,
    /// `resources.gpus`.
    Gpus,
    /// `timeout`.
    Timeout,
}

impl Limit {
    /// The limit's key in a pipeline file.
    pub(super) fn key(self) -> &'static str {
        match self {
            Self::Cpus => "cpus",
            Self::Memory => "memory",
            Self::Pids => "pids",
            Self::Gpus => "gpus",
            Self::Timeout => "timeout",
        }
    }
}

impl RowLimits {
    pub(super) fn of(spec: &StepSpec) -> Self {
        Self { resources: spec.resources, gpus: spec.features.shape.gpus, timeout_ms: spec.timeout_ms }
    }

    /// Parses and sets one limit. Changes nothing if `text` is not a valid value.
    pub(super) fn set(&mut self, limit: Limit, text: &str) -> Check {
        // Truncate the value, because a string from a row may be long.
        let key = limit.key();
        let text = limits::beginning(text);
        let mut new = *self;
        match limit {
            Limit::Cpus => {
                new.resources.cpus = Some(text.parse().map_err(|_| format!("`{key}` must be a number, not `{text}`"))?);
            }
            Limit::Memory => new.resources.memory_bytes = Some(units::size_bytes(&text)?),
            Limit::Pids => new.resources.pids = Some(units::whole(key, &text)?),
            Limit::Gpus => new.gpus = units::whole(key, &text)?,
            Limit::Timeout => {
                new.timeout_ms = units::duration_ms(&text)?;
                limits::timeout_ms(new.timeout_ms)?;
            }
        }
        limits::resources(&new.resources)?;
        limits::gpus(new.gpus)?;
        *self = new;
        Ok(())
    }
}
