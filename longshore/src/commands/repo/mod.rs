//! `longshore repo`: connects repositories, and starts and approves their pipelines.

mod text;

use std::path::Path;
use std::time::Duration;

use longshore_client::Client;
use longshore_protocol::RunId;
use longshore_protocol::secret::SecretValue;
use longshore_repositories::forges::repositories_of;
use longshore_wire::repositories::requests::{RepositoryRequest, RepositoryView, SignInRequest, StartRequest};
use longshore_wire::repositories::runners::RunnerSettings;
use longshore_wire::repositories::trigger::{Started, Trigger, TriggerState};
use longshore_wire::repositories::{Access, ForgeKind, Repository};
use serde_json::json;

use crate::cli::{AddArgs, Output, RepoArgs, RepoCommand};
use crate::failure::Failure;
use crate::render::sanitize::printable;
use crate::render::{json, screen};
use crate::secrets::input;
use crate::{pipeline_file, runs};

/// How many events `repo show` lists.
const EVENTS: u32 = 10;

/// How often a manually started event is polled while the coordinator fetches and checks out its commit. After
/// `QUIET_LOOKS` polls, the user is told about the wait.
const EVENT_INTERVAL: Duration = Duration::from_millis(200);
const QUIET_LOOKS: u32 = 50;

pub(super) async fn run(args: RepoArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet(&args.remote)?;
    let (text, lines) = match args.command {
        RepoCommand::Add(args) if args.all => return add_all(&client, request(args)?, output).await,
        RepoCommand::Add(args) => {
            let view = client.add_repository(&request(args)?).await?;
            (text::added(&view), json::line("repository", &view))
        }
        RepoCommand::List => {
            let all = client.repositories().await?;
            (text::list(&all), json::lines("repository", &all))
        }
        RepoCommand::Show { repository } => {
            let view = find(&client, &repository).await?;
            let events = client.last_events(&view, EVENTS).await?;
            (text::whole(&view, &events), json::line("repository", &view) + &json::lines("event", &events))
        }
        RepoCommand::Run { repository, file, reference, set, watch } => {
            let view = find(&client, &repository).await?;
            let request = StartRequest { file, reference, parameters: set.into_iter().collect(), id: None };
            let run = run_of(&client, &view, client.start_event(&view, &request).await?).await?;
            return super::submit::watch_or_print(&client, run, watch, output).await;
        }
        RepoCommand::Approve { repository, commit } => {
            let events = client.approve(&find(&client, &repository).await?, commit.to_lowercase()).await?;
            (format!("commit {commit} is approved, and its runs start\n"), json::lines("event", &events))
        }
        RepoCommand::SignIn { repository, client_id } => {
            let view = find(&client, &repository).await?;
            let app = SignInRequest { client_id, client_secret: input::value("the client secret")? };
            let set = client.set_sign_in(&view, &app).await?;
            let text =
                format!("people can sign in with {}, if it sends them back to {}\n", set.forge, set.redirect_uri);
            (text, json::line("sign_in", &set))
        }
        RepoCommand::ClearCaches { repository } => {
            let view = find(&client, &repository).await?;
            let cleared = client.clear_caches(&view).await?;
            (text::cleared(&view, cleared), json::line("caches_cleared", &cleared))
        }
        RepoCommand::Remove { repository } => {
            let view = find(&client, &repository).await?;
            for warning in client.remove_repository(&view).await?.warnings {
                screen::note(&format!("longshore: warning: {}", printable(&warning)));
            }
            let name = view.repository.name;
            (format!("{name} is removed\n"), json::line("repository_removed", &json!({ "name": name })))
        }
    };
    screen::print(if output == Output::Json { lines } else { text }.as_bytes())?;
    Ok(0)
}

/// Adds the repositories of an organisation. One that is refused does not stop the others, and one that is connected
/// keeps its settings.
async fn add_all(client: &Client, request: RepositoryRequest, output: Output) -> Result<u8, Failure> {
    let urls = Box::pin(repositories_of(&request.url, request.forge, request.access.clone())).await;
    let urls =
        urls.map_err(|reason| Failure::input(format!("cannot list the organisation: {}", printable(&reason))))?;
    if urls.is_empty() {
        return Err(Failure::input("the token sees no repository of the organisation"));
    }
    let connected = client.repositories().await?;
    let plain = |url: &str| url.trim_end_matches(".git").to_lowercase();
    let mut has_failed = false;
    for url in urls {
        let mut own = RepositoryRequest { url: url.clone(), ..request.clone() };
        if let Some(known) = connected.iter().map(|view| &view.repository).find(|it| plain(&it.url) == plain(&url)) {
            own.public = known.public;
            own.no_webhook = known.webhook.is_none();
            own.poll_ms = Some(known.poll_ms);
            own.runners = known.runners.or(own.runners);
        }
        match client.add_repository(&own).await {
            Ok(view) if output == Output::Json => screen::print(json::line("repository", &view).as_bytes())?,
            Ok(view) => screen::print(format!("{} is connected\n", view.repository.name).as_bytes())?,
            Err(error) => {
                has_failed = true;
                screen::note(&printable(&format!("longshore: {url}: {error}")));
            }
        }
    }
    Ok(has_failed.into())
}

