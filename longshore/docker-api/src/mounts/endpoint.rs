//! Runs a [`Request`] on either side of a bind mount. Input and output pass through temporary files, so that an
//! interrupted request can be repeated, and a broken connection never leaves half a file on the client's machine.

use std::fs::File;
use std::io::{BufReader, BufWriter, ErrorKind, Seek as _, SeekFrom};
use std::sync::Arc;

use longshore_protocol::process::blocking;
use longshore_supervisor::calls::{Call, Cause, FileAction, Place};
use longshore_supervisor::mirror::{self, Action, Outcome, RelativePath, Report, Request, Scan, Step, Tree, Wanted};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tempfile::tempfile;
use tokio::io::{AsyncWriteExt as _, copy_buf};

use crate::error::{Error, Result};
use crate::fleet::{Awake, Frame, patiently};

/// Matches the supervisor's buffers.
const PIECE_BYTES: usize = 256 * 1024;

/// Held while the client's files are changed, so that two containers cannot both find one file unchanged.
static WRITING: Mutex<()> = Mutex::new(());

pub(super) enum Endpoint {
    Client(Arc<Tree>),
    Container { sandbox: Awake, path: String },
}

impl Endpoint {
    pub(super) async fn scan(&self, scan: Scan) -> Result<Report> {
        self.ask(Request::Scan(scan), None).await
    }

    /// Appends the stream of some files to `stream`.
    pub(super) async fn read(&self, paths: Vec<RelativePath>, bytes_max: u64, stream: &File) -> Result<()> {
        if paths.is_empty() {
            return Ok(());
        }
        let mut input = tempfile()?;
        mirror::write_line(&mut input, &Wanted { paths, bytes_max })?;
        self.run(Request::Read { bytes: input.metadata()?.len() }, Some(&input), stream).await
    }

    /// Runs the steps on this side, with the files of `source`.
    pub(super) async fn apply(&self, steps: &[Step], source: &Self, bytes_max: u64) -> Result<Vec<Outcome>> {
        let mut input = tempfile()?;
        mirror::write_line(&mut input, &steps)?;
        let copied = steps.iter().filter(|step| step.action != Action::Remove).map(|step| step.path.clone());
        source.read(copied.collect(), bytes_max, &input).await?;
        self.ask(Request::Apply { bytes: input.metadata()?.len() }, Some(&input)).await
    }

    async fn ask<T: DeserializeOwned + Send + 'static>(&self, request: Request, input: Option<&File>) -> Result<T> {
        let mut output = tempfile()?;
        self.run(request, input, &output).await?;
        output.rewind()?;
        Ok(blocking(move || mirror::read_line(&mut BufReader::with_capacity(PIECE_BYTES, output))).await?)
    }

    async fn run(&self, request: Request, input: Option<&File>, output: &File) -> Result<()> {
        match self {
            Self::Client(tree) => run_here(Arc::clone(tree), request, input, output.try_clone()?).await,
            Self::Container { sandbox, path } => {
                let place = Place { user: Some("0".to_owned()), path: path.clone() };
                let call = Call::File(place, FileAction::Mirror(request));
                let start = output.metadata()?.len();
                patiently(|| run_there(sandbox, &call, input, output, start)).await
            }
        }
    }
}

async fn run_here(tree: Arc<Tree>, request: Request, input: Option<&File>, output: File) -> Result<()> {
    let mut input = input.map_or_else(tempfile, File::try_clone)?;
    input.rewind()?;
    let served = blocking(move || {
        let _writing = matches!(request, Request::Apply { .. }).then(|| WRITING.lock());
        let input = BufReader::with_capacity(PIECE_BYTES, input);
        request.serve(&tree, input, BufWriter::with_capacity(PIECE_BYTES, output))
    });
    served.await.map_err(|error| match error.kind() {
        ErrorKind::NotFound => Error::Inside(Cause::NotFound.because("its source is no longer a file")),
        ErrorKind::InvalidInput => Error::invalid(format!("Longshore cannot mount the directory: {error}")),
        _ => error.into(),
    })
}

/// Replaces what `output` has after `start`.
async fn run_there(sandbox: &Awake, call: &Call, input: Option<&File>, mut output: &File, start: u64) -> Result<()> {
    output.set_len(start)?;
    output.seek(SeekFrom::Start(start))?;
    let (_, mut connection) = sandbox.ask(call).await?;
    if let Some(mut input) = input {
        input.rewind()?;
        let mut input = tokio::io::BufReader::with_capacity(PIECE_BYTES, tokio::fs::File::from(input.try_clone()?));
        copy_buf(&mut input, &mut connection.0).await.map_err(Error::interrupted)?;
    }
    let mut output = tokio::fs::File::from(output.try_clone()?);
    while let Frame::Bytes(_, bytes) = connection.frame().await? {
        output.write_all(&bytes).await?;
        // A write that is still under way would land in the output of the next try.
        output.flush().await?;
    }
    if input.is_none() {
        connection.finish().await;
    }
    Ok(())
}
