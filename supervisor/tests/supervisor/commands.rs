//! Tests the environment in which a command starts, and how the command ends.

use longshore_supervisor::wire::{CommandState, EndedBy, StartCommand, Status, ToSupervisor};

use crate::sandbox::{Sandbox, command, progress, sh};

#[test]
fn a_command_writes_and_ends() {
    let sandbox = Sandbox::start();
    let (mut worker, hello) = sandbox.accept();
    assert_eq!((hello.pid, hello.state, hello.clean), (1, CommandState::Idle, true));
    let result = worker.run(&sh("1", "echo out; echo err >&2; exit 3"));
    assert_eq!((result.stdout.as_slice(), result.stderr.as_slice()), (&b"out\n"[..], &b"err\n"[..]));
    assert_eq!((result.exit.status, result.exit.by, result.exit.oom_killed), (Status::Code(3), EndedBy::Itself, false));
    assert!(result.exit.usage.max_rss_bytes > 100_000, "{:?}", result.exit.usage);
    assert_eq!(worker.clean(), None);
    assert_eq!(worker.run(&sh("2", "kill -9 $$")).exit.status, Status::Signal(9));
}

#[test]
fn a_command_inherits_nothing_from_the_supervisor() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let script = "
        readlink /proc/self/fd/0
        cd /proc/$$/fd; for fd in *; do [ -e $fd ] && printf '%s ' $fd; done; echo
        umask
        cat /proc/self/oom_score_adj
        set -- $(cat /proc/$$/stat); [ $6 = $$ ] && echo own session
        exec grep -E 'Sig(Blk|Ign)|NoNewPrivs' /proc/self/status";
    let said = worker.script(script);
    let mut lines = said.lines();
    assert_eq!(lines.next(), Some("/dev/null"));
    assert_eq!(lines.next(), Some("0 1 2 "), "{said}");
    let rest: Vec<String> = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let none = "0000000000000000";
    let expected =
        ["0022", "1000", "own session", &format!("SigBlk: {none}"), &format!("SigIgn: {none}"), "NoNewPrivs: 1"];
    assert_eq!(rest, expected, "{said}");
}

#[test]
fn environment_and_directory_are_as_docker_makes_them() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let start = StartCommand {
        env: vec![("A".to_owned(), "1".to_owned()), ("A".to_owned(), "2 =".to_owned())],
        workdir: Some("/made/for/it".to_owned()),
        user: Some("me".to_owned()),
        ..command("1", &["sh", "-c", "env | sort; pwd; stat -c '%a %u:%g %n' /made /made/for/it ."])
    };
    let result = worker.run(&start);
    let expected = "A=2 =\nHOME=/home/me\nHOSTNAME=sandbox\n\
                    PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\nPWD=/made/for/it\n\
                    /made/for/it\n755 1000:1001 /made\n755 1000:1001 /made/for/it\n755 1000:1001 .\n";
    assert_eq!(result.text(), expected);
}

#[test]
fn a_new_working_directory_belongs_to_the_user() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    // A working directory that already exists keeps its owner.
    for (workdir, script, code) in [("/made/for/it", "touch here ../here", 0), ("/etc", "touch here 2>/dev/null", 1)] {
        let start = StartCommand { workdir: Some(workdir.to_owned()), user: Some("me".to_owned()), ..sh("1", script) };
        assert_eq!(worker.run(&start).exit.status, Status::Code(code), "{workdir}");
        assert_eq!(worker.clean(), None);
    }
}

/// `/dev/stdout` and `/dev/stderr` are links into `/proc/self/fd`.
#[test]
fn a_command_that_is_not_root_opens_its_streams_by_name() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let script = "set -e; echo both | tee /dev/fd/2; echo out >/dev/fd/1; stat -Lc '%a %u:%g' /dev/fd/1";
    for (user, owner) in [("me", "1000:0"), ("4711:4712", "4711:0"), ("", "0:0")] {
        let start = StartCommand { user: Some(user.to_owned()), ..sh("1", script) };
        let result = worker.run(&start);
        assert_eq!((result.stderr.as_slice(), result.exit.status), (&b"both\n"[..], Status::Code(0)), "{user}");
        assert_eq!(result.text(), format!("both\nout\n600 {owner}\n"));
        assert_eq!(worker.clean(), None);
    }
}

