//! `longshore images pull`: spreads images over the hosts ahead of a run.

use std::collections::HashSet;
use std::path::Path;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use longshore_docker_api::{Config, Fleet};
use longshore_protocol::encoding;

use crate::cli::{ImagesArgs, ImagesCommand, Output};
use crate::failure::{EXIT_CANCELLED, Failure};
use crate::render::sanitize::printable;
use crate::render::{json, screen};
use crate::runs;
use crate::signals::Interrupts;

pub(crate) async fn run(args: ImagesArgs, output: Output) -> Result<u8, Failure> {
    let ImagesCommand::Pull { file, parallel, pool } = args.command;
    let images = read(&file)?;
    let client = runs::fleet(&args.remote)?;
    client.sandboxes().await?;
    let fleet = Fleet::new(client, Config { pool, ..Config::default() });
    let mut interrupts = Interrupts::catch()?;
    let result = tokio::select! {
        result = pull(&fleet, &images, parallel.get(), output) => result,
        () = interrupts.next() => Ok(EXIT_CANCELLED),
    };
    fleet.close().await;
    result
}

async fn pull(fleet: &Fleet, images: &[String], parallel: usize, output: Output) -> Result<u8, Failure> {
    let pulls = stream::iter(images).map(|image| fleet.pull(image).map(move |pulled| (image, pulled)));
    let mut pulls = pulls.buffer_unordered(parallel).enumerate();
    let mut failed = 0;
    while let Some((index, (image, pulled))) = pulls.next().await {
        let error = pulled.err().map(|error| error.to_string());
        failed += usize::from(error.is_some());
        let line = if output == Output::Json {
            json::line("image", &serde_json::json!({ "image": image, "error": error }))
        } else {
            format!("[{}/{}] {image}: {}\n", index + 1, images.len(), printable(error.as_deref().unwrap_or("ready")))
        };
        screen::print(line.as_bytes())?;
    }
    if failed == 0 {
        Ok(0)
    } else {
        Err(Failure::infra(format!("{failed} of {} images could not be pulled", images.len())))
    }
}

fn read(file: &Path) -> Result<Vec<String>, Failure> {
    let wrong = |reason: String| Failure::input(format!("{}: {reason}", file.display()));
    let bytes = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
    let text = encoding::decode_lines(bytes).map_err(|error| wrong(error.to_string()))?;
    let mut seen = HashSet::new();
    let mut images = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let image = line.split('#').next().unwrap_or_default().trim();
        if !image.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-/:@[]".contains(&it)) {
            return Err(wrong(format!("line {number} is not the name of one image")));
        } else if !image.is_empty() && seen.insert(image) {
            images.push(image.to_owned());
        }
    }
    if images.is_empty() { Err(wrong("it names no image".to_owned())) } else { Ok(images) }
}
