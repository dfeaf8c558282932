"""Tests GitHub support against what GitHub has published: its API description and its example webhook deliveries."""

import collections
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from jsonschema import ValidationError

from tests.harness import ADMIN, until

from .fleet import Fleet, pipeline
from .gitea import Clone
from .github import APP_ID, EXAMPLES, TOKEN, GitHub, check, operation_of
from .github_limits import HOURLY

CI = ".longshore/ci.yaml"
PAYLOADS = {event["name"]: event["examples"] for event in EXAMPLES}


@pytest.fixture
def github(fleet, tmp_path):
    with GitHub(tmp_path) as server:
        server.clone, server.address = Clone(tmp_path / "clone", str(server.bare)), f"{server.url}/octo/app.git"
        server.clone.push({"README": ""})
        yield server
        fleet.call("repo", "remove", server.address)
        assert (server.invalid, server.hooks) == ([], {})
        print(sorted(server.used))


def push(github, files):
    commit = github.clone.push(files)
    assert github.deliver("push", PAYLOADS["push"][0] | {"ref": "refs/heads/main", "after": commit}) == 202
    return commit


def test_the_description_refuses_what_github_would():
    operation, _ = operation_of("post", "/repos/a/b/statuses/c")
    check(operation, {}, {"state": "pending"})
    with pytest.raises(ValidationError):
        check(operation, {}, {"state": "warning"})
    with pytest.raises(AssertionError):
        check(operation, {}, {"state": "pending", "link": ""})


@pytest.mark.short
def test_all_published_payloads_are_read(fleet, github):
    view, answers, sent = fleet.add(github.address, TOKEN), collections.Counter(), set()
    assert view["forge"] == "github"
    for event, payloads in PAYLOADS.items():
        for payload in payloads:
            moves = event == "pull_request" and payload["action"] in ("opened", "reopened", "closed", "synchronize")
            moves |= event == "pull_request" and "base" in payload.get("changes", {})
            is_new = json.dumps(payload) not in sent
            expected = 202 if is_new and (moves or event in ("push", "delete", "merge_group")) else 200
            assert github.deliver(event, payload) == expected, event
            answers[expected] += 1
            sent.add(json.dumps(payload) if expected == 202 else "")
    print(f"{answers.total()} payloads of {len(PAYLOADS)} events: {dict(answers)}")
    # The example deliveries name no commit of this repository. Once the coordinator has handled this push, it has
    # handled all of them.
    commit = push(github, {CI: pipeline("push", "true")})
    fleet.event(view, commit)
    assert [run["labels"]["commit"] for run in fleet.runs(view)] == [commit]


def test_rate_limits_and_outages_delay_statuses_and_lose_none(fleet, github):
    # To the mock, a poll that is under way during a refusal would look like a client that ignores the limit.
    view = fleet.add(github.address, TOKEN, "--poll", "1h")
    used_up = lambda: {"X-RateLimit-Remaining": 0, "X-RateLimit-Reset": int(time.time()) + 3}  # noqa: E731
    github.refusals = [(429, lambda: {"Retry-After": 1}), (503, None), (403, used_up), (500, None)]
    commit = push(github, {CI: pipeline("push", {"name": "long " * 19 + "🚢", "run": "false"}, statuses="steps")})
    until("all have come", lambda: len(github.statuses) == 4)
    found = [(it["commit"], "/ long" in it["context"], it["state"]) for it in github.statuses]
    assert found == [(commit, *it) for it in [(0, "pending"), (1, "pending"), (1, "failure"), (0, "failure")]]
    until("the note is gone", lambda: fleet.notes(view) == {})


