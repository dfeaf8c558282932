"""`network: internet` and `allow`, for programs that know nothing of a proxy."""

import shlex
import subprocess
from pathlib import Path

import pytest

from tests.harness import until

from .network import GET, HOST, PRIVATE, PUBLIC
from .packages import put

ALLOW = {"allow": ["packages.test"]}
WITHOUT_NET_ADMIN = ["setpriv", "--bounding-set", "-net_admin,-net_raw"]
CLIENTS = {
    "sudo apt-get": (
        "echo 'deb [trusted=yes] http://packages.test/apt ./' | sudo tee /etc/apt/sources.list;"
        "sudo apt-get -qq update; sudo apt-get -qq download tiny; cat tiny*.deb",
        "apt has fetched",
    ),
    "Maven": ("mvn -B -gs /ca/settings.xml -f /ca/pom.xml validate", "maven has fetched"),
    "Node's fetch": (
        "node -e \"fetch('http://packages.test/hello').then(it => it.text()).then(console.log)\"",
        "hello from the world",
    ),
    "aiohttp": ("python /ca/get.py", "hello from the world"),
    "git over ssh": (
        "cp /ca/id id; chmod 600 id; export GIT_SSH_COMMAND='ssh -i id -o StrictHostKeyChecking=no';"
        "git clone -q root@packages.test:git r; cat r/file",
        "git has fetched",
    ),
    "psql": ("psql -h packages.test -U db postgres -tc \"select 'answer ' || 6 * 7\"", "answer 42"),
    "a static Go program": ("go-get http://packages.test/hello", "hello from the world"),
}
FILES = {
    "settings.xml": "<settings><mirrors><mirror><id>m</id><mirrorOf>*</mirrorOf>"
    "<url>http://packages.test/maven</url></mirror></mirrors></settings>",
    "pom.xml": "<project><modelVersion>4.0.0</modelVersion><artifactId>a</artifactId><name>${words}</name>"
    "<parent><groupId>test</groupId><artifactId>tiny</artifactId><version>1</version></parent></project>",
    "get.py": """
import asyncio, aiohttp
async def main():
    async with aiohttp.request("GET", "http://packages.test/hello") as response:
        print(await response.text())
asyncio.run(main())
""",
}


def bare(script):
    """Runs a script with no variable but PATH."""
    return f"env -i PATH=/usr/local/bin:/usr/bin:/bin sh -ec {shlex.quote(script)}"


def python(code):
    return f"python -c {shlex.quote(code)}"


@pytest.fixture(scope="module")
def daemons(world):
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", world.folder / "id"], check=True)
    script = Path(__file__).with_name("daemons.sh")
    command = [*world.enter_far, "unshare", "--pid", "--ipc", "--fork", "--mount-proc", script, world.folder]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline() == "ready\n"
        yield


@pytest.mark.parametrize("client", CLIENTS)
def test_clients_need_no_variables(run, longshore, world, clients, daemons, client):
    """Every program works through an allow list | with an empty environment"""
    for name, text in (FILES | {"id": (world.folder / "id").read_text()}).items():
        put(longshore.home / "ca" / name, text)
    script, expected = CLIENTS[client]
    ended = run(bare(script), ALLOW, image=clients, user="dev", sudo=True, workdir="/tmp")
    assert ended.outcome() == "passed" and expected in ended.text
    assert len(ended.observed()["reached"]) == 1 and "refused" not in ended.observed()


@pytest.mark.short
def test_what_is_not_allowed_is_refused_and_named(run, world):
    """An allow list binds programs without a proxy | another name and port, an address, names of refused addresses"""
    hosts = ["secret.test", "other.test", PUBLIC, "mirror.test", "host.test", "loop.test", "missing.test"]
    script = f"for host in {' '.join(hosts)} packages.test; do curl -s http://$host/hello || echo $host=$?; done"
    allowed = ["packages.test", "other.test:443", *hosts[3:]]
    ended = run(bare(script), {"allow": allowed})
    refused = sorted(["secret.test:53", *(f"{host}:80" for host in hosts[1:-1])])
    assert ended.observed() == {"reached": ["packages.test:80"], "refused": refused}
    assert all(f"add `{host}` to the step's" in ended.text for host in hosts[:3])
    assert "refused mirror.test:80: it leads to a private address" in ended.text
    assert "secret.test=6" in ended.text and "missing.test=6" in ended.text
    assert len(world.requests().splitlines()) == 1
    lookups = (world.folder / "lookups").read_text()
    assert "missing" in lookups and "secret" not in lookups


