"""Tests policies: who may use a pool, and what steps may do in it."""

import re

import pytest

from tests.harness import ADMIN, BUSYBOX, Longshore

POLICY = f"""
pools:
  default: {{tenants: [red], networks: [allow], services: true, images: ["{BUSYBOX}", "tasks.test/**"]}}
  bare: {{}}
  open: {{networks: [internet, bridge], services: true, privileged: true, builds: true, sudo: true}}
"""
SERVICE = {"name": "db", "image": BUSYBOX}
# Each case has the policy rule, the pipeline key that violates it, and the step's settings.
BREACHES = {
    "tenants": ("tenants", "name", {}),
    "internet": ("networks", "network", {"network": "internet"}),
    "bridge": ("networks", "network", {"network": "bridge"}),
    "allow": ("networks", "network", {"network": {"allow": ["a.test"]}, "pool": "bare"}),
    "services": ("services", "services", {"services": [SERVICE], "pool": "bare"}),
    "privileged": ("privileged", "services", {"services": [SERVICE | {"privileged": True}]}),
    "docker": ("privileged", "docker", {"docker": True}),
    "builds": ("builds", "image", {"image": {"build": "app"}}),
    "sudo": ("sudo", "sudo", {"sudo": True}),
    "images": ("images", "image", {"image": "other"}),
    "images of services": ("images", "services", {"services": [SERVICE | {"image": "other"}]}),
    "images of rows": ("images", "image", {"image": "tasks.test${{ row.n }}", "for_each": {"range": 1}}),
}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    own = Longshore(tmp_path_factory.mktemp("fleet")).coordinator()
    own.red, own.blue = (own.token(name, "--tenant", name) for name in ("red", "blue"))
    own.ok("policy", "set", "-", token=ADMIN, stdin=POLICY)
    (own.home / "app").mkdir()
    (own.home / "app/Dockerfile").write_text(f"FROM {BUSYBOX}\n")
    yield own
    own.stop()


@pytest.mark.parametrize("case", BREACHES)
@pytest.mark.short
def test_a_breach_is_refused_with_its_rule_and_its_line(fleet, case):
    """The policy holds at submit, with rule and line | a breach, and the same step in a pool that allows it"""
    rule, key, step = BREACHES[case]
    token, step = fleet.blue if case == "tenants" else fleet.red, step | {"run": "true"}
    text = (fleet.home / fleet.file(step)).read_text()
    line = next(at for at, line in enumerate(text.split("\n"), 1) if line.startswith(f'   "{key}"'))
    messages = [fleet.refused("submit", "p.json", token=token)]
    if case != "builds":
        messages.append(fleet.api("POST", "/v1/pipelines", token, data=text).json()["detail"])
    for message in messages:
        assert f"rule `{rule}`" in " ".join(message.replace("│", "").split())
        assert int(re.search(r"\.(?:json|yaml):(\d+):", message)[1]) in (line, line - (key == "name")), message
    fleet.ok("submit", fleet.file(step | {"pool": "open"}), token=token)


def test_files_bring_no_image_into_a_pool(fleet):
    """The policy holds at submit, with rule and line | another image by `from` a step of another pool"""
    steps = [{"name": "a", "image": "other", "pool": "open", "run": "true"}, {"from": "a", "run": "true"}]
    assert "the image other" in fleet.refused("submit", fleet.file(*steps), token=fleet.red)


def test_a_wrong_policy_changes_nothing(fleet):
    """A misspelt rule cannot open a pool | an unknown key, network and pattern; a tenant's token"""
    before = fleet.ok("policy", "show", token=ADMIN)
    for rules, says in [
        ("tenant: [red]", "tenants"),
        ("networks: [all]", "internet"),
        ("images: ['[']", "not a valid pattern"),
    ]:
        text = f"pools:\n  default:\n    {rules}\n"
        assert says in fleet.refused("policy", "set", "-", token=ADMIN, stdin=text)
        assert fleet.api("PUT", "/v1/policy", ADMIN, data=text).json()["error"]["code"] == "invalid_policy"
    assert "admin" in fleet.refused("policy", "set", "-", token=fleet.red, stdin="pools: {}")
    fleet.ok("policy", "set", "-", token=ADMIN, stdin=before)
    assert fleet.ok("policy", "show", token=ADMIN) == before


@pytest.mark.short
def test_the_worker_checks_again(longshore):
    """The policy holds on the worker | a run that was taken before the rule; then the rule goes"""
    run = longshore.coordinator().ok("submit", longshore.file({"run": "true", "sudo": True}), token=ADMIN).strip()
    longshore.ok("policy", "set", "-", token=ADMIN, stdin="pools: {'*': {}}")
    longshore.worker(ADMIN)
    assert "pool `default` does not allow `sudo`" in longshore.refused("watch", run, token=ADMIN)
    for again in [["debug", run, "s", "--", "true"], ["retry", run]]:
        assert "step s: pool `default` does not allow `sudo`" in longshore.refused(*again, token=ADMIN)
    longshore.ok("policy", "set", "-", token=ADMIN, stdin="pools: {}")
    longshore.ok("retry", run, token=ADMIN)
    longshore.ok("watch", run, token=ADMIN)
