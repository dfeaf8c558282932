//! Fuzz targets for data that arrives in pieces: the supervisor's frames, output with secrets, and a step's requests to
//! its proxy and its name server.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use longshore_protocol::features::normal_host;
use longshore_supervisor::docker_api::read_request;
use longshore_supervisor::mask::Masker;
use longshore_supervisor::wire::{Decoder, FromSupervisor, Message, ToSupervisor, encode};
use longshore_worker::egress::dns::{QUERY_BYTES_MAX, answer};
use longshore_worker::egress::proxy::{Target, Traffic, Upstream, Via, serve};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

/// The first byte sets the size of the pieces in which the input arrives. The decoded messages must not depend on that
/// size, and each must survive encoding and decoding again.
pub(crate) fn frames(bytes: &[u8]) {
    let Some((size, bytes)) = bytes.split_first() else { return };
    check_frames::<ToSupervisor>(bytes, usize::from(*size) + 1);
    check_frames::<FromSupervisor>(bytes, usize::from(*size) + 1);
}

fn check_frames<M: Message + Debug + PartialEq>(bytes: &[u8], size: usize) {
    let decode = |bytes: &[u8], size| {
        let mut decoder = Decoder::<M>::new();
        // Stop at the first error, because the decoder would repeat it for ever.
        let of_piece = |piece| decoder.push(piece).map_while(Result::ok).collect::<Vec<_>>();
        bytes.chunks(size).flat_map(of_piece).collect::<Vec<_>>()
    };
    let messages = decode(bytes, usize::MAX);
    assert_eq!(decode(bytes, size), messages);
    let mut again = Vec::new();
    if messages.iter().all(|message| encode(message, &mut again).is_ok()) {
        assert_eq!(decode(&again, usize::MAX), messages);
    }
}

/// The input has three parts: the size of the pieces, a secret that ends at a zero byte, and the output to mask. In the
/// output, each byte with value 1 is replaced by the secret.
pub(crate) fn mask(bytes: &[u8]) {
    let Some((size, bytes)) = bytes.split_first() else { return };
    let (secret, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len()));
    let Some(secret) = str::from_utf8(secret).ok().filter(|secret| !secret.is_empty()) else { return };
    let output = rest.splitn(16, |byte| *byte == 1).collect::<Vec<_>>().join(secret.as_bytes());
    let fresh = Masker::new([secret]);
    let masked = |size| {
        let mut masker = fresh.clone();
        let mut masked: Vec<u8> = output.chunks(size).flat_map(|piece| masker.push(piece)).collect();
        masked.extend(masker.finish());
        masked
    };
    let whole = masked(usize::MAX);
    assert_eq!(masked(usize::from(*size) + 1), whole);
    // Skip secrets that contain `*`, because the mask's own asterisks could form such a secret.
    assert!(secret.contains('*') || !whole.windows(secret.len()).any(|part| part == secret.as_bytes()));
}

/// The first byte selects whether there is an upstream proxy, and whether the connection was routed.
/// Only the host `a.test` is allowed, so the upstream proxy must get only requests that name `a.test`.
pub(crate) fn proxy(bytes: &[u8]) {
    let Some((choice, request)) = bytes.split_first() else { return };
    let has_proxy = choice % 2 == 1;
    let only = (choice & 2 != 0).then(|| Target { host: "a.test".to_owned(), port: 80, traffic: Traffic::Http });
    let servers = Arc::new(Mutex::new(Vec::new()));
    let connect = |target: Target| {
        assert_eq!(normal_host(&target.host).as_ref(), Some(&target.host));
        let servers = Arc::clone(&servers);
        async move {
            if target.host != "a.test" {
                return Err(std::io::ErrorKind::PermissionDenied.into());
            }
            let (stream, far) = duplex(1024);
            let via = (has_proxy && target.traffic == Traffic::Http).then_some(Via { authorization: None });
            servers.lock().unwrap().push(tokio::spawn(server(far, via.is_some())));
            Ok(Upstream { stream: Box::new(stream), via })
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let (step, worker) = duplex(1024);
        let (mut answers, mut requests) = tokio::io::split(step);
        let ask = async { drop((requests.write_all(request).await, requests.shutdown().await)) };
        let hear = async { drop(answers.read_to_end(&mut Vec::new()).await) };
        let all = async { drop(tokio::join!(serve(worker, only, connect, std::future::pending()), ask, hear)) };
        tokio::time::timeout(Duration::from_mins(1), all)
            .await
            .expect("the connection ends when the step has closed it");
        let servers = std::mem::take(&mut *servers.lock().unwrap());
        for server in servers {
            server.await.unwrap();
        }
    });
}

/// A reply must have its query's id and fit into a plain DNS datagram, and must not be answered in turn.
pub(crate) fn dns(bytes: &[u8]) {
    let look_up = |host: String| {
        assert_eq!(normal_host(&host).as_ref(), Some(&host));
        std::future::ready(Ok([192, 0, 2, 1].into()))
    };
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        if let Some(reply) = answer(&bytes[..bytes.len().min(QUERY_BYTES_MAX)], look_up).await {
            assert!(reply[..2] == bytes[..2] && reply.len() <= 512);
            assert_eq!(answer(&reply, look_up).await, None);
        }
    });
}

/// What is sent to a step's Engine must be one whole request again.
pub(crate) fn docker(mut bytes: &[u8]) {
    if let Ok(sent) = read_request(&mut bytes, |path| format!("/step{path}"), |_| vec!["/secret".to_owned()]) {
        let mut rest = &sent[..];
        // The added header may be one too many.
        assert!(read_request(&mut rest, str::to_owned, |_| Vec::new()).is_err() || rest.is_empty());
    }
}

/// Answers with the end of what it has read, so that the input decides the response too.
async fn server(mut stream: DuplexStream, is_proxy: bool) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let Ok(byte) = stream.read_u8().await else { return };
        head.push(byte);
    }
    if is_proxy {
        let head = String::from_utf8_lossy(&head).to_ascii_lowercase();
        let is_ours = |text: &str| {
            text.strip_prefix("a.test").is_some_and(|rest| rest.is_empty() || rest.starts_with([':', '/']))
        };
        let hosts: Vec<_> = head.split('\n').filter_map(|line| line.strip_prefix("host:")).collect();
        let address = head.split(' ').nth(1).unwrap();
        assert!(hosts.len() == 1 && is_ours(hosts[0].trim()), "{head}");
        assert!(is_ours(address.strip_prefix("http://").unwrap_or(address)), "{head}");
        assert!(head.starts_with("connect ") || head.ends_with("\nconnection: close\r\n\r\n"), "{head}");
    }
    let own = head.windows(9).skip(1).position(|it| it == b"\nHTTP/1.1").map(|at| &head[at + 2..]);
    drop(stream.write_all(own.unwrap_or(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")).await);
    drop(stream.shutdown().await);
    drop(stream.read_to_end(&mut Vec::new()).await);
}