#[test]
fn a_command_runs_as_its_user_without_capabilities() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let script = "echo $(id -u):$(id -g) $(id -G) $HOME; grep -E 'Cap(Inh|Prm|Eff|Amb)' /proc/self/status";
    for (user, expected) in [
        (Some("me"), "1000:1001 1001 10 /home/me"),
        (Some("1000"), "1000:1001 1001 10 /home/me"),
        (Some("me:wheel"), "1000:10 10 /home/me"),
        (Some("4711:4712"), "4711:4712 4712 /"),
    ] {
        let start = StartCommand { user: user.map(str::to_owned), ..sh("user", script) };
        let said = worker.run(&start).text();
        assert_eq!(said.lines().next(), Some(expected));
        let caps: Vec<&str> = said.lines().skip(1).filter_map(|line| line.split_whitespace().nth(1)).collect();
        assert_eq!(caps, ["0000000000000000"; 4], "{said}");
        assert_eq!(worker.clean(), None);
    }
    // Root has the container's capabilities: chown, dac_override, fowner, fsetid, kill, setgid, setuid,
    // net_bind_service, sys_chroot, audit_write, setfcap.
    let said = worker.script("echo $(id -u) $HOME; grep -E 'Cap(Prm|Eff|Bnd)' /proc/self/status");
    let words: Vec<&str> = said.split_whitespace().collect();
    let set = "00000000a00404fb";
    assert_eq!(words, ["0", "/root", "CapPrm:", set, "CapEff:", set, "CapBnd:", set]);
}

#[test]
fn processes_left_behind_are_killed_and_the_first_one_gives_the_exit() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    // The script leaves behind a double-forked daemon that holds both streams open and ignores SIGTERM, and an orphan
    // in its own process group.
    let script = "
        (setsid sh -c \"trap '' TERM HUP; sleep 1000 & wait; sleep 1000\" & )
        (sleep 1000 &)
        echo ready; exit 4";
    let result = worker.run(&sh("1", script));
    assert_eq!((result.text().as_str(), result.exit.status), ("ready\n", Status::Code(4)));
    assert_eq!(result.exit.by, EndedBy::Itself);
    assert_eq!(worker.clean(), None);
    let left = worker.script("cd /proc; for p in [0-9]*; do [ $p = $$ ] || echo $p; done");
    assert_eq!(left, "1\n", "process 1 is alone, and there is no zombie");
}

#[test]
fn zombies_are_reaped_while_a_command_runs() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    // These orphans exit at once. They become the supervisor's children, and would use up the process limit if it did
    // not reap them. The final check waits until they are all gone.
    let script = "
        for i in $(seq 50); do (true & true); done
        while grep -lsE '^State:.Z' /proc/[0-9]*/status; do :; done >/dev/null
        echo none";
    assert_eq!(worker.script(script), "none\n");
}

#[test]
fn a_command_that_closes_its_streams_ends_with_its_exit() {
    let sandbox = Sandbox::start();
    sandbox.fifo("/tmp/closed");
    sandbox.fifo("/tmp/go");
    let (mut worker, _) = sandbox.accept();
    worker.start(&sh("1", "exec >&- 2>&-; echo >/tmp/closed; read x </tmp/go; exit 5"));
    assert_eq!(sandbox.hear("/tmp/closed"), "\n");
    // On a new connection, the supervisor reports that the command is running, and sends no more output.
    drop(worker);
    let (mut worker, hello) = sandbox.accept();
    assert!(matches!(hello.state, CommandState::Running(_)), "{hello:?}");
    sandbox.tell("/tmp/go");
    assert_eq!(worker.finish().exit.status, Status::Code(5));
}

#[test]
fn an_exit_is_repeated_until_the_container_is_cleaned() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let first = worker.run(&sh("1", "echo hello; exit 9")).exit;
    for _ in 0..3 {
        drop(worker);
        let (again, hello) = sandbox.accept();
        worker = again;
        let CommandState::Ended(ended) = &hello.state else { panic!("{hello:?}") };
        assert_eq!((ended.exit, ended.progress.id.as_str(), hello.clean), (first, "1", false));
        // What was acknowledged is not sent again.
        assert_eq!((progress(&hello.state).from, progress(&hello.state).have), (first.offsets, first.offsets));
        match worker.next() {
            longshore_supervisor::wire::FromSupervisor::Exited(exited) => assert_eq!(exited.exit, first),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(worker.clean(), None);
    drop(worker);
    let (mut worker, hello) = sandbox.accept();
    assert_eq!((hello.state, hello.clean), (CommandState::Idle, true));
    worker.send(&ToSupervisor::End);
    assert!(worker.try_next().is_none());
}

#[test]
fn a_command_cannot_reach_the_supervisor() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let script = "
        for signal in HUP INT QUIT ILL ABRT FPE SEGV PIPE ALRM TERM USR1 CHLD STOP KILL 34; do kill -$signal 1; done
        cat /proc/1/environ /proc/1/maps >/dev/null 2>&1 && echo read
        for fd in /proc/1/fd/*; do readlink $fd; cat $fd; done 2>/dev/null
        head -c1 /proc/1/mem >/dev/null 2>&1 && echo memory
        rm -f /dev/longshore/sock 2>/dev/null && echo removed
        echo x 2>/dev/null >>/dev/longshore/supervisor && echo written
        echo still";
    assert_eq!(worker.script(script), "still\n");
    assert_eq!(worker.script("echo and yet"), "and yet\n");
}
