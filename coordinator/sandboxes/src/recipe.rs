//! The instructions from which a template is built.

use longshore_pipeline::Blob;
use serde::{Deserialize, Serialize};

const INSTRUCTIONS_MAX: usize = 256;

/// The maximum total size of a recipe's variables. Each step's script sets them all, and is limited to 128 KiB.
const VARIABLES_BYTES_MAX: usize = 32 * 1024;

/// How to build a template, much like a Dockerfile.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Recipe {
    /// The Docker image that the build starts from.
    pub image: String,
    /// The instructions, in the order in which they run.
    pub instructions: Vec<Instruction>,
}

/// One instruction of a recipe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Instruction {
    /// What the instruction does.
    pub action: Action,
    /// A new nonce bypasses the cache for this instruction and all later instructions.
    pub nonce: Option<String>,
}

/// The kinds of instruction, named as in a Dockerfile.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Runs a script.
    Run {
        /// The bash script.
        script: String,
        /// The user who runs the script. `None` means the recipe's current user.
        user: Option<String>,
    },
    /// Copies uploaded files into the template.
    Copy {
        /// A tar archive of the files that match `from`.
        files: Blob,
        /// The source path or pattern on the client.
        from: String,
        /// The destination path in the template.
        to: String,
        /// The owner of the copies. `None` means the recipe's current user.
        owner: Option<String>,
        /// The permissions of the copies, in octal.
        mode: Option<String>,
    },
    /// Sets environment variables, given as names and values.
    Env(Vec<(String, String)>),
    /// Sets the working directory, and creates it if necessary.
    Workdir(String),
    /// Sets the user for later instructions and for the template's sandboxes.
    User(String),
}

impl Recipe {
    /// Checks the recipe's size and variable names. Call this before [`steps_of`](crate::Sandboxes::steps_of), which
    /// copies all variables into each step.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.instructions.len() > INSTRUCTIONS_MAX {
            return Err(format!("a template can have at most {INSTRUCTIONS_MAX} instructions"));
        }
        let mut variables =
            self.instructions.iter().flat_map(|it| if let Action::Env(all) = &it.action { &all[..] } else { &[] });
        if variables.clone().map(|(name, value)| name.len() + value.len()).sum::<usize>() > VARIABLES_BYTES_MAX {
            return Err(format!("the variables of a template can have at most {VARIABLES_BYTES_MAX} bytes"));
        }
        let wrong = variables.find(|(name, _)| !is_variable(name));
        wrong.map_or(Ok(()), |(name, _)| Err(format!("`{name}` is not a valid variable name")))
    }
}

/// Whether a shell can set a variable of this name.
fn is_variable(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
}

#[cfg(test)]
mod tests;
