"""Longshore identifies a repository by its Gitea id. It follows renames, and a repository that takes over the old name
gets no access."""

import contextlib
import json
import sqlite3
import time

import pytest
from playwright.sync_api import expect

from tests.harness import until

from .fleet import Fleet, pipeline
from .gitea import PASSWORD, Repository
from .test_page import sign_in, status_of  # noqa: F401

CI = ".longshore/ci.yaml"
DEPLOY = {CI: pipeline(["push", "pull_request", "manual"], {"secrets": ["DEPLOY"], "run": "echo ${#DEPLOY}"})}


@pytest.fixture
def own(gitea, fleet, tmp_path):
    """A private repository with a secret for its `main`. Only webhook deliveries make the coordinator look at it."""
    repository = Repository(gitea, tmp_path, gitea.user("owner"), private=True)
    repository.push({"README": ""})
    fleet.connect(repository, "--poll", "1h")
    fleet.ok("secret", "set", "DEPLOY", "--branch", "main", "--repo", repository.name, stdin="seven-7")
    repository.first = repository.status(repository.push(DEPLOY))
    yield repository
    fleet.call("repo", "remove", repository.view["id"])
    fleet.ok("secret", "remove", "DEPLOY")


def moved(repository, owner, name="app"):
    repository.owner, repository.name = owner, f"{owner}/{name}"
    repository.url = f"{repository.gitea.url}/{repository.name}.git"
    repository.remote = repository.url.replace("://", f"://{owner}:{PASSWORD}@")


def rename_owner(repository):
    """Returns the old name."""
    old = repository.owner
    repository.gitea.api("boss", "POST", f"/admin/users/{old}/rename", {"new_username": f"{old}-renamed"})
    moved(repository, f"{old}-renamed")
    return old


def take_name(repository, folder):
    """Renames the owner. A new user takes the old name, and lets our token do everything in their repository."""
    gitea, name = repository.gitea, rename_owner(repository)
    body = {"username": name, "password": PASSWORD, "email": f"new-{name}@example.org", "must_change_password": False}
    gitea.api("boss", "POST", "/admin/users", body)
    other = Repository(gitea, folder / "other", name)
    other.api("PUT", f"/collaborators/{repository.owner}", {"permission": "admin"})
    other.head = other.push(DEPLOY, message="Of the new owner")
    return other


def current(fleet, repository):
    return fleet.get(f"/v1/repositories/{repository.view['id']}").json()


def test_runs_secrets_and_addresses_outlast_a_rename_and_a_transfer(gitea, fleet, own):
    first_name = own.name
    own.api("PATCH", "", {"name": "renamed"})
    moved(own, own.owner, "renamed")
    assert fleet.log(own.status(own.push({"a": ""}))) == ["7"]
    old_owner, heir = own.owner, gitea.user("heir")
    gitea.api("boss", "POST", f"/repos/{own.name}/transfer", {"new_owner": heir})
    moved(own, heir, "renamed")
    own.api("PUT", f"/collaborators/{old_owner}", {"permission": "admin"})
    fleet.ok("secret", "set", "DEPLOY", "--branch", "main", "--repo", first_name, stdin="eight--8")
    assert fleet.log(own.status(own.push({"b": ""}))) == ["8"]

    now = current(fleet, own)
    assert (now["url"], len(now["former_names"])) == (own.url, 2)
    assert len(fleet.runs(now)) == len(fleet.runs(own.view)) == 3
    assert own.first["target_url"].split("/")[-1] in fleet.get(f"/repositories/{now['id']}").text
    assert "pass" in fleet.get(f"/badges/{own.view['badge']}.svg").text
    assert own.name in fleet.ok("repo", "show", first_name)
    assert fleet.add(own.url, own.token["sha1"])["id"] == now["id"]
    assert len(own.api("GET", "/hooks")) == 1


