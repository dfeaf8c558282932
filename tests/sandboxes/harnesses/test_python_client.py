"""The client that both providers share."""

import asyncio
import io
import json
import subprocess
import sys
import tarfile

import httpx
import pytest
from longshore.commands import Command
from longshore.coordinator import Coordinator
from longshore.project import Project
from longshore.sandbox import Network, Sandbox, SandboxSpec
from longshore.uploads import Uploads, pack

from longshore import FleetError, compose
from tests.harness import ADMIN, Longshore, docker, until
from tests.sandboxes.fleet import BASE

STARTED = {"event": {"start": {"pid": 7}}}


async def discard(stream, chunk):
    pass


def stream(*messages):
    bodies = [json.dumps(message).encode() for message in messages]
    return httpx.Response(200, content=b"".join(b"\0" + len(body).to_bytes(4) + body for body in bodies))


def packed_files(project):
    archive = io.BytesIO()
    pack(project.files, archive)
    with tarfile.open(fileobj=io.BytesIO(archive.getvalue())) as tar:
        return {entry.name for entry in tar if entry.isfile()}


def test_the_client_imports_no_harness():
    check = "import sys, longshore.sandbox; assert not {'harbor', 'inspect_ai', 'e2b'} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", check], check=True)


def test_only_what_a_compose_file_refers_to_is_sent(tmp_path):
    names = ["app/Dockerfile", "data/a", "logs/a", "service.env"]
    folder = Longshore(tmp_path).write("task", dict.fromkeys(names, "") | {".env": "MODEL_KEY=secret"})
    service = {
        "build": "${DIR:-app}",
        "env_file": "service.env",
        "volumes": ["./data:/a", f"{tmp_path}:/b"],
        "user": "$U",
    }
    project = Project.of({"services": {"a": service}}, folder, {"U": "1", "OTHER_KEY": "secret"})
    assert packed_files(project) == {"compose.yaml", "task/app/Dockerfile", "task/data/a", "task/service.env"}
    assert project.variables == {"U": "1"}


def test_a_dockerignore_leaves_out_what_docker_leaves_out(tmp_path):
    names = [
        "a.log",
        "d/a.log",
        "d/e/x.key",
        "x.key",
        "out/a",
        "out/keep",
        "d/out/a",
        "n1",
        "nn",
        "#c",
        "t/u/v",
        "q.md",
    ]
    rules = "\ufeff#c\r\n*.log\r\n**/*.key\r\n/out/\r\n! out/keep\r\n n[0-9] \r\nt/**\r\n./?.md\r\n"
    files = dict.fromkeys(names, "") | {".dockerignore": rules, "Dockerfile": f"FROM {BASE}\nCOPY . /task\n"}
    folder = Longshore(tmp_path).write("task", files)
    image = docker("build", "--quiet", folder)
    copied = docker("run", "--rm", "--network", "none", "--workdir", "/", image, "find", "task", "-type", "f").split()
    assert packed_files(Project.of({"services": {"a": {"build": "."}}}, folder, {})) == {"compose.yaml", *copied}


def test_files_are_merged_as_by_docker_compose(tmp_path):
    base = """x-all: &all {build: ., restart: no, user: "", environment: [A=1, B=2]}
services:
  a: {<<: *all, command: [a, b], volumes: [./a:/a, ./b:/b], cpus: 1, expose: [1], depends_on: [b]}
  b: *all
"""
    overlay = """services:
  a:
    build: {target: t}
    command: [c, "two\\nlines"]
    environment: {B: no, C: 010, D: "1.10", E: 1.10, F: 22:22, G: "null", H: é}
    volumes: [./c:/a]
    cpus: !reset null
    expose: !override [2]
"""
    folder = Longshore(tmp_path).write("task", {"base": base, "overlay": overlay})
    merged = compose.merge(compose.load(folder / "base"), compose.load(folder / "overlay"))
    (folder / "merged").write_text(compose.dump(merged))

    def resolved(*flags):
        return json.loads(subprocess.check_output(["docker-compose", *flags, "config", "--format", "json"], cwd=folder))

    assert resolved("-f", "merged")["services"] == resolved("-f", "base", "-f", "overlay")["services"]


@pytest.mark.parametrize(
    "answer",
    [
        stream(STARTED, {"event": {"end": {"exitCode": 137, "hostOutOfMemory": True}}}),
        stream(STARTED, {"error": {"code": "internal", "message": "lost"}}),
        stream(STARTED),
        httpx.Response(502, text="a proxy's page"),
        httpx.Response(500, json={"code": 500, "message": "failed"}),
    ],
)
async def test_a_fault_fails_its_call_and_all_later_ones(monkeypatch, answer):
    monkeypatch.setenv("E2B_API_URL", "http://mock.invalid")
    coordinator = Coordinator()
    methods = []

    def serve(request):
        methods.append(request.method)
        return answer if request.method == "POST" else httpx.Response(204)

    coordinator.http = httpx.AsyncClient(transport=httpx.MockTransport(serve))
    sandbox = Sandbox(coordinator, {"sandboxID": "a", "envdAccessToken": "b"})
    for call in [sandbox.run(Command(["true"]), discard), sandbox.run(Command(["true"]), discard), sandbox.close()]:
        with pytest.raises(FleetError):
            await call
    assert methods == ["POST", "DELETE"]


async def test_a_create_and_a_command_wait_for_a_restarted_coordinator(new_fleet, tmp_path, monkeypatch):
    fleet = new_fleet()
    monkeypatch.delenv("E2B_API_URL")
    monkeypatch.setenv("LONGSHORE_COORDINATOR", fleet.url + "/")
    monkeypatch.setenv("LONGSHORE_TOKEN", ADMIN)
    project = Project.of({"services": {"a": {"image": BASE, "command": "sleep 999"}}}, tmp_path, {})
    creating = asyncio.create_task(Sandbox.create(SandboxSpec(project, Network()), Uploads()))
    await asyncio.to_thread(until, "the request waits for a worker", fleet.sandbox_runs)
    fleet.leader.kill()
    fleet.leader.wait()
    await asyncio.to_thread(fleet.start_coordinator)
    fleet.start_worker()
    sandbox = await creating
    assert [box["sandbox"] for box in fleet.json("sandbox", "ls", token=ADMIN)] == [sandbox.id]

    fleet.leader.kill()
    fleet.leader.wait()
    running = asyncio.create_task(sandbox.run(Command(["mkdir", "/tmp/once"]), discard))
    await asyncio.to_thread(fleet.start_coordinator)
    assert await running == 0
    await sandbox.close()


async def test_a_create_waits_until_the_tenant_has_room(new_fleet, caplog):
    new_fleet("--limit", "runs=1").start_worker()
    spec = SandboxSpec("base", Network())
    first = await Sandbox.create(spec, Uploads())
    second = asyncio.create_task(Sandbox.create(spec, Uploads()))
    await asyncio.to_thread(until, "the request was refused", lambda: "waiting for a sandbox" in caplog.text)
    await first.close()
    await (await second).close()
