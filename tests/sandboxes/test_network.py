"""A sandbox's network. The suite has only a loopback, so the coordinator stands for a host outside."""

import pytest
from e2b import Sandbox

from .fleet import api, out

# The worker's resolver reads this name as 127.0.0.1. Python's would too, so the script asks the name server itself.
HOST = "0x7f000001"
LOOK_UP = rf"""python3 -c '
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.connect((open("/etc/resolv.conf").read().split("nameserver ")[1].split()[0], 53))
server.send(b"id\1\0\0\1\0\0\0\0\0\0\x0a{HOST}\0\0\1\0\1")
print(socket.inet_ntoa(server.recv(512)[-4:]))'"""


def allow(box, *hosts):
    return api("PUT", f"/sandboxes/{box.sandbox_id}/network", json={"denyOut": ["0.0.0.0/0"], "allowOut": hosts})


@pytest.mark.short
def test_a_network_can_come_later_and_outlives_the_worker(new_fleet):
    flags = ["--network-allow", "127.0.0.1"]
    fleet = new_fleet().start_worker("w", *flags)
    box = Sandbox.create(allow_internet_access=False)
    assert "unreachable" in out(box, LOOK_UP + " 2>&1 || :")

    assert allow(box, HOST).ok
    url = fleet.url.replace("127.0.0.1", out(box, LOOK_UP))
    fetch = f"curl -so /dev/null -w %{{http_code}} {url}/readyz || :"
    assert out(box, fetch) == "200"

    fleet.workers["w"].kill()
    fleet.workers["w"].wait()
    fleet.start_worker("w", *flags)
    assert out(box, fetch) == "200"

    assert allow(box, "other.test").ok
    assert out(box, fetch) == "000"
    box.kill()


def test_gvisor_refuses_a_later_network(new_fleet):
    new_fleet().start_worker("w", "--runtime", "runsc")
    box = Sandbox.create(allow_internet_access=False)
    refused = allow(box, "a.test")
    assert refused.status_code == 400 and "containers run under runsc" in refused.text
    assert out(box, "echo still here") == "still here"
    box.kill()
