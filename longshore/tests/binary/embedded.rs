//! `longshore run` with a real Docker Engine.

use std::fmt::Write as _;
use std::io::{BufRead as _, Write as _};
use std::process::Stdio;
use std::time::{Duration, Instant};

use longshore_engine::prelude::*;
use longshore_protocol::{RunId, SnapshotId};
use longshore_test_kit::services;
use rustix::process::Signal;

use crate::harness::engine_proxy::EngineProxy;
use crate::harness::{BUSYBOX, Process, Sandbox, exit_code, finish, objects, on_engine, run_id, short, stderr, stdout};

/// A pipeline of steps with busybox: each has a name, other keys, and a script.
fn pipeline(steps: &[(&str, &str, &str)]) -> String {
    let mut text = "name: t\nsteps:\n".to_owned();
    for (name, keys, script) in steps {
        let script = script.replace('\n', "\n      ");
        let base = if keys.contains("from:") { String::new() } else { format!("    image: {BUSYBOX}\n") };
        let _ = write!(text, "  - name: {name}\n{base}    {keys}\n    run: |\n      {script}\n");
    }
    text
}

/// Prints `up`, then runs for longer than any test.
const LONG: &str = "trap 'exit 0' TERM\necho up\nwhile :; do sleep 1 & wait $!; done";

/// Like [`LONG`], but ignores SIGTERM.
const DEAF: &str = "trap '' TERM\necho up\nwhile :; do sleep 1; done";

#[test]
fn a_run_passes_and_can_be_read_afterwards() {
    let sandbox = Sandbox::new();
    sandbox.file("src/words", "from the source\n");
    let text = pipeline(&[
        ("greet", "sources: [{path: ./src, target: /in}]", "cat /in/words > /out\necho hello"),
        ("read", "from: greet", "cat /out\nprintf 'no newline'"),
    ]);
    sandbox.file("p.yaml", &text);
    let output = finish(sandbox.with_docker(&["run", "p.yaml"]));
    let printed = stdout(&output);
    assert_eq!(exit_code(&output), 0, "{printed}{}", stderr(&output));
    let run = run_id(printed.lines().next().unwrap());
    // A step settles after its last line and before its child's first one.
    assert!(printed.contains("greet | hello\n✓ greet  "), "{printed}");
    assert!(printed.contains("read | from the source\nread | no newline\n✓ read  "), "{printed}");
    let last = printed.lines().last().unwrap();
    assert!(last.starts_with(&format!("{run} passed in ")), "{last}");
    assert!(sandbox.containers().is_empty() && sandbox.snapshots().is_empty() && sandbox.locks().is_empty());

    // `longshore ls` needs neither a Docker Engine nor a server.
    let listed = stdout(&finish(sandbox.longshore(&["ls"])));
    assert!(listed.lines().nth(1).unwrap().starts_with(&run) && listed.contains("passed"), "{listed}");
    let shown = stdout(&finish(sandbox.longshore(&["show", &run[..13]])));
    assert!(shown.contains("passed in") && shown.contains("✓ passed"), "{shown}");
    let logs = stdout(&finish(sandbox.longshore(&["logs"])));
    assert_eq!(logs, "greet | hello\nread | from the source\nread | no newline\n");
    // The log of one step is exactly the bytes that it wrote.
    let one = finish(sandbox.longshore(&["logs", "last", "read"]));
    assert_eq!(stdout(&one), "from the source\nno newline");
    let tail = stdout(&finish(sandbox.longshore(&["logs", &run, "read", "--tail", "1", "--follow"])));
    assert_eq!(tail, "no newline");
    let lines = objects(&stdout(&finish(sandbox.longshore(&["logs", "last", "--output", "json"]))));
    let texts: Vec<_> = lines.iter().map(|line| line["text"].as_str().unwrap()).collect();
    assert_eq!(texts, ["hello", "from the source", "no newline"]);
    let replayed = finish(sandbox.longshore(&["replay", &run[..13]]));
    assert_eq!(exit_code(&replayed), 0, "{}{}", stdout(&replayed), stderr(&replayed));
    assert!(stdout(&replayed).starts_with(&format!("{run}  t  same  ")), "{}", stdout(&replayed));
    assert_eq!(exit_code(&finish(sandbox.longshore(&["replay", "0123"]))), 2);
    let unknown = finish(sandbox.longshore(&["logs", "last", "reed"]));
    assert_eq!(exit_code(&unknown), 2, "{}", stderr(&unknown));
    assert!(stderr(&unknown).contains("its steps are"), "{}", stderr(&unknown));
    assert!(stderr(&unknown).contains("read"), "{}", stderr(&unknown));
}

