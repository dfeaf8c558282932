"""Tests sandboxes on a fleet: tenants, capacity, multiple hosts and names."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from e2b import (
    AuthenticationException,
    NotFoundException,
    PtySize,
    RateLimitException,
    Sandbox,
    SandboxException,
    Template,
    TimeoutException,
)

from tests.harness import ADMIN, TIMEOUT_S, until
from tests.harness.engines import remove_snapshot, snapshots

from .fleet import BASE, api, build, containers, out, second_engine


@pytest.mark.short
def test_the_sandbox_of_another_tenant_does_not_exist(fleet, box, monkeypatch):
    snapshot = box.create_snapshot().snapshot_id
    with monkeypatch.context() as other:
        fleet.use(other, fleet.token("other", "--tenant", "other", "--scopes", "sandbox"))
        assert Sandbox.list().next_items() == [] and not Sandbox.kill(box.sandbox_id)
        with pytest.raises(NotFoundException):
            Sandbox.connect(box.sandbox_id)
        with pytest.raises(SandboxException, match="not found"):
            Sandbox.create(snapshot)
    assert box.is_running()


@pytest.mark.short
def test_a_key_needs_the_scope(fleet):
    with pytest.raises(AuthenticationException):
        Sandbox.create(api_key="e2b_" + b"unknown".hex())
    with pytest.raises(SandboxException, match="403.*sandbox"):
        Sandbox.create(api_key="e2b_" + fleet.token("without").encode().hex())


def test_the_page_lists_an_ended_sandbox_only_for_its_own_tenant(fleet, monkeypatch):
    tokens, ended = {}, {}
    for tenant in ["quiet", "busy"]:
        tokens[tenant] = fleet.token(tenant, "--tenant", tenant, "--scopes", "sandbox,read")
        with monkeypatch.context() as own:
            fleet.use(own, tokens[tenant])
            box = Sandbox.create()
            box.kill()
        ended[tenant] = box.sandbox_id
    for tenant, token in tokens.items():
        page = fleet.api("GET", "/sandboxes", token).text
        assert [owner for owner, box in ended.items() if box in page] == [tenant]


def test_the_page_and_the_metrics_have_it(fleet, box):
    assert box.sandbox_id in fleet.api("GET", "/sandboxes", ADMIN).text
    assert "longshore_sandbox_start_seconds_count" in fleet.api("GET", "/metrics", ADMIN).text


def test_a_tenant_gets_429_at_its_limit_and_room_after_a_kill(new_fleet):
    fleet = new_fleet("--limit", "runs=1").start_worker()
    first = Sandbox.create()
    with pytest.raises(RateLimitException):
        Sandbox.create()
    first.kill()
    until("its run has ended", lambda: fleet.sandbox_runs()[0].get("outcome"))
    Sandbox.create().kill()


def test_memory_admits_sandboxes_and_a_paused_one_makes_room(new_fleet):
    new_fleet().start_worker("w", "--slots", 1, "--host-memory", "1600MiB")
    with ThreadPoolExecutor(3) as pool:
        boxes = list(pool.map(lambda _: Sandbox.create(), range(3)))
    boxes[0].files.write("kept", "yes")
    boxes[0].pause()

    Sandbox.create().kill()
    again = Sandbox.connect(boxes[0].sandbox_id)
    assert again.files.read("kept") == "yes" and again.get_info().metadata == {"longshore.processes": "lost"}
    assert all(box.kill() for box in boxes)


def test_a_paused_sandbox_keeps_its_processes_on_a_host_that_is_too_small_for_who_waits(new_fleet):
    fleet = new_fleet().start_worker("small", "--host-memory", "600MiB")
    first = Sandbox.create()
    first.pause()
    fleet.start_worker("large", "--docker", second_engine(), "--host-memory", "1100MiB")
    Template.build(Template().from_image(BASE), "large", memory_mb=1024, cpu_count=1)
    second = Sandbox.create("large")
    second.pause()

    assert Sandbox.create("large").kill()
    assert [bool(box.get_info().metadata) for box in (first, second)] == [False, True]
    assert first.kill() and second.kill()


def test_a_sandbox_that_writes_beyond_its_disk_ends_with_that_limit(new_fleet):
    new_fleet().start_worker("w", "--max-limits", "disk=20MiB")
    with pytest.raises(SandboxException, match="disk"):
        Sandbox.create().commands.run("head -c 30000000 /dev/zero >large; sleep 600", timeout=0)


def test_a_fork_goes_to_the_host_that_has_room(new_fleet):
    fleet = new_fleet().start_worker("w", "--host-memory", "600MiB")
    box = Sandbox.create()
    box.files.write("kept", "yes")
    fleet.start_worker("far", "--docker", second_engine())

    [answer] = api("POST", f"/sandboxes/{box.sandbox_id}/fork").json()
    fork = Sandbox.connect(answer["sandbox"]["sandboxID"])
    assert out(fork, "cat kept") == "yes"
    assert fork.kill() and box.kill()


def test_under_gvisor_commands_end_and_files_are_forked(new_fleet):
    new_fleet().start_worker("w", "--runtime", "runsc")
    box = Sandbox.create()
    box.files.write("kept", "yes")
    with pytest.raises(TimeoutException):
        box.commands.run("sleep 600 & sleep 600", timeout=1)
    until("its processes are gone", lambda: out(box, "pgrep -c -x sleep || true") == "0")
    shell, seen = box.pty.create(PtySize(rows=24, cols=80)), []
    box.pty.send_stdin(shell.pid, b"stty size; exit\n")
    shell.wait(on_pty=seen.append)
    assert b"24 80" in b"".join(seen)
    box.pause()

    [answer] = api("POST", f"/sandboxes/{Sandbox.connect(box.sandbox_id).sandbox_id}/fork").json()
    fork = Sandbox.connect(answer["sandbox"]["sandboxID"])
    assert out(fork, "dmesg | grep -q gVisor && cat kept") == "yes"
    assert fork.kill() and box.kill()


def test_a_domain_routes_by_the_name_of_the_host(new_fleet):
    fleet = new_fleet("--sandbox-domain", "box.test").start_worker()

    def at(host, method, path, headers, **rest):
        return requests.request(method, fleet.url + path, headers={"Host": host} | headers, timeout=TIMEOUT_S, **rest)

    made = at("api.box.test", "POST", "/sandboxes", {"X-API-Key": os.environ["E2B_API_KEY"]}, json={}).json()
    token = {"X-Access-Token": made["envdAccessToken"]}
    assert made["domain"] == "box.test"
    assert "user:" in at(f"49983-{made['sandboxID']}.box.test", "GET", "/files?path=/etc/passwd", token).text
    assert Sandbox.kill(made["sandboxID"])


def test_a_tenant_gets_no_link_of_a_worker(new_fleet, tmp_path):
    (tmp_path / "tokens").write_text("of-red red\n")
    fleet = new_fleet("--tokens", "tokens")
    assert fleet.api("GET", "/v1/workers/w/link", "of-red").status_code == 403
    assert fleet.api("GET", "/v1/workers/w/link", fleet.token("w", "--scopes", "worker")).status_code == 426


def test_a_worker_is_drained_only_without_its_sandboxes(new_fleet):
    fleet = new_fleet().start_worker()
    box = Sandbox.create()
    [worker] = until("the list has it", lambda: [it for it in fleet.json("workers", token=ADMIN) if "sandboxes" in it])
    fleet.ok("drain", worker["worker"], token=ADMIN)
    listed = until("it has heard", lambda: "drain" in (text := fleet.ok("workers", token=ADMIN)) and text)
    assert worker["sandboxes"] == 1 and "drained" not in listed
    box.kill()
    assert "is drained" in fleet.ok("drain", worker["worker"], "--wait", token=ADMIN)


def test_an_evicted_template_is_built_again_without_a_failed_call(new_fleet):
    fleet = new_fleet().start_worker()
    before = snapshots()
    folder = fleet.write("context", {"file": "copied"})
    template = Template(file_context_path=folder).from_image(BASE).copy("file", "/file")
    name = build(template.run_cmd("cat /proc/sys/kernel/random/uuid >/made"))
    with Sandbox.create(name) as box:
        made = box.files.read("/made")
    until("the container is gone", lambda: not containers(fleet.last_container()))
    for snapshot in snapshots() - before:
        remove_snapshot(snapshot)
    with Sandbox.create(name) as box:
        assert box.files.read("/file") == "copied" and box.files.read("/made") != made
