//! Uploads and downloads, with a token or a signed URL.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use longshore_memory_fleet::{Answer, Method, RequestBuilder, Sandbox};
use longshore_protocol::process::wall_ms;
use longshore_supervisor::calls::{Call, FileAction, Reply};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::support::{column, entry, gzip, last_call, place, reply, start_with_sandbox};

/// Uploads a form with these file names and contents.
fn form(sandbox: &Sandbox, path: &str, files: &[(&str, &str)]) -> RequestBuilder {
    let part = |(name, content): &(&str, &str)| {
        format!("--BOUND\r\nContent-Disposition: form-data; name=\"file\"; filename=\"{name}\"\r\n\r\n{content}\r\n")
    };
    let body = files.iter().map(part).collect::<String>() + "--BOUND--\r\n";
    sandbox.request(Method::POST, path).header("content-type", "multipart/form-data; boundary=BOUND").body(body)
}

/// The URL that an SDK would sign for the file `/f`.
fn signed(token: &str, operation: &str, user: &str, expiration: Option<u64>) -> String {
    let until = expiration.map_or_default(|until| format!(":{until}"));
    let signature = STANDARD_NO_PAD.encode(Sha256::digest(format!("/f:{operation}:{user}:{token}{until}")));
    let expiration = expiration.map_or_default(|until| format!("&signature_expiration={until}"));
    format!("/files?path=/f&username={user}&signature=v1_{}{expiration}", signature.replace('+', "%2B"))
}

#[tokio::test]
async fn a_body_is_one_file_and_may_be_compressed() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let written = sandbox.write("/d/f", "plain").await.ok().json();
    assert_eq!(written, json!([{ "path": "/d/f", "name": "f", "type": "file" }]));
    let read = sandbox.read("/d/f").await;
    assert_eq!((read.text().as_str(), read.header("content-type")), ("plain", Some("application/octet-stream")));

    let packed = gzip(b"unpacked");
    let upload = async |encoding: &str| {
        let request = sandbox.request(Method::POST, "/files?path=/f").header("content-encoding", encoding);
        Answer::of(request.body(packed.clone())).await
    };
    for (encoding, content) in [("gzip", &b"unpacked"[..]), ("identity", &packed)] {
        upload(encoding).await.ok();
        assert_eq!(sandbox.read("/f").await.body, content);
    }
    upload("br").await.assert_error(400, "the encoding `br`");
    let not_gzip =
        sandbox.request(Method::POST, "/files?path=/f").header("content-encoding", "gzip").body("plain text, not gzip");
    Answer::of(not_gzip).await.assert_error(400, "the upload cannot be read");
    for method in [Method::GET, Method::POST] {
        Answer::of(sandbox.request(method, "/files")).await.assert_error(400, "names no path");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_form_names_its_files_unless_the_query_has_a_path() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let written = Answer::of(form(&sandbox, "/files", &[("/a", "one"), ("/b", "two")])).await.ok().json();
    assert_eq!(column(&written, "path"), ["/a", "/b"]);
    Answer::of(form(&sandbox, "/files?path=/c", &[("/a", "three")])).await.ok();
    assert_eq!(sandbox.run("cat /a /b /c").await, "onetwothree");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_file_in_a_form_may_be_larger_than_the_16_mib_that_its_headers_may_have() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let large = "x".repeat(18 << 20);
    Answer::of(form(&sandbox, "/files", &[("/large", &large)])).await.ok();

    // Compressed, the request is sent completely before the server refuses it.
    let endless = form(&sandbox, "/files", &[]).body(gzip(format!("--BOUND\r\nName: {}", large.repeat(2)).as_bytes()));
    Answer::of(endless.header("content-encoding", "gzip")).await.assert_error(400, "the headers of a part do not end");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn metadata_travels_in_headers_and_the_user_in_the_query_or_else_in_a_header() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let attributes = [("user.e2b.k".to_owned(), "v".to_owned())].into();
    let write = FileAction::Write { prefix: "user.e2b.".to_owned(), attributes };
    for (username, user) in [("query", "query"), ("", "header")] {
        reply(&fleet, [Reply::Done, Reply::Entry(entry())]);
        let request = sandbox.request(Method::POST, &format!("/files?path=f&username={username}"));
        let written = Answer::of(request.header("x-metadata-k", "v").basic_auth("header", Some(""))).await.ok().json();
        assert_eq!(written[0]["metadata"], json!({ "k": "v" }));
        assert_eq!(last_call(&fleet), Call::File(place(Some(user), "f"), write.clone()));
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_signature_covers_one_sandbox_path_operation_user_and_time() {
    let (fleet, neighbour) = start_with_sandbox().await;
    let sandbox = fleet.e2b().create(&json!({})).await;
    let token = &sandbox.token;
    let get = async |path: String| Answer::of(fleet.anonymous(Method::GET, &path).basic_auth("root", Some(""))).await;
    Answer::of(fleet.anonymous(Method::POST, &signed(token, "write", "app", None)).body("signed")).await.ok();
    assert_eq!(sandbox.read("/f").await.text(), "signed");

    let now = wall_ms() / 1000;
    assert_eq!(get(signed(token, "read", "", Some(now + 600))).await.text(), "signed");
    assert_eq!(last_call(&fleet), Call::File(place(None, "/f"), FileAction::Read), "the header's user is not signed");
    get(signed(token, "read", "", Some(now - 1))).await.assert_error(401, "signature is already expired");
    let valid = signed(token, "read", "app", Some(now + 600));
    for changed in [
        signed(token, "write", "", None),
        valid.replace("path=/f", "path=/g"),
        valid.replace("username=app", "username=root"),
        format!("{valid}0"),
    ] {
        get(changed).await.assert_error(401, "invalid signature");
    }
    Answer::of(sandbox.addressed(Method::GET, &valid)).await.ok();
    Answer::of(neighbour.addressed(Method::GET, &valid)).await.assert_error(401, "invalid signature");
    get("/files?path=/f".to_owned()).await.assert_error(401, "neither a token nor a signature");
    fleet.check_and_stop().await;
}
