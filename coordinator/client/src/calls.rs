//! Makes [calls](longshore_supervisor::calls) to a sandbox's supervisor through the coordinator.

use std::io;

use futures_util::TryStreamExt as _;
use longshore_protocol::link::Socket;
use longshore_supervisor::calls::{self, Call, FileAction, Program, Reply};
use longshore_wire::transport::{CALL_PROTOCOL, E2B_API_PATH};
use reqwest::header::{CONNECTION, HeaderValue, UPGRADE};
use serde_json::json;
use tokio::io::{join, sink};
use tokio_util::io::StreamReader;

use crate::api::Client;
use crate::error::{ClientError, expect_success};
use crate::transport::Request;

impl Client {
    /// Sends a call. The supervisor's frames are read from the returned connection.
    pub async fn call(&self, sandbox: &str, call: &Call) -> Result<Box<dyn Socket>, ClientError> {
        let request = Request::post(format!("{E2B_API_PATH}/sandboxes/{sandbox}/calls")).json(&json!(call));
        let has_input = match call {
            #[cfg(target_os = "linux")]
            Call::File(_, FileAction::Mirror(request)) => request.input_bytes() > 0,
            _ => matches!(call, Call::Port(_) | Call::File(_, FileAction::Unpack { .. } | FileAction::Write { .. })),
        };
        if !has_input {
            let frames = self.send(request).await?.body.map_err(io::Error::other);
            return Ok(Box::new(join(StreamReader::new(frames), sink())));
        }
        let request = request
            .header(CONNECTION, HeaderValue::from_static("upgrade"))
            .header(UPGRADE, HeaderValue::from_static(CALL_PROTOCOL));
        let mut frames = match self.transport.upgrade(request).await? {
            Ok(socket) => return Ok(Box::new(socket)),
            Err(response) => expect_success(response).await?.body,
        };
        let first = frames.try_next().await.map_err(|reason| ClientError::BadResponse { reason })?.unwrap_or_default();
        let mut accepted = Vec::new();
        calls::message(&Reply::Done, &mut accepted);
        if first.starts_with(&accepted) {
            let reason = "a proxy in front of the coordinator must forward `Upgrade`".to_owned();
            return Err(ClientError::InSandbox { reason, is_users: false });
        }
        let rest = StreamReader::new(frames.map_err(io::Error::other));
        Ok(Box::new(join(tokio::io::AsyncReadExt::chain(io::Cursor::new(first), rest), sink())))
    }

    /// Describes the image of a sandbox.
    pub async fn program_of(&self, sandbox: &str) -> Result<Program, ClientError> {
        self.get(format!("{E2B_API_PATH}/sandboxes/{sandbox}/program")).await
    }
}