/// Finds a repository by its id, its address, or the last path segments of its current name, or else of a former name.
pub(super) async fn find(client: &Client, typed: &str) -> Result<RepositoryView, Failure> {
    let typed = absolute(typed);
    let end = typed.rsplit("://").next().unwrap_or_default().trim_matches('/').trim_end_matches(".git").to_lowercase();
    let mut all = client.repositories().await?;
    let fits = |name: &String| format!("/{}", name.to_lowercase()).ends_with(&format!("/{end}"));
    let is_current = |RepositoryView { repository, .. }: &RepositoryView| {
        [&repository.id, &repository.url].contains(&&typed) || fits(&repository.name)
    };
    if all.iter().any(is_current) {
        all.retain(is_current);
    } else {
        all.retain(|view| view.repository.former_names.iter().any(fits));
    }
    // Show ids if two matches have the same name. This happens when a repository was deleted and a new one took its
    // name.
    let has_namesakes = all.windows(2).any(|pair| pair[0].repository.name == pair[1].repository.name);
    let shown =
        |it: &Repository| if has_namesakes { format!("{} (id {})", it.label(), it.id) } else { it.name.clone() };
    let names: Vec<_> = all.iter().map(|view| shown(&view.repository)).collect();
    let hint = if has_namesakes { "write its id" } else { "write more of its name" };
    match all.pop() {
        Some(only) if all.is_empty() => Ok(only),
        Some(_) => Err(Failure::input(format!("`{typed}` may be {}", names.join(" or "))).hint(hint)),
        None => {
            Err(Failure::input(format!("there is no repository `{typed}`")).hint("`longshore repo list` shows them"))
        }
    }
}

fn request(args: AddArgs) -> Result<RepositoryRequest, Failure> {
    let AddArgs {
        url, forge_token, app_id, app_key, forge, tenant, public, poll, no_webhook, reuse_name, runners, ..
    } = args;
    let settings =
        RunnerSettings { docker_for_forks: runners.docker_for_forks, warm_for_forks: runners.warm_for_forks };
    let runners = runners.runners.then_some(settings);
    let token = forge_token.map(|token| token.trim().to_owned()).filter(|token| !token.is_empty());
    let access = match (app_id.zip(app_key), token) {
        (Some((id, file)), _) => Access::App { id, key: SecretValue(pipeline_file::text_of(&file)?) },
        (None, Some(token)) => Access::Token(SecretValue(token)),
        (None, None) if url.starts_with("http") && forge != Some(ForgeKind::Git) => {
            let token =
                input::asked("an access token for the Git host (not shown; without one, commits get no status):")?;
            token.map(SecretValue).map_or(Access::None, Access::Token)
        }
        (None, None) => Access::None,
    };
    Ok(RepositoryRequest {
        url: absolute(&url),
        forge,
        access,
        tenant,
        public,
        no_webhook,
        poll_ms: poll,
        reuse_name,
        runners,
    })
}

/// Makes a local path absolute, because the coordinator does not know this process's working directory.
fn absolute(address: &str) -> String {
    let path = Path::new(address).canonicalize().ok().filter(|_| address.starts_with('.'));
    path.map_or_else(|| address.to_owned(), |path| path.display().to_string())
}

/// Waits until an event has started its run.
async fn run_of(client: &Client, view: &RepositoryView, mut event: Trigger) -> Result<RunId, Failure> {
    let mut looks = 0;
    while event.state != TriggerState::Done {
        tokio::time::sleep(EVENT_INTERVAL).await;
        looks += 1;
        if looks == QUIET_LOOKS {
            screen::note(&format!("longshore: it has not started yet; {} says why, if it is blocked", view.page));
        }
        event = client.event(view, &event).await?;
    }
    match event.started.pop() {
        Some(Started { run: Some(run), .. }) => Ok(run),
        Some(Started { messages, .. }) => Err(Failure::input(text::lines(&messages))),
        None => Err(Failure::input(printable(&event.reason.unwrap_or_default()))),
    }
}
