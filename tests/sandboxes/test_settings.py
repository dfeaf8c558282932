"""Every setting of the newest SDK is either supported or explicitly refused. A failed request for a sandbox leaves no
sandbox behind."""

import os
import sqlite3
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import httpx
import pytest
import requests
from e2b import CommandExitException, RateLimitException, Sandbox, SandboxException, Template

from tests.harness import TIMEOUT_S, docker, until

from .fleet import BASE, api, build, containers, inside, out

ALLOCATE = "python -c 'b\"x\" * (200 << 20)'"


def serve(box, port, address):
    box.commands.run(f"python -m http.server {port} --bind {address} --directory /etc", background=True)
    box.commands.run(f"until (: </dev/tcp/127.0.0.1/{port}) 2>/dev/null; do sleep 0.1; done")


def open_sandbox_runs(fleet):
    return [run for run in fleet.sandbox_runs() if run["name"] == "sandbox" and not run.get("outcome")]


@pytest.mark.short
def test_a_sandbox_has_the_memory_and_the_processors_that_it_asks_for(create):
    box = create(memory_mb=128, cpu_count=1)
    assert (box.get_info().memory_mb, box.get_info().cpu_count, out(box, "nproc")) == (128, 1, "1")
    with pytest.raises(CommandExitException, match="memory"):
        box.commands.run(ALLOCATE)


def test_nproc_agrees_with_the_processors_that_a_sandbox_reports(create):
    for box in [create(build(Template().from_image(BASE), cpu_count=1)), create()]:
        assert int(out(box, "nproc")) == box.get_info().cpu_count


def test_running_commands_move_from_a_busy_processor_to_an_idle_one(new_fleet):
    fleet = new_fleet().start_worker()
    with Sandbox.create(cpu_count=1) as box:
        # The test cannot control the real CPU load, so the container gets a /proc/stat that the test writes.
        box.files.write("/tmp/stat", "")
        supervisor = docker("inspect", "--format", "{{.State.Pid}}", *containers(fleet.last_container()))
        mount = ["nsenter", "--target", supervisor, "--mount", "--pid", "mount", "--bind", "/tmp/stat", "/proc/stat"]
        subprocess.run(mount, check=True)
        pid = box.commands.run("sleep 600", background=True).pid

        def processor():
            return int(box.files.read(f"/proc/{pid}/status").split("Cpus_allowed_list:")[1].split()[0])

        busy = processor()
        idle = min(os.sched_getaffinity(0) - {busy})

        def has_moved():
            box.files.write("/tmp/stat", f"cpu{busy} 0 0 0 0 0\ncpu{idle} 0 0 0 {int(time.monotonic() * 100)} 0\n")
            return processor() == idle

        until("the command runs on the idle processor", has_moved)


def test_a_reboot_keeps_only_the_files_and_may_change_the_size(create):
    box = create(memory_mb=128)
    box.commands.run("touch kept; sleep 600 >/dev/null 2>&1 &")
    assert out(box.connect(on_resume="reboot"), "pgrep -c sleep") == "1", "it was not paused"
    box.pause()
    assert out(box.connect(on_resume="reboot"), "ls kept; pgrep sleep || true") == "kept"
    box.pause()
    with pytest.raises(SandboxException, match="400.*reboot"):
        box.connect(on_resume={"action": "restore", "memory_mb": 512})
    box.connect(on_resume={"action": "reboot", "memory_mb": 512, "cpu_count": 1})
    assert out(box, f"{ALLOCATE} && nproc") == "1"


@pytest.mark.parametrize("worker_flags", [[], ["--runtime", "runsc"]], ids=["runc", "gvisor"])
def test_a_server_on_localhost_can_be_hidden(new_fleet, worker_flags):
    new_fleet().start_worker("w", *worker_flags)
    with Sandbox.create(network={"expose_localhost_ports": False}, cpu_count=1) as box:
        serve(box, 8001, "127.0.0.1")
        serve(box, 8002, "0.0.0.0")
        answers = [inside(box, "GET", "/passwd", {"E2b-Sandbox-Port": port}) for port in ["8001", "8002"]]
        assert [answer.status_code for answer in answers] == [502, 200]
        assert out(box, "nproc") == "1"


