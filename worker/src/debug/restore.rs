//! Restores the files for a debug session: the step's own files if they exist, and otherwise its parent's. Ancestors
//! whose files are gone are run again, as in a rebuild (P20), starting from the nearest snapshot or from the image.

use longshore_engine::{Engine, Entrypoint, ExitStatus, Running};
use longshore_protocol::debug::{DebugOrder, Lineage, PastStep};
use longshore_protocol::output::Stream;
use longshore_protocol::pull::{ImageRules, PullPolicy};
use tokio::sync::mpsc;

use super::scratch::Scratch;
use super::user::{Failed, User};
use crate::disk::records::AttemptKey;
use crate::state::context::Context;
use crate::state::images::RunImages;
use crate::state::pool::Waiting;
use crate::step::features::{builds, inputs};
use crate::step::image;

/// Restores the session's files. Returns the steps whose sources and inputs still have to be added, oldest first.
pub(super) async fn restore<'a, E: Engine>(
    scratch: &mut Scratch<'_, E>,
    order: &'a DebugOrder,
    user: &User,
) -> Result<Vec<&'a PastStep>, Failed> {
    let lineage = &order.lineage;
    let step = &order.lineage.step;
    if start_from(scratch, step, user).await? {
        let how = if step.passed { "left" } else { "failed with" };
        user.note(format!("these are the files that `{}` {how}", step.name)).await;
        return Ok(Vec::new());
    }
    let name = &step.name;
    user.note(match lineage.ancestors.last().map(|parent| &parent.name) {
        Some(parent) if parent == name => format!("`{name}` was cached: its files get the sources of this run"),
        Some(parent) => format!("no files of `{name}` are kept here: starting from those of `{parent}`"),
        None => format!("no files of `{name}` are kept here: starting from its image"),
    })
    .await;
    let mut kept = lineage.ancestors.len();
    while kept > 0 && !start_from(scratch, &lineage.ancestors[kept - 1], user).await? {
        kept -= 1;
    }
    if kept == 0 {
        scratch.image = user.waits_for(find_image(scratch.context, lineage, user)).await?;
    }
    let mut gone = &lineage.ancestors[kept..];
    while let [next, rest @ ..] = gone {
        if let Some(why) = obstacle(next, order.request.no_rebuild) {
            user.note(format!("what `{}` and later steps wrote is missing: {why}", next.name)).await;
            break;
        }
        user.note(format!("running `{}` again, because its files are gone (--no-rebuild skips this)", next.name)).await;
        gone = rest;
        if !rebuild(scratch, next, user).await? {
            user.note(format!("`{}` has failed this time: these are the files that it failed with", next.name)).await;
            break;
        }
    }
    // Do not add the step's sources twice. If the step was a cache hit whose snapshot is gone, it is also listed as its
    // own last ancestor, and is restored there with this run's sources.
    let is_covered = lineage.ancestors[kept..].last().is_some_and(|parent| parent.name == *name);
    Ok(gone.iter().chain((!is_covered).then_some(step)).collect())
}

/// Makes a step's files the session's starting point, if this host has them as a snapshot or in the container in which
/// the step failed. Returns whether the files were found.
async fn start_from<E: Engine>(scratch: &mut Scratch<'_, E>, step: &PastStep, user: &User) -> Result<bool, Failed> {
    if let Some(snapshot) = &step.snapshot
        && user.waits_for(scratch.context.find_image(snapshot.as_str())).await?.is_some()
    {
        scratch.image = snapshot.to_string();
        return Ok(true);
    }
    let Some(failed) = scratch.context.pool.retired(AttemptKey::of(&step.attempt)) else { return Ok(false) };
    let locked = failed.lock().await;
    let Waiting::Retired(_, container) = &*locked.container else { return Ok(false) };
    if let Err(error) = scratch.copy_from(container).await {
        user.note(format!("the files of `{}` cannot be copied: {error}", step.name)).await;
        scratch.clear().await;
        return Ok(false);
    }
    Ok(true)
}

/// Pulls or builds the image, unless the Engine already has it.
async fn find_image<E: Engine>(context: &Context<E>, lineage: &Lineage, user: &User) -> Result<String, Failed> {
    let root = lineage.ancestors.first().unwrap_or(&lineage.step);
    // Pull only missing images. A debug session looks at a past run, so it has no use for a newer image.
    let rules = ImageRules { policy: Some(PullPolicy::Missing), ..ImageRules::default() };
    let images = RunImages { context, run: lineage.run, rules };
    let Some(build) = &root.spec.features.build else {
        return Ok(image::find(images, &lineage.image, lineage.pinned).await?.id.0);
    };
    let present = builds::find(&images, &lineage.tenant, build).await?;
    if let Some(image) = present.image {
        return Ok(image.id.0);
    }
    user.note(format!("building the image of `{}`", build.path)).await;
    let (progress, mut lines) = mpsc::channel::<String>(builds::LINES_MAX);
    let shown = async {
        while let Some(line) = lines.recv().await {
            user.print(Stream::Stderr, (line + "\n").as_bytes()).await;
        }
    };
    Ok(tokio::join!(builds::run(&images, &lineage.tenant, &present.reference, build, progress), shown).0?.id.0)
}

/// The reason why a step cannot be run again, if there is one.
fn obstacle(step: &PastStep, no_rebuild: bool) -> Option<&'static str> {
    let obstacles = [
        (no_rebuild, "you asked for no rebuild"),
        (!step.passed, "it has not passed"),
        (step.spec.exclusive, "an approved or an exclusive step never runs again"), // P18
        (!step.spec.features.secrets.is_empty(), "it needs secrets"),
        (step.spec.features.egress.is_some(), "it needs its proxy"),
        (!step.spec.features.services.is_empty(), "it needs services"),
    ];
    obstacles.into_iter().find_map(|(applies, why)| applies.then_some(why))
}

/// Runs a step on the session's files. Returns whether it has passed.
async fn rebuild<E: Engine>(scratch: &mut Scratch<'_, E>, step: &PastStep, user: &User) -> Result<bool, Failed> {
    let entrypoint = if step.spec.features.entrypoint { scratch.entrypoint().await? } else { Entrypoint::default() };
    let context = scratch.context;
    let command = scratch.command(step, &entrypoint).await;
    let container = scratch.container_for(step, &command).await?;
    user.waits_for(inputs::inject_all(context, &container, &step.spec, None)).await?;
    let running = context.engine.start(&container, &command).await?;
    let ended = tokio::time::timeout(command.limit, show(running, user));
    user.waits_for(async { ended.await.map_err(|_| Failed(format!("`{}` has timed out this time", step.name)))? }).await
}

/// Shows the command's output to the user, and returns whether the command passed.
async fn show(running: Running, user: &User) -> Result<bool, Failed> {
    let Running { exit, mut output, spooled } = running;
    while let Some(piece) = output.recv().await {
        user.print(Stream::Stderr, &piece.bytes).await;
        // P16: acknowledge the output. Otherwise the supervisor's buffer would fill up, and the command would block.
        spooled.send_modify(|offsets| *offsets.of_mut(piece.stream) += piece.bytes.len() as u64);
    }
    let exit = exit.await.map_err(|_| Failed("no exit code was received".to_owned()))??;
    Ok(exit.status == ExitStatus::Code(0))
}
