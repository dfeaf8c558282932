"""`--memory-headroom`, and hosts that run out of memory."""

import socket
import struct
import subprocess
from pathlib import Path

import pytest

from tests.harness import ADMIN, AS_ROOT, BUSYBOX, services


def step(name, asks_mib, uses_mib):
    run = f"dd if=/dev/zero of=/dev/null bs={uses_mib}M count=1"
    return {"name": name, "run": run, "resources": {"memory": f"{asks_mib}MiB"}, "fresh": True}


@pytest.fixture
def small_host(longshore):
    """Gives all containers of the suite's own Engine 200 MiB together."""
    longshore.run({"run": "true"})  # creates the cgroup
    with socket.socket(socket.AF_UNIX) as engine:
        engine.connect(services.engine().removeprefix("unix://"))
        pid, _, _ = struct.unpack("3i", engine.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    group = words[words.index("--cgroup-parent") + 1]
    settings = [
        (f"memory{group}/memory.limit_in_bytes", "200M", "-1"),
        (f"memory{group}/memory.memsw.limit_in_bytes", "200M", "-1"),
        (f"{group}/memory.max", "200M", "max"),
        (f"{group}/memory.swap.max", "0", "max"),
    ]

    def write(file, value):
        if (path := Path(f"/sys/fs/cgroup/{file}")).exists():
            subprocess.run([*AS_ROOT, "tee", path], input=value, text=True, check=True)

    for file, small, _ in settings:
        write(file, small)
    yield
    for file, _, unlimited in reversed(settings):
        write(file, unlimited)


@pytest.mark.short
def test_a_step_is_admitted_by_its_request_and_killed_at_a_multiple(longshore):
    """Memory has headroom | below and above three times the request, and above the maximum"""
    steps = [step("spike", 50, 120), step("leak", 50, 170), step("capped", 100, 250)]
    flags = ["--memory-headroom", 3, "--host-memory", "100MiB", "--max-limits", "memory=200MiB"]
    ended = longshore.run(*steps, flags=flags)
    assert [ended.outcome(it["name"]) for it in steps] == ["passed", "oom_killed", "oom_killed"]
    assert "`memory: 150MiB`" in ended.text and "`memory: 200MiB`" in ended.text
    assert "from 1 to 100" in longshore.refused("run", "p.json", "--memory-headroom", "0.5")


def test_a_full_host_fails_only_a_step_above_its_request(longshore, small_host):
    """Memory has headroom | a host that runs out, below and above the step's request"""
    ended = longshore.run(
        step("below", 400, 300), step("above", 100, 300), flags=["--memory-headroom", 4, "--slots", 1]
    )
    assert ended.outcome("above") == "oom_killed" and ended.observed("above") == {"hit_host_memory": True}
    assert len(ended.steps["below"]["attempts"]) > 1 and "used less than its `memory`" in ended.text


def test_a_sandbox_says_whose_memory_ran_out(longshore, small_host):
    """Memory has headroom | a sandbox at a multiple of its request, and on a host that runs out"""
    longshore.coordinator().worker(ADMIN, "--memory-headroom", 3)
    for asks, message in [("40MiB", "limit is `memory: 120MiB`"), ("400MiB", "the host ran out of memory")]:
        box = longshore.ok("sandbox", "create", BUSYBOX, "--memory", asks, token=ADMIN).strip()
        fill = ["dd", "if=/dev/zero", "of=/dev/null", "bs=300M", "count=1"]
        assert message in longshore.refused("sandbox", "exec", box, "--", *fill, token=ADMIN)
        longshore.ok("sandbox", "rm", box, token=ADMIN)
