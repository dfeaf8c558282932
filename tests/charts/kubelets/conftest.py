"""One cluster for all tests. node-1 and node-2 are for workers, and Docker on node-2 has the containerd image store."""

import subprocess
import uuid
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests

from tests.charts import guide
from tests.harness import BINARY, CACHE, ROOT, TIMEOUT_S, guests, releases, services

from . import images, operators
from .cluster import Cluster
from .fleet import NAMESPACE, Fleet, pool_on


@pytest.fixture(scope="session")
def cluster(request):
    released = min((CACHE / "released").glob(f"{releases.COMMITS['0.4.0']}*"))
    with guests.shared_folder("kubelets", request.session) as folder:
        cluster = Cluster(folder)
        try:
            cluster.start()
            cluster.add_nodes(["overlay2", "overlay2", "containerd"])
            # The last program is the admin's.
            images.provide(cluster, {"0.4.0": released, guide.VALUES[0]["image"]["tag"]: Path(BINARY)})
            operators.define_kinds(cluster)
            yield cluster
        finally:
            cluster.stop()


@pytest.fixture(scope="session")
def fleet(cluster):
    """The admin has followed the guide up to `helm install`."""
    fleet = Fleet(cluster)
    fleet.admin.run(f"ln -s {ROOT}/{{charts,deploy,examples}} .")
    for language, text in guide.blocks("From nothing to a fleet")[:-1]:
        if language == "yaml":
            fleet.admin.write("values.yaml", text)
        elif "cluster-operator" in text:
            fleet.broker = operators.start_rabbitmq(cluster, NAMESPACE)
        else:
            for command in guide.typed(text):
                fleet.type(command)
    return fleet


@pytest.fixture
def values(fleet):
    """The values of a new release with one worker of one slot, on node-1. The test must install it."""
    yield fleet.start_afresh() | {"pools": [pool_on("node-1")]}
    fleet.uninstall()


@pytest.fixture
def install(fleet, values):
    """Installs those values with more layers, and returns the pod of the first worker."""

    def install(*layers: dict) -> dict:
        fleet.helm("install", values, *layers)
        [worker] = fleet.ready("worker")
        fleet.use_service()
        return worker

    return install


@pytest.fixture
def bucket(cluster) -> dict:
    """The values that store blobs in an empty S3 bucket."""
    server, name = cluster.expose(services.s3()), f"charts-{uuid.uuid4().hex}"
    requests.put(f"{server}/{name}", timeout=TIMEOUT_S).raise_for_status()
    variables = {"ENDPOINT": server, "REGION": "us-east-1", "ACCESS_KEY_ID": "tester", "SECRET_ACCESS_KEY": "secret"}
    env = [{"name": f"AWS_{name}", "value": value} for name, value in variables.items()]
    return {"coordinator": {"blobs": f"s3://{name}/fleet", "extraEnv": env}}


@pytest.fixture
def database(cluster) -> str:
    """The URL of an empty Postgres database."""
    server, name = cluster.expose(services.postgres()), f"charts_{uuid.uuid4().hex}"
    subprocess.run(["psql", server, "--quiet", "--command", f"CREATE DATABASE {name}"], check=True)
    return urlsplit(server)._replace(path=name).geturl()
