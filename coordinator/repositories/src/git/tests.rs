//! How git is started, and what its failures mean. Mirrors and checkouts are tested in `tests/repositories/git`.

use std::time::Duration;

use longshore_test_kit::wait::{poll, within_patience};

use super::address::{Address, Transport};
use super::command::{Git, GitError};

/// A git command that runs a shell script.
fn script(text: &str) -> Git {
    Git::new().args(["-c", &format!("alias.script=!{text}"), "script"])
}

#[tokio::test]
async fn git_runs_within_the_limits_that_it_was_given() {
    let limited = script("ulimit -d; ulimit -f").with_extra_memory(5 << 10).with_files_of_at_most(1025);
    assert_eq!(limited.text().await.unwrap(), "1048581\n3\n");
    assert_eq!(script("ulimit -d").in_bounded_memory().text().await.unwrap(), "1048576\n");
    assert_eq!(script("printf 123").at_most(3).output().await.unwrap(), b"123");
    assert!(matches!(script("printf 1234").at_most(3).output().await, Err(GitError::TooLarge(_))));
}

#[tokio::test]
async fn a_local_failure_is_permanent_unless_the_machine_is_to_blame() {
    let failed = script("printf ' Authentication\\tfailed\\n\\033 twice\\n' >&2; exit 1").output().await;
    assert!(matches!(failed, Err(GitError::Failed(said)) if said == "git says `Authentication failed twice`"));
    for text in ["echo No space left >&2; exit 1", "exit 127", "kill -KILL $PPID"] {
        assert!(matches!(script(text).output().await, Err(GitError::Unavailable(_))), "{text}");
    }
}

#[tokio::test]
async fn dropping_a_command_kills_the_children_of_git() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pid");
    let command = script(&format!("echo $$ > {}; exec sleep 300", file.display())).output();
    let every = Duration::from_millis(5);
    let pid = || std::fs::read_to_string(&file).unwrap_or_default();
    tokio::select! {
        ended = within_patience(command) => panic!("the command has ended: {ended:?}"),
        started = poll(every, || async { pid().ends_with('\n') }) => assert!(started),
    }
    // A process that nobody has reaped yet has an empty command line.
    let command_line = format!("/proc/{}/cmdline", pid().trim());
    assert!(poll(every, || async { std::fs::read(&command_line).unwrap_or_default().is_empty() }).await);
}

#[test]
fn the_form_of_an_address_chooses_its_transport() {
    for (text, expected) in [
        ("https://git.test/a", "web"),
        ("git://git.test/a", "daemon"),
        ("/srv/a", "local /srv/a"),
        ("ssh://git@git.test:22/a", "ssh://git@git.test:22 /a"),
        ("git@git.test:a/b", "git@git.test a/b"),
    ] {
        let transport = match Address::parse(text).unwrap().transport() {
            Transport::Web => "web".to_owned(),
            Transport::Daemon => "daemon".to_owned(),
            Transport::Local(dir) => format!("local {}", dir.display()),
            Transport::Ssh { login, path } => format!("{login} {path}"),
        };
        assert_eq!(transport, expected);
    }
}

#[test]
fn a_submodule_is_fetched_with_the_protocol_and_the_user_of_its_parent() {
    let found = |own, written| Address::parse(own).unwrap().submodule(written).map(|it| it.url());
    assert_eq!(found("https://git.test/a/b", "https://ada@git.test/a/c").unwrap(), "https://git.test/a/c");
    assert_eq!(found("git@git.test:a/b", "https://git.test/a/c").unwrap(), "git@git.test:a/c");
    assert_eq!(found("git@git.test:a/b", "https://other.test/a/c"), None);
}
