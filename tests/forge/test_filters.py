"""Trigger filters must match as they do in GitHub Actions. Gitea's implementation of Actions serves as the
reference."""

import pytest

from tests.harness import until

from .gitea import Gitea

FILTERS = [
    ["v[0-9]+.[0-9]+"],
    ["v[12].[0-9]+.[0-9]+"],
    ["v?[0-9]+.*"],
    ["v[0-9]+.[0-9]+.[0-9]+-rc.?[0-9]+"],
    ["release**"],
    ["**-beta"],
    ["release/**", "!release/**-beta"],
    ["v*", "!v[0-9]+.[0-9]+*", "v1+.[0-9]+"],
    [r"v1.0\+[a-z]+"],
    ["**"],
]
TAGS = ["v1.0", "v10.23", "v2.10.3", "3.1", "v1.2.3-rc1", "v1x0", "v1.0+abc", "release/1/a", "release/2/b-beta"]


@pytest.fixture
def gitea():
    """A Gitea with Actions enabled but no runner, so its workflow runs stay queued."""
    server = Gitea(actions="DEFAULT_ACTIONS_URL = self")
    yield server
    server.remove()


def test_a_tag_starts_the_same_files_as_in_actions(fleet, app):
    files = {}
    for n, patterns in enumerate(FILTERS):
        head = {"name": str(n), "on": {"push": {"tags": patterns}}}
        files[f".gitea/workflows/{n}.yaml"] = head | {"jobs": {"j": {"runs-on": "none", "steps": [{"run": "true"}]}}}
        files[f".longshore/{n}.yaml"] = head | {"steps": [{"name": "s", "image": "i", "run": "true", "when": "1 == 2"}]}
    app.push(files)
    for tag in TAGS:
        commit = app.commit({}, tag)
        app.git("push", "--quiet", app.remote, f"HEAD:refs/tags/{tag}")

        def workflows(commit=commit):
            """Gitea starts workflows in the order of their names, and the last workflow matches every tag."""
            runs = app.api("GET", f"/actions/runs?head_sha={commit}")["workflow_runs"]
            names = {run["path"].split("@")[0] for run in runs}
            return f"{len(FILTERS) - 1}.yaml" in names and names

        assert {it["file"] for it in fleet.event(app.view, commit)["started"]} == until("Gitea starts", workflows), tag


def test_the_limit_of_a_secret_says_that_it_is_a_glob(fleet):
    assert "repeats nothing" in fleet.refused("secret", "set", "SIGN", "--tag", "v[0-9]+.[0-9]+", stdin="a-secret")
