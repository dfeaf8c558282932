"""Tests a sandbox's life cycle, from its creation to its end."""

import pytest
from e2b import Sandbox, SandboxException, SandboxQuery

from tests.harness import BUSYBOX, until

from .fleet import api, inside, out
from .test_network import HOST, LOOK_UP, allow

# A server that identifies itself in its responses, and prints one line once it is listening.
SERVER = """python -uc '
import http.server
server = http.server.HTTPServer(("127.0.0.1", 8000), http.server.SimpleHTTPRequestHandler)
print("listens")
server.serve_forever()'"""


def listed(**metadata):
    return [it.sandbox_id for it in Sandbox.list(query=SandboxQuery(metadata=metadata)).next_items()]


@pytest.mark.short
def test_a_sandbox_is_listed_and_reached_until_it_is_killed(create):
    box, other = create(metadata={"task": "a&b=c d"}, envs={"GIVEN": "1"}), create(metadata={"task": "other"})
    assert listed(task="a&b=c d") == [box.sandbox_id]
    assert box.get_info().metadata == {"task": "a&b=c d"}
    assert out(Sandbox.connect(box.sandbox_id), "echo $GIVEN") == "1"
    assert box.is_running()

    assert box.kill()
    assert not box.is_running() and not box.kill()
    assert listed(task="a&b=c d") == [] and other.is_running()
    with pytest.raises(SandboxException):
        box.commands.run("true")


def test_a_sandbox_ends_with_its_time(create):
    box = create(timeout=1)
    longer = create(timeout=600)
    until("it has ended", lambda: not box.is_running())
    assert longer.is_running()
    longer.set_timeout(1)
    until("its new time is over", lambda: not longer.is_running())


@pytest.mark.short
def test_no_sandbox_gets_the_files_or_processes_of_another(create):
    for _ in range(5):
        box = create()
        assert out(box, "ls /tmp; pgrep sleep; touch /tmp/mine; sleep 600 &") == ""
        box.kill()


@pytest.mark.short
def test_a_pause_stops_processes_and_keeps_them(create, box):
    pid = box.commands.run("echo 0 >n; while :; do echo x >>n; done", background=True).pid
    until("it writes", lambda: box.files.exists("n"))
    assert api("POST", f"/sandboxes/{box.sandbox_id}/pause").status_code == 204
    assert box.get_info().state == "paused" and not box.is_running()
    sizes = {create(box.create_snapshot().snapshot_id).files.get_info("n").size for _ in range(2)}
    assert len(sizes) == 1

    box = Sandbox.connect(box.sandbox_id)
    until("it writes again", lambda: box.files.get_info("n").size > max(sizes))
    assert [it.pid for it in box.commands.list()] == [pid]
    assert "longshore.processes" not in box.get_info().metadata


def test_a_pause_without_memory_keeps_the_files_and_says_so(box):
    box.files.write("kept", "yes")
    box.commands.run("sleep 600", background=True)
    assert api("POST", f"/sandboxes/{box.sandbox_id}/pause", json={"memory": False}).status_code == 204

    box = Sandbox.connect(box.sandbox_id)
    assert box.files.read("kept") == "yes" and box.commands.list() == []
    assert box.get_info().metadata == {"longshore.processes": "lost"}


@pytest.mark.parametrize(
    ("asked", "keeps_processes"),
    [({}, True), ({"autoPauseMemory": False}, False), ({"autoResume": {"enabled": True}}, True)],
)
def test_a_sandbox_that_pauses_at_its_timeout_is_not_taken_for_dead(fleet, asked, keeps_processes):
    box = Sandbox.connect(api("POST", "/sandboxes", json={"autoPause": True} | asked).json()["sandboxID"])
    box.commands.run("echo yes >kept; exec sleep 600", background=True).disconnect()
    until("it has written", lambda: box.files.exists("kept"))
    box.set_timeout(1)
    until("it is paused", lambda: (info := box.get_info()).state == "paused" and bool(info.metadata) != keeps_processes)

    if "autoResume" not in asked:
        box = Sandbox.connect(box.sandbox_id)
    assert len(box.commands.list()) == keeps_processes
    assert box.kill()


