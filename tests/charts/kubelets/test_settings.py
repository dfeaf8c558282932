"""Releases with other values than the defaults."""

import base64
import subprocess
import sys
from pathlib import Path

import pytest
import requests
import yaml

from tests.charts import guide
from tests.charts.chart import container_of, value_set
from tests.harness import TIMEOUT_S, until

from .cluster import is_ready
from .fleet import OBJECTS, metric, pool_on, restarts_of, url_of

NO_ROOTS = {"worker": {"docker": {"dataRoot": "", "containerdRoot": ""}}}


def test_helm_test_passes_only_when_each_pool_runs_steps(fleet, values, install):
    install({"pools": [pool_on("node-1"), pool_on("nowhere", "2024")], "tests": {"timeoutSeconds": 1}})
    assert "pool-2024" in fleet.admin.run("helm test longshore --logs 2>&1", code=1)
    fleet.helm("upgrade", values, {"pools": [pool_on("node-1"), pool_on("node-2", "2024")]})
    passed = fleet.admin.run("helm test longshore --logs")
    assert "the pool default runs steps" in passed and "the pool 2024 runs steps" in passed


@pytest.mark.parametrize("plain", [False, True], ids=["default", "without hostPID and dataRoot"])
def test_a_step_hands_its_files_on(fleet, install, plain):
    worker = install(*([NO_ROOTS, {"worker": {"hostPID": False}}] if plain else []))
    # The step has an ordinary user, because the worker lacks the capability to act as the owner of that user's files.
    parent = {"user": "1000", "run": "umask 077; echo from the parent > /tmp/file"}
    assert "from the parent" in fleet.passes(parent, {"name": "child", "from": "step", "run": "cat /tmp/file"})
    until("the worker reports its disk", lambda: (fleet.workers()["node-1"]["disk_free_bytes"] is None) == plain)
    assert (metric(worker, 'longshore_worker_disk_bytes{state="free"}') == 0) == plain
    # Only a supervisor can run a child in its parent's container.
    assert metric(worker, 'longshore_worker_parents_total{found="parked"}') == (not plain)


@pytest.mark.parametrize(
    ("node", "more"),
    [("node-1", {"worker": {"reuseContainers": False}}), ("node-2", NO_ROOTS)],
    ids=["with the value of earlier releases", "without the directories of the containerd store"],
)
def test_siblings_share_a_container(fleet, install, node, more):
    worker = install({"pools": [pool_on(node)]}, more)
    fleet.passes({"run": "true"}, *({"name": f"child-{n}", "from": "step", "run": "touch /tmp/new"} for n in range(8)))
    assert metric(worker, 'longshore_worker_parents_total{found="spare"}') > 0


def test_the_operator_can_choose_docker_commit(fleet, install):
    worker = install({"worker": {"snapshots": "commit"}})
    fleet.passes({"run": "touch /new"}, {"name": "child", "from": "step", "fresh": True, "run": "cat /new"})
    assert metric(worker, 'longshore_worker_snapshots_total{way="commit_configured"}') == 1


def test_a_worker_finds_a_restarted_engine(fleet, install):
    install()
    node = fleet.cluster.nodes["node-1"]
    node.terminate(fleet.cluster.dockerds[node.name])
    unready = fleet.worker_on(node, lambda pod: not is_ready(pod))
    liveness = container_of(unready)["livenessProbe"]["httpGet"]
    requests.get(url_of(unready, liveness["port"]) + liveness["path"], timeout=TIMEOUT_S).raise_for_status()
    fleet.cluster.start_docker(node)
    assert restarts_of(fleet.worker_on(node)) == 0
    fleet.passes({"run": "true"})


@pytest.fixture
def registry(cluster):
    namespace = f"--net=/proc/{cluster.nodes['node-1'].process.pid}/ns/net"
    command = ["nsenter", namespace, sys.executable, Path(__file__).with_name("registry.py"), 'ci:quote"and:colon']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield process.stdout.readline().strip()


