//! Proxies a request to a server in a sandbox. This works with any network setting, because the supervisor connects
//! from inside the container.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{COOKIE, HOST};
use axum::response::Response;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use longshore_http::auth::session_cookie;
use longshore_http::forwarder::FORWARDED;
use longshore_http::tunnel::join;
use longshore_protocol::process::spawn;
use longshore_sandboxes::Sandboxes;
use longshore_supervisor::calls::Call;

use crate::error::Refusal;
use crate::inside::{Address, TOKEN_HEADER, header, is_same};

const PORT_TOKEN_HEADER: &str = "e2b-traffic-access-token";

/// The code interpreter's server runs any code that it gets, so its port is never public.
const INTERPRETER_PORT: u16 = 49999;

pub(crate) async fn serve(
    sandboxes: &Arc<Sandboxes>,
    address: &Address,
    mut request: Request,
) -> Result<Response, Refusal> {
    let sandbox = sandboxes.find_target(None, &address.id).await?;
    let record = sandbox.record();
    let headers = request.headers_mut();
    let has = |name, secret: &str| header(headers, name).is_some_and(|given| is_same(given, secret));
    let is_public = record.ports.are_public && address.port != INTERPRETER_PORT;
    if !is_public && !has(PORT_TOKEN_HEADER, &record.port_token()) && !has(TOKEN_HEADER, &record.token) {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            format!("this sandbox's ports need its token in {PORT_TOKEN_HEADER}"),
        ));
    }
    // Remove credentials, because untrusted code in the sandbox can read every header.
    for name in [PORT_TOKEN_HEADER, TOKEN_HEADER, "x-api-key", FORWARDED.as_str()] {
        headers.remove(name);
    }
    if session_cookie(headers).is_some() {
        headers.remove(COOKIE);
    }
    let host =
        record.ports.host.as_ref().and_then(|host| host.replace("${PORT}", &address.port.to_string()).parse().ok());
    if let Some(host) = host {
        headers.insert(HOST, host);
    }

    if record.ports.hides_localhost {
        sandboxes.check_exposed(&sandbox, address.port).await?;
    }
    let socket = sandboxes.ask(&sandbox, &Call::Port(address.port)).await?.1.into_socket();
    let broken = |error| {
        Refusal::new(StatusCode::BAD_GATEWAY, format!("the server at port {} of the sandbox: {error}", address.port))
    };
    // Send header names in title case, because some simple servers treat them as case-sensitive.
    let handshake = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(socket));
    let (mut sender, connection) = handshake.await.map_err(broken)?;
    // Nothing awaits this task, because it ends by itself after the response or when the connection is upgraded.
    spawn(connection.with_upgrades());
    let near = hyper::upgrade::on(&mut request);
    let mut response = sender.send_request(request).await.map_err(broken)?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let far = hyper::upgrade::on(&mut response);
        join(near, async { far.await.ok().map(TokioIo::new) });
    }
    // Always respond with HTTP/1.1, so that the client's connection stays alive whichever version the sandbox's server
    // uses.
    *response.version_mut() = axum::http::Version::HTTP_11;
    Ok(response.map(Body::new))
}