@pytest.mark.short
def test_an_app_makes_checks_with_summaries_and_errors(fleet, github):
    refusal = fleet.refused("repo", "add", github.address, "--app-id", APP_ID, "--app-key", "key")
    assert "not a private RSA key" in refusal
    fleet.add(github.address, None, "--app-id", APP_ID, "--app-key", github.key)
    files = {CI: pipeline("push", "echo '**12** tests' > $LONGSHORE_SUMMARY"), ".longshore/broken.yaml": "on: push\n"}
    files[".longshore/red.yaml"] = pipeline("push", "seq 50; echo './a.go:1:2: undefined: foo'; seq 50; false")
    push(github, files)
    until("all are complete", lambda: [it["status"] for it in github.checks] == ["completed"] * 3)
    checks = {it["name"]: it for it in github.checks}
    passed, broken = checks["longshore/ci (push)"], checks["longshore/broken (push)"]
    assert (passed["conclusion"], broken["conclusion"]) == ("success", "failure")
    assert "    50\n    ./a.go:1:2: undefined: foo\n" in checks["longshore/red (push)"]["output"]["summary"]
    assert "**12** tests" in passed["output"]["summary"]
    assert "    .longshore/broken.yaml:1:1: the pipeline has no `steps`" in broken["output"]["summary"]


def add_as_app(fleet, github, name="app", *flags):
    return fleet.add(f"{github.url}/octo/{name}.git", None, "--app-id", APP_ID, "--app-key", github.key, *flags)


def test_the_rerun_button_retries_a_failed_run_and_repeats_a_passed_one(fleet, github):
    for foreign in (None, {"url": f"{github.url}/another-service"}):
        github.app_hook = foreign
        fleet.noted(add_as_app(fleet, github), "delivery", "the Re-run button of checks does nothing")
        assert github.app_hook == foreign
    github.app_hook = {"url": fleet.url}
    view = add_as_app(fleet, github)
    assert fleet.notes(view) == {}
    commit = push(github, {CI: pipeline("push", "true"), ".longshore/red.yaml": pipeline("push", "false")})

    def click(event, own, repository=1):
        published = next(it for it in PAYLOADS[event] if it["action"] == "rerequested")
        own = {event: published[event] | own, "repository": published["repository"] | {"id": repository}}
        return github.deliver(event, published | own)

    def runs_after(checks):
        until(f"{checks} checks are complete", lambda: [it["status"] for it in github.checks] == ["completed"] * checks)
        return sorted((run["outcome"], run.get("retries", 0)) for run in fleet.runs(view))

    assert runs_after(2) == [("failed", 0), ("passed", 0)]
    failed, passed = sorted(github.checks, key=lambda it: it["conclusion"])
    assert click("check_run", failed, repository=2) == 200
    assert click("check_run", failed) == 202
    assert runs_after(3) == [("failed", 1), ("passed", 0)]
    assert click("check_run", failed) == 200, "a replay"
    assert click("check_run", passed) == 202
    assert runs_after(4) == [("failed", 1), ("passed", 0), ("passed", 0)]
    assert click("check_suite", {"head_sha": commit}) == 202
    assert len(runs_after(6)) == 5
    assert click("check_run", failed | {"external_id": f"{fleet.run({'run': 'false'}).id}/0"}) == 404
    github.app_hook["secret"] = "wrong"
    assert click("check_run", passed) == 401


@pytest.mark.parametrize("is_taken", [False, True])
def test_an_app_follows_a_rename(fleet, github, is_taken):
    view = add_as_app(fleet, github)
    fleet.event(view, push(github, {"a": ""}))
    github.rename("octo/app", "octo/renamed")
    github.clone.remote = str(github.bare)
    if is_taken:
        github.create("octo/app")
    push(github, {CI: pipeline("push", "true")})
    until("it has passed", lambda: [it.get("conclusion") for it in github.checks] == ["success"])
    assert fleet.get(f"/v1/repositories/{view['id']}").json()["name"].endswith("/octo/renamed")
    assert all(only == [1] for only in github.issued.values())


def test_an_app_reads_only_submodules_that_its_tenant_has_connected(fleet, github, tmp_path):
    view = add_as_app(fleet, github)
    pinned = Clone(tmp_path / "library", str(github.create("octo/library"))).push({"file": "private"})
    (github.clone.folder / "lib").mkdir()
    github.clone.git("update-index", "--add", "--cacheinfo", f"160000,{pinned},lib")
    files = {CI: pipeline("push", "cat lib/file"), ".gitmodules": '[submodule "l"]\npath = lib\nurl = ../library.git\n'}

    def started():
        return fleet.event(view, push(github, files))["started"][0]

    assert "a connected repository of the same tenant" in started()["messages"]
    add_as_app(fleet, github, "library", "--no-webhook")
    assert fleet.log(started()["run"]) == ["private"]
    library = add_as_app(fleet, github, "library", "--no-webhook", "--tenant", "other")
    assert "a connected repository of the same tenant" in started()["messages"], "although its mirror is here"
    assert fleet.api("DELETE", f"/v1/repositories/{library['id']}?tenant=*", ADMIN).ok


