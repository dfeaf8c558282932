"""`login: worker`, with a credential helper whose password changes, and a real registry."""

import json
import os
import subprocess

import pytest

from tests.harness import ADMIN, BUSYBOX, free_port

from .fleet import Fleet
from .gitea import Repository

CI = ".longshore/ci.yaml"
HELPER = """#!/bin/sh
printf '{"Username": "AWS", "Secret": "%s"}' "$(cat "$(dirname "$0")/password")"
"""


def change_password(home, password):
    (home / "bin/password").write_text(password)
    subprocess.run(["htpasswd", "-cbB", home / "htpasswd", "AWS", password], check=True, capture_output=True)


@pytest.fixture
def site(tmp_path):
    """A fleet whose worker has a helper for the registry at `site.host`."""
    site = Fleet(tmp_path)
    (site.write("bin", {"docker-credential-changing": HELPER}) / "docker-credential-changing").chmod(0o755)
    change_password(tmp_path, "the-first-password")
    try:
        site.host = "127.0.0.1:" + site.registry(auth={"htpasswd": {"realm": "test", "path": "htpasswd"}})
        site.write("", {"config.json": json.dumps({"credHelpers": {site.host: "changing"}})})
        site.env |= {"PATH": f"{tmp_path / 'bin'}{os.pathsep}{site.env['PATH']}", "LONGSHORE_TOKEN": ADMIN}
        address = f"127.0.0.1:{free_port()}"
        site.coordinator("--public-url", f"http://{address}", listen=address)
        site.worker(ADMIN, "--network-allow", site.host)
        yield site
    finally:
        site.stop()


def test_the_policy_says_who_pushes_with_the_workers_login(gitea, site, tmp_path):
    def step(name):
        return {
            "name": name.replace("/", "-"),
            "image": BUSYBOX,
            "push": {"to": f"{site.host}/{name}", "login": "worker"},
        }

    def outcomes(commit, context="ci (push)"):
        run = site.settled(app.status(commit, context)["target_url"].split("/")[-1])
        assert "password" not in "".join(site.log(run["run"]))
        return [it["outcome"].get("reason", it["outcome"]["kind"]) for it in run["steps"]]

    app = Repository(gitea, tmp_path, gitea.user("owner"))
    app.push({"README": ""})
    site.connect(app)
    steps = [step("team/app"), step("other/app")]
    file = {"name": "ci", "on": ["push", "pull_request"], "defaults": {"keep_going": True}, "steps": steps}
    assert all("no entry of the policy's `worker_logins`" in it for it in outcomes(app.push({CI: file})))

    grant = {"tenant": "default", "images": [f"{site.host}/team/*"], "branches": ["main"]}
    site.ok("policy", "set", "-", stdin=json.dumps({"pools": {}, "worker_logins": [grant]}))
    for password in ["the-first-password", "the-second-password"]:
        change_password(tmp_path, password)
        granted, other = outcomes(app.push({"a": password}))
        assert granted == "passed" and f"branch main of tenant default push to {site.host}/other/app" in other

    commit = app.push({"a": "proposed"}, to="topic")
    app.open_pull(app, "topic")
    assert "lets branch topic" in outcomes(commit)[0]
    assert "not for pull requests" in outcomes(commit, "ci (pull_request)")[0]
    posing = site.run(steps[0], flags=["--label=branch=main", "--label=event=push"])
    assert "somebody has submitted" in posing.steps["team-app"]["outcome"]["reason"]
    assert [it.parent.parent.name for it in tmp_path.glob("registry/**/_manifests")] == ["team"]
