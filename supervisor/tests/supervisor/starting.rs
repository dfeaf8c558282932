//! Commands that cannot start, and why.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use longshore_supervisor::wire::{CannotStart, CommandState, Fault, FromSupervisor, StartCommand, ToSupervisor};

use crate::sandbox::{Sandbox, Worker, command, sh};

fn refused(worker: &mut Worker, start: &StartCommand) -> CannotStart {
    worker.send(&ToSupervisor::Start(start.clone()));
    match worker.next() {
        FromSupervisor::CannotStart(cannot) => {
            assert_eq!(cannot.id, start.id);
            cannot
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_program_that_cannot_be_executed_gets_a_shells_exit_code() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let file = |path: &str, text: &str, mode| {
        fs::write(sandbox.path(path), text).unwrap();
        fs::set_permissions(sandbox.path(path), Permissions::from_mode(mode)).unwrap();
    };
    file("/tmp/plain", "true", 0o644);
    file("/tmp/garbage", "\u{1}\u{2}", 0o755);
    file("/tmp/orphaned", "#!/no/interpreter\n", 0o755);
    fs::create_dir(sandbox.path("/tmp/later")).unwrap();
    file("/tmp/later/plain", "#!/bin/sh\necho later\n", 0o755);
    let long = "x".repeat(200_000);
    for (argv, exit) in [
        (&["no-such-program"][..], 127),
        (&[""], 127),
        (&["/no/such/program"], 127),
        (&["/tmp/orphaned"], 127),
        (&["/tmp/plain"], 126),
        (&["/tmp"], 126),
        (&["/tmp/plain/below"], 126),
        (&["/tmp/garbage"], 126),
        (&["/bin/true", &long], 126),
        (&["/bin/true", "zero\0byte"], 126),
    ] {
        let cannot = refused(&mut worker, &command("1", argv));
        assert_eq!((cannot.exit, cannot.fault), (Some(exit), Fault::Request), "{argv:.40?}: {cannot:?}");
        assert!(!cannot.reason.is_empty() && cannot.reason.len() < 10_000);
    }
    // As in a shell, the `PATH` search skips a file without execute permission. If it finds no other match, that file
    // determines the exit code.
    let path = |path: &str| vec![("PATH".to_owned(), path.to_owned())];
    let start = StartCommand { env: path("/tmp:/none"), ..command("1", &["plain"]) };
    assert_eq!(refused(&mut worker, &start).exit, Some(126));
    let start = StartCommand { env: path("/etc/passwd:/tmp:/tmp/later"), ..command("1", &["plain"]) };
    assert_eq!(worker.run(&start).text(), "later\n");
}

#[test]
fn a_bad_user_or_directory_has_no_exit_code() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let long = "i".repeat(256);
    for start in [
        StartCommand { user: Some("nosuch".to_owned()), ..sh("1", "true") },
        StartCommand { user: Some("me:nosuch".to_owned()), ..sh("1", "true") },
        StartCommand { workdir: Some("relative".to_owned()), ..sh("1", "true") },
        StartCommand { workdir: Some("/etc/passwd".to_owned()), ..sh("1", "true") },
        StartCommand { workdir: Some("/etc/passwd/below".to_owned()), ..sh("1", "true") },
        command("1", &[]),
        sh(&long, "true"),
    ] {
        let cannot = refused(&mut worker, &start);
        assert_eq!((cannot.exit, cannot.fault), (None, Fault::Request), "{cannot:?}");
    }
    // The last refusal is reported again after a reconnect, and the container can still be used.
    refused(&mut worker, &StartCommand { user: Some("nosuch".to_owned()), ..sh("2", "true") });
    drop(worker);
    let (mut worker, hello) = sandbox.accept();
    assert!(matches!(&hello.state, CommandState::CannotStart(cannot) if cannot.id == "2"), "{hello:?}");
    assert!(hello.clean);
    assert_eq!(worker.script("echo fine"), "fine\n");
}

#[test]
fn a_passwd_that_is_a_pipe_does_not_block() {
    let sandbox = Sandbox::start();
    fs::remove_file(sandbox.path("/etc/passwd")).unwrap();
    sandbox.fifo("/etc/passwd");
    let (mut worker, _) = sandbox.accept();
    assert_eq!(refused(&mut worker, &StartCommand { user: Some("me".to_owned()), ..sh("1", "true") }).exit, None);
    assert_eq!(worker.run(&StartCommand { user: Some("7:8".to_owned()), ..sh("1", "id -u") }).text(), "7\n");
}

#[test]
fn one_command_at_a_time_and_each_in_a_clean_container() {
    let sandbox = Sandbox::start();
    sandbox.fifo("/tmp/go");
    let (mut worker, _) = sandbox.accept();
    let first = sh("1", "read x </tmp/go; exit 0");
    let pid = worker.start(&first);
    // If the same start request arrives twice, the command starts only once.
    assert_eq!(worker.start(&first), pid);
    assert_eq!(refused(&mut worker, &sh("2", "true")).fault, Fault::Container);
    assert!(worker.clean().unwrap().contains("runs"));
    sandbox.tell("/tmp/go");
    assert_eq!(worker.finish().exit.status.code(), 0);
    assert_eq!(refused(&mut worker, &sh("2", "true")).fault, Fault::Container);
    assert_eq!(worker.clean(), None);
    assert_eq!(worker.script("echo 2"), "2\n");
}