def test_a_worker_pulls_with_the_login_that_the_secret_has_now(fleet, values, install, registry):
    def login(password: str) -> dict:
        return {
            "worker": {"registry": {"credentials": [{"registry": registry, "username": "ci", "password": password}]}}
        }

    worker = install(login("expired"))
    step = {"image": f"{registry}/private:latest", "run": "echo pulled"}
    refused = fleet.submit(step)
    until("the pull is refused", lambda: "unauthorized" in fleet.longshore("logs", refused))
    fleet.longshore("cancel", refused)

    fleet.helm("upgrade", values, login('quote"and:colon'))
    # A change to the pod makes the kubelet renew its files at once, instead of within a minute or two.
    fleet.admin.run(f"kubectl annotate pod {worker['metadata']['name']} renewed=yes")
    renewed = base64.b64encode(b'ci:quote"and:colon').decode()
    until("the pod has the new login", lambda: renewed in fleet.in_pod(worker, "cat $DOCKER_CONFIG/config.json"))
    assert "pulled" in fleet.passes(step)


def leads(coordinator: dict) -> bool:
    return requests.get(url_of(coordinator, "http") + "/readyz", timeout=TIMEOUT_S).json()["leading"]


@pytest.mark.parametrize("storage", ["volume", "bucket"])
def test_two_coordinators_survive_their_leader(database, bucket, fleet, install, storage):
    [(_, typed), (_, written)] = guide.blocks("Two coordinators")
    [create] = guide.typed(typed)
    fleet.admin.run("kubectl delete secret postgres --ignore-not-found")
    fleet.admin.run(create.replace("postgres://user:password@postgres.example.com/longshore", f"'{database}'"))
    local = {"coordinator": {"persistence": {"storageClass": "local"}}}
    install(yaml.safe_load(written), local, bucket if storage == "bucket" else {})
    assert len(fleet.cluster.wait(f"{OBJECTS}/persistentvolumeclaims")) == (storage == "volume")
    standby, leader = sorted(fleet.ready("coordinator", 2), key=leads)

    # The standby forwards these requests to the address that the leader advertises.
    fleet.admin.export(LONGSHORE_COORDINATOR=url_of(standby, "http"))
    fleet.longshore("secret", "set", "WORD", stdin="open sesame")
    fleet.passes({"secrets": ["WORD"], "run": 'test "$WORD" = "open sesame"'})
    run = fleet.submit({"run": "echo a line; echo a file > /tmp/file", "outputs": ["/tmp/file"]})
    fleet.longshore("watch", run)

    fleet.admin.run(f"kubectl delete pod {leader['metadata']['name']}")
    until("the standby leads", lambda: leads(standby))
    assert "a line" in fleet.longshore("logs", run)
    fleet.longshore("get", run, "step", "--dir", storage)
    assert fleet.admin.run(f"find {storage} -type f -exec cat {{}} +") == "a file"
    fleet.admin.run("helm test longshore")


def test_a_fleet_with_tls_strict_workers_and_limits(database, fleet, values, tmp_path):
    def openssl(name, *more):
        new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]
        own = ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt", *more]
        subprocess.run([*new, *own], cwd=tmp_path, check=True)

    service = "longshore-coordinator"
    openssl("ca")
    names = ["-addext", f"subjectAltName=DNS:{service}", "-addext", "basicConstraints=CA:FALSE"]
    openssl("tls", "-CA", "ca.crt", "-CAkey", "ca.key", *names)
    files = {name: (tmp_path / name).read_text() for name in ["ca.crt", "tls.crt", "tls.key"]}
    fleet.cluster.create(f"{OBJECTS}/secrets", "tls", stringData=files)
    pool = value_set("untrusted")["pools"][0] | pool_on("node-1", runtime="", maxLimits={"pids": 32})
    more = {"auth": {"strictWorkers": True}, "tls": {"existingSecret": "tls"}, "pools": [pool]}
    more |= {"database": {"url": database}, "coordinator": {"replicas": 2}}
    fleet.helm("install", values, more, {"worker": {"caCert": {"existingSecret": "tls"}}}, flags="--wait")
    fleet.admin.run("helm test longshore")
    # The standby forwards the request to the leader, under a host name that is not in the certificate.
    token = fleet.admin.run("echo $LONGSHORE_TOKEN")
    for pod in fleet.ready("coordinator", 2):
        reach = ["--noproxy", "*", "--cacert", "ca.crt", "--resolve", f"{service}:8080:{pod['status']['podIP']}"]
        put = ["-XPUT", "--oauth2-bearer", token, "--data", "pools: {}", f"https://{service}:8080/v1/policy"]
        subprocess.run(["curl", "--fail", *reach, *put], cwd=tmp_path, check=True)
