"""Sandboxes with what steps have, and from compose files. `tests/docker` compares them with `docker compose`."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from e2b import Sandbox, SandboxException

from tests.harness import ADMIN, BUSYBOX, ROOT, docker, until

from .fleet import BASE, api, containers, out
from .test_network import HOST, LOOK_UP, allow

IDLE = {"image": BUSYBOX, "command": "sleep 600"}


def create(fleet, *flags):
    return fleet.ok("sandbox", "create", *flags, token=ADMIN).strip()


def sh(fleet, box, script):
    return fleet.ok("sandbox", "exec", box, "--", "sh", "-ec", script, token=ADMIN).strip()


def compose(fleet, **services):
    return ["--compose", fleet.write("project", {"compose.yaml": json.dumps({"services": services})}) / "compose.yaml"]


def nothing_is_left(name):
    until("the containers are gone", lambda: not containers(name))
    until("the volumes are gone", lambda: name not in docker("volume", "ls"))


@pytest.mark.parametrize("stop", [pytest.param(signal.SIGKILL, marks=pytest.mark.short), signal.SIGTERM])
def test_three_services_reach_each_other_and_survive_a_restart_of_the_worker(new_fleet, stop):
    docker("tag", BUSYBOX, "busybox:latest")
    fleet = new_fleet().start_worker()
    box = create(fleet, "--compose", ROOT / "examples/sandboxes/compose/compose.yaml")
    name = fleet.last_container()
    sh(fleet, box, "echo shared >/uploads/index.html; httpd -h /etc")

    def look():
        script = "hostname; pwd; wget -qO- web files main/hostname; pidof httpd | xargs -n 1 | sort -n | head -n 1"
        return [sh(fleet, f"{box}-{service}", script).split("\n") for service in ("main", "web", "files")]

    before = look()
    pages = ["built in two stages", "shared", "main"]
    assert [it[:-1] for it in before] == [["main", "/", *pages], ["web", "/www", *pages], ["files", "/", *pages]]
    assert len(containers(name)) == 3 and name in docker("volume", "ls")
    sockets = list(fleet.home.rglob("call"))
    assert len(sockets) == 3
    fleet.workers["w"].send_signal(stop)
    fleet.workers["w"].wait()
    fleet.start_worker()
    assert look() == before
    fleet.ok("sandbox", "rm", box, token=ADMIN)
    nothing_is_left(name)
    until("the sockets are gone", lambda: not any(socket.parent.exists() for socket in sockets))


def test_a_sandbox_has_a_size_and_caches_and_needs_no_bash(fleet):
    flags = ["longshore-test/configured:latest", "--memory", "96MiB", "--shm", "8MiB", "--cpus", 1, "--cache", "/kept"]
    first, second = create(fleet, *flags), create(fleet, *flags)
    fleet.ok("sandbox", "exec", "--user", "root", first, "--", "touch", "/kept/file", token=ADMIN)
    script = "whoami; pwd; nproc; ls /kept; df /dev/shm | awk 'END { print $2 }'"
    assert sh(fleet, second, script).split() == ["tester", "/home/tester", "1", "file", "8192"]
    assert docker("inspect", "-f", "{{.HostConfig.Memory}}", *containers(fleet.last_container())) == str(96 << 20)
    fleet.ok("sandbox", "rm", first, second, token=ADMIN)


def test_a_pool_and_caches_need_a_token_that_may_submit(new_fleet):
    fleet = new_fleet().start_worker("w", "--pool", "large")
    agent = fleet.token("agent", "--tenant", "t", "--scopes", "sandbox")
    for flags in (["--pool", "large"], ["--cache", "/c"]):
        assert "submit" in fleet.refused("sandbox", "create", *flags, token=agent)
    assert Sandbox.kill(create(fleet, "--pool", "large"))


def test_the_engine_is_asked_for_a_gpu(new_fleet):
    fleet = new_fleet().start_worker("w", "--gpus", "example.com/missing=a")
    assert "cdi" in fleet.refused("sandbox", "create", "--gpus", 1, token=ADMIN).lower()


def test_a_dockerfile_becomes_a_template_for_the_sdk(fleet):
    text = f"FROM {BUSYBOX} AS a\nARG WORD\nRUN echo $WORD >/word\nFROM {BASE}\nCOPY --from=a /word /srv/\n"
    file = fleet.write("two", {"Dockerfile": text + 'WORKDIR /srv\nENTRYPOINT ["sleep", "601"]'}) / "Dockerfile"
    Sandbox.kill(create(fleet, "--dockerfile", file, "--set", "WORD=hi", "--entrypoint", "--save-as", "stages"))
    with Sandbox.create("stages") as box:
        assert out(box, "cat word; pgrep -cx sleep; touch /tmp/own") == "hi\n1"
        fork = fleet.ok("sandbox", "fork", box.sandbox_id, token=ADMIN).strip()
    assert sh(fleet, fork, "cat word /tmp/own; pgrep -cx sleep") == "hi\n1"
    Sandbox.kill(fork)


def test_the_sdk_reaches_a_service_and_pauses_it_too(fleet):
    box = Sandbox.connect(create(fleet, *compose(fleet, main=IDLE, db=IDLE | {"image": BASE})))
    container = containers(fleet.last_container() + ".*db$")[0]
    service = Sandbox.connect(f"{box.sandbox_id}-db")
    service.files.write("/tmp/file", "in ")
    assert out(service, "cat /tmp/file /etc/hostname") == "in db" and not box.files.exists("/tmp/file")
    assert "would lack the files" in fleet.refused("sandbox", "fork", box.sandbox_id, token=ADMIN)
    box.pause()
    until("the service is paused", lambda: "T" in docker("top", container, "-o", "pid,s").split())
    box.connect()
    assert "T" not in docker("top", container, "-o", "pid,s").split()
    docker("kill", container)
    with pytest.raises(SandboxException, match="fleet's fault.*the service `db`"):
        until("the sandbox has ended with its service", lambda: not box.is_running())
    nothing_is_left(fleet.last_container())


def test_services_start_in_their_order_and_restart(fleet):
    shared = {"image": BUSYBOX, "user": "tester", "volumes": ["./missing:/v"]}
    first = shared | {"command": "sh -c 'echo >>/v/tries; test $$(wc -l </v/tries) = 3'", "restart": "on-failure"}
    main = shared | {"command": "sh -c 'cp /v/tries /tmp/seen; sleep 600'"}
    main["healthcheck"] = {"test": "test -s /tmp/seen", "interval": "100ms", "retries": 100}
    main["depends_on"] = {"first": {"condition": "service_completed_successfully"}}
    box = create(fleet, *compose(fleet, first=first, main=main))
    assert sh(fleet, box, "wc -l </tmp/seen") == "3"
    Sandbox.kill(box)


def test_a_service_has_the_network_of_its_sandbox_unless_the_file_forbids_it(new_fleet):
    fleet = new_fleet().start_worker("w", "--network-allow", "127.0.0.1")
    flags = compose(fleet, main=IDLE, online=IDLE | {"image": BASE}, offline=IDLE | {"network_mode": "none"})
    box = create(fleet, *flags, "--network", "none")
    assert allow(Sandbox.connect(box), HOST).ok
    fetch = "wget -qO- " + fleet.url.replace("127.0.0.1", sh(fleet, f"{box}-online", LOOK_UP)) + "/readyz"
    sh(fleet, f"{box}-online", f"{fetch}; ! wget other.test")
    sh(fleet, f"{box}-offline", f"! {fetch}")
    Sandbox.kill(box)
    fleet.call("watch", fleet.last_sandbox()["run"], token=ADMIN)
    observed = fleet.last_sandbox()["steps"][0]["attempts"][-1]["observed"]
    assert observed["refused"] == ["other.test:53"]


@pytest.mark.parametrize(
    ("service", "message"),
    [
        ({"command": "sh -c 'echo no license; exit 3'", "healthcheck": {"test": "false"}}, "no license"),
        ({"healthcheck": {"test": "echo ill; false", "interval": "50ms"}}, "`db` is unhealthy"),
        ({"command": "missing"}, "`db`"),
        ({"build": "."}, "cannot be built"),
    ],
)
def test_a_service_that_does_not_start_is_named(fleet, service, message):
    fleet.write("project", {"Dockerfile": f"FROM {BUSYBOX}\nRUN false"})
    flags = compose(fleet, main=IDLE | {"image": BASE, "volumes": [".:/project"]}, db=IDLE | service)
    assert message in fleet.refused("sandbox", "create", *flags, token=ADMIN)
    nothing_is_left(fleet.last_container())


@pytest.mark.short
def test_what_cannot_be_served_is_refused_by_name(fleet):
    for keys, message in [
        ({"privileged": True}, "`privileged: true`"),
        ({"cap_add": ["NET_ADMIN"]}, "`cap_add`"),
        ({"network_mode": "host"}, "`network_mode: host`"),
        ({"sysctls": {"a": 1}}, "`sysctls`"),
        ({"deploy": {"replicas": 2}}, "`replicas: 2`"),
        ({"volumes": ["/etc:/host"]}, "outside the project"),
        ({"env_file": "../outside.env"}, "outside the project"),
        ({"volumes": [{"type": "bind", "source": "x", "target": "/x", "bind": {"create_host_path": False}}]}, "`./x`"),
        ({"depends_on": ["main"]}, "circle"),
        ({"user": "${UNSET_USER:?set it}"}, "UNSET_USER has no value"),
    ]:
        refusal = fleet.refused("sandbox", "create", *compose(fleet, main=IDLE | keys), token=ADMIN)
        assert message in refusal and "compose.yaml:1:" in refusal, refusal


def test_a_needed_file_is_not_left_out_silently(new_fleet):
    fleet = new_fleet()
    flags = compose(fleet, main=IDLE | {"volumes": ["./data/in:/in"]})
    for ignored, needed in [("data/", "./data/in"), (".env", ".env")]:
        fleet.write("project", {".longshoreignore": ignored, "data/in/file": "", ".env": ""})
        assert f"leaves out `{needed}`" in fleet.refused("sandbox", "create", *flags, token=ADMIN)


def test_the_next_leader_ends_a_sandbox_whose_services_were_starting(new_fleet):
    fleet = new_fleet().start_worker()
    services = {"db": IDLE | {"healthcheck": {"test": "false", "retries": 100}}}
    with ThreadPoolExecutor() as pool:
        pool.submit(api, "POST", "/sandboxes", json={"longshore": {"services": services}})
        until("the sandbox has a record", lambda: api("GET", "/sandboxes").json())
        fleet.leader.kill()
    fleet.leader.wait()
    fleet.start_coordinator()
    nothing_is_left(fleet.last_container())
    assert api("GET", "/sandboxes").json() == []


def test_the_policy_applies(new_fleet):
    fleet = new_fleet()
    fleet.ok("policy", "set", "-", token=ADMIN, stdin="pools: {default: {networks: [internet]}}")
    file = fleet.write("app", {"Dockerfile": f"FROM {BUSYBOX}"}) / "Dockerfile"
    assert "`builds`" in fleet.refused("sandbox", "create", "--dockerfile", file, token=ADMIN)
    assert "`services`" in fleet.refused("sandbox", "create", "--service", f"db={BUSYBOX}", token=ADMIN)
