"""Upgrades from the 0.2.0 chart to the current one, and then uninstalls it. The coordinators' volume must survive."""

import shlex

import pytest
import yaml

from tests.charts.chart import CHART, Refused, container_of, merged, texts_of, value_set

from .release import NAME, OWN_CLAIM, SHARED_CLAIM, images, mounted_claims

MINIMAL, FAILOVER = value_set("minimal"), value_set("failover")
del FAILOVER["coordinator"]["keepSandboxes"]  # the 0.2.0 chart refuses it
# Environment variables are the only way to configure S3 in the 0.2.0 chart.
S3_BY_ENV = merged(FAILOVER, {"coordinator": {"extraEnv": [{"name": "LONGSHORE_BLOBS", "value": "s3://ci/fleet"}]}})
TODAY = f"{MINIMAL['image']['repository']}:{yaml.safe_load((CHART / 'Chart.yaml').read_text())['appVersion']}"

each_fleet = pytest.mark.parametrize(
    ("values", "claim"),
    [(MINIMAL, OWN_CLAIM), (FAILOVER, SHARED_CLAIM), (S3_BY_ENV, SHARED_CLAIM)],
    ids=["sqlite", "failover", "s3"],
)


def claims_of_running(release, claim: str) -> dict[str, str]:
    assert mounted_claims(release.roll_out()) == {claim}
    assert list(release.claims()) == [claim]
    return release.claims()


@each_fleet
@pytest.mark.parametrize("reuse", [False, True], ids=["values", "reuse-values"])
def test_the_claim_stays_through_upgrade_uninstall_and_install(release, old_chart, values, claim, reuse):
    release.helm("install", values, chart=old_chart)
    claims = claims_of_running(release, claim)

    release.helm("upgrade", {} if reuse else values, flags=("--reuse-values",) if reuse else ())
    assert images(release.roll_out()) == {TODAY}
    assert claims_of_running(release, claim) == claims

    release.uninstall()
    assert release.claims() == claims

    release.helm("install", values)
    assert claims_of_running(release, claim) == claims


@each_fleet
def test_an_upgrade_works_where_templates_do_not_see_the_cluster(release, old_chart, values, claim):
    release.apply(values, chart=old_chart)
    claims = claims_of_running(release, claim)
    release.apply(values)
    assert images(release.roll_out()) == {TODAY}
    assert claims_of_running(release, claim) == claims


@each_fleet
def test_an_upgrade_can_be_rolled_back(release, old_chart, values, claim):
    release.helm("install", values, chart=old_chart)
    claims, before = claims_of_running(release, claim), images(release.roll_out())
    release.helm("upgrade", values)
    release.roll_out()
    release.run("helm", "rollback", NAME)
    assert images(release.roll_out()) == before
    assert claims_of_running(release, claim) == claims


def test_reused_values_get_the_defaults_of_newer_ones(release, old_chart):
    """With `--reuse-values`, Helm gives the new templates the old chart's defaults."""

    def pods() -> list[dict]:
        workloads = [release.coordinators(), *release.objects("daemonsets", "apis/apps/v1").values()]
        return [workload["spec"]["template"]["spec"] for workload in workloads]

    release.helm("install", FAILOVER, chart=old_chart)
    release.helm("upgrade", flags=("--reuse-values",))
    reused = pods()
    assert "startupProbe" in container_of(release.coordinators())
    # That chart had this value already, so its default stays.
    release.helm("upgrade", FAILOVER, {"worker": {"terminationGracePeriodSeconds": 60}})
    assert pods() == reused


@pytest.mark.parametrize("values", [value_set("s3"), S3_BY_ENV], ids=["blobs", "extraEnv"])
def test_a_new_fleet_with_a_bucket_claims_no_volume(release, values):
    for verb in ["install", "upgrade"]:
        release.helm(verb, values)
        assert (mounted_claims(release.roll_out()), release.claims()) == (set(), {})


def test_an_upgrade_that_would_delete_the_claim_says_how_to_keep_it(release, old_chart):
    release.helm("install", FAILOVER, chart=old_chart)
    claims = claims_of_running(release, SHARED_CLAIM)
    with pytest.raises(Refused, match="would delete the volume claim") as refused:
        release.helm("upgrade", value_set("s3"))
    release.run(*shlex.split(str(refused.value).split("upgrade again: ")[1].splitlines()[0]))
    release.helm("upgrade", value_set("s3"))
    assert (mounted_claims(release.roll_out()), release.claims()) == (set(), claims)


def test_a_password_leaves_the_secret_with_its_value(release):
    release.helm("install", MINIMAL)
    release.helm("upgrade", MINIMAL, {"auth": {"token": "", "existingSecret": "vault"}})
    assert texts_of(release.objects("secrets")[NAME]) == {"url": MINIMAL["broker"]["url"]}
