//! Serves the calls that stat, list, create, remove, read and write a sandbox's files. Files have no owners, times or
//! attributes, and links are not followed. Other file operations succeed and do nothing.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use longshore_engine::{ContainerName, read_frame};
use longshore_supervisor::calls::{Cause, Entry, EntryKind, FileAction, Kind, Place, Reply};
use parking_lot::Mutex;
use tokio::io::DuplexStream;

use super::serve::{send, send_bytes};
use super::{BUFFER_BYTES, Sandbox};
use crate::engine::FakeEngine;
use crate::files::{Files, Node, lock};

/// The shell is built into the fake, so every container has it without a file.
const BASH: &str = "bin/bash";

impl FakeEngine {
    pub(super) async fn serve_file(
        &self,
        name: &ContainerName,
        sandbox: &Sandbox,
        place: &Place,
        action: FileAction,
        caller: &mut DuplexStream,
    ) -> io::Result<()> {
        let files = Arc::clone(&self.lock().container(name).map_err(io::Error::other)?.files);
        let workdir = sandbox.settings.lock().workdir.clone().unwrap_or_default();
        let path = Files::resolve(&workdir, &place.path);
        let found = lock(&files).get(&path).cloned().or_else(|| (path == BASH).then(|| Node::File(Bytes::new())));
        let reply = match (action, found) {
            (FileAction::Stat, Some(node)) => entry(&path, &node),
            (FileAction::List { depth }, Some(Node::Dir)) => {
                let listed = list(&lock(&files), &path, depth);
                for entry in &listed {
                    send(caller, entry).await?;
                }
                Reply::Done
            }
            (FileAction::MakeDir, Some(_)) => Reply::Failed(Cause::Exists.because(format!("/{path} exists"))),
            (FileAction::MakeDir, None) => {
                lock(&files).make_dirs(&path);
                entry(&path, &Node::Dir)
            }
            (FileAction::Remove, _) => {
                lock(&files).remove(&path);
                Reply::Done
            }
            (FileAction::Read, Some(Node::File(content))) => {
                send(caller, &entry(&path, &Node::File(content.clone()))).await?;
                for piece in content.chunks(BUFFER_BYTES) {
                    send_bytes(caller, Kind::Data, piece).await?;
                }
                Reply::Done
            }
            (FileAction::Write { .. }, _) => write(&files, &path, Vec::new(), caller).await?,
            (FileAction::WriteFrom { offset }, Some(Node::File(content))) => {
                match usize::try_from(offset).ok().and_then(|offset| content.get(..offset)) {
                    Some(kept) => write(&files, &path, kept.to_vec(), caller).await?,
                    None => Reply::Failed(Cause::Invalid.because(format!("/{path} is shorter than {offset} bytes"))),
                }
            }
            (FileAction::Stat | FileAction::List { .. } | FileAction::Read | FileAction::WriteFrom { .. }, _) => {
                Reply::Failed(Cause::NotFound.because(format!("/{path}: no such file or directory")))
            }
            _ => Reply::Done,
        };
        send(caller, &reply).await
    }
}

fn list(files: &Files, dir: &str, depth: u32) -> Vec<Reply> {
    let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
    let is_listed = |path: &str| path.strip_prefix(&prefix).is_some_and(|it| it.split('/').count() <= depth as usize);
    files.entries().filter(|(path, _)| is_listed(path)).map(|(path, node)| entry(path, node)).collect()
}

/// Appends the caller's data to `content`. What has arrived stays in the file even if the connection breaks.
async fn write(files: &Mutex<Files>, path: &str, mut content: Vec<u8>, caller: &mut DuplexStream) -> io::Result<Reply> {
    send(caller, &Reply::Done).await?;
    let received = loop {
        match read_frame(caller).await {
            Ok((_, piece)) if !piece.is_empty() => content.extend_from_slice(&piece),
            end => break end,
        }
    };
    let file = Node::File(content.into());
    let mut files = lock(files);
    files.make_dirs(path.rsplit_once('/').map_or("", |(parent, _)| parent));
    files.put(path.to_owned(), file.clone());
    received.map(|_| entry(path, &file))
}

fn entry(path: &str, node: &Node) -> Reply {
    let (kind, mode, bytes, target) = match node {
        Node::File(content) => (EntryKind::File, 0o644, content.len() as u64, None),
        Node::Dir => (EntryKind::Directory, 0o755, 0, None),
        Node::Link(to) => (EntryKind::BrokenLink, 0o777, 0, Some(to.clone())),
    };
    Reply::Entry(Entry {
        path: format!("/{path}"),
        kind,
        bytes,
        mode,
        owner: "root".to_owned(),
        group: "root".to_owned(),
        modified_ms: 0,
        target,
        attributes: BTreeMap::new(),
    })
}
