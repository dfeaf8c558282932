"""What an API server would check, for each value set and for the values of docs/guides/kubernetes.md.

Kubernetes' own kinds are checked against its OpenAPI schemas. Custom resources are checked against cloudcoil's models,
which are generated from the CRDs of KEDA and of the Prometheus operator. Unknown fields are errors in both. Neither
knows the rules in an API server's code or in an admission webhook.
"""

import json
import re
import shutil
import subprocess
from functools import cache

import kubernetes_validate
import pydantic
import pytest
from cloudcoil.models.keda.v1alpha1 import ScaledObject
from cloudcoil.models.prometheus_operator.v1 import PodMonitor, PrometheusRule

from tests.harness import BINARY

from . import guide
from .chart import CHART, VALUE_SETS, container_of, helm, merged, pod_of, render, rendered, selects, value_set

pytestmark = pytest.mark.short

KUBERNETES = ["1.25", "1.37"]  # the oldest and the newest that kubernetes-validate has
CUSTOM = {"ScaledObject": ScaledObject, "PodMonitor": PodMonitor, "PrometheusRule": PrometheusRule}


@pytest.fixture(scope="module", params=[*VALUE_SETS, "guide-start", "guide-whole"])
def rendering(request):
    if request.param in VALUE_SETS:
        return rendered(request.param)
    return guide.install(*guide.VALUES[: 1 if request.param == "guide-start" else None])


@cache  # most objects are the same in several renderings
def validate(text: str) -> None:
    found = json.loads(text)
    if model := CUSTOM.get(found["kind"]):
        model.model_validate_json(text, extra="forbid", strict=True, by_alias=True, by_name=False)
    else:
        for version in KUBERNETES:
            kubernetes_validate.validate(found, version, strict=True)


@pytest.mark.parametrize("name", VALUE_SETS)
def test_the_chart_lints(name):
    helm("lint", "--strict", CHART, values=value_set(name))


def test_every_object_fits_its_schema(rendering):
    for found in rendering.objects:
        validate(json.dumps(found))


@pytest.mark.parametrize(
    ("name", "kind", "right", "wrong"),
    [
        ("minimal", "DaemonSet", '"mountPropagation"', '"mountPropogation"'),
        ("minimal", "DaemonSet", '"hostPID": true', '"hostPID": "true"'),
        ("autoscaling", "ScaledObject", '"stabilizationWindowSeconds"', '"stabilisationWindowSeconds"'),
        ("autoscaling", "ScaledObject", '"threshold": "30"', '"threshold": 30'),
        ("monitoring", "PodMonitor", '"credentials"', '"credential"'),
        ("monitoring", "PrometheusRule", '"expr"', '"expression"'),
    ],
)
def test_the_schemas_notice_a_mistake(name, kind, right, wrong):
    with pytest.raises((kubernetes_validate.ValidationError, pydantic.ValidationError)):
        validate(json.dumps(rendered(name).all(kind)[0]).replace(right, wrong))


def test_each_selector_finds_its_own_pods_and_no_others(rendering):
    for found in rendering.all("Service", "PodDisruptionBudget", "StatefulSet", "DaemonSet", "Deployment"):
        selector = found["spec"]["selector"]
        [selected] = [it for it in rendering.with_pods() if selects(selector.get("matchLabels", selector), it)]
        assert selected["metadata"]["name"] == found["metadata"]["name"].replace("coordinators", "coordinator")


def test_each_volume_is_mounted_and_each_mount_has_its_volume(rendering):
    for workload in rendering.with_pods():
        claims = [claim["metadata"] for claim in workload["spec"].get("volumeClaimTemplates", [])]
        volumes = [volume["name"] for volume in pod_of(workload)["spec"]["volumes"] + claims]
        assert sorted(mount["name"] for mount in container_of(workload)["volumeMounts"]) == sorted(volumes)


def test_the_binary_knows_every_flag_and_variable(rendering):
    for workload in rendering.with_pods():
        container = container_of(workload)
        used = {arg.split("=")[0] for arg in container["args"] if arg.startswith("--")}
        used |= {variable["name"] for variable in container["env"] if variable["name"].startswith("LONGSHORE_")}
        assert used and used <= words_in_help(container["command"][1])


@cache
def words_in_help(command: str) -> set[str]:
    text = subprocess.check_output([BINARY, command, "--help"], text=True)
    return set(re.findall(r"[\w-]+", text))


def test_names_that_yaml_reads_as_numbers_or_booleans_stay_texts():
    secret = {"existingSecret": "2024", "existingSecretKey": "1"}
    values = dict.fromkeys(["broker", "database", "auth", "secrets"], secret) | {"worker": {"registry": secret}}
    values["coordinator"] = {"persistence": {"storageClass": "100"}}
    for found in render(value_set("minimal"), values, release="on").objects:
        validate(json.dumps(found))


def test_a_version_with_build_metadata_makes_a_valid_label(tmp_path):
    chart = shutil.copytree(CHART, tmp_path / "longshore")
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: longshore, version: 1.0.0+1a2b3c4, appVersion: 1.0.0}")
    labels = render(value_set("minimal"), chart=chart).one("Service")["metadata"]["labels"]
    assert labels["helm.sh/chart"] == "longshore-1.0.0_1a2b3c4"


def test_long_names_stay_within_what_keda_accepts():
    pools = [{"name": "p" * 31 + end, "slots": 1, "autoscaling": {"enabled": True}} for end in "ab"]
    rendering = render(merged(value_set("autoscaling"), {"pools": pools}), release="r" * 53)
    names = {"keda-hpa-" + scaler["metadata"]["name"] for scaler in rendering.all("ScaledObject")}
    assert [len(name) <= 63 for name in names] == [True, True]


def test_the_guide_creates_each_secret_that_its_values_need():
    needed = {}
    for workload in guide.install(*guide.VALUES).with_pods():
        for variable in container_of(workload)["env"]:
            if reference := variable.get("valueFrom", {}).get("secretKeyRef"):
                needed.setdefault(reference["name"], set()).add(reference["key"])
        for volume in pod_of(workload)["spec"]["volumes"]:
            if secret := volume.get("secret"):
                needed.setdefault(secret["secretName"], set()).update(item["key"] for item in secret["items"])
    # RabbitMQ's operator writes that one.
    assert needed == guide.secret_keys() | {"rabbitmq-default-user": {"connection_string"}}


def test_the_guide_forwards_to_a_port_of_the_service():
    [[_kubectl, _forward, target, ports, *_]] = guide.commands("kubectl port-forward")
    service = guide.install(guide.VALUES[0]).one("Service")
    assert target == f"service/{service['metadata']['name']}"
    assert int(ports.split(":")[-1]) == service["spec"]["ports"][0]["port"]