def test_a_list_has_pages_and_filters(create):
    ids = [create(metadata={"of": "pages"}).sandbox_id for _ in range(3)]
    api("POST", f"/sandboxes/{ids[0]}/pause")
    pages = Sandbox.list(query=SandboxQuery(metadata={"of": "pages"}), limit=2)
    assert [[it.sandbox_id for it in pages.next_items()] for _ in range(2)] == [[ids[2], ids[1]], [ids[0]]]
    assert not pages.has_next
    paused = api("GET", "/v2/sandboxes?state=paused&metadata=of%3Dpages").json()
    assert [it["sandboxID"] for it in paused] == ids[:1]


def test_a_snapshot_outlives_its_sandbox_and_has_the_files_of_its_moment(create, box):
    box.files.write("n", "1")
    snapshot = box.create_snapshot().snapshot_id
    box.files.write("n", "2")
    box.kill()

    assert create(snapshot).files.read("n") == "1"
    assert Sandbox.delete_snapshot(snapshot)
    with pytest.raises(SandboxException, match="not found"):
        create(snapshot)


@pytest.mark.short
def test_forks_start_with_the_same_files_and_go_their_own_ways(box):
    box.files.write("n", "0")
    pid = box.commands.run("sleep 600", background=True).pid
    answer = api("POST", f"/sandboxes/{box.sandbox_id}/fork", json={"count": 3}).json()
    forks = [Sandbox.connect(it["sandbox"]["sandboxID"]) for it in answer]

    assert [out(fork, f"echo {n} >>n; cat n") for n, fork in enumerate(forks)] == ["00", "01", "02"]
    assert out(forks[0], "python -c 'import socket as s; print(s.gethostbyname(s.gethostname()))'") == "127.0.0.1"
    assert box.files.read("n") == "0" and [it.pid for it in box.commands.list()] == [pid]
    assert all(fork.kill() for fork in forks)


@pytest.mark.short
def test_a_port_needs_the_token_and_no_network(create):
    box = create(allow_internet_access=False)
    box.files.write("page", "served")
    port = {"E2b-Sandbox-Port": "8000"}
    assert inside(box, "GET", "/page", port).status_code == 502
    next(iter(box.commands.run(SERVER, background=True)))

    assert inside(box, "GET", "/page", port).text == "served"
    assert inside(box, "GET", "/page", port | {"X-Access-Token": "another"}).status_code == 403


def test_a_server_sees_only_the_host_that_was_asked_for(create):
    box = create(network={"mask_request_host": "inner:${PORT}"})
    answer = 'server.RequestHandlerClass.do_GET = lambda it: it.send_error(400, str(it.headers.get_all("Host")))'
    next(iter(box.commands.run(SERVER.replace("print", answer + "\nprint"), background=True)))
    assert inside(box, "GET", "/", {"E2b-Sandbox-Port": "8000"}).reason == "['inner:8000']"


def test_the_network_is_that_of_steps(new_fleet):
    fleet = new_fleet().start_worker("w", "--network-allow", "127.0.0.1")
    box = Sandbox.create(network={"deny_out": ["0.0.0.0/0"], "allow_out": [HOST]})
    url = fleet.url.replace("127.0.0.1", out(box, LOOK_UP))
    fetch = f"curl --noproxy '*' -so /dev/null -w %{{http_code}} {url}/readyz || :"
    assert out(box, fetch) == "200"
    assert allow(box, "other.test").ok
    assert out(box, fetch) == "000"
    closed = Sandbox.create(allow_internet_access=False)
    assert out(closed, "echo $HTTP_PROXY; ls /sys/class/net") == "lo"
    with pytest.raises(SandboxException, match="no deny list"):
        Sandbox.create(network={"deny_out": ["192.0.2.1"]})
    box.kill()
    closed.kill()


def test_metrics_have_the_memory_and_its_limit(box):
    first = until("there is a sample", box.get_metrics)[0]
    assert 0 < first.mem_used < first.mem_total == 512 << 20


def test_what_cannot_start_is_refused_with_its_cause(create):
    with pytest.raises(SandboxException, match="has no /bin/bash"):
        create(BUSYBOX)
    with pytest.raises(SandboxException, match="not found"):
        create("127.0.0.1:1/unknown")
    answer = api("GET", "/volumes")
    assert (answer.status_code, answer.json()["message"]) == (501, "Longshore does not serve GET /volumes")
