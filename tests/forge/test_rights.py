"""Tests the check for whether a pull request's author has write access. It must work however Gitea granted that access,
and whichever user owns Longshore's token."""

import pytest
import requests

from tests.harness import until

from .gitea import PASSWORD, Repository
from .test_identity import moved


def is_trusted(fleet, app, author, pusher):
    """`pusher` makes a branch, and `author` opens its pull request."""
    branch = f"{author}-of-{pusher}"
    app.remote = app.url.replace("://", f"://{pusher}:{PASSWORD}@")
    commit = app.push({"branch": branch}, to=branch)
    url, body = f"{app.gitea.url}/api/v1/repos/{app.name}/pulls", {"title": "A change", "head": branch, "base": "main"}
    until("it is open", lambda: requests.post(url, json=body, auth=(author, PASSWORD), timeout=60))
    return not fleet.event(app.view, commit, kind="pull_request")["pull"]["fork"]


def test_collaborators_with_a_token_of_no_admin(gitea, fleet, tmp_path):
    owner, bot, writer, reader = (gitea.user(role) for role in ("owner", "bot", "writer", "reader"))
    app = Repository(gitea, tmp_path, owner, private=True)
    app.push({"README": ""})
    for user, permission in [(bot, "write"), (writer, "write"), (reader, "read")]:
        app.api("PUT", f"/collaborators/{user}", {"permission": permission})
    app.view = fleet.add(app.url, gitea.token(bot)["sha1"], "--no-webhook", "--poll", "1s")
    assert [is_trusted(fleet, app, user, bot) for user in (owner, writer, reader)] == [True, True, False]
    fleet.ok("repo", "remove", app.name)


@pytest.mark.parametrize("sees_members", [False, True])
def test_members_of_teams(gitea, fleet, tmp_path, sees_members):
    owner, bot, writer, reader = (gitea.user(role) for role in ("owner", "bot", "writer", "reader"))
    app, organization = Repository(gitea, tmp_path, owner, private=True), f"of-{owner}"
    app.push({"README": ""})
    gitea.api(owner, "POST", "/orgs", {"username": organization})
    app.api("POST", "/transfer", {"new_owner": organization})
    moved(app, organization)

    def add_team(code, *members):
        body = {"name": code, "permission": "read", "units_map": {"repo.code": code, "repo.pulls": "write"}}
        team = gitea.api(owner, "POST", f"/orgs/{organization}/teams", body)["id"]
        for path in [f"repos/{app.name}", *(f"members/{it}" for it in members)]:
            gitea.api(owner, "PUT", f"/teams/{team}/{path}")

    add_team("write", bot, writer)
    token = gitea.token(bot, ["write:repository", *(["read:organization"] if sees_members else [])])
    app.view = fleet.add(app.url, token["sha1"], "--no-webhook", "--poll", "1s")
    assert is_trusted(fleet, app, writer, bot)
    add_team("read", reader)
    assert not is_trusted(fleet, app, reader, writer)
    assert is_trusted(fleet, app, writer, writer)
    assert is_trusted(fleet, app, writer, owner) == sees_members
    fleet.ok("repo", "remove", app.name)