def test_internet_has_only_tcp_to_public_addresses(run, world):
    """No private address, and not the host | addresses without a proxy; UDP to a name server"""
    script = f"for host in {PRIVATE} {HOST} {PUBLIC}; do curl -s http://$host/hello || :; done; "
    udp = f"import socket; socket.socket(type=socket.SOCK_DGRAM).sendto(b'leak', ('{PUBLIC}', 53))"
    ended = run(bare(script + python(udp)), "internet")
    assert ended.observed() == {"reached": [f"{PUBLIC}:80"], "refused": [f"{PRIVATE}:80", f"{HOST}:80"]}
    assert "PermissionError" in ended.text and "leak" not in (world.folder / "lookups").read_text()


@pytest.mark.short
def test_a_name_looks_as_public_as_it_is(run):
    """Names resolve as on a machine | a fetch tool that refuses private addresses, for a public and a private name"""
    code = """
import ipaddress, socket, urllib.request
for host in "packages.test", "mirror.test":
    addresses = [ipaddress.ip_address(found[4][0]) for found in socket.getaddrinfo(host, 80)]
    if all(address.is_global for address in addresses):
        print(urllib.request.urlopen(f"http://{host}/hello").read())
    else:
        print(host, "is private")
"""
    ended = run(bare(python(code)), "internet", "--network-allow", "mirror.test")
    assert ended.text.count("hello from the world") == 1 and "mirror.test is private" in ended.text
    assert ended.observed() == {"reached": ["packages.test:80"]}


def test_dig_gets_answers(run, world, clients):
    """Names resolve as on a machine | dig over TCP, for an unknown type, and for a name that is not allowed"""
    script = """
        address=$(dig +short packages.test)
        test "$(dig +short +tcp +keepopen packages.test packages.test)" = "$(printf '%s\\n' $address $address)"
        curl -f http://$address/hello
        for way in +notcp +tcp; do
            dig $way packages.test TYPE65280 | grep 'status: NOTIMP'
            dig $way packages.test AAAA | grep 'status: NOERROR'
            dig $way secret.test | grep 'status: NXDOMAIN'
        done
    """
    ended = run(bare(script), ALLOW, image=clients)
    assert ended.outcome() == "passed" and "hello from the world" in ended.text, ended.text
    assert "secret" not in (world.folder / "lookups").read_text()


@pytest.mark.parametrize("rights", [[], WITHOUT_NET_ADMIN], ids=["with NET_ADMIN", "without"])
@pytest.mark.short
def test_the_next_step_inherits_nothing(run, longshore, world, rights):
    """A step gains no capability, and leaves no network behind | three steps in one container, on a worker"""
    longshore.prefix = [*world.enter, *rights]
    state = "grep Cap /proc/self/status; ls /sys/class/net"
    first = f"({state}) >/state; curl -fo /dev/null -w %{{remote_ip}} http://packages.test/hello >/address"
    none = f'({state}) | cmp - /state; test -z "$(ip route)"; nc $(cat /address) 80 2>&1 | grep unreachable'
    other = "curl -f http://other.test/hello; ! curl http://$(cat /address)/hello"
    more = [
        {"name": "none", "from": "s", "run": none},
        {"name": "other", "from": "none", "network": "internet", "run": bare(other)},
    ]
    ended = run(bare(first), ALLOW, more=more)
    assert [ended.outcome(step) for step in ended.steps] == ["passed"] * 3
    assert len({step["attempts"][0]["container"] for step in ended.steps.values()}) == 1
    assert len(world.requests().splitlines()) == 2


@pytest.mark.short
def test_rows_share_containers(run, world):
    """Containers stay reusable | 40 rows that each download a file, and name their container's start"""
    script = "curl -f http://packages.test/hello?$(cut -d' ' -f22 /proc/1/stat)"
    rows = {"name": "rows", "from": "s", "for_each": {"range": 40}, "network": ALLOW, "run": bare(script)}
    run("true", "none", "--slots", 1, more=[rows])
    asked = world.requests().splitlines()
    assert len(asked) == 40 and len(set(asked)) < 20


@pytest.mark.parametrize("flags", [[], ["--runtime", "runsc"]], ids=["runc", "gVisor"])
def test_the_variables_keep_no_program_from_its_container(run, world, flags):
    """A step reaches its own servers | by 0.0.0.0, its host name and /etc/hosts, with the proxy variables, under"""
    script = """
        echo 127.0.0.1 packages.test >>/etc/hosts; mkdir /www; echo own server >/www/hello; httpd -p 80 -h /www
        for host in 0.0.0.0 $(hostname) packages.test; do curl -f http://$host/hello; curl -fp http://$host/hello; done
        ! curl http://packages.test:3128/hello
    """
    ended = run(script, ALLOW, *flags)
    assert ended.outcome() == "passed" and ended.text.count("own server") == 6
    assert ended.observed() == {} and world.requests() == ""


