"""Compares what real clients get in a step with what they get in plain Docker, on the Engine's bridge."""

import functools
import json
import random
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness import AS_ROOT, SEED, docker

from . import answers
from .network import PUBLIC
from .packages import put
from .scripted import PORT, TLS_PORT

GENERATED = 20
HTTP, HTTPS = f"http://packages.test:{PORT}", f"https://packages.test:{TLS_PORT}"
ALLOW = {"allow": ["packages.test", "*.cdn.test"]}

# With `allow`, most clients bypass the proxy for the listed hosts. With the others, they use it for all hosts.
NETWORKS = {"allow": (ALLOW, []), "internet": ("internet", []), "gVisor": (ALLOW, ["--runtime", "runsc"])}

# Each client's command, and how it is told to give up on a silent server.
CLIENTS = {
    "curl": ("curl -sSL --cacert /ca/ca.pem -o out", "-m 2"),
    "wget": ("/opt/wget --tries 1 --ca-certificate /ca/ca.pem -O out", "-T 2"),
    "BusyBox": ("wget -O out", "-T 2"),
    "pip": ("pip download --disable-pip-version-check --no-cache-dir --retries 0 --cert /ca/ca.pem", "--timeout 2"),
    "Python": ("SSL_CERT_FILE=/ca/ca.pem python /ca/fetch.py urllib", "2"),
}

# The names that are refused in a step do not exist on the bridge.
UNREACHABLE = {"closed": "packages.test:81", "unknown": "missing.cdn.test", "refused": f"mirror.test:{PORT}"}

CURL = CLIENTS["curl"][0]
UPGRADE = "-H 'Connection: Upgrade' -H 'Upgrade: websocket'"
REQUESTS = {
    "curl": {
        "request": f"{CURL} -H 'x-Odd:  a' -H 'TE: trailers' -H 'Accept:' --path-as-is '{HTTP}/echo/../%zz?a=|'",
        "foreign Host": f"{CURL} -H 'Host: other.test' {HTTP}/echo/",
        "no Host": f"{CURL} --http1.0 -H Host: {HTTP}/echo/",
        "upload": f"seq 300000 >in; {CURL} -T in {HTTP}/echo/",
        "chunked upload": f"seq 300000 | {CURL} -T - {HTTP}/echo/ --next -o next http://a.cdn.test:{PORT}/echo/",
        "HEAD": f"{CURL} -I {HTTP}/only-head/ -o next http://a.cdn.test:{PORT}/only-head/",
        "saved headers": f"{CURL} -i {HTTP}/odd-head/",
        "HTTP/0.9": f"{CURL} --http0.9 {HTTP}/ssh/",
        "upgrade": f"{CURL} -i {UPGRADE} {HTTP}/upgrade-and-close/",
        "TLS to HTTP": f"{CURL} https://packages.test:{PORT}/whole/ -m 2",
    },
    "wget": {"foreign Host": f"{CLIENTS['wget'][0]} --header 'Host: other.test' --post-data a=b {HTTP}/echo/"},
    "BusyBox": {"foreign Host": f"wget -O out --header 'Host: other.test' {HTTP}/echo/"},
    "Python": {
        "upgrade": f"python /ca/fetch.py upgrade {HTTP}/upgrade/",
        "session": "python /ca/fetch.py session "
        + f"{HTTP}/chunked/ {HTTP}/echo/ http://a.cdn.test:{PORT}/echo/ {HTTP}/to-another-host/ {HTTP}/until-close/",
    },
}
SCRIPTS = {
    "echo": ["echo"],
    "only-head": [answers.OK + b"Content-Length: 5\r\n\r\n"],
    "upgrade": ["upgrade", "reverse", "close"],
    "upgrade-and-close": ["upgrade", b"\x81\x02hi", "close"],
}


@pytest.fixture(scope="module")
def image(tools, tmp_path_factory):
    """Adds this machine's GNU wget."""
    context, wget = tmp_path_factory.mktemp("wget"), shutil.which("wget")
    shutil.copy(wget, context)
    (context / "lib").mkdir()
    for library in re.findall(r"=> (/\S+)", subprocess.check_output(["ldd", wget], text=True)):
        shutil.copy(library, context / "lib")
    put(context / "Dockerfile", f"FROM {tools}\nCOPY wget /opt/\nCOPY lib /usr/lib/\n")
    docker("build", "--quiet", "--tag", "longshore-test/wget", context)
    return "longshore-test/wget"