@pytest.mark.parametrize("is_answer_stored", [True, False])
def test_an_idempotency_key_makes_one_sandbox_also_across_a_restart(new_fleet, monkeypatch, is_answer_stored):
    fleet = new_fleet().start_worker()
    key = str(uuid.uuid4())
    with ThreadPoolExecutor(3) as pool:
        [only] = set(pool.map(lambda _: Sandbox.create(idempotency_key=key).sandbox_id, range(3)))
    fleet.leader.kill()
    fleet.leader.wait()
    if not is_answer_stored:
        # This is what a leader leaves if it dies between storing the sandbox and storing its answer.
        with closing(sqlite3.connect(next(fleet.home.rglob("coordinator.db")))) as store, store:
            assert store.execute("DELETE FROM documents WHERE kind = 'sandbox_answer'").rowcount == 1
    fleet.start_coordinator()
    assert Sandbox.create(idempotency_key=key).sandbox_id == only
    with pytest.raises(SandboxException, match="409"):
        Sandbox.create(idempotency_key=key, envs={"OTHER": "request"})
    assert Sandbox.kill(only)
    fleet.use(monkeypatch, fleet.token("other", "--tenant", "other", "--scopes", "sandbox"))
    with Sandbox.create(idempotency_key=key) as others:
        assert others.sandbox_id != only


@pytest.mark.short
def test_a_setting_that_is_not_served_is_refused_by_name(box):
    for name, body in [
        ("mcp", {"mcp": {"server": {}}}),
        ("network.httpsPorts", {"network": {"httpsPorts": [443]}}),
        ("network.dnsServers", {"network": {"dnsServers": ["192.0.2.1"]}}),
        ("ofALaterSdk", {"ofALaterSdk": False}),
    ]:
        answer = api("POST", "/v2/sandboxes", json=body)
        assert answer.status_code == 400 and name in answer.text
    with pytest.raises(SandboxException, match="400.*memory"):
        box.create_snapshot(mode="full")


def test_a_sandbox_has_the_retention_that_it_asks_for(create):
    box = create(lifecycle={"on_timeout": "pause", "paused_retention": 3600})
    assert api("GET", f"/sandboxes/{box.sandbox_id}").json()["pausedRetentionSeconds"] == 3600


@pytest.mark.short
def test_without_a_domain_a_port_has_a_local_name_or_one_that_never_resolves(create):
    box = create(network={"allow_public_traffic": True})
    assert ".sandbox.localhost:" in box.get_host(8000)
    serve(box, 8000, "127.0.0.1")
    assert b"root:" in subprocess.check_output(["curl", "--silent", f"http://{box.get_host(8000)}/passwd"])
    remote = {"Host": "ci.example.test", "X-API-Key": os.environ["E2B_API_KEY"]}
    seen = requests.get(f"{os.environ['E2B_API_URL']}/sandboxes/{box.sandbox_id}", headers=remote, timeout=TIMEOUT_S)
    assert seen.json()["domain"].endswith(".invalid")


def test_a_full_fleet_answers_429_before_the_sdk_times_out(new_fleet):
    new_fleet().start_worker("w", "--host-memory", "600MiB")
    with Sandbox.create(), pytest.raises(RateLimitException, match="maximum number of concurrent"):
        Sandbox.create()


@pytest.mark.parametrize("request_for", ["create", "fork"])
def test_a_request_that_its_client_has_left_makes_no_sandbox(new_fleet, request_for):
    fleet = new_fleet().start_worker("w", "--host-memory", "600MiB" if request_for == "create" else "1100MiB")
    with Sandbox.create() as occupant, pytest.raises(httpx.TimeoutException):
        if request_for == "create":
            Sandbox.create(request_timeout=2)
        else:
            occupant.fork(count=2, request_timeout=6)

    def is_settled():
        left = Sandbox.list().next_items()
        # A leaked sandbox would live for five minutes.
        assert all(time.time() - it.started_at.timestamp() < 30 for it in left)
        return not left and not open_sandbox_runs(fleet)

    until("no sandbox runs or waits", is_settled)
