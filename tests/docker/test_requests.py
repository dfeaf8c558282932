"""Requests that Docker's own clients would not send: an Engine's reading of them counts, and nothing is dropped."""

import json
import random

import pytest
from docker import APIClient

from tests.harness import ADMIN, BUSYBOX, SEED, services

LOOK = "id; pwd; hostname; echo $Mixed $mixed ${FROM_IMAGE-unset}; ulimit -n; df /Scratch | grep -c tmpfs; touch /x; "
LOOK += "grep CapBnd /proc/self/status; env | grep -c -i _proxy="


class Fields(dict):
    """An object whose keys are the names of fields, and not of labels or paths."""


CONTAINER = Fields(
    Image="longshore-test/configured:latest",
    Entrypoint="sleep",
    Cmd=["600"],
    User="7:8",
    WorkingDir="/Work",
    Hostname="box",
    Env=["Mixed=1", "mixed=2", "FROM_IMAGE"],
    Labels={"User": "a", "user": "b", "Empty": None},
    HostConfig=Fields(
        NetworkMode="none",
        ReadonlyRootfs=True,
        CapDrop=["ALL"],
        Tmpfs={"/Scratch": ""},
        Ulimits=[Fields(Name="nofile", Soft=321, Hard=321)],
        RestartPolicy=Fields(Name="no"),
    ),
)


def spelled(value, chance):
    """Writes JSON with the fields in random letter case and order, and with some objects in two parts."""
    if isinstance(value, list):
        return f"[{','.join(spelled(item, chance) for item in value)}]"
    if not isinstance(value, Fields):
        return json.dumps(value)
    members = []
    for key, inner in value.items():
        parts = [inner]
        if isinstance(inner, Fields) and chance.random() < 0.5:
            parts = [Fields(list(inner.items())[half::2]) for half in (0, 1)]
        for part in parts:
            name = "".join(chance.choice([letter.lower(), letter.upper()]) for letter in key)
            members.append(f'"{chance.choice([key, name, name])}":{spelled(part, chance)}')
    chance.shuffle(members)
    return f"{{{','.join(members)}}}"


def send(client, method, path, body=None):
    text = body if isinstance(body, str | None) else json.dumps(body)
    return client.request(
        method, f"{client.base_url}/v1.44{path}", data=text, headers={"Content-Type": "application/json"}
    )


def seen_on(host, seed):
    client, chance = APIClient(host), random.Random(seed)
    created = send(client, "POST", "/containers/create", spelled(CONTAINER, chance))
    assert created.ok, created.text
    box = created.json()["Id"]
    try:
        client.start(box)
        command = Fields(Cmd=["sh", "-c", LOOK], AttachStdout=True, AttachStderr=True, Tty=True, Env=["mixed"])
        command = send(client, "POST", f"/containers/{box}/exec", spelled(command, chance)).json()["Id"]
        output = send(client, "POST", f"/exec/{command}/start", spelled(Fields(Tty=True), chance)).text
        described = client.inspect_container(box)
        return output, described["Config"]["Labels"], list(described["NetworkSettings"]["Networks"])
    finally:
        client.remove_container(box, force=True)


def test_keys_are_read_as_an_engine_reads_them(fleet):
    fleet.worker(ADMIN)
    host = fleet.serve()
    for seed in range(SEED, SEED + 5):
        expected = seen_on(services.engine(), seed)
        assert "uid=7 gid=8" in expected[0] and "Read-only" in expected[0]
        assert seen_on(host, seed) == expected


@pytest.mark.short
def test_what_no_code_reads_is_refused_by_name(fleet):
    fleet.worker(ADMIN)
    client = APIClient(fleet.serve())
    box = client.create_container(BUSYBOX, "sleep 600")["Id"]
    client.start(box)
    command = client.exec_create(box, "true")["Id"]
    create = "POST /containers/create"
    for route, body, name in [
        (create, {"hostconfig": {"privileged": True}}, "Privileged"),
        (create, {"domainname": "a"}, "Domainname"),
        (create, {"Memory": 1 << 30}, "Memory"),
        (create, {"OnBuild": ["RUN true"]}, "OnBuild"),
        (create, {"HostConfig": {"OomScoreAdj": -500}}, "OomScoreAdj"),
        (create, {"HostConfig": {"Sysctls": {"a": ""}}}, "Sysctls"),
        (create, {"HostConfig": {"MaskedPaths": []}}, "MaskedPaths"),
        (create, {"HostConfig": {"LogConfig": {"Type": "syslog"}}}, "LogConfig"),
        (create, {"HostConfig": {"Ulimits": [{"Name": "nofile", "Softer": 1}]}}, "HostConfig.Ulimits.Softer"),
        (create, {"Healthcheck": {"Disable": True}}, "Healthcheck.Disable"),
        (create, {"NetworkingConfig": {"EndpointsConfig": {"bridge": {"macAddress": "a"}}}}, "MacAddress"),
        (f"{create}?label=a", {}, "label"),
        (f"POST /containers/{box}/start", {"Privileged": True}, "Privileged"),
        (f"POST /containers/{box}/exec", {"cmd": ["true"], "privileged": True}, "Privileged"),
        (f"POST /containers/{box}/exec", {"Cmd": ["true"], "Dir": "/"}, "Dir"),
        (f"POST /exec/{command}/start", {"User": "7"}, "User"),
        (f"POST /containers/{box}/stop?timeout=1", None, "timeout"),
        (f"POST /containers/{box}/stop?t=soon", None, "t"),
        (f"DELETE /containers/{box}?link=1&force=1", None, "link"),
        (f"GET /containers/{box}/logs?stdout=1&details=1", None, "details"),
        (f"GET /containers/json?before={box}", None, "before"),
        ("GET /events?since=1", None, "since"),
        ("POST /networks/create", {"name": "a", "driver": "overlay"}, "Driver"),
        ("POST /networks/create", {"Name": "a", "IPAM": {"Config": [{"Subnet": "10.9.0.0/24"}]}}, "IPAM"),
    ]:
        response = send(client, *route.split(), body)
        assert response.status_code == 400 and f"`{name}`" in response.json()["message"], (route, body, response.text)
    assert client.inspect_container(box)["State"]["Running"]
    # dockerode sends all of its options both ways.
    both = send(client, "POST", f"/containers/create?name=both&Image={BUSYBOX}", {"name": "both", "Image": BUSYBOX})
    assert both.ok, both.text
