"""The rendered pods, started as node.py describes."""

import subprocess
import sys

import pytest
import requests

from tests.harness import AS_ROOT, docker, services, until
from tests.harness.engines import without_helpers

from . import guide
from .chart import HERE, render, texts_of, value_set
from .client import TOKEN, Client

MINIMAL = value_set("minimal")


def start(node):
    [coordinator], worker = node.start_coordinators(), node.start_worker()
    return Client(coordinator.ready()), worker.ready()


def test_helm_test_passes_only_when_each_pool_runs_steps(install, site):
    pools = {"pools": [{"name": "default", "slots": 1}, {"name": "2024", "slots": 1}]}
    node = install(MINIMAL, site, pools, {"tests": {"timeoutSeconds": 1}})
    start(node)
    failed = node.helm_test()
    assert failed.exit_code() == 1 and "pool-2024" in failed.log()

    node.rendering = render(MINIMAL, site, pools)
    node.start_worker("2024").ready()
    passed = node.helm_test()
    assert passed.exit_code() == 0
    assert "the pool default runs steps" in passed.log() and "the pool 2024 runs steps" in passed.log()


@pytest.mark.parametrize("plain", [False, True], ids=["default", "without hostPID and dataRoot"])
def test_a_step_hands_its_files_on(install, site, plain):
    less = {"worker": {"hostPID": False, "docker": {"dataRoot": ""}}} if plain else {}
    client, worker = start(install(MINIMAL, site, less))
    # Run the step as an ordinary user, because the worker lacks the capability to act as the owner of other users'
    # files.
    parent = {"user": "tester", "run": "umask 077; echo from the parent > /tmp/file"}
    assert "from the parent" in client.passes(parent, {"name": "child", "from": "step", "run": "cat /tmp/file"})
    until("the worker reports its disk", lambda: (client.objects("workers")[0]["disk_free_bytes"] is None) == plain)
    metrics = requests.get(worker.url("metrics") + "/metrics").text
    assert ('longshore_worker_disk_bytes{state="free"} 0\n' in metrics) == plain
    # Only a supervisor can run a child in its parent's container.
    assert ('longshore_worker_parents_total{found="parked"} 1' in metrics) != plain


def test_a_replaced_worker_finishes_its_step_and_takes_no_other(install, site):
    node = install(MINIMAL, site)
    client, old = start(node)
    # A worker is ready when the broker has its hello, which the coordinator may not have read yet.
    [before] = until("the worker is listed", lambda: client.objects("workers"))
    running = client.submit({"run": "echo started; until [ -e /tmp/go ]; do sleep 0.1; done"})
    until("the step has started", lambda: "started" in client.run("logs", running))

    old.terminate()
    until("the slot is busy", lambda: client.objects("workers")[0]["slots_free"] == 0)
    waiting = client.submit({"run": "true"})
    names = docker("ps", "--format", "{{.Names}}", "--filter", f"name=longshore.{before['worker']}.").split()
    [container] = without_helpers(names)
    docker("exec", "--detach", container, "touch", "/tmp/go")
    assert old.exit_code() == 0
    assert len(client.objects("watch", running)[-1]["steps"][0]["attempts"]) == 1
    assert client.objects("show", waiting)[0]["steps_settled"] == 0

    node.start_worker().ready()
    client.run("watch", waiting)
    assert [worker["worker"] for worker in client.objects("workers")] == [before["worker"]]


def test_a_worker_finds_a_restarted_engine(install, site):
    client, worker = start(install(MINIMAL, site))
    services.kill("docker-1")
    try:
        until("the worker is not ready", lambda: not worker.probe("readiness"))
        assert worker.probe("liveness")
    finally:
        services.restart("docker-1")
    worker.ready()
    client.passes({"run": "true"})


@pytest.fixture
def registry():
    namespace = f"--net=/run/netns/longshore-{services.mark()}-1"
    command = [*AS_ROOT, "nsenter", namespace, sys.executable, HERE / "registry.py", 'ci:quote"and:colon']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield process.stdout.readline().strip()


def test_a_worker_pulls_with_the_login_that_the_secret_has_now(install, site, registry):
    def values(password: str) -> dict:
        login = {"registry": registry, "username": "ci", "password": password}
        return {"worker": {"registry": {"credentials": [login], "repository": f"http://{registry}/snapshots"}}}

    node = install(MINIMAL, site, values("expired"))
    client, worker = start(node)
    step = {"image": f"{registry}/private:latest", "run": "echo pulled"}
    refused = client.submit(step)
    until("the pull is refused", lambda: "unauthorized" in client.run("logs", refused))
    client.run("cancel", refused)

    secret = render(MINIMAL, site, values('quote"and:colon')).one("Secret", "-registry")
    node.secrets[secret["metadata"]["name"]] = texts_of(secret)
    worker.volume("registry")
    assert "pulled" in client.passes(step)


