"""Tests the web UI's repository pages in Chromium, for users who sign in with Gitea and for outsiders."""

import json

import pytest
from playwright.sync_api import expect

from tests.harness import until
from tests.harness.browser import picture

from .fleet import pipeline
from .gitea import PASSWORD, Repository

CI = ".longshore/ci.yaml"


@pytest.fixture
def sign_in(gitea, fleet, app, new_page):
    body = {"name": "Longshore", "redirect_uris": [f"{fleet.url}/signed-in"], "confidential_client": True}
    own = gitea.api("boss", "POST", "/user/applications/oauth2", body)
    fleet.ok("repo", "sign-in", app.name, "--client-id", own["client_id"], stdin=own["client_secret"])

    def as_user(user, path):
        page = new_page()
        page.goto(path)
        page.get_by_role("link", name=f"Continue with 127.0.0.1:{gitea.port}").click()
        page.get_by_label("Username or Email Address").fill(user)
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Sign In").click()
        page.get_by_role("button", name="Authorize Application").click()
        page.wait_for_url(f"{fleet.url}/**")
        return page

    return as_user


def status_of(page, method, path):
    return page.evaluate("([method, path]) => fetch(path, {method}).then((it) => it.status)", [method, path])


def test_people_see_and_retry_what_their_rights_allow(gitea, fleet, app, sign_in, tmp_path):
    private = Repository(gitea, tmp_path, app.owner, "private", private=True)
    private.push({"README": ""})
    fleet.connect(private)
    reader, writer, other = (gitea.user(role) for role in ("reader", "writer", "other"))
    for user, permission in [(reader, "read"), (writer, "write")]:
        private.api("PUT", f"/collaborators/{user}", {"permission": permission})
    commit = private.push({CI: pipeline("push", "echo it broke; false")}, message="<i>Break</i> it")
    path = private.status(commit)["target_url"].removeprefix(fleet.url)
    foreign = fleet.run({"run": "true"}).id

    page = sign_in(reader, path)
    expect(page.get_by_role("heading", name="<i>Break</i> it failed")).to_be_visible()
    expect(page.get_by_role("button", name="Retry")).to_have_count(0)
    expect(page.get_by_text("it broke", exact=True)).to_be_visible()
    for method, where, status in [
        ("POST", f"{path}/retry", 403),
        ("POST", f"/v1{path}/cancel", 403),
        ("GET", f"/v1/runs/{foreign}", 404),
        ("GET", "/v1/runs", 404),
        ("GET", "/v1/workers", 404),
        ("GET", "/metrics", 404),
    ]:
        assert status_of(page, method, where) == status, where

    page = sign_in(writer, path)
    page.get_by_role("button", name="Retry what did not pass").click()
    until("it has run again", lambda: len(private.history(commit, "ci (push)")) == 4)
    assert any((it["who"], it["action"]) == (writer, "retry") for it in fleet.json("audit"))
    for method, where in [("POST", "/v1/pipelines"), ("POST", f"/v1{path}/steps/s/debug"), ("GET", "/v1/secrets")]:
        assert status_of(page, method, where) in (403, 404), where
    assert status_of(page, "DELETE", f"/v1/repositories/{private.view['id']}") == 403
    page.get_by_role("button", name="Sign out").click()
    expect(page.get_by_role("heading", name="Sign in")).to_be_visible()

    page = sign_in(other, path)
    expect(page.get_by_role("heading", name="Not Found")).to_be_visible()
    page.goto("/")
    expect(page.get_by_role("link", name=app.name)).to_be_visible()
    expect(page.get_by_role("link", name=private.name)).to_have_count(0)
    page.goto("/signed-in?code=stolen&state=of.another.browser")
    expect(page.get_by_role("alert")).to_contain_text("did not begin in this browser")
    fleet.ok("repo", "remove", private.name)


def test_a_maintainer_approves_and_starts_on_the_page(gitea, fleet, app, sign_in, tmp_path):
    fleet.ok("policy", "set", "-", stdin=json.dumps({"pools": {"default": {"forks": True}}}))
    parameters = {"to": {"options": ["test", "live"], "description": "where it goes"}, "dry": {"default": False}}
    deploy = {"env": {"how": "${{ parameters.to }} ${{ parameters.dry }}"}, "run": "echo deployed to $how"}
    on = {"manual": True, "schedule": [{"cron": "30 2 * * 1-5", "timezone": "Europe/Berlin"}]}
    files = {CI: pipeline(["push", "pull_request"], "test ! -e broken")}
    files[".longshore/deploy.yaml"] = pipeline(on, deploy, parameters=parameters, name="deploy")
    app.status(app.push(files, message="Add the pipelines"))
    fork = Repository(gitea, tmp_path, gitea.user("stranger"), fork_of=app)
    app.status(app.push({"broken": ""}, to="parser", message="Try a faster parser"))
    app.status(app.push({CI: "name: ci\non: push\nstep: []\n"}, to="typo", message="Rename a key"))
    commit = fork.push({"fix": ""}, to="fix")
    fork.open_pull(app, "fix", "Fix the title of the help")

    page = sign_in(app.owner, f"/repositories/{app.view['id']}")
    page.get_by_text("Start deploy.yaml").click()
    expect(page.get_by_role("button", name=f"Approve {commit[:10]}")).to_be_visible()
    picture(page, "repository")
    page.get_by_label("where it goes").select_option("live")
    page.get_by_role("button", name="Start").click()
    page.get_by_role("link", name="deploy.yaml").click()
    expect(page.get_by_role("heading", name="Add the pipelines passed")).to_be_visible()
    assert fleet.log(page.url.split("/")[-1]) == ["deployed to live false"]

    page.goto(app.status(commit, "ci (pull_request)", pending=True)["target_url"])
    page.get_by_role("button", name="Approve").click()
    expect(page.get_by_role("heading", name="ci.yaml passed")).to_be_visible()
    expect(page.get_by_text(f"approved by {app.owner}")).to_be_visible()
    assert app.status(commit, "ci (pull_request)")["status"] == "success"
    fleet.ok("policy", "set", "-", stdin="pools: {}")


def test_a_public_repository_is_open_to_read_while_it_is_public(fleet, app, new_page):
    page, link = new_page(), app.status(app.push({CI: pipeline("push", "echo for all; false")}))["target_url"]
    page.goto(link)
    expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
    fleet.connect(app, "--public", "--poll", "1s")
    page.goto(link)
    expect(page.get_by_text("for all", exact=True)).to_be_visible()
    page.get_by_role("link", name=app.name).click()
    expect(page.get_by_role("img", name="badge")).to_have_js_property("naturalWidth", 124)
    path = link.removeprefix(fleet.url)
    for method, where in [("POST", f"/v1{path}/retry"), ("GET", "/v1/runs"), ("GET", "/v1/repositories")]:
        assert status_of(page, method, where) == 401, where
    app.api("PATCH", "", {"private": True})
    expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
