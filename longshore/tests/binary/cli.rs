//! Commands that need no Docker Engine.

use std::fs::Permissions;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{Sandbox, exit_code, finish, objects, stderr, stdout};

const BAD: &str = "\
name: bad
steps:
  - name: build
    image: busybox
    run: make
  - name: test
    form: build
    run: make test
";

const GOOD: &str = "\
name: good
steps:
  - name: build
    image: busybox
    run: make
  - name: test
    from: build
    matrix: {cc: [gcc, clang]}
    run: make test CC=${{ matrix.cc }}
  - name: package
    from: build
    needs: [test]
    run: make dist
";

#[test]
fn a_bad_pipeline_exits_with_2_and_names_the_line() {
    let sandbox = Sandbox::new();
    sandbox.file("bad.yaml", BAD);
    for args in [
        &["run", "bad.yaml"][..],
        &["plan", "bad.yaml"],
        &["submit", "bad.yaml", "--coordinator", "http://127.0.0.1:1"],
    ] {
        let output = finish(sandbox.longshore(args));
        let said = stderr(&output);
        assert_eq!(exit_code(&output), 2, "{args:?}: {said}");
        assert!(said.contains("form: build") && said.contains("bad.yaml:7"), "{said}");
        assert!(said.contains("did you mean `from`?"), "{said}");
        assert_eq!(stdout(&output), "");
    }
    sandbox.file("good.yaml", GOOD);
    let named = finish(sandbox.longshore(&["run", "good.yaml", "--name", "a/b"]));
    assert_eq!(exit_code(&named), 2, "{}", stderr(&named));
    assert!(stderr(&named).contains("--name: `a/b` is not a valid name"), "{}", stderr(&named));
    assert!(!sandbox.state().exists());
    let json = finish(sandbox.longshore(&["--output", "json", "plan", "bad.yaml"]));
    let error = &objects(&stdout(&json))[0];
    assert_eq!((&error["type"], &error["exit_code"]), (&"error".into(), &2.into()));
    assert!(error["message"].as_str().unwrap().contains("bad.yaml:7"), "{error}");
}

#[test]
fn a_missing_file_or_source_exits_with_2() {
    let sandbox = Sandbox::new();
    let missing = finish(sandbox.longshore(&["run", "none.yaml"]));
    assert_eq!(exit_code(&missing), 2);
    assert_eq!(stderr(&missing).lines().count(), 1, "{}", stderr(&missing));
    let directory = finish(sandbox.longshore(&["run", "."]));
    assert_eq!(
        (exit_code(&directory), stderr(&directory).as_str()),
        (2, "longshore: . is a directory; name a pipeline file in it\n")
    );
    sandbox.file(
        "p.yaml",
        "name: p\nsteps:\n  - name: a\n    image: i\n    run: x\n    sources: [{path: ./gone, target: /in}]\n",
    );
    let source = finish(sandbox.longshore(&["run", "p.yaml"]));
    assert_eq!(exit_code(&source), 2, "{}", stderr(&source));
    assert!(stderr(&source).contains("gone does not exist") && stderr(&source).contains("nothing was submitted"));
    assert!(!sandbox.state().exists());
}

#[test]
fn a_pipeline_file_may_be_utf_8_or_utf_16() {
    let sandbox = Sandbox::new();
    let text = GOOD.replace("name: test", "name: Тесты").replace("needs: [test]", "needs: [Тесты]");
    sandbox.file("utf-8.yaml", &text);
    let plan = |name: &str| finish(sandbox.longshore(&["plan", name, "--format", "json"]));
    let expected = stdout(&plan("utf-8.yaml"));
    assert!(expected.contains("Тесты[cc=gcc]"), "{expected}");
    let saved = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |to_bytes: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>();
    for bytes in [saved.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        std::fs::write(sandbox.path("saved.yaml"), bytes).unwrap();
        let output = plan("saved.yaml");
        assert_eq!(stdout(&output), expected, "{}", stderr(&output));
    }
    // The file does not say which legacy code page it uses.
    std::fs::write(sandbox.path("old.yaml"), b"name: p\nsteps:\n  - name: \xd2\xe5\xf1\xf2\n").unwrap();
    assert_eq!(
        stderr(&plan("old.yaml")),
        "longshore: old.yaml cannot be read: line 3 is not UTF-8 text (byte 0xD2); save it with the encoding UTF-8\n"
    );
    // The size is checked before the encoding.
    sandbox.file("large.yaml", &format!("#{}", "ж".repeat(1_500_000)));
    assert!(stderr(&plan("large.yaml")).contains("the file is too large"), "{}", stderr(&plan("large.yaml")));
}

