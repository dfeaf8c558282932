"""What the values promise. Unlike the golden files, these cannot be renewed by mistake."""

import base64
import json

import pytest
import yaml
from chart import CHART, Refused, container_of, named, pod_of, render, rendered, selects, texts_of, value_set

pytestmark = pytest.mark.short

MINIMAL = value_set("minimal")
KEY = value_set("failover")["secrets"]["key"]
SCALED = {"name": "default", "slots": 1, "autoscaling": {"enabled": True}}
ONE_NODE = {"accessMode": "ReadWriteOnce"}
PROMETHEUS = {"url": "http://prometheus:9090"}


def test_monitoring_adds_a_monitor_rules_and_dashboards():
    rendering = rendered("monitoring")
    assert sorted(found["kind"] for found in rendering.objects) == [
        "ConfigMap",
        "DaemonSet",
        "Pod",
        "PodMonitor",
        "PrometheusRule",
        "Secret",
        "Service",
        "ServiceAccount",
        "StatefulSet",
    ]
    # The coordinator serves its metrics only with a token. The workers need none.
    coordinator, worker = rendering.one("PodMonitor")["spec"]["podMetricsEndpoints"]
    assert coordinator["authorization"]["credentials"] == {"name": "fleet-longshore", "key": "token"}
    assert "authorization" not in worker
    assert rendering.one("PrometheusRule")["spec"] == yaml.safe_load((CHART / "files/alerts.yaml").read_text())


def test_the_public_url_reaches_the_coordinator():
    rendering = render(MINIMAL, {"coordinator": {"publicUrl": "https://ci.example.org"}})
    assert "--public-url=https://ci.example.org" in container_of(rendering.one("StatefulSet"))["args"]
    with pytest.raises(Refused, match="publicUrl"):
        render(MINIMAL, {"coordinator": {"publicUrl": "ci.example.org"}})


def test_each_dashboard_is_in_the_config_map():
    files = {f"longshore-{path.name}": json.loads(path.read_text()) for path in CHART.glob("files/dashboards/*.json")}
    data = rendered("monitoring").one("ConfigMap")["data"]
    assert files and {name: json.loads(text) for name, text in data.items()} == files


@pytest.mark.parametrize(
    ("name", "password"),
    [("monitoring", "user:pass"), ("monitoring", "the-token"), ("failover", "s3cret"), ("failover", KEY)],
)
def test_a_password_is_in_the_secret_and_nowhere_else(name, password):
    assert password not in rendered(name).text
    assert password in json.dumps(texts_of(rendered(name).one("Secret")))


def test_with_existing_secrets_the_chart_makes_none():
    assert render(value_set("registry"), value_set("failover"), value_set("existing-secrets")).all("Secret") == []


def test_two_coordinators_share_a_database_and_a_volume():
    rendering = rendered("failover")
    coordinators = rendering.one("StatefulSet")
    assert coordinators["spec"]["replicas"] == 2
    # Coordinators reach each other by names, which only a headless service gives them.
    service = coordinators["spec"]["serviceName"]
    assert rendering.one("Service", service)["spec"]["clusterIP"] == "None"
    advertise = named(container_of(coordinators)["env"], "LONGSHORE_ADVERTISE")
    assert advertise["value"] == f"http://$(POD_NAME).{service}.default.svc:8080"
    assert "volumeClaimTemplates" not in coordinators["spec"]
    claim = rendering.one("PersistentVolumeClaim")
    assert claim["spec"]["accessModes"] == ["ReadWriteMany"]
    volumes = pod_of(coordinators)["spec"]["volumes"]
    claimed = [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]
    assert claimed == [claim["metadata"]["name"]]
    assert rendering.one("PodDisruptionBudget")["spec"]["minAvailable"] == 1


def test_the_shared_claim_outlives_the_release():
    annotations = rendered("failover").one("PersistentVolumeClaim")["metadata"].get("annotations", {})
    assert annotations.get("helm.sh/resource-policy") == "keep"
    assert set(annotations["argocd.argoproj.io/sync-options"].split(",")) == {"Prune=false", "Delete=false"}


