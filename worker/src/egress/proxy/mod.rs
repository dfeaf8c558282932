//! An HTTP proxy on one connection: `CONNECT`, and requests for `http://` and `https://` addresses.
//!
//! The proxy reads each [`request`] to learn its target, and follows the [`responses`] only to know where each
//! [`message`] ends. Everything that a host sends is forwarded as it is, and a failure gets no answer at all.

mod message;
mod request;
mod responses;
mod tunnel;

use std::io;
use std::pin::{Pin, pin};

use futures_util::FutureExt as _;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::io::{BufReader, WriteHalf, split};
use tokio::sync::watch;

use self::message::Body;
use self::request::Request;
use self::responses::Responses;
pub(super) use self::tunnel::open as open_tunnel;
pub use super::streams::Stream;
use super::streams::{BUFFER_BYTES, WasReset, send, splice};
pub use super::target::{Target, Traffic, Upstream, Via};

const ESTABLISHED: &[u8] = b"HTTP/1.1 200 Connection established\r\n\r\n";

/// Serves one connection of a step until it ends. `connect` decides where requests may go. If the step does not know
/// that it talks to a proxy, all requests are for the target `only`. `abandoned` ends when the step has stopped
/// listening. The current request is still forwarded then, but no answer is awaited.
///
/// After an error, the caller must reset the step's connection. The error is that of `connect`, if that has failed,
/// and has the kind `Unsupported` if a request cannot be served.
pub async fn serve<F>(
    step: impl Stream,
    only: Option<Target>,
    connect: impl Fn(Target) -> F + Sync,
    abandoned: impl Future<Output = ()>,
) -> io::Result<()>
where
    F: Future<Output = io::Result<Upstream>> + Send,
{
    let mut abandoned = pin!(abandoned);
    let (from_step, mut to_step) = split(step);
    let mut from_step = BufReader::with_capacity(BUFFER_BYTES, from_step);
    let mut next = Request::read(&mut from_step, only.as_ref()).await?;
    while let Some(request) = next {
        let upstream = connect_for(&request, &connect).await?;
        if request.target.traffic == Traffic::Opaque {
            send(&mut to_step, ESTABLISHED).await?;
            return splice(from_step, to_step, upstream.stream, || abandoned).await;
        }
        next = exchange(request, upstream, &mut from_step, &mut to_step, only.as_ref(), abandoned.as_mut()).await?;
    }
    to_step.shutdown().await
}

/// An upstream proxy would drop an upgrade or replace a foreign `Host`, so it is first asked for a tunnel.
async fn connect_for<F>(request: &Request, connect: &impl Fn(Target) -> F) -> io::Result<Upstream>
where
    F: Future<Output = io::Result<Upstream>>,
{
    match connect(request.target.clone()).await? {
        Upstream { stream, via: Some(via) } if !request.is_ordinary() => {
            if let Ok(stream) = open_tunnel(stream, &via, &request.target).await {
                return Ok(Upstream { stream, via: None });
            }
            connect(request.target.clone()).await
        }
        upstream => Ok(upstream),
    }
}

/// Forwards requests and responses over one upstream connection. Returns the request that needs another connection,
/// or `None` if the step's connection is to end.
async fn exchange(
    first: Request,
    Upstream { stream, via }: Upstream,
    from_step: &mut BufReader<impl AsyncRead + Unpin>,
    to_step: &mut (impl AsyncWrite + Unpin),
    only: Option<&Target>,
    abandoned: Pin<&mut impl Future<Output = ()>>,
) -> io::Result<Option<Request>> {
    let (from_host, to_host) = split(stream);
    let responses = watch::Sender::new(Responses::default());
    let was_reset = WasReset::default();
    let upload = Upload { to_host, via: via.as_ref(), responses: &responses, was_reset: &was_reset, abandoned };
    let mut upload = pin!(upload.run(first, from_step, only));
    let downloaded = tokio::select! {
        biased;
        next = &mut upload => return next,
        downloaded = download(from_host, to_step, &responses) => downloaded,
    };
    // The step does not know that an upstream proxy was told to close its connection.
    if via.is_some() && responses.borrow().is_reusable() {
        return upload.await;
    }
    upload.now_or_never().unwrap_or_else(|| downloaded.and(was_reset.check()).map(|()| None))
}

