"""GitHub's real runner against a mock, which checks our requests by GitHub's published description of its API."""

import pytest

from tests.forge.gitea import Clone
from tests.forge.github import APP_ID, TOKEN
from tests.harness import until

from .github_actions import ACTION_COMMIT, GitHubActions


@pytest.fixture
def github(fleet, tmp_path):
    with GitHubActions(tmp_path) as server:
        Clone(tmp_path / "clone", str(server.bare)).push({"README": ""})
        yield server
        print(sorted(server.used), fleet.ok("repo", "show", "octo/app"))
        fleet.ok("repo", "remove", "octo/app")
        assert server.invalid == []


def test_jobs_pass_fail_and_start_warm(fleet, github):
    fleet.set_labels(small={"warm": ["~/.ccache"]})
    view = fleet.add(f"{github.url}/octo", TOKEN, "--all", "--runners", "--warm-for-forks")

    def run(script, **how):
        job = github.queue(script, **how)
        until("the job ends", lambda: job["conclusion"])
        fleet.await_rest()
        return job["conclusion"]

    assert run('test -z "$(env | grep -i jitconfig)"; mkdir ~/.ccache; touch ~/.ccache/kept') == "success"
    # This is what the push of a tag named `main` looks like.
    assert run("rm ~/.ccache/kept", is_on_main=False) == "success"
    assert run("test ! -e ~/.ccache/kept") == "failure"
    assert [run["outcome"] for run in fleet.runs(view)] == ["failed", "passed", "passed"]
    assert github.downloads == ["program", ACTION_COMMIT]
    until("no runner is left", lambda: not github.runners)


def test_an_app_removes_a_runner_whose_job_was_cancelled(fleet, github):
    view = fleet.add(f"{github.url}/octo", None, "--all", "--runners", "--app-id", APP_ID, "--app-key", github.key)
    with github.changed:
        job = github.queue("true")
        until("a runner is registered", lambda: github.runners)
        job |= {"status": "completed", "conclusion": "cancelled"}
    fleet.await_rest()
    assert [run["outcome"] for run in fleet.runs(view)] == ["cancelled"]
    assert not github.runners
