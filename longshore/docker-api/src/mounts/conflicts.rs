//! Keeps a container's version of a file that the client has changed too. The copy goes to `TMPDIR`, so that the
//! mounted directory has no file that it would not have under an Engine.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _};
use std::path::PathBuf;

use longshore_protocol::process::blocking;
use longshore_supervisor::mirror::{Meta, Problem, RelativePath, read_content, read_line};
use tempfile::{NamedTempFile, tempfile};

use super::endpoint::Endpoint;
use crate::error::Result;

/// What has become of the container's version.
pub(super) enum Kept {
    /// Both sides have made the same change.
    Equal,
    /// This file has the version's content, which for a link is its target.
    At(PathBuf),
    Failed(Problem),
}

struct Version {
    meta: Meta,
    content: NamedTempFile,
}

/// Returns one value for each path.
pub(super) async fn keep(
    paths: &[RelativePath],
    client: &Endpoint,
    container: &Endpoint,
    bytes_max: u64,
) -> Result<Vec<Kept>> {
    let mut winners = stream(client, paths, bytes_max).await?;
    let mut losers = stream(container, paths, bytes_max).await?;
    let count = paths.len();
    blocking(move || (0..count).map(|_| Ok(keep_next(&mut winners, &mut losers)?)).collect()).await
}

async fn stream(from: &Endpoint, paths: &[RelativePath], bytes_max: u64) -> Result<BufReader<File>> {
    let mut stream = tempfile()?;
    from.read(paths.to_vec(), bytes_max, &stream).await?;
    stream.rewind()?;
    Ok(BufReader::new(stream))
}

fn keep_next(winners: &mut BufReader<File>, losers: &mut BufReader<File>) -> io::Result<Kept> {
    Ok(match (next(winners)?, next(losers)?) {
        (_, Err(problem)) => Kept::Failed(problem),
        (Ok(winner), Ok(loser)) if are_equal(&winner, &loser)? => Kept::Equal,
        (_, Ok(loser)) => Kept::At(loser.content.keep()?.1),
    })
}

fn next(stream: &mut BufReader<File>) -> io::Result<std::result::Result<Version, Problem>> {
    let meta: std::result::Result<Meta, Problem> = read_line(stream)?;
    let mut content = NamedTempFile::with_prefix("longshore-conflict-")?;
    read_content(stream, &mut content)??;
    Ok(meta.map(|meta| Version { meta, content }))
}

fn are_equal(one: &Version, other: &Version) -> io::Result<bool> {
    let outline = |it: &Version| it.content.as_file().metadata().map(|file| (it.meta.kind, it.meta.mode, file.len()));
    if outline(one)? != outline(other)? {
        return Ok(false);
    }
    for (left, right) in
        BufReader::new(one.content.reopen()?).bytes().zip(BufReader::new(other.content.reopen()?).bytes())
    {
        if left? != right? {
            return Ok(false);
        }
    }
    Ok(true)
}
