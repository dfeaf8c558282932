//! The variables of a Dockerfile. Platform variables stay unexpanded in an image name until a worker fills in its own
//! platform.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::dialects::Expansion;
use super::value::Problem;

/// The platform variables that `BuildKit` predefines. Build arguments can override them.
const PLATFORM: [&str; 8] = [
    "TARGETPLATFORM",
    "TARGETOS",
    "TARGETARCH",
    "TARGETVARIANT",
    "BUILDPLATFORM",
    "BUILDOS",
    "BUILDARCH",
    "BUILDVARIANT",
];

/// The variables that only newer versions of `BuildKit` predefine.
const NEWER: [&str; 3] = ["TARGETSTAGE", "TARGETOSVERSION", "BUILDOSVERSION"];

/// The maximum number of variables in a Dockerfile. After that, all values are unknown.
const VARIABLES_MAX: usize = 10_000;

/// How many comparisons the patterns of a Dockerfile may make. A pattern for a version number needs about twenty.
const COMPARISONS_MAX: usize = 100_000;

/// The values of a build's `args`, by name.
pub(super) type Args = BTreeMap<String, String>;

/// The variables that have been declared so far.
pub(super) struct Variables {
    /// A value is `None` if it is unknown.
    values: BTreeMap<String, Option<String>>,
    pub(super) rules: Expansion,
    /// How many more comparisons patterns may make.
    pub(super) budget: Cell<usize>,
    /// Whether the platform variables are left for a worker to fill in.
    is_platform_open: bool,
}

impl Variables {
    /// The variables before a Dockerfile's first line. Without an `architecture`, the value of a platform variable is
    /// the text `${NAME}`.
    pub(super) fn predefined(args: &Args, architecture: Option<&str>, rules: Expansion) -> Self {
        let of_platform = PLATFORM.into_iter().map(|name| {
            let value = match architecture {
                None => format!("${{{name}}}"),
                Some(architecture) if name.ends_with("PLATFORM") => format!("linux/{architecture}"),
                Some(architecture) if name.ends_with("ARCH") => architecture.to_owned(),
                Some(_) if name.ends_with("OS") => "linux".to_owned(),
                Some(_) => String::new(),
            };
            (name, Some(value))
        });
        let all = of_platform.chain(NEWER.map(|name| (name, None)));
        let values = all.map(|(name, value)| (name.to_owned(), value.map(|it| args.get(name).cloned().unwrap_or(it))));
        let budget = Cell::new(COMPARISONS_MAX);
        Self { values: values.collect(), rules, budget, is_platform_open: architecture.is_none() }
    }

    /// A variable's value, or `None` if it is unset.
    pub(super) fn get(&self, name: &str) -> Result<Option<&str>, Problem> {
        match self.values.get(name) {
            _ if self.values.len() >= VARIABLES_MAX => Err(Problem::Unknown),
            Some(None) => Err(Problem::Unknown),
            value => Ok(value.and_then(Option::as_deref)),
        }
    }

    /// The name of the platform variable for which `value` stands in.
    pub(super) fn open_name<'a>(&self, value: &'a str) -> Option<&'a str> {
        value.strip_prefix("${")?.strip_suffix('}').filter(|name| self.is_platform_open && PLATFORM.contains(name))
    }

    /// Gives a variable a value, which is `None` if it is unknown.
    pub(super) fn set(&mut self, name: &str, value: Option<String>) {
        if self.values.len() < VARIABLES_MAX {
            self.values.insert(name.to_owned(), value);
        }
    }
}
