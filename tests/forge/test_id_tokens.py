"""The ID tokens of steps. Vault is the verifier, and finds the keys through discovery."""

import base64
import json
import os
import subprocess

import pytest
import requests

from tests.harness import TIMEOUT_S, free_port, until

from .fleet import pipeline

CI = ".longshore/ci.yaml"
SECRET = {"name": "ID", "audience": "vault"}
# Masking does not recognise a token with spaces.
STEP = {"secrets": [SECRET], "run": "echo $ID; echo $ID | sed 's/./& /g'"}


def token_in(lines):
    assert lines[0] == "***"
    return lines[1].replace(" ", "")


def claims(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def submitted_token(fleet, *flags, **keys):
    return token_in(fleet.log(fleet.run(STEP | {"secrets": [SECRET | keys]}, flags=flags).id))


class Vault:
    def __init__(self, url, issuer):
        self.url, self.issuer = url, issuer

    def post(self, path, **body):
        headers = {"X-Vault-Token": "root"}
        return requests.post(f"{self.url}/v1/{path}", json=body, headers=headers, timeout=TIMEOUT_S)

    def discover(self):
        """Also makes Vault forget the keys that it has cached."""
        self.post("auth/jwt/config", oidc_discovery_url=self.issuer, bound_issuer=self.issuer).raise_for_status()

    def allow(self, role, **bound):
        exact = dict.fromkeys(["clock_skew_leeway", "expiration_leeway"], -1)
        keys = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], "bound_claims": bound}
        self.post(f"auth/jwt/role/{role}", **keys, **exact).raise_for_status()

    def refusal(self, role, token):
        """Empty if the token is accepted."""
        answer = self.post("auth/jwt/login", role=role, jwt=token).json()
        return "" if answer.get("auth") else " ".join(answer["errors"])


@pytest.fixture
def vault(fleet, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    command = ["vault", "server", "-dev", "-dev-root-token-id=root", "-dev-no-store-token"]
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "CHECKPOINT_DISABLE": "1"}
    with (tmp_path / "vault.log").open("w") as log:
        process = subprocess.Popen([*command, f"-dev-listen-address={address}"], env=env, stdout=log, stderr=log)
    try:
        until("Vault is ready", lambda: "Root Token" in (tmp_path / "vault.log").read_text())
        own = Vault(f"http://{address}", fleet.url)
        own.post("sys/auth/jwt", type="jwt").raise_for_status()
        own.discover()
        yield own
    finally:
        process.terminate()
        process.wait(TIMEOUT_S)


def test_vault_accepts_only_a_current_token_of_the_right_branch(fleet, app, vault):
    vault.allow("deploy", repository_id=str(app.api("GET", "")["id"]), ref="refs/heads/main", event_name="push")
    of_main = token_in(fleet.log(app.status(app.push({CI: pipeline("push", STEP)}))))
    assert vault.refusal("deploy", of_main) == ""
    of_topic = token_in(fleet.log(app.status(app.push({"a": ""}, to="topic"))))
    assert 'claim "ref" does not match' in vault.refusal("deploy", of_topic)
    assert "claim" in vault.refusal("deploy", submitted_token(fleet, "--label=branch=main", "--label=event=push"))

    vault.allow("any", tenant="default")
    assert "audience" in vault.refusal("any", submitted_token(fleet, audience="other"))
    brief = submitted_token(fleet, lifetime="1s")
    until("the token has expired", lambda: "expired" in vault.refusal("any", brief))

    fleet.ok("token", "rotate-signing-keys")
    assert vault.refusal("any", submitted_token(fleet)) == ""
    assert "signature" in vault.refusal("deploy", of_main)
    assert "rotate_signing_keys" in fleet.ok("audit")


@pytest.mark.short
def test_only_a_run_of_main_gets_a_token_for_main(fleet, app, fork, forks_allowed):
    commit = app.push({CI: pipeline(["push", "pull_request"], STEP | {"snapshot": "always"})})
    status = app.status(commit)
    of_main = claims(token_in(fleet.log(status)))
    run, name = status["target_url"].split("/")[-1], app.view["name"]
    subject = f"tenant:default:repo:{name.replace(':', '%3A')}"
    expected = {"iss": fleet.url, "aud": "vault", "sub": f"{subject}:ref:refs/heads/main", "tenant": "default"}
    expected |= {"repository": name, "repository_id": str(app.api("GET", "")["id"]), "sha": commit, "run_id": run}
    expected |= {"ref": "refs/heads/main", "ref_type": "branch", "event_name": "push", "step": "s", "attempt": "1"}
    assert expected.items() <= of_main.items() and of_main["exp"] - of_main["iat"] == 15 * 60
    assert fleet.ok("debug", run, "s", "--", "sh", "-c", "echo ${ID:-no token}").count("no token") == 1

    proposed = app.push({"a": ""}, to="topic")
    number = app.open_pull(app, "topic")
    of_pull = claims(token_in(fleet.log(app.status(proposed, "ci (pull_request)"))))
    assert (of_pull["sub"], of_pull["ref"]) == (f"{subject}:pull_request", f"refs/pull/{number}/head")
    published = fleet.api("GET", "/.well-known/openid-configuration", None).json()["claims_supported"]
    assert set(of_main) | set(of_pull) == set(published)

    foreign = fork.push({CI: pipeline("pull_request", STEP)})
    fork.open_pull(app, "main")
    fleet.event(app.view, foreign, "waiting")
    fleet.ok("repo", "approve", app.name, foreign)
    [step] = fleet.settled(app.status(foreign, "ci (pull_request)")["target_url"].split("/")[-1])["steps"]
    assert "ID token ID, and pull requests from forks get none" in step["outcome"]["reason"]

    posing = claims(submitted_token(fleet, "--label=branch=main", "--label=event=push"))
    assert posing["sub"] == "tenant:default:submitted" and not {"repository", "ref"} & set(posing)
    assert "marks the runs" in fleet.refused("submit", fleet.file(STEP), f"--label=longshore.repository={name}")
