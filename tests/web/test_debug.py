"""`longshore debug`: with `up`, after `run`, and on a fleet."""

import os
import re
import signal
import subprocess

import pexpect
import pytest

from tests.harness import BINARY, TIMEOUT_S, docker, until
from tests.harness.engines import snapshots

from .user import User, pipeline

CHAIN = [
    {"name": "fetch", "workdir": "/src", "user": "1000", "run": "echo fetched > fetched; seq 300000"},
    {"name": "build", "from": "fetch", "network": "bridge", "run": "echo built > /built"},
    {
        "name": "test",
        "from": "build",
        "workdir": "/src",
        "user": "1000",
        "env": {"MODE": "fast"},
        "run": "echo core > core; exit 3",
    },
]


@pytest.fixture(scope="module")
def failed(up):
    run = up.submit("chain", CHAIN)
    assert up.settled(run)["outcome"] == "failed"
    return run


def debug(longshore, run, step, script, *flags, stdin=b"", code=0):
    """Runs a script without a terminal. Returns its output, and all that was said on stderr."""
    command = [BINARY, "debug", run, step, *flags, "--", "sh", "-c", script]
    done = subprocess.run(command, env=longshore.env, input=stdin, capture_output=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == code, done.stderr[-2000:]
    return done.stdout, done.stderr.decode()


def started(longshore, run, step, script):
    """Starts a debug session, and waits until its script has printed its first line."""
    command = [BINARY, "debug", run, step, "--", "sh", "-c", script]
    session = subprocess.Popen(command, env=longshore.env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert session.stdout.readline()
    return session


def on_engine():
    """The containers of attempts and of sessions, and all snapshots."""
    names = docker("ps", "--all", "--format", "{{.Names}}").split()
    names += docker("images", "--format", "{{.Repository}}:{{.Tag}}").split() + list(snapshots())
    return {name for name in names if re.match(r"longshore(/|-removed:|\.[^.]+\.[0-9a-f]{32}\.)", name)}


@pytest.mark.short
def test_a_terminal_has_its_size_its_signals_and_its_exit_code(up, failed):
    shell = pexpect.spawn(
        BINARY,
        ["debug", failed, "test"],
        env=up.env | {"TERM": "vt100"},
        dimensions=(31, 97),
        timeout=TIMEOUT_S,
    )
    shell.expect_exact("these are the files that `test` failed with")
    shell.expect_exact("$ ")
    shell.sendline("echo $(cat fetched /built core) $MODE $TERM $(id -u) $(stty size) $(cat /proc/self/oom_score_adj)")
    shell.expect_exact("fetched built core fast vt100 1000 31 97 1000")
    shell.setwinsize(40, 120)
    shell.sendline("until [ \"$(stty size)\" = '40 120' ]; do sleep 0.1; done; printf '\\0\\1re%s\\n' sized")
    shell.expect_exact("\0\1resized")
    shell.sendline("sh -c 'echo sle\"\"eping; exec sleep 999'")
    shell.expect_exact("sleeping")
    shell.sendintr()
    shell.expect_exact("$ ")
    shell.sendline("exit $?")
    shell.expect(pexpect.EOF)
    assert shell.getecho(), "the terminal is as it was"
    assert shell.wait() == 130


def test_pipes_carry_any_bytes_and_nothing_is_kept(up, failed):
    debug(up, failed, "test", "true")  # the run's own cleanup is over by now
    before, data = on_engine(), os.urandom(5_000_000)
    out, said = debug(up, failed, "test", "cat; echo oops >&2; rm core; exit 7", stdin=data, code=7)
    assert out == data
    assert said.endswith("oops\n")
    assert debug(up, failed, "test", "cat core")[0] == b"core\n"
    assert on_engine() <= before
    assert "nothing" in up.cli("debug", failed, "test", "--", "nothing", code=127)

    session = started(up, failed, "test", "trap 'exit 9' INT; echo waiting; while :; do sleep 0.1; done")
    session.send_signal(signal.SIGINT)
    assert session.wait(TIMEOUT_S) == 9
    session = started(up, failed, "test", "echo waiting; sleep 999")
    session.kill()
    session.wait()
    until("the session has left nothing", lambda: on_engine() <= before)


@pytest.mark.short
def test_a_session_gets_no_secret_and_needs_its_scope(up, failed):
    up.cli("secret", "set", "TOKEN", stdin="hunter2-hunter2")
    leak = {"secrets": ["TOKEN"], "run": "echo $TOKEN > /leak; exit 1"}
    run = up.submit("secret", [{"name": "a", "run": "echo a > /a"}, {"name": "b", "from": "a"} | leak])
    up.settled(run)
    out, said = debug(up, run, "b", "cat /a; env; ! cat /leak")
    assert out.startswith(b"a\n")
    assert b"hunter2" not in out
    assert "does not get the step's secrets" in said
    assert "lacks the scope `debug`" in up.cli("debug", failed, "test", "--token", up.new_token("read,submit"), code=2)
    assert debug(up, failed, "test", "cat core", "--token", up.new_token("read,debug"))[0] == b"core\n"
    assert "its steps are fetch, build, test" in up.cli("debug", failed, "tset", code=2)


def test_after_a_run_on_this_machine_the_parents_files_are_rebuilt(tmp_path):
    here = User(tmp_path, token="")
    (tmp_path / "src").mkdir()
    (tmp_path / "src/words").write_text("words\n")
    steps = [CHAIN[0] | {"sources": [{"path": "src", "target": "/src"}]}, *CHAIN[1:]]
    steps[0] |= {"caches": [{"path": "/cache"}], "run": "touch /cache/x; " + steps[0]["run"]}
    steps += [{"name": "kept", "snapshot": "always", "run": "echo kept > /kept; exit 1"}]
    steps += [
        {"name": "deploy", "exclusive": True, "run": "echo x > /deployed"},
        {"name": "after", "from": "deploy", "run": "true"},
    ]
    (tmp_path / "p.json").write_text(pipeline("local", [step | {"keep_going": True} for step in steps]))
    here.cli("run", str(tmp_path / "p.json"), code=1)
    before = on_engine()
    out, said = debug(here, "last", "test", "echo $(ls) $(cat /built)")
    assert out == b"fetched words built\n"
    assert re.findall(r"running `(\w+)` again", said) == ["fetch", "build"]
    assert debug(here, "last", "test", "ls", "--no-rebuild")[0] == b"words\n"
    assert debug(here, "last", "kept", "cat /kept")[0] == b"kept\n"
    assert "an exclusive step never runs again" in debug(here, "last", "after", "test ! -e /deployed")[1]
    session = started(here, "last", "kept", "echo waiting; sleep 999")
    session.terminate()
    assert session.wait(TIMEOUT_S) == 143
    assert on_engine() <= before
    assert len(here.cli("ls").splitlines()) == 2


def test_a_session_is_a_process_of_the_supervisor_in_the_directory_of_its_step(up, failed):
    assert up.cli("debug", failed, "test", "--", "env").count("PWD=/src\n") == 1
    assert debug(up, failed, "build", "echo $PPID $PWD; sleep 999 &")[0] == b"1 /\n"


@pytest.mark.parametrize("flags", [[], ["--direct"]])
def test_on_a_fleet_a_session_goes_to_the_worker_with_the_files_and_ends_with_it(tmp_path, flags):
    fleet, before = User(tmp_path).coordinator(), on_engine()
    workers = [fleet.worker(*flags) for _ in range(2)]
    try:
        steps = [
            {
                "name": "t",
                "keep_going": True,
                "matrix": {"n": [1, 2, 3, 4]},
                "run": "echo ${{ matrix.n }} | tee /n > $LONGSHORE_SUMMARY; exit 1",
            }
        ]
        run = fleet.submit("fleet", steps + [step | {"keep_going": True} for step in CHAIN])
        fleet.settled(run)
        for n in "1234":
            assert debug(fleet, run, f"t[n={n}]", "cat /n")[0].decode() == f"{n}\n"
            assert fleet.api("GET", f"/v1/runs/{run}/steps/t[n={n}]/summary").text == f"{n}\n"
        assert debug(fleet, run, "build", "cat /src/fetched; test ! -e /built")[0] == b"fetched\n"
        session = started(fleet, run, "test", "cat core; sleep 999")
        for worker in workers:
            worker.terminate()
        assert session.wait(TIMEOUT_S) == 3
    finally:
        for worker in workers:
            worker.terminate()
            worker.wait(TIMEOUT_S)
        fleet.stop()
    assert on_engine() <= before


def test_failed_containers_are_limited_in_number_and_in_time(tmp_path):
    def kept():
        return [name for name in on_engine() - before if name.startswith("longshore.")]

    here, before = User(tmp_path), on_engine()
    steps = [{"name": "t", "keep_going": True, "matrix": {"n": list(range(20))}, "run": "exit 1"}]
    for seconds, count in [("3600", 16), ("1", 0)]:
        here.env["LONGSHORE_FAILED_FOR"] = seconds
        try:
            here.settled(here.up().submit("many", steps))
            until(f"{count} containers are kept", lambda: len(kept()) == count)  # noqa: B023
        finally:
            here.stop()
        assert kept() == []
