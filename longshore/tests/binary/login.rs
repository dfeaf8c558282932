//! `longshore login` and `logout`.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;

use longshore_protocol::RunId;
use longshore_test_kit::services;

use crate::harness::{BUSYBOX, Daemon, Sandbox, ends_with, finish, run_id, short, stdout};

const TOKEN: &str = "the-saved-token";

/// Starts a coordinator, and returns it with its address.
fn coordinator(sandbox: &Sandbox) -> (Daemon, String) {
    let mut command = sandbox.longshore(&["coordinator", "--listen", "127.0.0.1:0", "--state", "fleet"]);
    command.env("LONGSHORE_AMQP", services::env("LONGSHORE_TEST_AMQP")).env("LONGSHORE_TOKEN", TOKEN);
    command.env("LONGSHORE_PREFIX", format!("cli-{}", RunId::new()));
    let daemon = Daemon::start(command);
    let address = daemon.ready.split_whitespace().last().unwrap().to_owned();
    (daemon, address)
}

/// The head of the request that a command sends to another server.
fn request_to_a_stranger(sandbox: &Sandbox) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        let head: String =
            BufReader::new(&client).lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
        client.write_all(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").unwrap();
        head
    });
    ends_with(2, sandbox.longshore(&["workers", "--coordinator", &address]));
    server.join().unwrap()
}

#[test]
fn a_login_is_checked_kept_private_and_sent_only_to_its_own_address() {
    let sandbox = Sandbox::new();
    let (_coordinator, address) = coordinator(&sandbox);
    let run = |code, args: &[&str]| ends_with(code, sandbox.longshore(args));
    assert!(run(2, &["login"]).contains("not logged in"));
    for wrong in [&["login", &address, "--token", "wrong"][..], &["login", &address], &["login", "ci:7420"]] {
        run(2, wrong);
    }
    let file = sandbox.state().join("login.json");
    assert!(!file.exists());

    let mut login = sandbox.longshore(&["login", &format!("{address}/")]);
    login.stdin(File::open(sandbox.file("token", &format!("\u{feff}{TOKEN}\r\n"))).unwrap());
    assert!(!ends_with(0, login).contains(TOKEN));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(run(0, &["login"]), format!("logged in to {address}\n"));
    run(0, &["token", "list"]);
    run(0, &["token", "list", "--coordinator", &address]);
    run(2, &["token", "list", "--token", "wrong"]);
    let mut with_another_fleets_token = sandbox.longshore(&["token", "list"]);
    with_another_fleets_token.env("LONGSHORE_TOKEN", "wrong");
    ends_with(0, with_another_fleets_token);
    let request = request_to_a_stranger(&sandbox);
    assert!(request.starts_with("GET /v1/workers") && !request.contains(TOKEN), "{request}");

    fs::write(&file, format!("{{\"coordinator\": [\"{TOKEN}\"]}}")).unwrap();
    let damaged = run(2, &["ls"]);
    assert!(damaged.contains("longshore logout") && !damaged.contains(TOKEN), "{damaged}");
    run(0, &["logout"]);
    assert!(run(2, &["token", "list"]).contains("no coordinator is named"));
}

#[test]
fn local_runs_stay_within_reach() {
    let sandbox = Sandbox::new();
    let (coordinator, address) = coordinator(&sandbox);
    ends_with(0, sandbox.longshore(&["login", &address, "--token", TOKEN]));
    sandbox.file("p.yaml", &format!("{{name: here, steps: [{{name: a, image: '{BUSYBOX}', run: echo hello}}]}}"));
    let run = run_id(&stdout(&finish(sandbox.with_docker(&["run", "p.yaml"]))));
    assert!(!ends_with(0, sandbox.longshore(&["ls"])).contains("here"));
    drop(coordinator);
    for args in [&["logs", &run][..], &["logs", short(&run)], &["logs", "last", "--coordinator", "local"]] {
        assert!(ends_with(0, sandbox.longshore(args)).contains("hello"));
    }
}