#[test]
fn an_unreadable_source_file_is_named_with_the_line_that_ignores_it() {
    let sandbox = Sandbox::new();
    sandbox.file("src/main.c", "int main;");
    sandbox.file("src/data/[secret]", "");
    std::fs::create_dir(sandbox.path("src/locked")).unwrap();
    for name in ["src/data/[secret]", "src/locked"] {
        std::fs::set_permissions(sandbox.path(name), Permissions::from_mode(0o000)).unwrap();
    }
    sandbox.file("p.yaml", "{name: p, steps: [{name: a, image: i, run: x, sources: [{path: src, target: /in}]}]}");
    let run = || {
        let longshore = sandbox.longshore(&["run", "p.yaml"]);
        if !rustix::process::geteuid().is_root() {
            return finish(longshore);
        }
        // Without these capabilities root cannot read every file.
        let mut command = Command::new("setpriv");
        command.args(["--bounding-set", "-dac_override,-dac_read_search"]).arg(longshore.get_program());
        command.args(longshore.get_args()).current_dir(longshore.get_current_dir().unwrap());
        for (name, value) in longshore.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        finish(command)
    };
    let source = sandbox.path("src").canonicalize().unwrap().display().to_string();
    let mut rules = String::new();
    for (name, rule) in [("data/[secret]", r"/data/\[secret\]"), ("locked", "/locked")] {
        let refused = run();
        assert_eq!(exit_code(&refused), 2, "{}", stderr(&refused));
        assert_eq!(
            stderr(&refused),
            format!(
                "longshore: {source}/{name} cannot be read: Permission denied (os error 13); nothing was submitted; \
                 to leave it out, write `{rule}` into {source}/.longshoreignore\n"
            )
        );
        rules.extend([rule, "\n"]);
        sandbox.file("src/.longshoreignore", &rules);
    }
    // Following the hint fixes the error. The next error is that Docker is missing.
    assert!(stderr(&run()).contains("no Docker Engine answers"), "{}", stderr(&run()));
}

#[test]
fn without_docker_one_line_says_what_to_do() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", GOOD);
    let output = finish(sandbox.longshore(&["run", "p.yaml"]));
    assert_eq!(exit_code(&output), 3);
    let said = stderr(&output);
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(said.contains("no Docker Engine answers at unix:///nonexistent/docker.sock"), "{said}");
    assert!(said.contains("start Docker"), "{said}");
    assert_eq!(stdout(&output), "");
    assert!(!sandbox.state().exists(), "nothing is created before Docker is found");
}

