"""From a push to Gitea's green mark, with Gitea's own runner."""

import hashlib
import os
import shutil

import pytest
import requests
from playwright.sync_api import sync_playwright

from tests.harness import ADMIN, BUSYBOX, docker, host_image, until

from .workflows import HOST, IMAGE, App, Files, action, containers, job, workflow


def outcomes(fleet, app):
    fleet.await_rest()
    return [run["outcome"] for run in fleet.runs(app.view)]


def page_of(fleet, app, picture):
    """The text of the page of the repository's last job."""
    fleet.await_rest()
    run = next(it["run"] for it in fleet.runs(app.view) if it["outcome"] != "cancelled")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(extra_http_headers={"Authorization": f"Bearer {ADMIN}"})
        for name, path in [("repository", f"repositories/{app.view['id']}"), ("list", ""), ("job", f"runs/{run}")]:
            assert page.goto(f"{fleet.url}/{path}").ok
            if folder := os.environ.get("SCREENSHOTS"):
                page.screenshot(path=f"{folder}/{picture}-{name}.png")
        last = max(app.jobs(), key=lambda it: it["id"])
        assert page.get_by_role("link", name="Open the job's log").get_attribute("href") == last["html_url"]
        return page.inner_text("main")


@pytest.mark.short
def test_actions_a_matrix_outputs_artifacts_and_sudo(fleet, app):
    sums = f"Filename: ./tiny.deb\nSize: 7\nSHA256: {hashlib.sha256(b'fetched').hexdigest()}\n"
    index = {"tiny.deb": "fetched", "Packages": "Package: tiny\nVersion: 1\nArchitecture: all\n" + sums}
    with Files(fleet.write("apt", index)) as apt:
        build = job(
            action("checkout"),
            f"echo 'deb [trusted=yes] {apt.url} ./' | sudo tee /etc/apt/sources.list",
            "sudo apt-get update && sudo apt-get download tiny && cat README tiny*.deb >made",
            action("upload", name="made", path="made"),
            action("greet", name="you"),
            outputs={"greeting": "${{ steps.greet.outputs.result }}"},
        )
        say = "echo ${{ needs.build.outputs.greeting }} ${{ matrix.n }} $(cat made)"
        use = job(action("download", name="made"), say, needs="build", strategy={"matrix": {"n": [1, 2]}})
        jobs = app.passes(workflow(build=build, use=use | {"runs-on": ["self-hosted", "small"]}))
    assert all(f"hello you {n} an appfetched" in jobs[f"use ({n})"]["log"] for n in (1, 2))
    until("the commit is green", lambda: app.api("GET", "/commits/main/status")["state"] == "success")
    assert outcomes(fleet, app).count("passed") == 3


@pytest.mark.short
def test_a_failing_step_is_red_and_so_is_a_service_without_docker(fleet, app):
    fleet.set_labels(small={"docker": True})
    jobs = app.ended(app.push(workflow(red=job("exit 3"), db=job("true", services={"db": {"image": BUSYBOX}}))))
    assert {it["conclusion"] for it in jobs.values()} == {"failure"}
    assert "The service db needs Docker" in jobs["db"]["log"]
    fleet.shows(app, "no Docker without --docker-for-forks")
    assert outcomes(fleet, app).count("failed") == 2


def test_a_cancel_frees_a_sandbox_that_its_tenant_cannot_enter(fleet, app):
    commit = app.push(workflow(long=job("sleep 1000")))
    fleet.shows(app, "1 job running")
    sandbox = app.runners()[0]["name"].removeprefix("longshore-")
    assert requests.get(f"{fleet.url}/e2b/v2/sandboxes", headers={"X-API-Key": ADMIN}, timeout=60).json() == []
    assert "not found" in fleet.refused("sandbox", "exec", sandbox, "--", "true")
    # Gitea cancels a branch's run at the next push.
    app.push(workflow(other=job("true", on="windows")))
    assert app.ended(commit)["long"]["conclusion"] == "cancelled"
    until("the sandbox is gone", lambda: not containers(), seconds=45)
    # If the runner was slow to take its job, a second one has started.
    assert set(outcomes(fleet, app)) == {"cancelled"}
    fleet.shows(app, "no label matches `runs-on: [windows]`")


def test_a_job_for_any_self_hosted_runner_is_served_unless_the_labels_leave_it_to_others(fleet, app):
    app.passes(workflow(any=job("true", on="self-hosted")))
    fleet.set_labels(small={"also": []})
    commit = app.push(workflow(any=job("true", on="self-hosted"), named=job("true")))
    until("the named job has passed", lambda: any(it["name"] == "named" and it.get("conclusion") for it in app.jobs()))
    fleet.shows(app, "no label matches `runs-on: [self-hosted]`")
    assert [it["name"] for it in app.jobs() if it["head_sha"] == commit and it["status"] == "queued"] == ["any"]


def test_a_job_that_runs_out_of_memory_says_so(fleet, app):
    fleet.set_labels(small={"memory": "256MiB"})
    app.ended(app.push(workflow(hog=job("python -c 'b\"x\" * 2**30'", name="<b>hog</b>"))))
    text = page_of(fleet, app, "memory")
    for words in ["<b>hog</b>", "ran out of memory", "ci.yaml", app.name, "Waited", "Peak memory", "256MiB", HOST]:
        assert words in text


def test_a_job_that_loses_its_sandbox_says_so(fleet, app):
    app.push(workflow(long=job("sleep 1000")))
    fleet.shows(app, "1 job running")
    docker("rm", "--force", *containers())
    assert "lost its sandbox" in page_of(fleet, app, "lost")