def test_a_bucket_replaces_the_shared_volume_but_not_that_of_sqlite():
    assert "ReadWrite" not in rendered("s3").text and "persistentVolumeClaim" not in rendered("s3").text
    alone = render(MINIMAL, {"coordinator": {"blobs": "s3://ci/fleet"}}).one("StatefulSet")
    assert [claim["spec"]["accessModes"] for claim in alone["spec"]["volumeClaimTemplates"]] == [["ReadWriteOnce"]]


def test_one_coordinator_with_a_database_can_do_without_read_write_many():
    rendering = render(value_set("failover"), {"coordinator": {"replicas": 1, "persistence": ONE_NODE}})
    assert rendering.one("PersistentVolumeClaim")["spec"]["accessModes"] == ["ReadWriteOnce"]


@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
@pytest.mark.parametrize(("values", "seconds"), [({}, 600), ({"startupSeconds": 3601}, 3605)])
def test_a_slow_process_is_not_restarted(kind, values, seconds):
    container = container_of(render(MINIMAL, values).one(kind))
    startup = container["startupProbe"]
    assert startup["periodSeconds"] * startup["failureThreshold"] == seconds
    assert startup["httpGet"] == container["livenessProbe"]["httpGet"]
    assert [container[f"{probe}Probe"]["timeoutSeconds"] for probe in ["startup", "liveness", "readiness"]] == [5] * 3


def test_a_start_does_not_wait_for_the_owner_of_every_blob_to_be_set():
    assert pod_of(rendered("minimal").one("StatefulSet"))["spec"]["securityContext"]["fsGroupChangePolicy"] != "Always"


def test_a_worker_sees_the_processes_of_its_node_unless_disabled():
    assert pod_of(rendered("minimal").one("DaemonSet"))["spec"]["hostPID"]
    assert [rendered(name).text.count("hostPID: true") for name in ["minimal", "other-node"]] == [1, 0]


@pytest.mark.parametrize(
    ("existing", "secret", "key", "copies"),
    [
        ({}, "fleet-longshore", "secrets-key", 1),
        ({"existingSecret": "vault", "existingSecretKey": "ci"}, "vault", "ci", 0),
    ],
)
def test_only_coordinators_get_the_key_for_secrets_and_as_a_file(existing, secret, key, copies):
    assert "secrets-key" not in rendered("minimal").text
    rendering = render(MINIMAL, {"secrets": {"key": KEY} | existing})
    assert list(texts_of(rendering.one("Secret")).values()).count(KEY) == copies
    assert "secrets-key" not in json.dumps(rendering.all("DaemonSet", "Pod"))
    coordinator = rendering.one("StatefulSet")
    volume = named(pod_of(coordinator)["spec"]["volumes"], "secrets-key")["secret"]
    [item] = volume["items"]
    assert (volume["secretName"], item["key"]) == (secret, key)
    mount = named(container_of(coordinator)["volumeMounts"], "secrets-key")
    assert f"--secrets-key={mount['mountPath']}/{item['path']}" in container_of(coordinator)["args"]


def test_only_pools_that_say_so_allow_privileged_services():
    workers = rendered("pools").all("DaemonSet")
    allowed = [it["metadata"]["name"] for it in workers if "--allow-privileged" in container_of(it)["args"]]
    assert (len(workers), allowed) == (3, ["fleet-longshore-worker-docker"])
    assert "--allow-privileged" not in rendered("minimal").text


@pytest.mark.parametrize("directory", ["/var/run", "/run", "/usr/local/var", "/tmp"])
def test_the_directory_of_the_socket_covers_nothing_in_the_container(directory):
    worker = render(MINIMAL, {"worker": {"docker": {"socket": f"{directory}/engine.sock"}}}).one("DaemonSet")
    assert named(pod_of(worker)["spec"]["volumes"], "docker")["hostPath"] == {"path": directory, "type": "Directory"}
    assert named(container_of(worker)["volumeMounts"], "docker")["mountPath"] == "/run/engine"
    assert "--docker=unix:///run/engine/engine.sock" in container_of(worker)["args"]


def test_only_workers_get_the_logins_and_new_ones_restart_nothing():
    rendering = rendered("registry")
    assert "fleet-longshore-registry" not in json.dumps(rendering.all("StatefulSet", "Pod"))
    login = {"registry": "docker.io", "username": "new", "password": "word"}
    changed = render(value_set("registry"), {"worker": {"registry": {"credentials": [login]}}})
    assert changed.with_pods() == rendering.with_pods()
    config = json.loads(texts_of(changed.one("Secret", "-registry"))[".dockerconfigjson"])
    assert config == {"auths": {"https://index.docker.io/v1/": {"auth": base64.b64encode(b"new:word").decode()}}}


