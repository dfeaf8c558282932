//! Reads a request to a step's own Docker Engine, and translates the sources of its bind mounts.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read as _};

use serde_json::Value;

/// What the Engine's container prints once the step's socket exists.
pub const READY_LINE: &str = "dockerd starts when it is first used";

/// Where the Engine keeps its images. A step's cache at this path keeps them between runs.
pub const DATA_DIR: &str = "/var/lib/docker";

/// The limit for a request's head, and for a body that is translated.
const BYTES_MAX: u64 = 16 << 20;

const HEADERS_MAX: usize = 128;

/// Reads the beginning of a connection, and returns what to send in its place. The rest can be forwarded unread,
/// because the Engine is told to serve only this request.
///
/// Both functions get the absolute source of a bind mount. `linked_from` returns the files that links below the source
/// lead to, and that a container must therefore have too.
pub fn read_request(
    client: &mut impl BufRead,
    translate: impl Fn(&str) -> String,
    linked_from: impl Fn(&str) -> Vec<String>,
) -> io::Result<Vec<u8>> {
    let mut client = client.take(BYTES_MAX);
    let head = read_section(&mut client)?;
    // gRPC, in which a build's client sends its files itself.
    if head.starts_with(b"PRI * HTTP/2") {
        return Ok(head);
    }
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    if request.parse(&head).map_err(io::Error::other)?.is_partial() {
        return Err(incomplete());
    }
    let path = request.path.unwrap_or_default().split('?').next().unwrap_or_default();
    let is_translated = ["/containers/create", "/volumes/create"].iter().any(|it| path.ends_with(it));
    let mut sent = read_line(&mut &head[..])?;
    let mut body = Vec::new();
    for httparse::Header { name, value } in request.headers.iter() {
        match name.to_ascii_lowercase().as_str() {
            "content-length" if is_translated => {
                let length = String::from_utf8_lossy(value).parse().map_err(io::Error::other)?;
                read_exactly(&mut client, length, &mut body)?;
            }
            "transfer-encoding" if is_translated => read_chunks(&mut client, &mut body)?,
            "connection" if value.eq_ignore_ascii_case(b"keep-alive") => {}
            _ => sent.extend([name.as_bytes(), b": ", value, b"\r\n"].concat()),
        }
    }
    if let Ok(mut json) = serde_json::from_slice(&body) {
        add_linked_files(&mut json, &linked_from);
        translate_mounts(&mut json, &translate);
        body = serde_json::to_vec(&json)?;
    }
    if is_translated {
        sent.extend(format!("Content-Length: {}\r\n", body.len()).bytes());
    }
    Ok([&sent[..], b"Connection: close\r\n\r\n", &body].concat())
}

fn add_linked_files(request: &mut Value, linked_from: &impl Fn(&str) -> Vec<String>) {
    let Some(Value::Object(host)) = request.get_mut("HostConfig") else { return };
    let list = |key| host.get(key).and_then(Value::as_array).into_iter().flatten();
    let of_binds = list("Binds").filter_map(|bind| bind.as_str()?.split(':').next());
    let sources = of_binds.chain(list("Mounts").filter_map(|mount| mount["Source"].as_str()));
    let files: BTreeSet<_> = sources.filter(|source| source.starts_with('/')).flat_map(linked_from).collect();
    if !files.is_empty() {
        let binds = list("Binds").cloned().chain(files.iter().map(|file| format!("{file}:{file}:ro").into())).collect();
        host.insert("Binds".to_owned(), binds);
    }
}

fn translate_mounts(request: &mut Value, translate: &impl Fn(&str) -> String) {
    let change = |path: Option<&mut Value>| {
        if let Some(Value::String(path)) = path
            && path.starts_with('/')
        {
            *path = translate(path);
        }
    };
    let change_volume = |options: Option<&mut Value>| {
        let is_bind = |options: &&mut Value| options["o"].as_str().is_some_and(|it| it.contains("bind"));
        change(options.filter(is_bind).and_then(|options| options.get_mut("device")));
    };
    for bind in items(request, "/HostConfig/Binds") {
        if let Some((source, rest)) = bind.as_str().filter(|it| it.starts_with('/')).and_then(|it| it.split_once(':')) {
            *bind = format!("{}:{rest}", translate(source)).into();
        }
    }
    for mount in items(request, "/HostConfig/Mounts") {
        change(mount.get_mut("Source"));
        change_volume(mount.pointer_mut("/VolumeOptions/DriverConfig/Options"));
    }
    change_volume(request.get_mut("DriverOpts"));
}

fn items<'a>(request: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    request.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

fn read_chunks(client: &mut impl BufRead, body: &mut Vec<u8>) -> io::Result<()> {
    loop {
        match httparse::parse_chunk_size(&read_line(client)?) {
            Ok(httparse::Status::Complete((_, 0))) => return read_section(client).map(drop),
            Ok(httparse::Status::Complete((_, length))) => read_exactly(client, length, body)?,
            _ => return Err(io::Error::other("the request has an invalid chunk")),
        }
        read_line(client)?;
    }
}

fn read_exactly(client: &mut impl BufRead, length: u64, body: &mut Vec<u8>) -> io::Result<()> {
    if client.take(length).read_to_end(body)? as u64 == length { Ok(()) } else { Err(incomplete()) }
}

/// Reads up to and including an empty line.
fn read_section(client: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut section = Vec::new();
    loop {
        let line = read_line(client)?;
        section.extend(&line);
        if line.trim_ascii().is_empty() {
            return Ok(section);
        }
    }
}

fn read_line(client: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    client.read_until(b'\n', &mut line)?;
    if line.ends_with(b"\n") { Ok(line) } else { Err(incomplete()) }
}

fn incomplete() -> io::Error {
    io::Error::other(format!("the request is incomplete, or has more than {BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunked_request_gets_other_sources_and_a_length() {
        let rest = r#""HostConfig":{"Binds":["/a:/a:ro","volume:/b"]}}"#;
        let line = "POST /v1.44/containers/create?name=n HTTP/1.1\r\n";
        let request =
            format!("{line}transfer-encoding: chunked\r\n\r\n1\r\n{{\r\n{:x}\r\n{rest}\r\n0\r\n\r\n", rest.len());
        let linked_from = |path: &str| vec![format!("/of{path}")];
        let sent = read_request(&mut request.as_bytes(), |path| format!("/step{path}"), linked_from).unwrap();
        let body = r#"{"HostConfig":{"Binds":["/step/a:/a:ro","volume:/b","/step/of/a:/of/a:ro"]}}"#;
        let expected = format!("{line}Content-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len());
        assert_eq!(String::from_utf8(sent).unwrap(), expected);
    }
}