#[test]
fn step_names_may_be_in_any_language() {
    let sandbox = Sandbox::new();
    let text = pipeline(&[
        (
            "Run unit tests",
            "env: {discovery.type: single-node}",
            "echo $LONGSHORE_STEP\ntr '\\0' '\\n' < /proc/$$/environ | grep discovery",
        ),
        ("Café Тесты", "from: Run unit tests", "echo $LONGSHORE_STEP\nexit 3"),
    ]);
    // UTF-16, as PowerShell and Notepad write it.
    let utf16: Vec<u8> =
        format!("\u{feff}{text}").replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(sandbox.path("p.yaml"), utf16).unwrap();
    let output = finish(sandbox.with_docker(&["run", "p.yaml"]));
    let printed = stdout(&output);
    assert_eq!(exit_code(&output), 1, "{printed}{}", stderr(&output));
    assert!(stderr(&output).contains("does not pass the variable `discovery.type` on"), "{}", stderr(&output));
    let first = "Run unit tests | Run unit tests\nRun unit tests | discovery.type=single-node\n";
    assert!(printed.contains(first), "{printed}");
    assert!(printed.contains("Café Тесты | Café Тесты\n✗ Café Тесты  exit code 3"), "{printed}");
    let run = run_id(printed.lines().next().unwrap());
    assert!(printed.contains(&format!("longshore logs {} 'Café Тесты'", short(&run))), "{printed}");
    assert!(stdout(&finish(sandbox.longshore(&["show"]))).contains("\nCafé Тесты"));
    // A Mac may send the accent as a character of its own.
    for name in ["Café Тесты", "Cafe\u{301} Тесты"] {
        assert_eq!(stdout(&finish(sandbox.longshore(&["logs", "last", name]))), "Café Тесты\n", "{name:?}");
        let why = finish(sandbox.longshore(&["why", "last", name]));
        assert!(stdout(&why).starts_with("Café Тесты  ✗ exit code 3"), "{}{}", stdout(&why), stderr(&why));
    }
    let unknown = stderr(&finish(sandbox.longshore(&["why", "last", "tests"])));
    assert!(unknown.contains("its steps are 'Run unit tests', 'Café Тесты'"), "{unknown}");
}

#[test]
fn a_failed_step_exits_with_1_and_repeats_the_end_of_its_log() {
    let sandbox = Sandbox::new();
    let text = pipeline(&[("bad", "timeout: 1m", "echo why\nexit 7"), ("after", "from: bad", "echo never")]);
    sandbox.file("p.yaml", &text);
    let output = finish(sandbox.with_docker(&["run", "p.yaml"]));
    let printed = stdout(&output);
    assert_eq!(exit_code(&output), 1, "{printed}{}", stderr(&output));
    assert!(printed.contains("✗ bad  exit code 7"), "{printed}");
    assert!(printed.contains("\n✗ bad: exit code 7\n    why\n"), "{printed}");
    assert!(printed.contains("skipped because of bad"), "{printed}");
    let run = run_id(printed.lines().next().unwrap());
    assert!(printed.contains(&format!("longshore logs {} 'bad'", short(&run))), "{printed}");
    assert!(!printed.contains("never"), "{printed}");
    assert!(sandbox.containers().is_empty());
}

