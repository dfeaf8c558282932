"""Steps on Gitea without Docker, which the sandbox's agent executes."""

import pytest

from tests.harness import docker

from .workflows import IMAGE, action, job, notes, restores, saves, workflow


@pytest.mark.short
def test_steps_behave_as_in_a_container(app):
    local = {"name": "local", "runs": {"using": "composite", "steps": [{"run": "echo NOTE local", "shell": "bash"}]}}
    may_fail = {"continue-on-error": True}
    steps = [
        action("checkout"),
        {"uses": "./local"},
        "echo NOTE stderr >/dev/stderr && echo NOTE stdout >/dev/stdout",
        'mkdir bin && ln -s /usr/bin/bash bin/own && echo "$PWD/bin" >>$GITHUB_PATH && echo A=b=c >>$GITHUB_ENV',
        "own -c 'echo NOTE $A'",
        # A server outlives its step, and may go on printing.
        "(until [ -e stop ]; do echo waiting; sleep 0.1; done; touch stopped) &",
        "pkill node || true; touch stop; until [ -e stopped ]; do sleep 0.1; done",
        {"id": "killed", "run": "kill -KILL $$"} | may_fail,
        {"id": "nowhere", "run": "true", "working-directory": "missing"} | may_fail,
        {"id": "image", "uses": "docker://busybox"} | may_fail,
        "seq 20000 && echo NOTE ${{ steps.killed.outcome }} ${{ steps.nowhere.outcome }} ${{ steps.image.outcome }}",
    ]
    ended = app.passes({"local/action.yml": local} | workflow(a=job(*steps)))["a"]
    assert notes(ended) == ["local", "stderr", "stdout", "b=c", "failure failure failure"]
    assert "The image busybox needs Docker" in ended["log"]


def test_each_job_of_a_reusable_workflow_has_an_empty_workspace(app):
    inner = job('test -z "$(ls -A)" && sudo mkdir mine', 'echo "NOTE $PWD"', strategy={"matrix": {"n": [1, 2, 3]}})
    called = {".github/workflows/called.yaml": {"on": "workflow_call", "jobs": {"inner": inner}}}
    ended = app.passes(called | workflow(a={"uses": "./.github/workflows/called.yaml"}))["a"]
    assert notes(ended) == [f"/workspace/{app.name}"] * 3


def test_an_image_without_node_runs_scripts_and_says_what_it_lacks(fleet, app):
    container = docker("create", "--user", "0", "--network", "none", IMAGE, "mv", "/usr/bin/node", "/node")
    try:
        docker("start", "--attach", container)
        docker("commit", "--change", "USER dev", container, "longshore-test/no-node")
    finally:
        docker("rm", container)
    fleet.set_labels(small={"image": "longshore-test/no-node"})
    steps = ["sudo mv /node /usr/bin/node", *saves("key"), *restores("key")]
    jobs = app.ended(app.push(workflow(a=job(*steps), db=job("true", services={"db": {"image": "db"}}))))
    assert notes(jobs["a"]) == ["saved"]
    assert "lacks Node" in jobs["a"]["log"]
    assert jobs["db"]["conclusion"] == "failure"
    assert "The service db needs Docker" in jobs["db"]["log"]