@pytest.mark.parametrize(("name", "drain"), [("autoscaling", 35), ("pools", 3575), ("other-node", 0)])
def test_an_update_drains_a_worker_before_it_starts_the_next(name, drain):
    for workers in rendered(name).all("DaemonSet", "Deployment"):
        strategy = workers["spec"].get("updateStrategy") or workers["spec"]["strategy"]
        assert strategy["rollingUpdate"]["maxSurge"] == 0
        assert f"--drain={drain}" in container_of(workers)["args"]


def test_a_scaled_pool_has_one_worker_on_a_node_and_a_budget():
    rendering = rendered("autoscaling")
    assert rendering.one("DaemonSet")["metadata"]["name"].endswith("-fixed")
    for pool, bounds, threshold in [("default", (1, 10), "30"), ("gpu", (0, 3), "120")]:
        workers, scaler = rendering.one("Deployment", pool), rendering.one("ScaledObject", pool)["spec"]
        assert scaler["scaleTargetRef"]["name"] == workers["metadata"]["name"]
        assert (scaler["minReplicaCount"], scaler["maxReplicaCount"]) == bounds
        assert [trigger["metadata"]["threshold"] for trigger in scaler["triggers"]] == [threshold]
        assert "replicas" not in workers["spec"]
        apart = pod_of(workers)["spec"]["affinity"]["podAntiAffinity"]
        [rule] = apart["requiredDuringSchedulingIgnoredDuringExecution"]
        assert rule["topologyKey"] == "kubernetes.io/hostname"
        assert [it for it in rendering.with_pods() if selects(rule["labelSelector"]["matchLabels"], it)] == [workers]
        assert rendering.one("PodDisruptionBudget", pool)["spec"]["maxUnavailable"] == 1


def test_a_selector_of_ones_own_replaces_that_of_the_release():
    scaling = {"prometheus": PROMETHEUS | {"selector": 'job="ci"'}}
    [trigger] = render(MINIMAL, {"pools": [SCALED], "autoscaling": scaling}).one("ScaledObject")["spec"]["triggers"]
    assert trigger["metadata"]["query"].count('{job="ci"') == trigger["metadata"]["query"].count("{")


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("image", {"image": {"repository": ""}}),
        ("broker.url", {"broker": {"url": ""}}),
        ("auth.token", {"auth": {"token": ""}}),
        ("pools", {"pools": None}),
        ("pools", {"pools": [{"name": "twice", "slots": 1}] * 2}),
        ("database.url", {"coordinator": {"replicas": 2}}),
        ("coordinator.blobs", {"coordinator": {"blobs": "bucket/prefix"}}),
        (
            "not both",
            {"coordinator": {"blobs": "s3://a", "extraEnv": [{"name": "LONGSHORE_BLOBS", "value": "s3://b"}]}},
        ),
        ("accessMode", value_set("failover") | {"coordinator": {"replicas": 2, "persistence": ONE_NODE}}),
        ("secrets.key", {"secrets": {"key": "short"}}),
        ("autoscaling.prometheus.url", {"pools": [SCALED]}),
        ("minReplicas", {"pools": [SCALED], "autoscaling": {"prometheus": PROMETHEUS, "minReplicas": 11}}),
        ("authenticationRef", {"pools": [SCALED], "autoscaling": {"prometheus": PROMETHEUS | {"authModes": "basic"}}}),
        ("scaleInAfterSeconds", {"autoscaling": {"scaleInAfterSeconds": 3601}}),
        ("maxUnavailable", {"worker": {"maxUnavailable": 0}}),
        ("maxUnavailable", {"worker": {"maxUnavailable": "0%"}}),
        ("password", {"worker": {"registry": {"credentials": [{"registry": "example.com", "username": "ci"}]}}}),
        ("repository", {"worker": {"registry": {"repository": "registry.example.com"}}}),
    ],
)
def test_a_missing_or_wrong_value_is_refused_by_its_name(name, values):
    with pytest.raises(Refused) as refused:
        render(MINIMAL, values)
    # Newer versions of helm write the path of a value with slashes.
    assert name in str(refused.value).replace("/", ".")