@pytest.mark.parametrize("storage", ["volume", "bucket"])
def test_the_fleet_of_the_guide_survives_its_leader(database, bucket, install, site, storage, tmp_path):
    """Uses everything that the guide adds: two coordinators, a key for secrets, logins and an autoscaled pool."""
    contents = {"amqp": services.amqp(), "token": TOKEN, "database": database}
    contents |= {"secrets-key": "k" * 32, ".dockerconfigjson": '{"auths": {}}', "id": "tester", "key": "secret"}
    secrets = {name: {key: contents[key] for key in keys} for name, keys in guide.secret_keys().items()}
    # The registry and the bucket that the guide names do not exist.
    no_registry = {"worker": {"registry": {"repository": ""}}}
    no_bucket = {"coordinator": {"blobs": "", "extraEnv": []}}
    rendering = guide.install(*guide.VALUES, site, no_registry, bucket if storage == "bucket" else no_bucket)
    assert len(rendering.all("PersistentVolumeClaim")) == (storage == "volume")
    node = install(rendering=rendering, namespace="longshore", secrets=secrets)
    coordinators, worker = node.start_coordinators(), node.start_worker()
    for pod in [*coordinators, worker]:
        pod.ready()
    standby, leader = sorted(coordinators, key=lambda pod: requests.get(pod.url("http") + "/readyz").json()["leading"])

    # The standby forwards this client's requests to the address that the leader advertises.
    client = Client(standby)
    client.run("secret", "set", "WORD", stdin="open sesame")
    client.passes({"secrets": ["WORD"], "run": 'test "$WORD" = "open sesame"'})
    run = Client(leader).submit({"run": "echo a line; echo a file > /tmp/file", "outputs": ["/tmp/file"]})
    client.run("watch", run)

    leader.terminate()
    assert leader.exit_code() == 0
    until("the standby leads", lambda: requests.get(standby.url("http") + "/readyz").json()["leading"])
    assert "a line" in client.run("logs", run)
    client.run("get", run, "step", "--dir", str(tmp_path / "got"))
    assert [path.read_text() for path in (tmp_path / "got").rglob("*") if path.is_file()] == ["a file\n"]
    assert node.helm_test().exit_code() == 0


def test_a_fleet_with_tls_strict_workers_and_limits(database, install, site, tmp_path):
    def openssl(name, *more):
        new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]
        own = ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt", *more]
        subprocess.run([*new, *own], cwd=tmp_path, check=True)

    pool = value_set("untrusted")["pools"][0] | {"name": "default", "runtime": "", "maxLimits": {"pids": 32}}
    values = {"auth": {"strictWorkers": True}, "tls": {"existingSecret": "tls"}, "pools": [pool]}
    values |= {"database": {"url": database}, "coordinator": {"replicas": 2}}
    values |= {"worker": {"caCert": {"existingSecret": "tls"}}}
    rendering = render(MINIMAL, site, values)
    service = rendering.one("StatefulSet")["metadata"]["name"]
    openssl("ca")
    names = ["-addext", f"subjectAltName=DNS:{service}", "-addext", "basicConstraints=CA:FALSE"]
    openssl("tls", "-CA", "ca.crt", "-CAkey", "ca.key", *names)
    files = {name: (tmp_path / name).read_text() for name in ["ca.crt", "tls.crt", "tls.key"]}
    node = install(rendering=rendering, secrets={"tls": files})
    coordinators = node.start_coordinators()
    for pod in [*coordinators, node.start_worker()]:
        pod.ready()
    assert node.helm_test().exit_code() == 0
    # The standby forwards the request to the leader, under a host name that is not in the certificate.
    for pod in coordinators:
        address, port = pod.url("http").removeprefix("http://").split(":")
        put = [
            "curl",
            "-f",
            "--noproxy",
            "*",
            "--cacert",
            "ca.crt",
            "--resolve",
            f"{service}:{port}:{address}",
            "-XPUT",
        ]
        put += ["--oauth2-bearer", TOKEN, "--data", "pools: {}", f"https://{service}:{port}/v1/policy"]
        subprocess.run(put, cwd=tmp_path, check=True)