#[test]
fn json_output_ends_with_the_result() {
    let sandbox = Sandbox::new();
    let text = pipeline(&[("odd", "timeout: 1m", "printf 'bytes \\377\\n'\necho text\nexit 3")]);
    sandbox.file("p.yaml", &text);
    let output = finish(sandbox.with_docker(&["--output", "json", "run", "p.yaml", "--name", "renamed"]));
    assert_eq!(exit_code(&output), 1, "{}", stderr(&output));
    let all = objects(&stdout(&output));
    assert_eq!(all[0]["type"], "run");
    assert_eq!(all[0]["name"], "renamed");
    let lines: Vec<_> = all.iter().filter(|object| object["type"] == "line").collect();
    assert_eq!(lines.len(), 2);
    assert!(lines[0]["base64"].is_string() && lines[1]["text"] == "text", "{lines:?}");
    let last = all.last().unwrap();
    assert_eq!((&last["type"], &last["exit_code"], &last["outcome"]), (&"result".into(), &1.into(), &"failed".into()));
    assert_eq!(last["steps"][0]["outcome"]["exit"], 3);
    let listed = objects(&stdout(&finish(sandbox.longshore(&["--output", "json", "ls"]))));
    assert_eq!(listed[0]["run"], last["run"]);
    assert_eq!(listed[0]["interrupted"], false);
    let shown = objects(&stdout(&finish(sandbox.longshore(&["--output", "json", "show"]))));
    assert_eq!(shown[0]["steps"], last["steps"]);
    // The bytes come back unchanged.
    assert_eq!(finish(sandbox.longshore(&["logs", "last", "odd"])).stdout, b"bytes \xff\ntext\n");
}

#[test]
fn a_line_is_shown_before_it_ends_and_continued_in_place() {
    let sandbox = Sandbox::new();
    // If `sleep` gets its signal before the shell, `wait` prints "Terminated".
    let script =
        "trap 'echo \" ready\"; exit 0' TERM\nprintf 'waiting...'\nwhile :; do sleep 1 & wait $! 2>/dev/null; done";
    sandbox.file("p.yaml", &pipeline(&[("ask", "timeout: 10m", script)]));
    let mut process = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    process.wait_for_text("ask | waiting...");
    assert!(process.printed.ends_with("ask | waiting..."), "{}", process.printed);
    process.signal(Signal::INT);
    let (_, printed, errors) = process.end();
    assert!(printed.contains("\nask | waiting... ready\n"), "{printed}{errors}");
    assert_eq!(printed.matches("waiting").count(), 1, "{printed}");
    assert_eq!(stdout(&finish(sandbox.longshore(&["logs", "last", "ask"]))), "waiting... ready\n");

    let mut process = Process::start(sandbox.with_docker(&["--output", "json", "run", "p.yaml"]));
    let partial = process.wait_for("\"partial\"");
    assert_eq!(objects(&partial)[0]["text"], "waiting...");
    process.signal(Signal::INT);
    let (_, printed, _) = process.end();
    let lines: Vec<_> = objects(&printed).into_iter().filter(|object| object["type"] == "line").collect();
    assert_eq!(lines.iter().map(|line| &line["text"]).collect::<Vec<_>>(), ["waiting... ready"]);
}

/// Lines travel in batches, so that a run ends when its steps do.
#[test]
#[ignore = "long: a million lines"]
fn a_million_lines_are_printed_unchanged() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &pipeline(&[("many", "timeout: 10m", "seq 1000000")]));
    let expected: String = (1..=1_000_000).fold(String::new(), |mut all, n| {
        let _ = writeln!(all, "{n}");
        all
    });
    let output = finish(sandbox.with_docker(&["run", "p.yaml"]));
    let printed = stdout(&output);
    assert_eq!(exit_code(&output), 0, "{}", stderr(&output));
    let lines: String = printed.lines().filter_map(|line| line.strip_prefix("many | ")).fold(
        String::with_capacity(expected.len()),
        |mut all, line| {
            let _ = writeln!(all, "{line}");
            all
        },
    );
    assert!(lines == expected, "{} bytes, not {}", lines.len(), expected.len());
    let began = Instant::now();
    let log = stdout(&finish(sandbox.longshore(&["logs", "last", "many"])));
    let took = began.elapsed();
    assert!(log == expected, "{} bytes, not {}", log.len(), expected.len());
    assert!(took < Duration::from_secs(10), "it took {took:?}");
}

#[test]
fn ctrl_c_cancels_the_run_and_removes_its_containers() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &pipeline(&[("long", "timeout: 10m", LONG)]));
    let mut process = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    process.wait_for("long | up");
    assert_eq!(sandbox.containers().len(), 1);
    process.signal(Signal::INT);
    let (status, printed, errors) = process.end();
    assert_eq!(status.code(), Some(130), "{printed}{errors}");
    assert!(printed.lines().last().unwrap().contains(" cancelled in "), "{printed}");
    assert!(errors.contains("Ctrl-C again"), "{errors}");
    assert!(sandbox.containers().is_empty() && sandbox.locks().is_empty());
}

