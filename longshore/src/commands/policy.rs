//! `longshore policy set FILE` and `longshore policy show`: manage the policy that says who may use each worker pool,
//! and what each pool allows.

use longshore_pipeline::parse_policy;

use crate::cli::{Output, PolicyArgs, PolicyCommand};
use crate::failure::Failure;
use crate::render::format::counted;
use crate::render::{json, screen};
use crate::{pipeline_file, runs};

pub(super) async fn run(args: PolicyArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet(&args.remote)?;
    let (policy, text) = match args.command {
        PolicyCommand::Set { file } => {
            // Parse the policy locally too, so that errors include the file's name.
            let policy = parse_policy(&file.display().to_string(), &pipeline_file::text_of(&file)?)?;
            let policy = client.set_policy(&policy).await?;
            let labels =
                policy.runners.as_ref().map(|it| format!(", and {}", counted(it.labels.len() as u64, "runner label")));
            let pools = counted(policy.pools.len() as u64, "pool");
            let text = format!("the policy has rules for {pools}{}\n", labels.unwrap_or_default());
            (policy, text)
        }
        PolicyCommand::Show => {
            let policy = client.policy().await?;
            let text = serde_json::to_string_pretty(&policy).expect("rules have no failing serializers") + "\n";
            (policy, text)
        }
    };
    screen::print(if output == Output::Json { json::line("policy", &policy) } else { text }.as_bytes())?;
    Ok(0)
}
