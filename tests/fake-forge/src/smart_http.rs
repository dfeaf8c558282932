//! Serves fetches with `git http-backend`, which is a CGI program.

use crate::git::{git, output_of};
use crate::message::{Reply, Request};
use crate::server::Host;

/// Returns `None` unless the request is for an existing repository's clone URL.
pub(crate) fn reply(host: &Host, request: &Request) -> Option<Reply> {
    let (name, rest) = request.path.strip_prefix('/')?.split_once(".git/")?;
    let hosted = host.find(|it| it.name() == name)?;
    if hosted.state().about["private"] == true && request.header("authorization").is_none() {
        return Some(Reply::status(401));
    }
    let header = |name| request.header(name).unwrap_or_default();
    let mut command = git();
    command.arg("http-backend").env("GIT_PROJECT_ROOT", &hosted.git.dir).envs([
        ("GIT_HTTP_EXPORT_ALL", "1"),
        ("PATH_INFO", &format!("/{rest}")),
        ("REQUEST_METHOD", &request.method),
        ("QUERY_STRING", &request.query),
        ("CONTENT_TYPE", header("content-type")),
        ("HTTP_CONTENT_ENCODING", header("content-encoding")),
        ("GIT_PROTOCOL", header("git-protocol")),
    ]);
    let output = output_of(&mut command, &request.body).stdout;
    let end = output.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
    let mut reply = Reply::bytes(&output[end + 4..]);
    for (name, value) in str::from_utf8(&output[..end]).ok()?.lines().filter_map(|line| line.split_once(": ")) {
        reply =
            if name == "Status" { reply.with_status(value[..3].parse().ok()?) } else { reply.with_header(name, value) };
    }
    Some(reply)
}
