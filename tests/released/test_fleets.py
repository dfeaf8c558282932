"""A release's worker and client work with today's coordinator, and today's program reads what the release stored."""

import re
import subprocess
import uuid
from urllib.parse import urlsplit

import pytest
import requests

from tests.harness import ADMIN, BINARY, ROOT, TIMEOUT_S, check, free_port, host_image, services, until

PIPELINE = ROOT / "longshore/tests/released/pipeline.yaml"
FAILURE = r"failed\{3\}|exit code 3"


def using(user, binary):
    user.binary = binary
    return user


def start_fleet(user, coordinator, worker, *flags, token=ADMIN):
    """Its state directories stay the same for a user."""
    address = f"127.0.0.1:{free_port()}"
    user.env |= {"LONGSHORE_COORDINATOR": f"http://{address}"} | ({"LONGSHORE_TOKEN": token} if token else {})
    state = ["--state", user.home / "coordinator"]
    using(user, coordinator).start(": ready", "coordinator", "--listen", address, *state, *flags, token=token)
    using(user, worker).start(": ready", "worker", "--state", user.home / "worker", token=token)


def stop_old_fleet(user):
    """The checker does not know the API of earlier releases. It sees their runs in the fleet that follows."""
    user.members.clear()
    user.stop()


def fails_as_planned(user, *arguments):
    code, text = user.call(*arguments)
    assert code == 1, text
    assert re.search(FAILURE, text)


def shows_the_run(user, token=None):
    assert "released" in user.ok("ls", token=token)
    assert re.search(FAILURE, user.ok("show", "last", token=token))
    assert "last words" in user.ok("logs", "last", "fails", token=token)
    assert "exit status 3" in user.ok("why", "last", "fails", token=token)


def new_database():
    server, name = services.postgres(), f"released_{uuid.uuid4().hex}"
    subprocess.run([*check.psql(server), f"CREATE DATABASE {name}"], check=True)
    return ["--database", urlsplit(server)._replace(path=name).geturl()]


@pytest.mark.parametrize("token", [None, ADMIN])
def test_its_worker_and_client_work_with_todays_coordinator(user, old, token):
    start_fleet(user, BINARY, old, token=token)
    fails_as_planned(user, "submit", PIPELINE, "--watch")
    shows_the_run(user)
    assert "alive" in user.ok("workers")


@pytest.mark.releases(last="0.2.0")
def test_its_worker_gets_no_build_that_begins_with_another_built_image(user, old):
    """It would try to pull an image called `tools`."""
    start_fleet(user, BINARY, old)
    user.write("app", {"Dockerfile": "FROM tools", "Tools": "FROM scratch"})
    tools = {"name": "b", "run": "x", "image": {"build": "app", "file": "Tools", "name": "tools"}}
    using(user, BINARY).ok("submit", user.file({"run": "x", "image": {"build": "app"}}, tools))
    unknown = "an image that begins with another built image, which the workers of pool default do not know"
    until("`why` names what the worker lacks", lambda: unknown in user.ok("why", "last", "s"))


@pytest.mark.parametrize(("store", "token"), [("sqlite", None), ("postgres", ADMIN)])
def test_todays_fleet_continues_with_its_state(user, old, store, token):
    flags = new_database() if store == "postgres" else []
    start_fleet(user, old, old, *flags, token=token)
    fails_as_planned(user, "submit", PIPELINE, "--watch")
    logs = user.ok("logs", "last", "fails")
    [worker] = re.findall(r"^(\S+) .*alive", user.ok("workers"), re.MULTILINE)
    stop_old_fleet(user)

    start_fleet(user, BINARY, BINARY, *flags, token=token)
    shows_the_run(user)
    assert user.ok("logs", "last", "fails") == logs
    # The worker has the same id, which shows that it has read its old state directory.
    upgraded = rf"^{worker} .* alive .* {re.escape(user.ok('--version').split()[1])}$"
    until("the worker has its new version", lambda: re.search(upgraded, user.ok("workers"), re.MULTILINE))
    fails_as_planned(user, "retry", "last", "--watch")
    fails_as_planned(using(user, old), "submit", PIPELINE, "--watch")


@pytest.mark.releases(first="0.3.0")
def test_its_leader_continues_beside_todays_standby(user, old, release):
    """The standby migrates the tables, in which the leader then stores its runs."""
    flags, image = new_database(), host_image("sandbox")
    start_fleet(user, old, old, *flags)
    standby = ["--listen", f"127.0.0.1:{free_port()}", "--state", user.home / "coordinator", *flags]
    using(user, BINARY).start("listens on", "coordinator", *standby, token=ADMIN)
    until("the standby answers", lambda: requests.get(f"http://{standby[1]}/healthz", timeout=TIMEOUT_S).ok)
    fails_as_planned(using(user, old), "submit", PIPELINE, "--watch")
    user.ok("sandbox", "rm", user.ok("sandbox", "create", image, "--network", "none").split()[-1])
    # Version 0.3.0 lists sandboxes among the runs, and calls an ended one cancelled.
    listing = ["ls"] if release == "0.3.0" else ["ls", "--sandboxes"]
    until("the sandbox has ended", lambda: re.search("sandbox .*(cancelled|closed)", user.ok(*listing)))
    stop_old_fleet(user)

    start_fleet(user, BINARY, BINARY, *flags)
    assert [("longshore.sandbox" in run["labels"]) for run in user.sandbox_runs()] == [True]
    assert [run["name"] for run in user.json("ls")] == ["released"]


def test_its_local_runs_open(user, old):
    fails_as_planned(using(user, old), "run", PIPELINE)
    logs = user.ok("logs", "last")
    shows_the_run(using(user, BINARY))
    assert user.ok("logs", "last") == logs
    assert re.search("released +same", user.ok("replay", "last"))
    fails_as_planned(user, "run", PIPELINE)


@pytest.mark.releases(first="0.2.0")
def test_todays_up_has_its_runs_and_tokens(user, old):
    user.env["LONGSHORE_TOKEN"] = ADMIN
    using(user, old).up()
    fails_as_planned(user, "submit", PIPELINE, "--watch")
    token = user.token("reader", "--scopes", "read")
    stop_old_fleet(user)

    using(user, BINARY).up()
    shows_the_run(user, token)
    fails_as_planned(user, "retry", "last", "--watch")
