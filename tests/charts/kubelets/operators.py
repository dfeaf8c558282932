"""Stands in for the operators of RabbitMQ and Prometheus, and for KEDA, whose images the cluster cannot pull."""

import secrets

import yaml

from tests.harness import ROOT

from .cluster import Cluster, is_ready
from .images import RABBITMQ

KINDS = [
    ("keda.sh", "v1alpha1", "ScaledObject"),
    ("monitoring.coreos.com", "v1", "PodMonitor"),
    ("monitoring.coreos.com", "v1", "PrometheusRule"),
]
NAME = yaml.safe_load((ROOT / "deploy/kubernetes/rabbitmq.yaml").read_text())["metadata"]["name"]


def define_kinds(cluster: Cluster) -> None:
    """Lets the cluster store the chart's custom objects. Nothing acts on them."""
    anything = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for group, version, kind in KINDS:
        names = {"kind": kind, "plural": f"{kind.lower()}s"}
        versions = [{"name": version, "served": True, "storage": True, "schema": anything}]
        spec = {"group": group, "scope": "Namespaced", "names": names, "versions": versions}
        cluster.create(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", f"{names['plural']}.{group}", spec=spec
        )


def start_rabbitmq(cluster: Cluster, namespace: str) -> str:
    """Makes the operator's pod, Service and Secret. Returns the address in the Secret, which ends with a slash."""
    objects, user, password = f"/api/v1/namespaces/{namespace}", "default_user_x", secrets.token_urlsafe()
    address = f"amqp://{user}:{password}@{NAME}.{namespace}.svc:5672/"
    files = {"connection_string": address, "rabbitmq.conf": f"default_user = {user}\ndefault_pass = {password}\n"}
    cluster.create(f"{objects}/secrets", f"{NAME}-default-user", stringData=files)
    cluster.create(f"{objects}/services", NAME, spec={"selector": {"app": NAME}, "ports": [{"port": 5672}]})
    container = {
        "name": NAME,
        "image": RABBITMQ,
        # Erlang would keep both processors busy while it waits.
        "env": [
            {"name": "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "value": "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none"}
        ],
        "readinessProbe": {"tcpSocket": {"port": 5672}, "periodSeconds": 2},
        "volumeMounts": [{"name": "files", "mountPath": "/etc/rabbitmq/rabbitmq.conf", "subPath": "rabbitmq.conf"}],
    }
    pod = {
        "containers": [container],
        "volumes": [{"name": "files", "secret": {"secretName": f"{NAME}-default-user"}}],
        "automountServiceAccountToken": False,
        # These variables would be RABBITMQ_PORT and the like, which RabbitMQ takes for settings.
        "enableServiceLinks": False,
    }
    cluster.wait(f"{objects}/serviceaccounts", lambda accounts: "default" in accounts)
    cluster.create(f"{objects}/pods", NAME, metadata={"name": NAME, "labels": {"app": NAME}}, spec=pod)
    cluster.wait(f"{objects}/pods", lambda pods: is_ready(pods[NAME]))
    return address