#[test]
fn a_second_ctrl_c_kills_what_ignores_the_first() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &pipeline(&[("deaf", "timeout: 10m", DEAF)]));
    let mut process = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    process.wait_for("deaf | up");
    process.signal(Signal::INT);
    // Two signals at once would count as one: waits until the first one was handled.
    let mut errors = std::io::BufReader::new(process.child.stderr.take().unwrap());
    let mut line = String::new();
    std::io::BufRead::read_line(&mut errors, &mut line).unwrap();
    assert!(line.contains("Ctrl-C again"), "{line}");
    process.signal(Signal::INT);
    let status = process.child.wait().unwrap();
    assert_eq!(status.code(), Some(130));
    assert!(sandbox.containers().is_empty());
}

#[test]
#[ignore = "long: waits for an Engine that hangs"]
fn a_third_ctrl_c_leaves_at_once_even_if_the_engine_hangs() {
    let sandbox = Sandbox::new();
    // A step that obeys TERM would settle before the second Ctrl-C: its supervisor needs no Engine for that.
    sandbox.file("p.yaml", &pipeline(&[("deaf", "timeout: 10m", DEAF)]));
    let engine = EngineProxy::start(&sandbox.path("engine.sock"), &services::env("LONGSHORE_TEST_DOCKER_1"));
    let mut command = sandbox.longshore(&["run", "p.yaml"]);
    command.env("DOCKER_HOST", format!("unix://{}", sandbox.path("engine.sock").display()));
    let mut process = Process::start(command);
    process.wait_for("deaf | up");
    engine.hang();
    let mut errors = std::io::BufReader::new(process.child.stderr.take().unwrap()).lines();
    for said in ["Ctrl-C again", "killing", "leaving"] {
        process.signal(Signal::INT);
        // Waits until the signal was handled.
        let lines: Vec<_> = errors.by_ref().map(Result::unwrap).take_while(|line| !line.contains(said)).collect();
        assert!(lines.iter().all(|line| !line.contains("longshore: ")), "{said:?} was to come: {lines:?}");
    }
    assert_eq!(process.child.wait().unwrap().code(), Some(130));
    assert_eq!((sandbox.containers().len(), sandbox.locks().len()), (1, 1));
    sandbox.file("short.yaml", &pipeline(&[("short", "timeout: 1m", "true")]));
    assert_eq!(exit_code(&finish(sandbox.with_docker(&["run", "short.yaml"]))), 0);
    assert!(sandbox.containers().is_empty() && sandbox.locks().is_empty());
}

#[test]
fn the_next_run_cleans_up_after_a_killed_one_and_touches_no_others() {
    let ours = Sandbox::new();
    let others = Sandbox::new();
    for sandbox in [&ours, &others] {
        sandbox.file("long.yaml", &pipeline(&[("first", "timeout: 1m", "true"), ("long", "from: first", LONG)]));
        sandbox.file("short.yaml", &pipeline(&[("short", "timeout: 1m", "true")]));
    }
    let mut killed = Process::start(ours.with_docker(&["run", "long.yaml"]));
    let mut living = Process::start(ours.with_docker(&["run", "long.yaml"]));
    let mut foreign = Process::start(others.with_docker(&["run", "long.yaml"]));
    let killed_run = run_id(&killed.wait_for("2 steps"));
    let living_run = run_id(&living.wait_for("2 steps"));
    for process in [&mut killed, &mut living, &mut foreign] {
        process.wait_for("long | up");
    }
    killed.signal(Signal::KILL);
    killed.child.wait().unwrap();
    assert_eq!((ours.containers().len(), others.containers().len()), (2, 1));
    let shown = stdout(&finish(ours.longshore(&["ls"])));
    let line = |run: &str| shown.lines().find(|line| line.starts_with(run)).unwrap().to_owned();
    assert!(line(&killed_run).contains("interrupted"), "{shown}");
    assert!(line(&living_run).contains("running"), "{shown}");

    let next = finish(ours.with_docker(&["run", "short.yaml"]));
    assert_eq!(exit_code(&next), 0, "{}{}", stdout(&next), stderr(&next));
    let left = ours.containers();
    let lock = |run: &str| run.replace('-', "");
    assert_eq!(left.len(), 1, "{left:?}");
    assert!(left[0].owner().as_str().ends_with(&lock(&living_run)), "{left:?}");
    assert!(ours.snapshots().iter().all(|snapshot| snapshot.contains(&lock(&living_run))));
    assert_eq!(ours.locks().into_iter().collect::<Vec<_>>(), [lock(&living_run)]);
    assert_eq!(others.containers().len(), 1);
    // The killed run's store is kept.
    assert!(stdout(&finish(ours.longshore(&["show", &killed_run]))).contains("interrupted"));

    for process in [living, foreign] {
        process.signal(Signal::INT);
        let (status, printed, errors) = process.end();
        assert_eq!(status.code(), Some(130), "{printed}{errors}");
    }
    assert!(ours.containers().is_empty() && others.containers().is_empty());
}