#[test]
fn a_plan_is_printed_in_three_forms() {
    let sandbox = Sandbox::new();
    sandbox.file("good.yaml", GOOD);
    let plan = |format: &str| stdout(&finish(sandbox.longshore(&["plan", "good.yaml", "--format", format])));
    golden("plan.txt", &plan("text"));
    golden("plan.dot", &plan("dot"));
    let json: serde_json::Value = serde_json::from_str(&plan("json")).unwrap();
    let names: Vec<_> = json["steps"].as_array().unwrap().iter().map(|step| step["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["build", "test[cc=gcc]", "test[cc=clang]", "package"]);
    let line = objects(&stdout(&finish(sandbox.longshore(&["--output", "json", "plan", "good.yaml"]))));
    assert_eq!(line[0]["steps"], json["steps"]);
}

#[test]
fn the_schema_describes_pipeline_files() {
    let sandbox = Sandbox::new();
    let schema: serde_json::Value = serde_json::from_str(&stdout(&finish(sandbox.longshore(&["schema"])))).unwrap();
    assert!(schema["properties"]["steps"].is_object(), "{schema}");
}

#[test]
fn errors_come_with_a_hint() {
    let sandbox = Sandbox::new();
    let cases: [(&[&str], i32, &str); 7] = [
        (&["show"], 2, "no run yet"),
        (&["logs", "0123"], 2, "`longshore ls` lists them"),
        (&["show", "018f2a3b-4c5d-7000-8000-000000000001"], 2, "`longshore ls` lists them"),
        (&["workers"], 2, "--coordinator"),
        (&["workers", "--coordinator", "http://127.0.0.1:1"], 3, "start one with `longshore coordinator`"),
        (&["workers", "--coordinator", "ftp://localhost"], 2, "http:// or https://"),
        (&["watch", "last"], 2, "LONGSHORE_COORDINATOR"),
    ];
    for (args, expected, words) in cases {
        let output = finish(sandbox.longshore(args));
        assert_eq!(exit_code(&output), expected, "{args:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(words), "{args:?}: {}", stderr(&output));
        assert_eq!(stderr(&output).lines().count(), 1, "{args:?}: {}", stderr(&output));
    }
    assert_eq!(stdout(&finish(sandbox.longshore(&["ls"]))), "no runs yet; start one with `longshore run FILE`\n");
    assert_eq!(exit_code(&finish(sandbox.longshore(&["runn"]))), 2);
}

#[test]
fn doctor_names_each_problem_with_a_hint() {
    let sandbox = Sandbox::new();
    let args = ["--output", "json", "doctor", "--amqp", "amqp://127.0.0.1:1", "--coordinator", "http://127.0.0.1:1"];
    let output = finish(sandbox.longshore(&args));
    assert_eq!(exit_code(&output), 3);
    let checks = objects(&stdout(&output));
    let check = |name: &str| checks.iter().find(|check| check["name"] == name).unwrap_or_else(|| panic!("no {name}"));
    for name in ["Docker", "RabbitMQ", "coordinator"] {
        assert_eq!(check(name)["state"], "problem", "{name}");
        assert!(check(name)["mend"].is_string(), "{name}");
    }
    assert_eq!(check("state directory")["state"], "ok");
    assert!(check("disk")["found"].as_str().unwrap().contains("free"));
    let text = stdout(&finish(sandbox.longshore(&["doctor"])));
    assert!(text.contains("✗ Docker") && text.contains("→ start Docker") && text.contains("- RabbitMQ"), "{text}");
}

#[test]
fn a_coordinator_without_a_token_listens_only_on_loopback() {
    let sandbox = Sandbox::new();
    let args = ["coordinator", "--listen", "0.0.0.0:0", "--amqp", "amqp://127.0.0.1:1"];
    let output = finish(sandbox.longshore(&args));
    assert_eq!(exit_code(&output), 2);
    assert!(stderr(&output).contains("without a token"), "{}", stderr(&output));
}

#[test]
fn a_coordinator_that_others_cannot_reach_is_refused() {
    let sandbox = Sandbox::new();
    let args = ["coordinator", "--listen", "0.0.0.0:0", "--token", "t", "--database", "postgres://u@127.0.0.1:1/d"];
    let mut command = sandbox.longshore(&args);
    command.env("LONGSHORE_ADVERTISE", "");
    let output = finish(command);
    assert_eq!(exit_code(&output), 2, "{}", stderr(&output));
    assert!(stderr(&output).contains("--advertise http://HOST:PORT"), "{}", stderr(&output));
    assert!(!sandbox.state().exists(), "nothing is created before");
}

#[test]
fn replay_needs_a_journal_that_is_not_in_postgres() {
    let sandbox = Sandbox::new();
    let none = finish(sandbox.longshore(&["replay"]));
    assert_eq!(exit_code(&none), 2, "{}", stderr(&none));
    assert!(stderr(&none).contains("there is no journal in"), "{}", stderr(&none));
    // A coordinator with Postgres writes this file.
    sandbox.file("state/coordinator/blobs/shared-by", "somebody");
    let away = finish(sandbox.longshore(&["replay"]));
    assert_eq!(exit_code(&away), 2, "{}", stderr(&away));
    assert!(stderr(&away).contains("state/coordinator is in Postgres"), "{}", stderr(&away));
}

#[test]
fn a_coordinator_waits_for_its_broker() {
    let sandbox = Sandbox::new();
    let args = ["coordinator", "--listen", "127.0.0.1:0", "--amqp", "amqp://u:s3cret@127.0.0.1:1"];
    let mut child = sandbox.longshore(&args).stderr(Stdio::piped()).spawn().unwrap();
    let mut errors = BufReader::new(child.stderr.take().unwrap()).lines();
    let mut said = String::new();
    let mut until = |text: &str| {
        loop {
            let line = errors.next().unwrap_or_else(|| panic!("{text:?} never came:\n{said}")).unwrap();
            said.push_str(&line);
            said.push('\n');
            if line.contains(text) {
                return line;
            }
        }
    };
    let address = until("listens on http://").split_once("listens on ").unwrap().1.to_owned();
    until("waiting for RabbitMQ at amqp://127.0.0.1:1,");
    // The coordinator's API responds while it is waiting, so that health checks do not restart it.
    let doctor = finish(sandbox.longshore(&["--output", "json", "doctor", "--coordinator", &address]));
    let checks = objects(&stdout(&doctor));
    let found = checks.iter().find(|check| check["name"] == "coordinator").unwrap()["found"].as_str().unwrap();
    assert!(found.contains("not ready") && found.contains("no connection to its broker"), "{found}");
    let pid = Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    until("stopping");
    assert_eq!(child.wait().unwrap().code(), Some(0));
    assert!(!said.contains("s3cret") && !said.contains("lapin") && !said.contains(": ready"), "{said}");
}

#[test]
fn health_tells_alive_from_ready_and_from_gone() {
    let sandbox = Sandbox::new();
    let args = ["coordinator", "--listen", "127.0.0.1:0", "--amqp", "amqp://127.0.0.1:1"];
    let mut child = sandbox.longshore(&args).stderr(Stdio::piped()).spawn().unwrap();
    let mut errors = BufReader::new(child.stderr.take().unwrap()).lines();
    let address = errors.find_map(|line| Some(line.unwrap().split_once("listens on http://")?.1.to_owned())).unwrap();
    let health = |args: &[&str]| {
        let mut command = sandbox.longshore(args);
        command.env("LONGSHORE_HEALTH", &address).env("http_proxy", "http://127.0.0.1:1");
        finish(command)
    };
    let alive = health(&["health", "--live"]);
    let json = health(&["--output", "json", "health", "--live"]);
    let without_broker = health(&["health"]);
    child.kill().unwrap();
    child.wait().unwrap();
    let gone = health(&["health", "--live", "127.0.0.1:1"]);

    assert_eq!((exit_code(&alive), stdout(&alive).as_str()), (0, "alive\n"), "{}", stderr(&alive));
    assert_eq!(objects(&stdout(&json)), [serde_json::json!({"type": "health", "address": address, "state": "alive"})]);
    let said = stderr(&without_broker);
    assert_eq!(exit_code(&without_broker), 3);
    assert!(said.contains("is not ready") && said.contains(r#""broker":false"#), "{said}");
    assert_eq!(exit_code(&gone), 3);
    assert!(stderr(&gone).contains("127.0.0.1:1 does not answer: Connection refused"), "{}", stderr(&gone));
}

#[test]
fn no_help_text_and_no_error_shows_a_secret() {
    let sandbox = Sandbox::new();
    for args in [&["worker", "--help"][..], &["coordinator", "--help"], &["doctor", "--help"], &["ls"], &["doctor"]] {
        let mut command = sandbox.longshore(args);
        command.env("LONGSHORE_TOKEN", "s3cret").env("LONGSHORE_AMQP", "amqp://u:s3cret@127.0.0.1:1");
        command.env("LONGSHORE_COORDINATOR", "http://u:s3cret@127.0.0.1:1");
        let output = finish(command);
        let said = stdout(&output) + &stderr(&output);
        assert!(!said.contains("s3cret") && !said.is_empty(), "{args:?}: {said}");
    }
}

#[test]
fn version_prints_the_release_and_the_commit_that_git_names() {
    let sandbox = Sandbox::new();
    let output = finish(sandbox.longshore(&["--version"]));
    let root = longshore_test_kit::services::root();
    let mut git = Command::new("git");
    git.arg("--git-dir").arg(root.join(".git")).args(["rev-parse", "HEAD"]);
    let commit = if root.join(".git").exists() { format!("+{}", &stdout(&finish(git))[..7]) } else { String::new() };
    assert_eq!(stdout(&output), format!("longshore {}{commit}\n", env!("CARGO_PKG_VERSION")));
}

/// Compares with a file, or writes it with `UPDATE_GOLDEN=1`.
fn golden(name: &str, found: &str) {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, found).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap();
    assert_eq!(found, expected, "{} differs: set UPDATE_GOLDEN=1 and read it again", path.display());
}