@pytest.mark.parametrize("first_look", [pytest.param("delivery", marks=pytest.mark.short), "by hand", "added again"])
def test_the_new_owner_of_a_name_gets_no_run_between_two_polls(fleet, own, tmp_path, first_look):
    other = take_name(own, tmp_path)
    if first_look == "by hand":
        fleet.ok("repo", "run", other.name, "ci.yaml")
    elif first_look == "added again":
        assert fleet.add(own.url, own.token["sha1"])["id"] == own.view["id"]
    assert fleet.log(own.status(own.push({"a": ""}))) == ["7"]
    assert (fleet.runs(own.view, other.head), other.contexts(other.head)) == ([], set())
    assert current(fleet, own)["url"] == own.url


def test_the_new_owner_of_a_name_cannot_read_the_logs(fleet, own, sign_in, tmp_path):  # noqa: F811
    other, path = take_name(own, tmp_path), own.first["target_url"].removeprefix(fleet.url)
    assert status_of(sign_in(other.owner, path), "GET", f"/v1{path}/logs") == 404
    page = sign_in(own.owner, path)
    expect(page.get_by_text("Change something")).to_be_visible()
    assert status_of(page, "GET", f"/v1{path}/logs") == 200


@pytest.mark.parametrize("is_removed", [False, True])
def test_adding_the_old_name_inherits_nothing(fleet, own, tmp_path, is_removed):
    other = take_name(own, tmp_path)
    if is_removed:
        fleet.ok("repo", "remove", other.name)
        assert own.api("GET", "/hooks") == []
    assert "--reuse-name" in fleet.refused("repo", "add", other.url, "--forge-token", own.token["sha1"])
    assert "--reuse-name" in fleet.refused("repo", "add", other.url, "--forge", "git")
    view = fleet.connect(other, "--reuse-name")
    assert view["id"] != own.view["id"]
    status = other.status(other.push({"a": ""}))
    assert status["status"] == "failure"
    assert "7" not in fleet.log(status)
    assert own.first["target_url"].split("/")[-1] not in fleet.get(f"/repositories/{view['id']}").text
    assert fleet.add(own.url, own.token["sha1"])["id"] == own.view["id"]
    assert fleet.log(own.status(own.push({"a": ""}))) == ["7"]
    fleet.ok("repo", "remove", other.name)


def test_the_successor_of_a_deleted_repository_is_ignored(gitea, fleet, own, tmp_path):
    fleet.connect(own, "--poll", "1s")
    own.api("DELETE", "")
    Repository(gitea, tmp_path / "other", own.owner).push(DEPLOY)
    fleet.noted(own.view, "fetch", "another repository has taken its name")
    assert len(fleet.runs(own.view)) == 1


def test_a_stored_repository_gets_its_id_at_the_first_contact(gitea, tmp_path):
    fleet = Fleet(tmp_path)
    same, renamed, taken = (Repository(gitea, tmp_path, gitea.user("owner")) for _ in range(3))
    try:
        fleet.serve()
        for repository in (taken, same, renamed):
            repository.push({"README": ""})
            fleet.connect(repository, "--no-webhook")
        fleet.stop()
        # Rewrite the stored records as storage format 11 wrote them.
        with contextlib.closing(sqlite3.connect(next(tmp_path.glob("**/coordinator.db")))) as store, store:
            for key, text in store.execute("SELECT id, json FROM documents WHERE kind = 'repository'").fetchall():
                stored = json.loads(text)
                del stored["repository"]["identity"]
                update = "UPDATE documents SET json = ? WHERE kind = 'repository' AND id = ?"
                store.execute(update, (json.dumps(stored), key))
        rename_owner(renamed)
        until("Gitea's clock has ticked", lambda: int(time.time()) * 1000 > taken.view["added_at_ms"])
        take_name(taken, tmp_path)
        fleet.serve()
        for repository in (same, renamed):
            identity = until("it has its id", lambda it=repository: current(fleet, it).get("identity"))
            assert identity["id"] == repository.api("GET", "")["id"]
            assert current(fleet, repository)["url"] == repository.url
        fleet.noted(taken.view, "fetch", "another repository has taken its name")
        assert fleet.runs(taken.view) == []
    finally:
        fleet.stop()
