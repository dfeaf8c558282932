//! `longshore up`: runs a coordinator, a worker and the web UI on this machine until a signal stops them.

use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::cli::{Output, UpArgs};
use crate::daemon;
use crate::embedded::{Service, find_engine};
use crate::failure::Failure;
use crate::render::{json, screen};
use crate::state_dir::{Login, StateDir};

pub(crate) async fn run(args: UpArgs, output: Output) -> Result<u8, Failure> {
    daemon::allow_more_open_files();
    let hurry = CancellationToken::new();
    let shutdown = daemon::shutdown_on_signals(Some(hurry.clone()))?;
    let engine = find_engine(args.docker.as_deref()).await?.engine;
    let mut service = Service::start(&StateDir::open()?, &args, engine).await?;
    let serving = async {
        let url = service.ready().await?;
        match output {
            Output::Text => screen::print(format!("{url}\n").as_bytes())?,
            Output::Json => json::print("up", &json!({ "url": url }))?,
        }
        screen::note(
            "longshore: ready; open the web UI at that address, or `longshore submit FILE` in another terminal. \
             Ctrl-C stops",
        );
        if let Ok(Some(Login { coordinator, .. })) = Login::load() {
            screen::note(&format!(
                "longshore: you are logged in to {coordinator}; add `--coordinator local` to use this one"
            ));
        }
        Err(service.failed().await)
    };
    let done = shutdown.run_until_cancelled(serving).await.unwrap_or(Ok(0));
    service.stop(hurry).await;
    done
}
