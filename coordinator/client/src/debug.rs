//! Carries a debug session to and from a coordinator ([`longshore_protocol::debug`] shows how).

use std::io;

use futures_util::TryStreamExt as _;
use longshore_protocol::debug::{BATCH_MAX, DebugInput, DebugOutput, DebugRequest, LineReader};
use longshore_protocol::{ExecutionId, RunId, StepName};
use reqwest::StatusCode;
use tokio::sync::mpsc;

use crate::api::{Client, path_segment};
use crate::error::ClientError;
use crate::transport::Request;

impl Client {
    /// Runs a debug session. Returns after the session's last output, or when `outputs` is closed.
    pub async fn debug(
        &self,
        run: RunId,
        step: &StepName,
        request: &DebugRequest,
        inputs: mpsc::Receiver<DebugInput>,
        outputs: mpsc::Sender<DebugOutput>,
    ) -> Result<(), ClientError> {
        let broke_off = |error: io::Error| ClientError::SessionLost { reason: error.to_string() };
        let session = async {
            let path = format!("/v1/runs/{run}/steps/{}/debug", path_segment(step.as_str())?);
            let open = Request::post(path).json(request);
            let opened = self.send(open).await.map_err(|error| error.or_too_old("debug sessions"))?;
            let mut lines = LineReader::new(opened.body.map_err(io::Error::other));
            let DebugOutput::Opened { session, .. } = lines.next().await.map_err(broke_off)? else {
                return Err(ClientError::BadResponse { reason: "it has no session id".to_owned() });
            };
            tokio::select! {
                received = receive(lines, &outputs) => received.map_err(broke_off),
                error = self.send_inputs(session, inputs) => Err(error),
            }
        };
        tokio::select! {
            ended = session => ended,
            () = outputs.closed() => Ok(()),
        }
    }

    /// Forwards the user's input to the debug session. Returns only if an input cannot be sent.
    async fn send_inputs(&self, session: ExecutionId, mut inputs: mpsc::Receiver<DebugInput>) -> ClientError {
        let mut batch = Vec::new();
        while !batch.is_empty() || inputs.recv_many(&mut batch, BATCH_MAX).await > 0 {
            match self.send(Request::post(format!("/v1/debug/{session}/input")).json(&batch)).await {
                Ok(_) => batch.clear(),
                // Retry at once: the coordinator has already waited for the command to read its input.
                Err(ClientError::Refused { status: StatusCode::TOO_MANY_REQUESTS, .. }) => {}
                // The debug session has ended. Stop sending input: the output stream reports how the session ended.
                Err(ClientError::Refused { status: StatusCode::NOT_FOUND, .. }) => break,
                Err(error) => return error,
            }
        }
        std::future::pending().await
    }
}

async fn receive(mut lines: LineReader, outputs: &mpsc::Sender<DebugOutput>) -> io::Result<()> {
    loop {
        let output = lines.next().await?;
        let is_last = matches!(output, DebugOutput::Exit { .. } | DebugOutput::Failed { .. });
        if outputs.send(output).await.is_err() || is_last {
            return Ok(());
        }
    }
}