/// Starts a run and kills it while its step runs. Returns the run's id.
fn start_and_kill(sandbox: &Sandbox) -> String {
    sandbox.file("long.yaml", &pipeline(&[("long", "timeout: 10m", LONG)]));
    let mut process = Process::start(sandbox.with_docker(&["run", "long.yaml"]));
    let run = run_id(&process.wait_for("1 step"));
    process.wait_for("long | up");
    process.signal(Signal::KILL);
    process.child.wait().unwrap();
    run
}

#[test]
#[ignore = "long: stops a run and waits for the next one"]
fn the_next_run_removes_the_network_namespaces_of_a_killed_one() {
    let sandbox = Sandbox::new();
    start_and_kill(&sandbox);
    let is_holder = |name: &String| name.contains(".net.");
    assert!(sandbox.all_containers().iter().any(is_holder), "{:?}", sandbox.all_containers());
    sandbox.file("short.yaml", &pipeline(&[("short", "timeout: 1m", "true")]));
    let next = finish(sandbox.with_docker(&["run", "short.yaml"]));
    assert_eq!(exit_code(&next), 0, "{}{}", stdout(&next), stderr(&next));
    assert_eq!(sandbox.all_containers(), Vec::<String>::new());
}

#[test]
#[ignore = "long: stops a run and waits for the next one"]
fn gc_removes_the_containers_of_a_killed_run() {
    let sandbox = Sandbox::new();
    start_and_kill(&sandbox);
    let gc = |flags: &[&str]| stdout(&finish(sandbox.with_docker(&[&["gc"], flags].concat())));
    assert_eq!(gc(&["--dry-run"]), "would delete the containers of 1 interrupted run\n");
    assert_eq!(sandbox.containers().len(), 1);
    assert_eq!(gc(&[]), "deleted the containers of 1 interrupted run\n");
    assert_eq!((sandbox.all_containers(), gc(&[]).as_str()), (Vec::new(), "nothing to delete\n"));
}

/// An upgrade of Docker gives the Docker Engine another id.
#[test]
#[ignore = "long: stops a run and waits for the next one"]
fn a_killed_run_is_cleaned_up_after_an_upgrade_of_docker() {
    for next in [&["run", "short.yaml"][..], &["retry"]] {
        let sandbox = Sandbox::new();
        sandbox.file("short.yaml", &pipeline(&[("short", "timeout: 1m", "true")]));
        let run = start_and_kill(&sandbox);
        let own = run.replace('-', "");
        for file in [format!("locks/{own}"), format!("workers/{own}/identity.json")] {
            let path = sandbox.state().join(file);
            let mut note: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
            note["engine"] = "the id before the upgrade".into();
            std::fs::write(&path, note.to_string()).unwrap();
        }
        let mut process = Process::start(sandbox.with_docker(next));
        if next == ["retry"] {
            process.wait_for(&run); // not refused
            process.signal(Signal::INT);
        }
        let (status, printed, errors) = process.end();
        assert_eq!(status.code(), Some(if next == ["retry"] { 130 } else { 0 }), "{printed}{errors}");
        assert_eq!(sandbox.all_containers(), Vec::<String>::new(), "{next:?}");
        assert!(sandbox.locks().is_empty(), "{next:?}");
    }
}