async fn download(
    mut from_host: impl AsyncRead + Unpin,
    to_step: &mut (impl AsyncWrite + Unpin),
    responses: &watch::Sender<Responses>,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    loop {
        match from_host.read_buf(&mut buffer).await {
            Ok(0) => return Ok(()),
            // Many servers close a connection without ending its TLS session, and clients accept that.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            read => read?,
        };
        send(to_step, &buffer).await?;
        responses.send_modify(|it| it.follow(&buffer));
        buffer.clear();
    }
}

/// The direction from the step to one host.
struct Upload<'a, A> {
    to_host: WriteHalf<Box<dyn Stream>>,
    via: Option<&'a Via>,
    responses: &'a watch::Sender<Responses>,
    was_reset: &'a WasReset,
    abandoned: Pin<&'a mut A>,
}

impl<A: Future<Output = ()>> Upload<'_, A> {
    /// Ends like [`exchange`], once all requests are answered.
    async fn run(
        mut self,
        mut request: Request,
        from_step: &mut BufReader<impl AsyncRead + Unpin>,
        only: Option<&Target>,
    ) -> io::Result<Option<Request>> {
        let next = loop {
            self.until(Responses::has_room).await?;
            self.responses.send_modify(|it| it.expect(&request));
            let head = self.via.map_or_else(|| Ok(request.for_host()), |via| request.for_proxy(via))?;
            let mut is_open = self.forward(head, request.body(), from_step).await?;
            if is_open && request.is_upgrade() && self.via.is_none() {
                self.until(|it| it.is_idle() || it.is_switched()).await?;
                if self.responses.borrow().is_switched() {
                    is_open = self.forward(Vec::new(), Body::Endless, from_step).await?;
                }
            }
            let next = if is_open { Request::read(from_step, only).await? } else { None };
            match next {
                // An upstream proxy gets one request on each connection, so that no body can pass for a request.
                Some(next) if next.target == request.target && self.via.is_none() => request = next,
                next => break next,
            }
        };
        // A proxy or a TLS server may take a half-closed connection for an abandoned one.
        if next.is_none() && self.via.is_none() && request.target.traffic == Traffic::Http {
            let _ = self.to_host.shutdown().await;
        }
        self.until(Responses::is_reusable).await?;
        let _ = self.to_host.shutdown().await;
        Ok(next)
    }

    /// Sends `unsent`, and then a body. Returns whether the step's connection is still open.
    async fn forward(
        &mut self,
        mut unsent: Vec<u8>,
        mut body: Body,
        from_step: &mut BufReader<impl AsyncRead + Unpin>,
    ) -> io::Result<bool> {
        loop {
            let length = body.take(from_step.buffer());
            if self.via.is_some() && body == Body::Endless {
                return Err(request::not_for_a_proxy());
            }
            unsent.extend(&from_step.buffer()[..length]);
            from_step.consume(length);
            // The host may have answered before it stopped reading, and that answer must still reach the step.
            if let Err(error) = send(&mut self.to_host, &unsent).await {
                self.was_reset.note(&error);
            }
            unsent.clear();
            if body.is_complete() {
                return Ok(true);
            }
            if from_step.fill_buf().await?.is_empty() {
                let _ = self.to_host.shutdown().await;
                return Ok(false);
            }
        }
    }

    /// Waits for the host. Fails if the step abandons its connection first.
    async fn until(&mut self, condition: fn(&Responses) -> bool) -> io::Result<()> {
        let mut responses = self.responses.subscribe();
        tokio::select! {
            biased;
            () = responses.wait_for(condition).map(drop) => Ok(()),
            () = self.abandoned.as_mut() => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }
}