def test_a_job_waits_with_a_reason_until_the_policy_is_corrected(fleet, app):
    fleet.set_labels({"gitea": "/no/such/program"})
    commit = app.push(workflow(one=job("true")))
    fleet.shows(app, "cannot read the runner program")
    assert f'longshore_runner_jobs_queued{{repository="{app.view["name"]}"}} 1' in fleet.get("/metrics").text
    fleet.set_labels(small={"pool": "empty"})
    # This is the metric by which KEDA scales a pool, also from zero.
    until(
        "the pool has a wait", lambda: 'longshore_pool_oldest_wait_seconds{pool="empty"}' in fleet.get("/metrics").text
    )
    fleet.set_labels()
    assert app.ended(commit)["one"]["conclusion"] == "success"


@pytest.mark.short
@pytest.mark.parametrize("key", ["memory: lots", "warm: [cache]", "network: none", "dokcer: true"])
def test_a_wrong_label_is_refused(fleet, key):
    policy = f"pools: {{}}\nrunners:\n  labels:\n    a:\n      image: i\n      {key}\n"
    assert key in fleet.refused("policy", "set", "-", stdin=policy)


@pytest.mark.short
def test_a_wrong_cache_size_and_a_cold_label_with_warm_directories_are_refused(fleet):
    policy = "pools: {}\nrunners: {cache_size: lots, labels: {a: {image: i, cold: true, warm: [~/own]}}}"
    message = fleet.refused("policy", "set", "-", stdin=policy)
    assert "`lots`" in message
    assert "cannot keep `~/own` warm" in message


def test_an_organisation_is_added_at_once(gitea, fleet, tmp_path):
    owner = gitea.user("owner")
    gitea.api(owner, "POST", "/orgs", {"username": "acme"})
    for name in ["one", "two"]:
        App(gitea, tmp_path, owner, name).api("POST", "/transfer", {"new_owner": "acme"})
    token = gitea.token(owner, ["write:repository", "read:organization"])["sha1"]
    fleet.add(f"{gitea.url}/acme/one", token, "--poll", "77s")
    added = fleet.json("repo", "add", f"{gitea.url}/acme", "--all", "--runners", "--forge-token", token)
    assert sorted(it["name"].split("/")[-1] for it in added if "runners" in it) == ["one", "two"]
    assert [it["name"][-3:] for it in added if it["poll_ms"] == 77_000] == ["one"]


def test_services_a_container_and_docker_build(fleet, app):
    docker("tag", host_image("docker"), "docker:dind")
    port = fleet.registry()
    for image in [BUSYBOX, IMAGE]:
        docker("tag", image, f"127.0.0.1:{port}/{image}")
        docker("push", f"127.0.0.1:{port}/{image}")
    mirror = f"http://{HOST}:{fleet.registry(http={'addr': f'{HOST}:0'})}"
    fleet.set_labels({"registry_mirror": mirror}, small={"docker": True})
    fleet.connect(app, "--runners", "--warm-for-forks", "--docker-for-forks")
    services = {"web": {"image": BUSYBOX, "cmd": ["httpd", "-f", "-h", "/etc"]}}
    steps = [
        action("checkout"),
        "curl --fail --retry 9 --retry-connrefused http://web/passwd",
        'docker build --tag made . && docker run --volume "$PWD:/src" made cmp /README /src/README',
        {"uses": f"docker://{BUSYBOX}", "with": {"args": "grep app README"}},
        'echo "$PWD/README" >path',
        action("save", name="key", path="path"),
    ]
    inside = job({"run": "test ! -e /usr/bin/node", "shell": "sh"}, container=BUSYBOX)
    files = {"Dockerfile": f"FROM {BUSYBOX}\nCOPY README /"}
    app.passes(files | workflow(build=job(*steps, services=services), inside=inside))
    fleet.await_rest()
    # Like a virtual environment, the cached file has the path of the earlier workspace.
    app.passes(workflow(again=job(action("checkout"), action("restore", name="key", path="path"), "cat $(cat path)")))

    app.ended(app.push(workflow(hog=job("python -c 'b\"x\" * 2**31'"))))
    assert "ran out of memory" in page_of(fleet, app, "container")


def test_a_reusable_workflow_gets_the_label_that_it_names(gitea, fleet, app, tmp_path):
    def called(name, on):
        trigger = {"workflow_call": {"inputs": {"size": {"type": "string"}}}}
        return {f".github/workflows/{name}.yaml": {"on": trigger, "jobs": {"inner": job("df -m /dev/shm", on=on)}}}

    fleet.set_labels(tiny={"memory": "500MiB"}, wide={"memory": "1500MiB"})
    shared = App(gitea, tmp_path, gitea.user("library"))
    shared.push(called("far", "${{ inputs.size }}"))
    far = {"uses": f"{shared.name}/.github/workflows/far.yaml@main", "with": {"size": "wide"}}
    calls = workflow(a={"uses": "./.github/workflows/near.yaml"}, b=far, c=job("df -m /dev/shm"))
    jobs = app.passes(called("near", ["self-hosted", "tiny"]) | calls)
    # /dev/shm has half of a label's memory.
    for name, megabytes in {"a": 250, "b": 750, "c": 512}.items():
        assert f" {megabytes} " in jobs[name]["log"]


def test_a_cancelled_job_runs_its_cleanup_steps(fleet, app, tmp_path):
    with Files(tmp_path) as server:
        cleanup = {"if": "always()", "run": f"curl {server.url}/cleanup"}
        app.push(workflow(long=job(f"curl {server.url}/begun; sleep 1000", f"curl {server.url}/next", cleanup)))
        until("the job has begun", lambda: server.asked)
        app.push(workflow(other=job("true", on="windows")))
        until("the sandbox is gone", lambda: not containers(), seconds=45)
        assert server.asked == ["/begun", "/cleanup"]