#[test]
fn two_runs_at_once_do_not_disturb_each_other() {
    let sandbox = Sandbox::new();
    for word in ["one", "two"] {
        let text =
            pipeline(&[("same", "timeout: 1m", &format!("echo {word} > /word")), ("read", "from: same", "cat /word")]);
        sandbox.file(&format!("{word}.yaml"), &text);
    }
    let processes =
        ["one", "two"].map(|word| (word, Process::start(sandbox.with_docker(&["run", &format!("{word}.yaml")]))));
    for (word, process) in processes {
        let (status, printed, errors) = process.end();
        assert_eq!(status.code(), Some(0), "{printed}{errors}");
        assert!(printed.contains(&format!("read | {word}\n")), "{printed}");
    }
    assert_eq!(stdout(&finish(sandbox.longshore(&["ls"]))).lines().count(), 3);
}

#[test]
fn a_second_run_hits_the_cache() {
    let sandbox = Sandbox::new();
    let key = RunId::new().to_string();
    let text = pipeline(&[
        ("slow", &format!("cache: {{key: {key}}}"), "echo built\necho result > /result"),
        ("use", "from: slow", "cat /result"),
    ]);
    sandbox.file("p.yaml", &text);
    let first = stdout(&finish(sandbox.with_docker(&["run", "p.yaml"])));
    assert!(first.contains("slow | built") && !first.contains("cached"), "{first}");
    let second = stdout(&finish(sandbox.with_docker(&["run", "p.yaml"])));
    assert!(second.contains("✓ slow  cached") && second.contains("use | result"), "{second}");
    assert!(second.contains("slow | built"), "a hit has the log: {second}");
    remove_cached_snapshots(&sandbox);
}

/// Removes the cached snapshots of the last run.
fn remove_cached_snapshots(sandbox: &Sandbox) {
    let shown = stdout(&finish(sandbox.longshore(&["--output", "json", "show"])));
    let names: Vec<_> = shown.split('"').filter(|word| word.starts_with("longshore/cache:")).collect();
    assert!(!names.is_empty(), "{shown}");
    on_engine(async |engine| {
        for name in names {
            engine.remove_snapshot(&SnapshotId(name.to_owned())).await.unwrap();
        }
    });
}

#[test]
fn a_cache_key_is_not_shared_with_another_image_or_command() {
    let first = Sandbox::new();
    let second = Sandbox::new();
    let key = format!("cache: {{key: {}}}", RunId::new());
    first.file("p.yaml", &pipeline(&[("deps", &key, "echo a > /deps")]));
    assert_eq!(exit_code(&finish(first.with_docker(&["run", "p.yaml"]))), 0);

    let steps = [("install", key.as_str(), "echo b > /deps"), ("use", "from: install", "cat /deps; echo $FROM_IMAGE")];
    second
        .file("p.yaml", &pipeline(&steps).replace(BUSYBOX, "longshore-test/configured").replace("/deps", "/tmp/deps"));
    let printed = stdout(&finish(second.with_docker(&["run", "p.yaml"])));
    assert!(printed.contains("use | b\nuse | yes\n"), "{printed}");
    // The same command with a different image does not share the cache entry either.
    first.file("q.yaml", &pipeline(&[("deps", &key, "echo a > /tmp/deps")]));
    second.file(
        "q.yaml",
        &pipeline(&[("deps", &key, "echo a > /tmp/deps")]).replace(BUSYBOX, "longshore-test/configured"),
    );
    for sandbox in [&first, &second] {
        remove_cached_snapshots(sandbox);
        let printed = stdout(&finish(sandbox.with_docker(&["run", "q.yaml"])));
        assert!(printed.contains("✓ deps") && !printed.contains("cached"), "{printed}");
    }
    for sandbox in [&first, &second] {
        let again = stdout(&finish(sandbox.with_docker(&["run", "q.yaml"])));
        assert!(again.contains("✓ deps  cached"), "{again}");
    }
    remove_cached_snapshots(&first);
    remove_cached_snapshots(&second);
}

#[test]
fn a_closed_pipe_cancels_the_run_quietly() {
    let sandbox = Sandbox::new();
    let chatty = "trap 'exit 0' TERM\nwhile :; do echo line; sleep 1 & wait $!; done";
    sandbox.file("p.yaml", &pipeline(&[("chatty", "timeout: 10m", chatty)]));
    let mut child =
        sandbox.with_docker(&["run", "p.yaml"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut first = String::new();
    let mut lines = std::io::BufReader::new(child.stdout.take().unwrap());
    while !first.contains("chatty | line") {
        assert_ne!(std::io::BufRead::read_line(&mut lines, &mut first).unwrap(), 0, "it ended: {first}");
    }
    drop(lines);
    let output = child.wait_with_output().unwrap();
    assert_eq!(exit_code(&output), 130, "{}", stderr(&output));
    assert_eq!(stderr(&output), "");
    assert!(sandbox.containers().is_empty());
}

#[test]
fn a_closed_pipe_for_the_log_changes_nothing() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &pipeline(&[("step", "timeout: 10m", "true")]));
    let (_, closed) = std::io::pipe().unwrap();
    let mut command = sandbox.with_docker(&["run", "p.yaml"]);
    assert_eq!(exit_code(&command.env("LONGSHORE_LOG", "debug").stderr(closed).output().unwrap()), 0);
}