def test_own_servers_take_no_outgoing_traffic(run):
    """A step reaches its own servers | at ports 53 and 80, while it reaches the same ports outside"""
    code = """
import socket, urllib.request
web, names = socket.create_server(("", 80)), socket.socket(type=socket.SOCK_DGRAM)
names.bind(("", 53))
print(urllib.request.urlopen("http://packages.test/hello").read())
names.sendto(b"own", ("127.0.0.1", 53))
assert names.recv(9) == b"own"
"""
    ended = run(bare(python(code)), ALLOW)
    assert ended.outcome() == "passed" and "hello from the world" in ended.text


def test_connections_end_as_they_would_on_a_machine(run, world):
    """The worker loses nothing | a half-closed connection, a reset, and bytes sent just before the step's end"""
    code = """
import os, socket
def send(data):
    connection = socket.create_connection(("packages.test", 9000))
    connection.sendall(data)
    connection.shutdown(socket.SHUT_WR)
    return connection
assert send(b"abc").makefile().read() == "counted"
try:
    send(b"reset").recv(1)
except ConnectionResetError:
    send(bytes(20_000_000))
    os._exit(0)
os._exit(1)
"""
    assert run(python(code), ALLOW).outcome() == "passed"
    until("the server has counted", lambda: world.requests().count("\n") == 3)
    assert world.requests().split()[::2] == ["3", "5", "20000000"]


def test_a_silent_host_does_not_use_up_the_connections(run):
    """The worker loses nothing | a download after 300 abandoned connections to a host that never answers"""
    code = """
import socket, urllib.request
for _ in range(300):
    with socket.create_connection(("packages.test", 9001)) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, 1)
print(urllib.request.urlopen("http://packages.test/hello", timeout=100).read())
"""
    assert "hello from the world" in run(bare(python(code)), ALLOW).text


@pytest.mark.parametrize(
    "request_head",
    [
        "CONNECT packages.test:9001 HTTP/1.1",
        "GET http://packages.test:9001/ HTTP/1.1",
        "GET http://packages.test:9001/ HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: websocket",
    ],
    ids=["tunnel", "request", "upgrade"],
)
def test_a_silent_host_does_not_use_up_the_proxys_connections(run, request_head):
    """The worker loses nothing | a download after 300 abandoned requests to the proxy, and a client that still waits"""
    code = f"""
import os, socket
def ask(head):
    connection = socket.create_connection(("127.0.0.1", int(os.environ["http_proxy"].split(":")[-1].strip("/"))), 40)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, 1)
    connection.sendall(head.encode() + b"\\r\\nHost: packages.test\\r\\n\\r\\n")
    return connection
waiting = ask("GET http://packages.test:9001/ HTTP/1.1")
waiting.shutdown(socket.SHUT_WR)
for _ in range(300):
    with ask({request_head!r}) as connection:
        if {request_head!r}.startswith("CONNECT"):
            connection.recv(100)
print(ask("GET http://packages.test/hello HTTP/1.0").makefile().read())
print("error", waiting.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
"""
    ended = run(python(code), ALLOW)
    assert "hello from the world" in ended.text and "error 0" in ended.text


def test_many_connections_arrive(run):
    """The worker loses nothing | 300 downloads at once, without a proxy"""
    many = "curl -s -Z --parallel-max 300 --parallel-immediate -H connection:close 'http://packages.test/hello?[1-300]'"
    assert "got 300" in run(bare(f"echo got $({many} | grep -c hello)"), ALLOW).text


def test_the_operators_proxy_carries_routed_connections(run, longshore, world):
    """The operator's proxy is honoured | by a program without variables; port 80 needs no tunnel"""
    longshore.env |= dict.fromkeys(["https_proxy", "http_proxy"], f"http://{PRIVATE}:3128")
    ended = run(bare(GET + "https://behind.test/hello http://behind.test/hello"), "internet")
    assert ended.text.count("hello from the world") == 2
    asked = [line.split()[2] for line in world.requests().splitlines() if ":3128 " in line]
    assert asked == ["behind.test:443", "http://behind.test/hello"]


def test_under_gvisor_the_log_says_what_is_missing(run):
    """gVisor has only the proxy | a program without variables"""
    ended = run(bare("curl -sS http://packages.test/hello"), ALLOW, "--runtime", "runsc")
    assert ended.outcome() == "failed" and "because containers run under runsc" in ended.text
