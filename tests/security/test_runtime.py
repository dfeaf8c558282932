"""Steps under gVisor. The `Engine` contract tests for gVisor are in `worker/docker/tests/engine/contract`."""

import os
import shutil
import subprocess

import pytest

from tests.harness import BUSYBOX, CACHE, ROOT, services

from .test_limits import FILL

RUNSC = ["--runtime", "runsc"]
LIMITS = "memory=128MiB,pids=32,disk=32MiB"


@pytest.mark.parametrize("snapshot", [pytest.param("auto", marks=pytest.mark.short), "always"])
def test_snapshots_and_outputs_have_all_that_was_written(longshore, snapshot):
    """gVisor loses no write | files, modes and times in / and /tmp, for two children and as an output"""
    write = "dmesg | grep -q gVisor; for f in /a /tmp/a; do echo $f >$f; chmod 741 $f; touch -d @1000000 $f; done"
    read = "test \"$(cat /a /tmp/a; stat -c %a.%Y /a /tmp/a)\" = '/a\n/tmp/a\n741.1000000\n741.1000000'"
    first = {"run": write + "; rm /bin/yes", "outputs": ["/tmp/a"], "snapshot": snapshot}
    read += "; test ! -e /bin/yes; test ! -e /.longshore-probe; test ! -e /dev/longshore/key"
    children = [{"name": name, "from": "s", "run": read} for name in "ab"]
    ended = longshore.run(first, *children, flags=RUNSC)
    assert [ended.outcome(step) for step in "sab"] == ["passed"] * 3
    assert ended.steps["s"]["outputs"]["files"]["files"] == 1


@pytest.mark.parametrize(
    ("script", "outcome", "limit"),
    [
        ("head -c 900000000 /dev/zero | tail >/dev/null", "oom_killed", "memory: 128MiB"),
        ("for i in $(seq 300); do sleep 9 & done; wait", "error", "pids: 32"),
        (FILL.format("/tmp/file"), "error", "disk: 32MiB"),
        ("exec 3>/tmp/file; rm /tmp/file; " + FILL.format("&3").replace(">>", ">"), "error", "disk: 32MiB"),
    ],
    ids=["memory", "pids", "disk", "a deleted file"],
)
def test_limits_hold(longshore, script, outcome, limit):
    """Limits hold under gVisor, and are named | a hog"""
    ended = longshore.run({"run": script, "user": "1234"}, flags=[*RUNSC, "--max-limits", LIMITS])
    assert ended.outcome() == outcome and f"it hit its limit `{limit}`" in ended.text


def test_a_step_that_leaves_its_root_writes_nowhere_else(longshore, tools):
    """gVisor loses no write | a file that a step writes after breaking out of a `chroot` is refused"""
    script = "import os; os.chroot('/tmp'); [os.chdir('..') for _ in range(9)]; open('out', 'w').close()"
    ended = longshore.run({"image": tools, "command": ["python", "-c", script], "workdir": "/"}, flags=RUNSC)
    assert ended.outcome() == "failed" and "Read-only file system" in ended.text


def test_a_step_may_have_any_user(longshore):
    """Steps work under gVisor | as a user who is not root, and who opens its output by name"""
    ended = longshore.run({"run": "echo is $(id -u) | tee /dev/stderr", "user": "1234"}, flags=RUNSC)
    assert ended.outcome() == "passed" and ended.text.count("is 1234") == 2


def test_a_step_that_stops_its_supervisor_loses_its_container(longshore):
    """Limits hold under gVisor, and are named | a step that stops the process that polls them; then a quiet one"""
    script = "if [ $LONGSHORE_ATTEMPT = 1 ]; then sleep 1; kill -STOP 1; sleep 250; fi"
    ended = longshore.run({"run": script}, {"name": "quiet", "run": "sleep 22"}, flags=[*RUNSC, "--slots", 2])
    assert [attempt["outcome"]["kind"] for attempt in ended.steps["s"]["attempts"]] == ["infra", "passed"]
    assert len(ended.steps["quiet"]["attempts"]) == 1