#[test]
fn a_full_disk_for_the_output_cancels_the_run() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &pipeline(&[("long", "timeout: 10m", LONG)]));
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let output = sandbox.with_docker(&["run", "p.yaml"]).stdout(full).stderr(Stdio::piped()).output().unwrap();
    assert_eq!(exit_code(&output), 3);
    assert!(stderr(&output).contains("the output cannot be written"), "{}", stderr(&output));
    assert!(stdout(&finish(sandbox.longshore(&["ls"]))).contains("cancelled"));
    assert!(sandbox.containers().is_empty() && sandbox.locks().is_empty());
}

#[test]
fn a_pipeline_can_be_read_from_stdin() {
    let sandbox = Sandbox::new();
    let mut child = sandbox.with_docker(&["run", "-"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let text = pipeline(&[("greet", "timeout: 1m", "echo hello")]);
    child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(stdout(&output).contains("greet | hello"), "{}", stdout(&output));
    assert_eq!(exit_code(&output), 0);
}

/// A pipeline whose second step passes at the third attempt.
fn flaky() -> String {
    pipeline(&[
        ("build", "timeout: 1m", "echo built > /made\necho building"),
        ("test", "from: build", "cat /made\necho trying $LONGSHORE_ATTEMPT\ntest $LONGSHORE_ATTEMPT -gt 2"),
        ("after", "from: test", "cat /made"),
    ])
}

#[test]
fn a_failed_run_can_be_retried_until_it_passes() {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &flaky());
    let first = finish(sandbox.with_docker(&["run", "p.yaml"]));
    assert_eq!(exit_code(&first), 1, "{}{}", stdout(&first), stderr(&first));
    let run = run_id(stdout(&first).lines().next().unwrap());
    let shown = stdout(&finish(sandbox.longshore(&["show"])));
    assert!(shown.contains("\n✗ test: exit code 1\n    built\n    trying 1\n"), "the end of its log: {shown}");
    let why = stdout(&finish(sandbox.longshore(&["why", "last", "test"])));
    assert!(why.contains("it failed with exit status 1; it has no `retry` rule"), "{why}");
    assert!(why.contains("this machine's worker claimed attempt 1") && why.contains("    trying 1\n"), "{why}");
    let why = stdout(&finish(sandbox.longshore(&["why"])));
    assert!(
        why.starts_with("test  ✗ exit code 1\n") && !why.contains("\nafter  "),
        "a skipped step is not explained: {why}"
    );

    // No step ended as `infra`.
    let nothing = finish(sandbox.with_docker(&["retry", &run, "--only", "infra"]));
    assert_eq!(exit_code(&nothing), 2, "{}{}", stdout(&nothing), stderr(&nothing));
    assert!(stderr(&nothing).contains("nothing to retry"), "{}", stderr(&nothing));
    assert!(sandbox.containers().is_empty() && sandbox.locks().is_empty());

    let second = finish(sandbox.with_docker(&["retry", &run, "--only", "failed"]));
    let printed = stdout(&second);
    assert_eq!(exit_code(&second), 1, "{printed}{}", stderr(&second));
    assert!(printed.starts_with(&format!("t  {run}  3 steps, 2 left\n")), "{printed}");
    assert!(printed.contains("test | trying 2\n") && !printed.contains("trying 1"), "only new output: {printed}");
    assert!(!printed.contains("✓ build"), "it passed before: {printed}");
    assert!(printed.contains("↻ build  rebuilt as build~1"), "{printed}");

    let third = finish(sandbox.with_docker(&["retry"]));
    let printed = stdout(&third);
    assert_eq!(exit_code(&third), 0, "{printed}{}", stderr(&third));
    assert!(printed.contains("test | trying 3\n") && printed.contains("after | built\n"), "{printed}");
    assert!(printed.lines().last().unwrap().starts_with(&format!("{run} passed in ")), "{printed}");
    let passed = finish(sandbox.longshore(&["retry", &run]));
    assert_eq!(exit_code(&passed), 2);
    assert!(stderr(&passed).contains("every step of run"), "{}", stderr(&passed));
    let shown = objects(&stdout(&finish(sandbox.longshore(&["--output", "json", "show"]))));
    assert_eq!((&shown[0]["retries"], &shown[0]["steps"][0]["attempts"].as_array().unwrap().len()), (&2.into(), &1));
    assert!(sandbox.containers().is_empty() && sandbox.snapshots().is_empty() && sandbox.locks().is_empty());
}

#[test]
fn an_interrupted_run_is_resumed_where_it_was() {
    let sandbox = Sandbox::new();
    // The step sleeps for longer than this test takes to kill and resume the run.
    let script = "echo up $LONGSHORE_ATTEMPT\nsleep 30\necho over";
    let text = pipeline(&[("first", "timeout: 1m", "echo once"), ("long", "from: first", script)]);
    sandbox.file("p.yaml", &text);
    let mut killed = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    let run = run_id(&killed.wait_for("2 steps"));
    killed.wait_for("long | up 1");
    let busy = finish(sandbox.with_docker(&["retry", &run]));
    assert_eq!(exit_code(&busy), 2, "{}", stdout(&busy));
    assert!(stderr(&busy).contains("is still running in another process"), "{}", stderr(&busy));
    // This event may arrive after the command's first output.
    let asked = Instant::now();
    while !stdout(&finish(sandbox.longshore(&["--output", "json", "show"]))).contains("\"phase\":\"running\"") {
        assert!(asked.elapsed() < Duration::from_secs(30), "the step never counts as running");
    }
    killed.signal(Signal::KILL);
    killed.child.wait().unwrap();
    let shown = stdout(&finish(sandbox.longshore(&["show"])));
    assert!(shown.contains("interrupted") && shown.contains(&format!("longshore retry {}", short(&run))), "{shown}");
    let why = stdout(&finish(sandbox.longshore(&["why"])));
    assert!(why.contains("this machine's worker runs the command of attempt") && why.contains("interrupted"), "{why}");

    // P10: the container kept running meanwhile, and is adopted.
    let output = finish(sandbox.with_docker(&["retry", &run]));
    let printed = stdout(&output);
    assert_eq!(exit_code(&output), 0, "{printed}{}", stderr(&output));
    assert!(printed.contains("long | over\n") && !printed.contains("up 2"), "{printed}");
    assert!(!printed.contains("first | once"), "{printed}");
    let logs = stdout(&finish(sandbox.longshore(&["logs", &run])));
    assert_eq!(logs, "first | once\nlong | up 1\nlong | over\n");
    assert!(sandbox.containers().is_empty() && sandbox.locks().is_empty());
}

#[test]
#[ignore = "long: stops a run and waits for the next one"]
fn an_interrupted_run_is_resumed_without_its_containers_too() {
    let sandbox = Sandbox::new();
    let script = "echo up $LONGSHORE_ATTEMPT\n[ $LONGSHORE_ATTEMPT = 1 ] || exit 0\nsleep 600";
    sandbox.file("p.yaml", &pipeline(&[("long", "timeout: 20m", script)]));
    sandbox.file("short.yaml", &pipeline(&[("short", "timeout: 1m", "true")]));
    let mut killed = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    let run = run_id(&killed.wait_for("1 step"));
    killed.wait_for("long | up 1");
    killed.signal(Signal::KILL);
    killed.child.wait().unwrap();
    assert_eq!(exit_code(&finish(sandbox.with_docker(&["run", "short.yaml"]))), 0);
    assert!(sandbox.containers().is_empty());
    let output = finish(sandbox.with_docker(&["retry", &run]));
    let printed = stdout(&output);
    assert_eq!(exit_code(&output), 0, "{printed}{}", stderr(&output));
    assert!(printed.contains("long | up 2\n"), "{printed}");
    let why = stdout(&finish(sandbox.longshore(&["why", &run, "long"])));
    assert!(why.contains("the fleet retries it (retry 1)") && why.contains("it passed"), "{why}");
}