@pytest.fixture(scope="module")
def bridge(world, image):
    """Links the Engine's network namespace to the world. Returns what a client gets in plain Docker."""
    holder = docker("run", "--detach", "--rm", "--interactive", "--network", "host", image, "cat")
    pid = docker("inspect", "--format", "{{.State.Pid}}", holder)
    link = f"""
        test "$(readlink /proc/{pid}/ns/net)" != "$(readlink /proc/self/ns/net)"
        ip link add world netns {pid} type veth peer name engine netns {world.far}
        nsenter -t {world.far} -n sh -ec 'ip link set engine up; ip address add 11.0.1.2/24 dev engine'
        nsenter -t {pid} -n sh -ec 'ip link set world up; ip address add 11.0.1.1/24 dev world'
        nsenter -t {pid} -n ip route add {PUBLIC} via 11.0.1.2
    """
    subprocess.run([*AS_ROOT, "sh", "-ec", link], check=True)
    docker("kill", holder)
    for name, actions in (answers.FIXED | SCRIPTS).items():
        world.script(name, actions)

    @functools.cache
    def fetch(client):
        folder = world.folder / client
        put(folder / "commands.json", json.dumps(commands(world, client)))
        shutil.copy(Path(__file__).with_name("fetch.py"), folder)
        shutil.copy(world.folder / "ca.pem", folder)
        names = ["--dns", PUBLIC, *(f"--add-host={name}:{PUBLIC}" for name in ("packages.test", "a.cdn.test"))]
        command = ["python", "/ca/fetch.py", "/ca/commands.json"]
        return folder, docker("run", "--rm", *names, "--volume", f"{folder}:/ca:ro", image, *command)

    return fetch


def commands(world, client):
    command, impatient = CLIENTS[client]
    draw = random.Random(f"{SEED} {client}")
    urls = {}
    for origin in (HTTP, HTTPS):
        scheme = origin.split(":")[0]
        urls |= {f"{scheme} {name}": f"{origin}/{name}" for name in answers.FIXED}
        urls |= {f"{scheme} {name}": f"{scheme}://{host}/whole" for name, host in UNREACHABLE.items()}
    served = answers.FIXED | {f"{client}-{number}": answers.generated(draw) for number in range(GENERATED)}
    for name in [name for name in served if name not in answers.FIXED]:
        world.script(name, served[name])
        urls[name] = f"{draw.choice([HTTP, HTTP, HTTPS])}/{name}"
    if client == "BusyBox":
        # The bridge has no result to compare with. BusyBox's own TLS cannot talk to these servers, and it overlooks a
        # reset that arrives together with the last bytes.
        racy = {name for name, actions in served.items() if actions[-1] == "reset" and len(actions) > 1}
        urls = {name: url for name, url in urls.items() if "https" not in url and url.split("/")[3] not in racy}
    scripts = {name: f"{command} {url}/{answers.WHEEL} {impatient * ('silent' in name)}" for name, url in urls.items()}
    return scripts | REQUESTS.get(client, {})


def results(text):
    lines = [json.loads(line) for line in re.findall(r"fetched (\[.*)", text)]
    return {name: (has_passed, files) for name, has_passed, files, _ in lines}, {it[0]: it[3] for it in lines}


def case(client, network):
    marks = [pytest.mark.short] if client == "curl" and network != "gVisor" else []
    # curl tries every network, and each other client draws one.
    marks += [pytest.mark.sampled("network")] if client != "curl" else []
    return pytest.param(client, network, marks=marks)


@pytest.mark.parametrize(("client", "network"), [case(client, network) for client in CLIENTS for network in NETWORKS])
def test_clients_get_what_they_get_on_a_bridge(run, longshore, world, image, bridge, record_property, client, network):
    """A program gets what a bridge gives it | servers that are up, down, slow or broken"""
    folder, text = bridge(client)
    expected, said_on_bridge = results(text)
    assert all(expected[name][0] for name in expected if name.endswith(" whole")), said_on_bridge
    assert not any(expected[f"http {name}"][0] for name in UNREACHABLE)
    shutil.copytree(folder, longshore.home / "ca", dirs_exist_ok=True)
    setting, flags = NETWORKS[network]
    ended = run("python /ca/fetch.py /ca/commands.json", setting, *flags, image=image)
    got, said = results(longshore.ok("logs", "last", "s"))
    different = [name for name in expected if got[name] != expected[name]]
    for name in different:
        print(f"{name}:\n  bridge: {expected[name]} {said_on_bridge[name]!r}\n  step:   {got[name]} {said[name]!r}")
    record_property("counts", f"{len(got)} requests, {sum(it[0] for it in got.values())} succeed")
    assert different == []
    assert any(host.startswith("mirror.test:") for host in ended.observed()["refused"])
