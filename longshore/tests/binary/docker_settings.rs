//! Which Engines `longshore` supports, and which of Docker's own settings it uses.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::path::Path;

use crate::harness::{BUSYBOX, Sandbox, exit_code, finish, objects, stderr, stdout};

/// Podman's response to `GET /version`, reduced to the fields that are read.
const PODMAN: &str =
    r#"{"Version": "4.3.1", "ApiVersion": "1.41", "Components": [{"Name": "Podman Engine", "Version": "4.3.1"}]}"#;

/// Sends this response to every request until the test ends.
fn serve(socket: &Path, body: &'static str) {
    let listener = UnixListener::bind(socket).unwrap();
    std::thread::spawn(move || {
        for connection in listener.incoming() {
            let mut connection = connection.unwrap();
            let request = BufReader::new(connection.try_clone().unwrap());
            request.lines().map(Result::unwrap).take_while(|line| !line.is_empty()).for_each(drop);
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
            connection.write_all(format!("{head}{body}").as_bytes()).unwrap();
        }
    });
}

#[test]
fn an_old_podman_is_refused_by_name() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &format!("name: p\nsteps: [{{name: a, image: {BUSYBOX}, run: 'true'}}]\n"));
    serve(&sandbox.path("podman.sock"), PODMAN);
    let address = format!("unix://{}", sandbox.path("podman.sock").display());
    let podman = |args: &[&str]| {
        finish({
            let mut command = sandbox.longshore(args);
            command.env("DOCKER_HOST", &address);
            command
        })
    };
    for args in [&["run", "p.yaml"][..], &["worker"]] {
        let output = podman(args);
        let said = stderr(&output);
        assert_eq!((exit_code(&output), said.lines().count()), (3, 1), "{said}");
        assert!(said.contains("Podman 4.3.1") && said.contains("at least Podman 5"), "{said}");
        assert!(said.contains("name a Docker Engine with --docker"), "{said}");
    }
    assert!(!sandbox.state().exists(), "nothing is created before Docker is found");
    let output = podman(&["--output", "json", "doctor"]);
    assert_eq!(exit_code(&output), 3);
    let docker = objects(&stdout(&output)).into_iter().find(|check| check["name"] == "Docker").unwrap();
    assert_eq!(docker["state"], "problem");
    assert!(docker["found"].as_str().unwrap().contains("at least Podman 5"), "{docker}");
}

/// `docker run` also passes Docker's proxy settings to containers. A proxy's address may hold a password, and a
/// snapshot would keep it for ever.
#[test]
fn steps_get_dockers_proxies_and_snapshots_do_not() {
    let sandbox = Sandbox::new();
    sandbox.file(
        "docker/config.json",
        r#"{"proxies": {"default": {"httpProxy": "http://me:hunter2@proxy:3128", "noProxy": "localhost"}}}"#,
    );
    let text = format!(
        "name: p\nsteps:\n  - name: a\n    image: {BUSYBOX}\n    env: {{no_proxy: its own}}\n    snapshot: always\n    \
         run: env | grep -i proxy | sort\n"
    );
    sandbox.file("p.yaml", &text);
    let output = finish(sandbox.with_docker(&["run", "p.yaml"]));
    let printed = stdout(&output);
    assert_eq!(exit_code(&output), 0, "{printed}{}", stderr(&output));
    let given: Vec<_> = printed.lines().filter_map(|line| line.strip_prefix("a | ")).collect();
    let proxy = "http://me:hunter2@proxy:3128";
    let expected =
        [&format!("HTTP_PROXY={proxy}"), "NO_PROXY=localhost", &format!("http_proxy={proxy}"), "no_proxy=its own"];
    assert_eq!(given, expected);

    let kept = sandbox.snapshots();
    assert_eq!(kept.len(), 1, "{kept:?}");
    let image = Sandbox::ask_engine(&format!("/images/{}/json", kept[0]));
    assert!(image.contains("\"Env\":") && !image.to_ascii_lowercase().contains("proxy"), "{image}");
    crate::harness::on_engine(async |engine| {
        use longshore_engine::prelude::*;
        engine.remove_snapshot(&longshore_protocol::SnapshotId(kept[0].clone())).await.unwrap();
    });
}

#[test]
fn doctor_says_when_children_share_containers() {
    let sandbox = Sandbox::new();
    let said = stdout(&finish(sandbox.with_docker(&["doctor"])));
    assert!(said.contains("fan-out") && said.contains("kept as the worker's own layers"), "{said}");
    assert!(said.contains("need no proxy settings"), "{said}");
    assert!(said.contains("children and rows share containers"), "{said}");
}
