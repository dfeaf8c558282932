//! A package index for pip, with the files that `scripts/setup.sh fleet` has downloaded.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

/// The index server, which runs until it is dropped.
pub(crate) struct Index {
    /// Its `host:port`.
    pub(crate) address: String,
    downloads: Arc<AtomicUsize>,
    _task: AbortOnDropHandle<()>,
}

impl Index {
    pub(crate) async fn start_on(host: &str) -> Self {
        let dir = PathBuf::from(std::env::var("LONGSHORE_FLEET_PACKAGES").expect("set by scripts/test-fleet.sh"));
        let listener = TcpListener::bind((host, 0)).await.unwrap_or_else(|e| panic!("{host}: {e}"));
        let address = listener.local_addr().expect("it listens").to_string();
        let downloads = Arc::default();
        let counted = Arc::clone(&downloads);
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                serve(client, &dir, &counted).await.ok(); // pip reports it
            }
        });
        Self { address, downloads, _task: AbortOnDropHandle::new(task) }
    }

    /// How many files the server has sent since the last call.
    pub(crate) fn take_downloads(&self) -> usize {
        self.downloads.swap(0, Ordering::Relaxed)
    }
}

/// The page of each project lists all files: pip ignores those of other projects.
async fn serve(mut client: TcpStream, dir: &Path, downloads: &AtomicUsize) -> io::Result<()> {
    let mut lines = BufReader::new(&mut client).lines();
    let request = lines.next_line().await?.unwrap_or_default();
    while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}

    let names: Vec<_> = dir.read_dir()?.flatten().filter_map(|file| file.file_name().into_string().ok()).collect();
    let (kind, body) = if let Some(name) = names.iter().find(|name| request.contains(&format!("/files/{name} "))) {
        downloads.fetch_add(1, Ordering::Relaxed);
        ("application/octet-stream", std::fs::read(dir.join(name))?)
    } else {
        let mut page = "<!DOCTYPE html>".to_owned();
        for name in names {
            let _ = writeln!(page, "<a href=\"/files/{name}\">{name}</a>");
        }
        ("text/html", page.into_bytes())
    };
    // pip caches only responses that have a date and a lifetime.
    let head = format!(
        "HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nConnection: close\r\n\
         Date: Sat, 01 Jan 2000 00:00:00 GMT\r\nCache-Control: max-age=4000000000\r\n\r\n",
        body.len()
    );
    client.write_all(&[head.as_bytes(), &body].concat()).await
}