def test_a_child_with_other_limits_has_its_parents_files(longshore):
    """Limits hold under gVisor, and are named | a child with less than its parent"""
    child = {"from": "parent", "run": "cat /a; head -c 900000000 /dev/zero | tail", "resources": {"memory": "128MiB"}}
    ended = longshore.run({"name": "parent", "run": "echo inherited >/a"}, child, flags=RUNSC)
    assert ended.outcome() == "oom_killed" and "inherited" in ended.text


def test_what_cannot_work_is_refused_in_words(longshore):
    """Nothing runs beside the wall | services, a build, `exclusive`, an exclusive cache, `bridge`, `sudo`"""
    (longshore.home / "app").mkdir()
    (longshore.home / "app/Dockerfile").write_text(f"FROM {BUSYBOX}\nRUN true\n")
    steps = {
        "services": {"services": [{"name": "db", "image": BUSYBOX}]},
        "built": {"image": {"build": "app"}},
        "clock": {"exclusive": True},
        "lock": {"caches": [{"key": "k", "path": "/c", "exclusive": True}]},
        "bridge": {"network": "bridge"},
        "sudo": {"sudo": True},
    }
    ended = longshore.run(*({"name": name, "run": "true"} | keys for name, keys in steps.items()), flags=RUNSC)
    for name in steps:
        reason = ended.steps[name]["outcome"]["reason"]
        assert "runs steps under runsc" in reason and name in reason


@pytest.mark.parametrize(
    ("flags", "says"),
    [
        (["--runtime", "runsc-overlay"], "--overlay2=none"),
        (["--runtime", "runsc-closed"], "--host-uds=open"),
        (["--runtime", "nosuch"], "nosuch"),
        ([*RUNSC, "--direct"], "--direct"),
    ],
    ids=["that keeps writes to itself", "without sockets", "that does not exist", "and --direct"],
)
def test_a_worker_does_not_start_with_a_runtime_that_cannot_work(longshore, flags, says):
    """No silent loss, no silent direct mode | a worker with a runtime"""
    assert says in longshore.refused("worker", *flags)


@pytest.mark.short
def test_a_step_cannot_speak_for_its_supervisor(longshore, tools):
    """Only the supervisor reports a result | a step under gVisor that connects to the worker's socket and says hello"""
    script = """
import json, socket, struct
hello = json.dumps({"version": 2, "pid": 1, "clean": True, "state": {"is": "idle"}}).encode()
own = socket.socket(socket.AF_UNIX)
own.connect("/dev/longshore/sock")
own.sendall(struct.pack("<IB", len(hello) + 1, 65) + hello)
try:
    answer = own.recv(9)
except ConnectionError:
    answer = b""
raise SystemExit(1 if answer else 7)
"""
    ended = longshore.run({"image": tools, "command": ["python", "-c", script]}, flags=RUNSC)
    assert ended.steps["s"]["outcome"] == {"kind": "failed", "exit": 7} and len(ended.steps["s"]["attempts"]) == 1


def test_the_batch_example_has_the_same_results(longshore, record_property):
    """Batch evaluation works under gVisor | examples/batch with every third answer broken"""
    rows = int(os.environ.get("TASKS") or 6)
    shutil.copytree(ROOT / "examples/batch", longshore.home / "batch", ignore=shutil.ignore_patterns("data"))
    subprocess.run([longshore.home / "batch/fetch.py", CACHE / "human-eval/human-eval.whl"], check=True)
    subprocess.run(
        [ROOT / "scripts/base-image.sh", "python"], env=os.environ | {"DOCKER_HOST": services.engine()}, check=True
    )
    results, seconds = [], []
    for flags in [[], RUNSC]:
        longshore.ok("run", "batch/human-eval.yaml", "--set", "model=broken", "--limit", rows, *flags)
        results.append([record["outcome"] for record in longshore.results("test")])
        (run,) = longshore.json("show", "last")
        seconds.append((run["settled_at_ms"] - run["submitted_at_ms"]) / 1000)
    record_property("seen", f"{rows} rows: {seconds[1]:.1f} s, {seconds[0]:.1f} s without it")
    assert results[0] == results[1] and results[1].count("failed") == (rows + 2) // 3
