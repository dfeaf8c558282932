//! Serves one call to a sandbox.

use std::io;
use std::time::Duration;

use longshore_engine::{ContainerName, read_frame};
use longshore_supervisor::calls::{self, Call, Cause, Kind, Reply};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::Instant;

use super::processes::follow;
use super::script::{Frame, Scripted};
use super::{BUFFER_BYTES, Sandbox};
use crate::engine::FakeEngine;
use crate::played::Caller;

impl FakeEngine {
    pub(super) async fn serve(
        &self,
        name: &ContainerName,
        sandbox: &Sandbox,
        mut caller: DuplexStream,
    ) -> io::Result<()> {
        let mut call: Call = serde_json::from_slice(&read_frame(&mut caller).await?.1)?;
        loop {
            let scripted = self.lock().faults.script.receive(name, &call);
            call = match (scripted, call) {
                (Some(Scripted::Frames(frames)), _) => return send_frames(&mut caller, &frames).await,
                (Some(Scripted::BreakAfter(bytes)), call) => {
                    let (near, far) = tokio::io::duplex(BUFFER_BYTES);
                    return tokio::join!(self.execute(name, sandbox, call, far), relay(caller, near, bytes)).0;
                }
                // The key is not remembered, so a repeated call takes effect again.
                (None, Call::Once { call, .. }) => send(&mut caller, &Reply::Done).await.map(|()| *call)?,
                (None, call) => return self.execute(name, sandbox, call, caller).await,
            };
        }
    }

    async fn execute(
        &self,
        name: &ContainerName,
        sandbox: &Sandbox,
        call: Call,
        mut caller: DuplexStream,
    ) -> io::Result<()> {
        let is_paused = sandbox.life.borrow().is_none();
        let is_about_life = matches!(call, Call::Live { .. } | Call::Pause | Call::Hold | Call::Usage | Call::Exit(_));
        let played = self.lock().played.clone().filter(|_| !is_paused && !is_about_life);
        if let Some(played) = played {
            let container = self.lock().containers.get(name).ok_or(io::ErrorKind::NotFound)?.spec.clone();
            played.serve(Caller { call, container, socket: caller }).await;
            return Ok(());
        }
        let reply = match call {
            Call::Live { for_ms, pauses, settings } => {
                sandbox.life.send_replace(Some((Instant::now() + Duration::from_millis(for_ms), pauses)));
                *sandbox.settings.lock() = settings;
                Ok(Reply::Done)
            }
            Call::Pause => {
                sandbox.life.send_replace(None);
                Ok(Reply::Done)
            }
            Call::Hold => {
                send(&mut caller, &Reply::Done).await?;
                return read_frame(&mut caller).await.map(drop);
            }
            Call::Usage => Ok(Reply::Usage(Vec::new())),
            _ if is_paused => Err(Cause::Paused.because("the sandbox is paused")),
            Call::Ping => Ok(Reply::Done),
            Call::Exit(code) => {
                sandbox.exit.send_replace(Some(code));
                Ok(Reply::Done)
            }
            Call::File(place, action) | Call::FileAsUser(place, action) => {
                return self.serve_file(name, sandbox, &place, action, &mut caller).await;
            }
            Call::Start(start) => {
                let started = self.start_once(name, sandbox, start);
                // This call lets a test inject a fault after the process has started but before the response is sent.
                drop(self.enter("started").await);
                return follow(&mut caller, started, 0).await;
            }
            Call::Attach { process, from } => return follow(&mut caller, sandbox.find(&process), from).await,
            Call::Processes => Ok(Reply::Processes(sandbox.running_processes())),
            Call::Signal(process, signal) => sandbox.signal(&process, signal).map(|()| Reply::Done),
            // Fake commands read no input and have no terminal.
            Call::Input { process, .. } | Call::CloseInput(process) | Call::Resize(process, _) => {
                sandbox.find(&process).map(|_| Reply::Done)
            }
            Call::Port(_) => return echo_request(&mut caller).await,
            _ => Err(Cause::Invalid.because("the fake Engine does not serve this call")),
        };
        send(&mut caller, &reply.unwrap_or_else(Reply::Failed)).await
    }
}

/// Every port has an HTTP/1.0 server that responds with the head of the request.
async fn echo_request(caller: &mut DuplexStream) -> io::Result<()> {
    send(caller, &Reply::Done).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(caller.read_u8().await?);
    }
    caller.write_all(format!("HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n", head.len()).as_bytes()).await?;
    caller.write_all(&head).await
}

/// Connects two sockets until one direction has ended or carried `bytes`.
async fn relay(caller: DuplexStream, supervisor: DuplexStream, bytes: u64) {
    let (from_caller, mut to_caller) = tokio::io::split(caller);
    let (from_supervisor, mut to_supervisor) = tokio::io::split(supervisor);
    let mut from_caller = from_caller.take(bytes);
    let mut from_supervisor = from_supervisor.take(bytes);
    tokio::select! {
        biased;
        _ = tokio::io::copy(&mut from_caller, &mut to_supervisor) => {}
        _ = tokio::io::copy(&mut from_supervisor, &mut to_caller) => {}
    }
}

async fn send_frames(caller: &mut DuplexStream, frames: &[Frame]) -> io::Result<()> {
    for frame in frames {
        match frame {
            Frame::Reply(reply) => send(caller, reply).await?,
            Frame::Data(bytes) => send_bytes(caller, Kind::Data, bytes).await?,
            Frame::Stderr(bytes) => send_bytes(caller, Kind::Stderr, bytes).await?,
        }
    }
    Ok(())
}

pub(super) async fn send(caller: &mut DuplexStream, reply: &Reply) -> io::Result<()> {
    let mut frame = Vec::new();
    calls::message(reply, &mut frame);
    caller.write_all(&frame).await
}

pub(super) async fn send_bytes(caller: &mut DuplexStream, kind: Kind, bytes: &[u8]) -> io::Result<()> {
    let mut frame = Vec::new();
    calls::frame(kind, bytes, &mut frame);
    caller.write_all(&frame).await
}
