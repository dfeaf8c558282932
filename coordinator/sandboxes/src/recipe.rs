//! The instructions from which a template is built.

use longshore_pipeline::Blob;
use serde::{Deserialize, Serialize};

const INSTRUCTIONS_MAX: usize = 256;

/// Each step's script sets them all, and a script has at most 128 KiB.
const VARIABLES_BYTES_MAX: usize = 32 * 1024;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Recipe {
    pub image: String,
    pub instructions: Vec<Instruction>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Instruction {
    pub action: Action,
    /// With a new one, it and all after it run again although nothing has changed.
    pub nonce: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Run {
        script: String,
        user: Option<String>,
    },
    /// `files` is a tar of what the pattern `from` matches, and `mode` is octal.
    Copy {
        files: Blob,
        from: String,
        to: String,
        owner: Option<String>,
        mode: Option<String>,
    },
    Env(Vec<(String, String)>),
    Workdir(String),
    User(String),
}

impl Recipe {
    /// Call before [`steps_of`](crate::Sandboxes::steps_of), which copies all variables into each step.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.instructions.len() > INSTRUCTIONS_MAX {
            return Err(format!("a template has at most {INSTRUCTIONS_MAX} instructions"));
        }
        let mut variables =
            self.instructions.iter().flat_map(|it| if let Action::Env(all) = &it.action { &all[..] } else { &[] });
        if variables.clone().map(|(name, value)| name.len() + value.len()).sum::<usize>() > VARIABLES_BYTES_MAX {
            return Err(format!("the variables of a template have at most {VARIABLES_BYTES_MAX} bytes"));
        }
        let wrong = variables.find(|(name, _)| !is_variable(name));
        wrong.map_or(Ok(()), |(name, _)| Err(format!("`{name}` is no name for a variable")))
    }
}

/// Whether a shell can set a variable of this name.
fn is_variable(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
}
