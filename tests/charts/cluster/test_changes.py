"""Tests changes that a StatefulSet restricts: fixing a typo, and the changes for which the guide gives commands."""

import shlex

import pytest

from tests.charts import guide
from tests.charts.chart import Refused, value_set

from .release import NAME, OWN_CLAIM, SHARED_CLAIM, images, mounted_claims

MINIMAL, FAILOVER = value_set("minimal"), value_set("failover")
TYPO, REPAIR = {"image": {"tag": "lastest"}}, {"image": {"tag": "latest"}}
REPAIRED = {"registry.example.com/longshore:latest"}
ORPHAN = "kubectl delete statefulset longshore-coordinator --cascade=orphan"


@pytest.mark.parametrize("values", [MINIMAL, FAILOVER], ids=["sqlite", "failover"])
def test_an_upgrade_repairs_a_typo(release, values):
    release.helm("install", values, TYPO)
    release.roll_out(ready=False)
    assert "OrderedReady" not in release.helm("upgrade", values, REPAIR)
    assert images(release.roll_out()) == REPAIRED


def test_so_does_one_that_does_not_see_the_cluster_with_the_policy_as_a_value(release):
    policy = {"coordinator": {"podManagementPolicy": "Parallel"}}
    release.apply(MINIMAL, policy, TYPO)
    release.roll_out(ready=False)
    release.apply(MINIMAL, policy, REPAIR)
    assert images(release.roll_out()) == REPAIRED


def test_an_older_release_says_how_to_repair_its_typo(release, old_chart):
    release.helm("install", MINIMAL, TYPO, chart=old_chart)
    release.roll_out(ready=False)
    claims = release.claims()
    command = shlex.split(release.helm("upgrade", MINIMAL, REPAIR).strip().splitlines()[-1])
    assert command == ["kubectl", "--namespace", release.namespace, *guide.commands(ORPHAN)[0][1:]]
    release.run(*command)
    release.helm("upgrade", MINIMAL, REPAIR)
    assert (images(release.roll_out()), release.claims()) == (REPAIRED, claims)


def test_the_policy_changes_and_rolls_back_under_a_running_pod(release, old_chart):
    def policy_and_pod() -> tuple[str, str]:
        [pod] = release.roll_out()
        return release.coordinators()["spec"]["podManagementPolicy"], pod["metadata"]["uid"]

    release.helm("install", MINIMAL, chart=old_chart)
    release.roll_out()
    release.helm("upgrade", MINIMAL)
    _, pod = policy_and_pod()
    release.as_in_the_guide(ORPHAN)
    release.helm("upgrade", MINIMAL)
    assert policy_and_pod() == ("Parallel", pod)
    release.as_in_the_guide(ORPHAN)
    release.run("helm", "rollback", NAME)
    assert policy_and_pod() == ("OrderedReady", pod)


@pytest.mark.parametrize(
    ("values", "claim"), [(MINIMAL, OWN_CLAIM), (FAILOVER, SHARED_CLAIM)], ids=["sqlite", "failover"]
)
def test_a_volume_grows(cluster, release, values, claim):
    def size(size: str) -> dict:
        return {"coordinator": {"persistence": {"size": size, "storageClass": release.namespace}}}

    # Only a bound claim can grow. No driver of this name runs.
    name, driver = release.namespace, "test.example.com"
    cluster.create("/apis/storage.k8s.io/v1/storageclasses", name, provisioner=driver, allowVolumeExpansion=True)
    volume = {
        "storageClassName": name,
        "capacity": {"storage": "20Gi"},
        "csi": {"driver": driver, "volumeHandle": name},
    }
    cluster.create("/api/v1/persistentvolumes", name, spec=volume | {"accessModes": ["ReadWriteOnce", "ReadWriteMany"]})
    release.helm("install", values, size("20Gi"))
    release.roll_out()
    cluster.wait(release.path("persistentvolumeclaims"), lambda claims: claims[claim]["status"]["phase"] == "Bound")
    claims = release.claims()

    if claim == OWN_CLAIM:
        with pytest.raises(Refused, match="Forbidden"):
            release.helm("upgrade", values, size("50Gi"))
        release.as_in_the_guide(ORPHAN)
        release.as_in_the_guide("kubectl patch pvc")
    release.helm("upgrade", values, size("50Gi"))
    assert (mounted_claims(release.roll_out()), release.claims()) == ({claim}, claims)
    assert release.objects("persistentvolumeclaims")[claim]["spec"]["resources"]["requests"] == {"storage": "50Gi"}


def test_both_volumes_stay_when_the_database_comes_and_goes(release):
    def change_to(values: dict, claim: str) -> None:
        release.as_in_the_guide("kubectl delete statefulset longshore-coordinator --cascade=foreground")
        release.helm("upgrade", values)
        assert mounted_claims(release.roll_out()) == {claim}

    release.helm("install", MINIMAL)
    release.roll_out()
    own = release.claims()
    change_to(FAILOVER, SHARED_CLAIM)
    both = release.claims()
    assert own.items() < both.items()
    change_to(MINIMAL, OWN_CLAIM)
    assert release.claims() == both


def test_an_install_fails_at_once_if_every_node_is_tainted(cluster, release):
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    subjects = [{"kind": "User", "name": "tenant"}]
    bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    cluster.create(bindings, "nodes", roleRef=role, subjects=subjects)
    cluster.create("/api/v1/nodes", "only", spec={"taints": [{"key": "longshore/pool", "effect": "NoSchedule"}]})
    try:
        with pytest.raises(Refused, match="every node has a taint"):
            release.helm("install", MINIMAL, {"checkNodes": True})
        release.run("kubectl", "taint", "node", "only", "longshore/pool-")
        release.helm("install", MINIMAL, {"checkNodes": True})
    finally:
        cluster.request("DELETE", "/api/v1/nodes/only")
        cluster.request("DELETE", f"{bindings}/nodes")