def test_only_a_writers_pull_request_is_trusted(fleet, github):
    view = fleet.add(github.address, TOKEN)
    published = next(it for it in PAYLOADS["pull_request"] if it["action"] == "opened")
    for number, permission in enumerate(["read", "write"], 1):
        pull, commit = published["pull_request"], github.clone.push({"a": permission}, to=permission)
        github.permissions[pull["user"]["login"]] = permission
        head, base = pull["base"] | {"ref": permission, "sha": commit}, pull["base"] | {"ref": "main"}
        github.pulls[number] = pull | {"number": number, "head": head, "base": base}
        assert github.deliver("pull_request", published | {"number": number}) == 202
        assert fleet.event(view, commit, kind="pull_request")["pull"]["fork"] == (permission == "read")


def test_a_commit_that_a_force_push_has_replaced_is_no_strangers(fleet, github):
    view = fleet.add(github.address, TOKEN)
    published = next(it for it in PAYLOADS["pull_request"] if it["action"] == "opened")
    pull, old = published["pull_request"], github.clone.push({"a": "old"}, to="topic")
    github.clone.git("reset", "--quiet", "--hard", "HEAD~")
    new = github.clone.push({"a": "new"}, to="topic")
    github.permissions[pull["user"]["login"]] = "write"
    # The first description is outdated. Deliveries are processed in order.
    for number, commit in enumerate([old, new], 1):
        head, base = pull["base"] | {"ref": "topic", "sha": commit}, pull["base"] | {"ref": "main"}
        github.pulls[number] = pull | {"number": number, "head": head, "base": base}
        assert github.deliver("pull_request", published | {"number": number}) == 202
    assert not fleet.event(view, new, kind="pull_request")["pull"]["fork"]
    events = fleet.get(f"/v1/repositories/{view['id']}/events").json()["events"]
    assert [it["commit"] for it in events if it["pull"]] == [new]


def test_a_new_base_and_a_merge_group_are_looked_at(fleet, github):
    view = fleet.add(github.address, TOKEN)
    edited = PAYLOADS["pull_request"][0] | {"action": "edited"}
    assert github.deliver("pull_request", edited | {"changes": {"title": {"from": "A title"}}}) == 200
    assert github.deliver("pull_request", edited | {"changes": {"base": {"ref": {"from": "next"}}}}) == 202
    published = PAYLOADS["merge_group"][0]
    group = published["merge_group"]
    commit = github.clone.push({"a": ""}, to=group["head_ref"].removeprefix("refs/heads/"))
    assert github.deliver("merge_group", published | {"merge_group": group | {"head_sha": commit}}) == 202
    assert fleet.event(view, commit)["ref"] == group["head_ref"]


def test_200_idle_repositories_on_one_token_stay_within_the_rate_limits(tmp_path):
    """Watches one whole polling period, from one request for each repository's description to the next, and
    extrapolates to an hour. The mock refuses requests that exceed a secondary rate limit."""
    fleet, names = Fleet(tmp_path), [f"octo/idle-{n}" for n in range(200)]
    with GitHub(tmp_path) as github:
        clone, limits = Clone(tmp_path / "clone", ""), github.limits
        clone.commit({"README": ""})

        def add(name):
            body = {"url": f"{github.url}/{name}.git", "forge": "github", "access": {"token": TOKEN}}
            headers = {"Authorization": f"Bearer {ADMIN}"}
            requests.post(f"{fleet.url}/v1/repositories", json=body, headers=headers, timeout=600).raise_for_status()

        def all_have_asked(operation, since):
            assert github.invalid == []
            return len(limits.last_asked[operation]) == 200 and min(limits.last_asked[operation].values()) > since

        for name in names:
            clone.git("push", "--quiet", github.create(name), "main")
        try:
            fleet.coordinator()
            with ThreadPoolExecutor(50) as pool:
                list(pool.map(add, names))
            added = time.monotonic()
            until("all are polled", lambda: all_have_asked("pulls/list", added), 600)
            began, for_adding, free = time.monotonic(), limits.counted, limits.not_modified
            until("a period is over", lambda: all_have_asked("repos/get", began), 900)
            seconds, counted, free = time.monotonic() - began, limits.counted - for_adding, limits.not_modified - free
            assert [it["notes"] for it in fleet.get("/v1/repositories").json()["repositories"]] == [[]] * 200
        finally:
            fleet.stop()
    hourly = counted * 3600 / seconds
    print(f"adding: {for_adding} counted; idle for {seconds:.0f} s: {counted} counted, {free} not modified")
    print(f"{hourly:.0f} of {HOURLY} an hour; at most {limits.points_peak} points in a minute")
    assert for_adding + hourly < HOURLY
    assert free / 200 > seconds / 60, "each is polled more than once a minute"


