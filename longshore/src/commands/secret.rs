//! `longshore secret set NAME`, `list`, `remove NAME`: the secrets of a fleet's tenant.

use longshore_protocol::secret::check_secret_name;
use longshore_wire::secrets::SecretInfo;
use serde_json::json;

use crate::cli::{Output, SecretArgs, SecretCommand};
use crate::failure::Failure;
use crate::render::format::local_time;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs;
use crate::secrets::input;

pub(super) async fn run(args: &SecretArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet_if_any(&args.remote)?.ok_or_else(|| {
        Failure::input("no coordinator is named").hint(
            "name one with `longshore login URL`, --coordinator or LONGSHORE_COORDINATOR; `longshore run` takes \
             secrets from the environment or --secrets-file",
        )
    })?;
    let text = match &args.command {
        SecretCommand::List => list(&client.secrets().await?, output),
        SecretCommand::Set { name, branch, tag, repo } => {
            check_secret_name(name).map_err(Failure::input)?;
            let id = match repo {
                Some(typed) => Some(super::repo::find(&client, typed).await?.repository.id),
                None => None,
            };
            let refs = branch.iter().map(|it| ("branch", it)).chain(tag.iter().map(|it| ("tag", it)));
            let limits: Vec<_> = refs.chain(id.iter().map(|it| ("repository", it))).collect();
            client.set_secret(name, input::value(&format!("the secret {name}"))?, &limits).await?;
            changed(name, true, output)
        }
        SecretCommand::Remove { name } => {
            check_secret_name(name).map_err(Failure::input)?;
            client.remove_secret(name).await?;
            changed(name, false, output)
        }
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn changed(name: &str, is_set: bool, output: Output) -> String {
    match output {
        Output::Text => format!("secret {name} is {}\n", if is_set { "set" } else { "removed" }),
        Output::Json => json::line("secret_changed", &json!({ "name": name, "set": is_set })),
    }
}

fn list(secrets: &[SecretInfo], output: Output) -> String {
    match output {
        Output::Json => json::lines("secret", secrets),
        Output::Text if secrets.is_empty() => "no secrets yet; set one with `longshore secret set NAME`\n".to_owned(),
        Output::Text => {
            let columns = if secrets.iter().any(|secret| secret.only.is_some()) { 3 } else { 2 };
            let mut table = Table::new(["secret", "set", "only for"].into_iter().take(columns));
            for SecretInfo { name, set_at_ms, only } in secrets {
                let only = only.as_ref().map_or_default(ToString::to_string);
                table.row(&[name.clone(), local_time(*set_at_ms), only][..columns]);
            }
            table.render()
        }
    }
}
