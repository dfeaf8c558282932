//! Decides when a build creates the account `user`.
//!
//! E2B's clients expect that account in every template. A Dockerfile that was written for Docker expects the name
//! `user` and the id 1000 to be free. For a recipe that might need that name or id, the account is created as late as
//! possible.

use crate::recipe::{Action, Instruction, Recipe};

pub(crate) const NAME: &str = "user";

const ACCOUNT_TOOLS: [&str; 4] = ["useradd", "adduser", "groupadd", "addgroup"];

pub(crate) struct DefaultUser {
    /// The index of the first instruction that needs the account. `None` if only the finished template needs it.
    pub(crate) needed_at: Option<usize>,
    /// Whether the recipe creates an account named `user` itself. If so, Longshore gives that account no extra
    /// privileges, so it behaves as in a Docker build.
    pub(crate) is_recipes_own: bool,
}

impl DefaultUser {
    /// Analyses a recipe's instructions, whose variables must already be expanded.
    pub(crate) fn of(instructions: &[Instruction]) -> Self {
        let actions: Vec<&Action> = instructions.iter().map(|instruction| &instruction.action).collect();
        // Recognise a Dockerfile by `USER root` and `WORKDIR /`, which the SDKs put before its instructions.
        let is_dockerfile =
            matches!(actions[..], [Action::User(user), Action::Workdir(path), ..] if user == "root" && path == "/");
        // Collect the words with which a script could refer to the default user account.
        let mut names = vec![NAME.to_owned()];
        let mut creates_accounts = false;
        let mut is_recipes_own = false;
        let mut needed_at = None;
        for (index, action) in actions.into_iter().enumerate() {
            let is_named = |word: &str| names.iter().any(|name| name == word);
            let needs_it = match action {
                Action::Run { script, user } => {
                    let script = script.replace("\\\n", " ");
                    for command in script.split([';', '&', '|', '\n']).filter(|command| creates_account(command)) {
                        creates_accounts = true;
                        is_recipes_own |= words(command).any(is_named);
                    }
                    user.as_deref() == Some(NAME) || words(&script).any(|word| is_named(word) || is_at_home(word))
                }
                Action::Copy { owner, .. } => owner.as_deref().is_some_and(|owner| words(owner).any(is_named)),
                Action::User(user) => words(user).any(is_named),
                Action::Workdir(_) => false,
                Action::Env(variables) => {
                    for (variable, _) in variables.iter().filter(|(_, value)| value == NAME) {
                        names.extend([format!("${variable}"), format!("${{{variable}}}")]);
                    }
                    false
                }
            };
            needed_at = needed_at.or(needs_it.then_some(index));
        }
        if is_recipes_own {
            needed_at = None;
        } else if !is_dockerfile && !creates_accounts {
            needed_at = Some(0);
        }
        Self { needed_at, is_recipes_own }
    }
}

impl Recipe {
    /// Whether the template's commands run as the default user.
    pub(crate) fn ends_as_default_user(&self) -> bool {
        let mut actions = self.instructions.iter().rev().map(|instruction| &instruction.action);
        actions
            .find_map(|action| if let Action::User(user) = action { Some(user == NAME) } else { None })
            .unwrap_or(true)
    }
}

fn creates_account(command: &str) -> bool {
    let is_tool = |word: &str| word.rsplit('/').next().is_some_and(|program| ACCOUNT_TOOLS.contains(&program));
    let call: Vec<&str> = words(command).skip_while(|word| !is_tool(word)).collect();
    // Do not count `adduser USER GROUP`, which only adds an existing user to a group.
    let joins_group = call.len() == 3 && call.iter().all(|word| !word.starts_with('-'));
    !call.is_empty() && !joins_group
}

fn is_at_home(path: &str) -> bool {
    std::path::Path::new(path).starts_with("/home/user")
}

fn words(script: &str) -> impl Iterator<Item = &str> {
    script.split(|it: char| it.is_whitespace() || "\"';&|()<>:=~".contains(it)).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests;