def test_an_unchanged_list_of_pull_requests_is_not_counted(fleet, github):
    view = fleet.add(github.address, TOKEN, "--no-webhook", "--poll", "1s")
    until("it is polled", lambda: github.limits.not_modified)
    counted = github.limits.counted
    until("it is polled again", lambda: github.limits.not_modified > 2)
    assert github.limits.counted == counted
    commit = github.clone.commit({"a": ""})
    github.clone.git("push", "--quiet", github.clone.remote, "HEAD:refs/pull/1/head")
    pull = next(it for it in PAYLOADS["pull_request"] if it["action"] == "opened")["pull_request"]
    github.pulls[1] = pull | {"number": 1, "head": pull["head"] | {"sha": commit, "repo": None}}
    fleet.event(view, commit)


def test_the_association_of_a_forks_author_decides_about_an_approval(fleet, github):
    view = fleet.add(github.address, TOKEN)
    published = next(it for it in PAYLOADS["pull_request"] if it["action"] == "opened")
    for number, association, state in [(1, "FIRST_TIME_CONTRIBUTOR", "waiting"), (2, "CONTRIBUTOR", "done")]:
        commit = github.clone.commit({CI: pipeline("pull_request", "true"), "n": str(number)})
        github.clone.git("push", "--quiet", github.clone.remote, f"HEAD:refs/pull/{number}/head")
        pull = published["pull_request"] | {"number": number, "author_association": association}
        pull |= {"head": pull["head"] | {"sha": commit, "repo": None}, "base": pull["base"] | {"ref": "main"}}
        github.pulls[number] = pull
        assert github.deliver("pull_request", published | {"number": number, "pull_request": pull}) == 202
        event = fleet.event(view, commit, state)
    assert "does not allow pull requests from forks" in event["started"][0]["messages"]


def test_people_sign_in(fleet, github):
    view = fleet.add(github.address, TOKEN)
    fleet.ok("repo", "sign-in", github.address, "--client-id", "an-id", stdin="a-secret")
    with requests.Session() as browser:
        links = browser.get(f"{fleet.url}/repositories/{view['id']}").text.split('href="')
        link = next(it for it in links if f"Continue with 127.0.0.1:{github.server_port}" in it).split('"')[0]
        page = browser.get(f"{fleet.url}/{link}".replace("&amp;", "&"))
    assert (page.url, "octocat" in page.text) == (view["page"], True)


def test_a_merge_queue_gets_the_status_that_pull_requests_need(fleet, github):
    fleet.add(github.address, TOKEN)
    branch = f"gh-readonly-queue/main/pr-7-{github.clone.git('rev-parse', 'HEAD')}"
    commit = github.clone.push({CI: pipeline({"pull_request": {"branches": ["main"]}}, "true")}, to=branch)
    published = PAYLOADS["merge_group"][0]
    group = published["merge_group"] | {"head_ref": f"refs/heads/{branch}", "head_sha": commit}
    assert github.deliver("merge_group", published | {"merge_group": group}) == 202
    [last] = until("it has its result", lambda: github.statuses[1:])
    assert (last["commit"], last["context"], last["state"]) == (commit, "longshore/ci (pull_request)", "success")
