"""Commands in a sandbox."""

import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest
from e2b import CommandExitException, PtySize, SandboxException, TimeoutException

from tests.harness import until

from .fleet import inside, out

# A command whose child processes leave its process group, leave its session, or are orphaned.
TREE = "sleep 601 & setsid sleep 602 & (sleep 603 &); echo started; sleep 604"


@pytest.mark.short
def test_a_command_has_its_streams_and_its_exit_code(box):
    with pytest.raises(CommandExitException) as failed:
        box.commands.run("echo grüß; echo err >&2; exit 3")
    assert (failed.value.stdout, failed.value.stderr, failed.value.exit_code) == ("grüß\n", "err\n", 3)


def test_a_command_has_its_user_directory_and_variables(box):
    show = 'echo "$(id -un) $PWD $HOME $A"'
    assert out(box, show) == "user /home/user /home/user"
    assert out(box, show, user="root", cwd="/tmp", envs={"A": "$b c"}) == "root /tmp /root $b c"
    assert out(box, "sudo id -un") == "root"
    with pytest.raises(SandboxException, match="/nowhere does not exist"):
        box.commands.run("true", cwd="/nowhere")


@pytest.mark.short
def test_input_reaches_a_command_in_the_background(box):
    reading = box.commands.run("read a; echo got $a", background=True, stdin=True)
    assert [it.pid for it in box.commands.list()] == [reading.pid]
    box.commands.send_stdin(reading.pid, "this\n")
    assert reading.wait().stdout == "got this\n"
    assert box.commands.list() == []


def test_a_terminal_has_a_size_that_changes(box):
    shell, seen = box.pty.create(PtySize(rows=24, cols=80)), []
    box.pty.resize(shell.pid, PtySize(rows=30, cols=100))
    box.pty.send_stdin(shell.pid, b"stty size; exit\n")
    shell.wait(on_pty=seen.append)
    assert b"30 100" in b"".join(seen)


@pytest.mark.short
def test_a_timeout_ends_the_whole_tree_and_nothing_else(box):
    other = out(box, "sleep 600 >/dev/null & echo $!")
    with pytest.raises(TimeoutException):
        box.commands.run(TREE, timeout=2)
    until("the tree has ended", lambda: out(box, "pgrep sleep") == other)


def test_a_kill_ends_the_whole_tree(box):
    command = box.commands.run(TREE, background=True)
    next(iter(command))
    assert command.kill()
    until("the tree has ended", lambda: out(box, "pgrep sleep; true") == "")


def test_a_child_that_holds_the_output_blocks_nothing_and_lives_on(box):
    child = out(box, "sleep 600 & echo $!")
    until("the child sleeps", lambda: out(box, "pgrep sleep; true") == child)


def test_a_command_that_is_killed_for_memory_says_so(box):
    with pytest.raises(CommandExitException) as failed:
        box.commands.run("python -c 'x = b\"x\" * (700 << 20)'")
    assert "ran out of memory" in failed.value.stderr and "512" in failed.value.stderr
    assert out(box, "echo alive") == "alive"


@pytest.mark.short
def test_a_dropped_connection_ends_nothing_and_loses_no_output(box):
    out(box, "mkfifo go")
    command = box.commands.run("echo first; cat go; read _; echo last", background=True, stdin=True)
    command.disconnect()
    out(box, "echo unseen >go")

    again = box.commands.connect(command.pid)
    box.commands.send_stdin(command.pid, "\n")
    assert again.wait().stdout == "first\nunseen\nlast\n"


def test_much_output_arrives_whole_and_in_order(box):
    assert out(box, "seq 500000").split() == [str(n) for n in range(1, 500_001)]


def test_a_flood_is_ended_with_its_limit(box):
    with pytest.raises(SandboxException, match="more than 128 MiB"):
        box.commands.run("exec yes", timeout=0)
    until("it has ended", lambda: out(box, "pgrep -x yes; true") == "")


def test_a_late_connect_is_told_what_it_has_missed_and_ends_with_its_own_timeout(box):
    command = box.commands.run("read _; seq 500000; touch printed; exec sleep 600", background=True, stdin=True)
    command.disconnect()
    box.commands.send_stdin(command.pid, "\n")
    until("it has printed", lambda: box.files.exists("printed"))
    with pytest.raises(TimeoutException):
        box.commands.connect(command.pid, timeout=1).wait()

    again = box.commands.connect(command.pid)
    stop = {"process": {"pid": command.pid}, "signal": "SIGNAL_SIGTERM"}
    assert inside(box, "POST", "/process.Process/SendSignal", json=stop).ok
    with pytest.raises(CommandExitException) as ended:
        again.wait()
    assert ended.value.exit_code == 143 and ended.value.stdout.endswith("500000\n")
    assert int(ended.value.stderr.split()[1]) + len(ended.value.stdout) == len(
        "".join(f"{n}\n" for n in range(1, 500001))
    )


def test_a_reader_that_stops_holds_up_only_its_own_command(box):
    flood = box.commands.run("yes", background=True)
    assert next(itertools.islice(flood, 1))[0].startswith("y\n")
    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(lambda n: out(box, f"echo {n}"), range(40))) == [str(n) for n in range(40)]
    assert flood.kill()


def test_a_process_that_stops_all_others_cannot_stop_the_sandbox(box):
    stopper = box.commands.run("while :; do kill -STOP -1; done", background=True, user="root")
    for _ in range(5):
        box.commands.run("true", background=True).disconnect()
    assert stopper.kill()
    assert out(box, "echo alive") == "alive"
