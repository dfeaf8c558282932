"""The API of a coordinator without workers: its OpenAPI document, its tokens and its limits."""

import json
import os
import re
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.harness import ADMIN, SEED

from .user import User, pipeline

SCOPES = ["read", "submit", "cancel", "secrets", "debug", "worker"]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    home = tmp_path_factory.mktemp("fleet")
    (home / "key").write_text("k" * 32)
    (home / "tokens").write_text("of-file blue\n")
    flags = [
        "--secrets-key",
        str(home / "key"),
        "--tokens",
        str(home / "tokens"),
        "--limit",
        "tenant=small,runs=20,steps=50",
    ]
    fleet = User(home).coordinator(*flags)
    yield fleet
    fleet.stop()


def planned(fleet, name="p", steps=1):
    text = pipeline(name, [{"name": f"s{n}", "run": "true"} for n in range(steps)])
    return json.loads(fleet.cli("plan", "-", "--format", "json", stdin=text))


@pytest.mark.short
def test_every_route_refuses_a_missing_foreign_or_too_weak_token(fleet):
    run = fleet.submit("p", [{"name": "a", "run": "true"}])
    only = {scope: fleet.new_token(scope) for scope in SCOPES}
    foreign = fleet.new_token(",".join(SCOPES), "other")
    values = {"run": run, "step": "a", "hash": "0" * 64, "name": "N", "id": "00", "worker": "w", "session": run}
    values |= {"event": run, "upload": run, "part": 1}
    unguarded = []
    for template, methods in fleet.api("GET", "/openapi.json").json()["paths"].items():
        for method, operation in methods.items():
            path, needed = template.format(**values), {choice["token"][0] for choice in operation["security"]}
            if not needed:
                unguarded.append(path)
                continue
            expected = [("", 401), ("wrong", 401), (only["read"][:-1] + "x", 401)]
            expected += [(token, 403) for scope, token in only.items() if scope not in needed]
            expected += [("of-file", 403)] if needed <= {"secrets", "debug", "admin"} else []
            expected += [(foreign, 404)] if "{run}" in template else []
            for token, status in expected:
                answer = fleet.api(method, path, token, json={}, params={"text": "x"} if "search" in path else {})
                assert answer.status_code == status, (method, path, answer.text)
                assert answer.headers["Content-Type"] == "application/problem+json"
                assert method == "head" or answer.json()["detail"] == answer.json()["error"]["message"]
    webhooks = ["/v1/repositories/00/deliveries", "/v1/forges/00/deliveries"]
    for_verifiers = ["/.well-known/openid-configuration", "/.well-known/jwks"]
    assert unguarded == [*webhooks, *for_verifiers, "/healthz", "/readyz"]
    assert fleet.api("GET", "/v1/runs?tenant=default", foreign).status_code == 403
    assert fleet.api("GET", "/v1/runs", "of-file").ok
    assert fleet.api("PUT", "/v1/secrets/N?tenant=other", data="not for the admin's tenant").status_code == 400
    assert fleet.api("POST", "/v1/gc?tenant=*&dry_run=true").ok


def test_runs_that_come_at_once_are_taken_up_to_the_limit_and_listed_by_cursor(fleet):
    small, body = fleet.new_token("read,submit,cancel", "small"), {"pipeline": planned(fleet)}
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda _: fleet.api("POST", "/v1/runs", small, json=body), range(60)))
    taken = {answer.json()["run"] for answer in answers if answer.status_code == 201}
    assert len(taken) == 20
    assert [answer.headers["Retry-After"] for answer in answers if answer.status_code == 429] == ["5"] * 40
    listed, query = [], {"limit": 7, "tenant": "small", "state": "open"}
    while query.get("cursor", True):
        answer = fleet.api("GET", "/v1/runs", params=query).json()
        listed, query["cursor"] = listed + [run["run"] for run in answer["runs"]], answer["next_cursor"]
    assert sorted(listed) == sorted(taken)
    assert fleet.api("GET", f"/v1/runs/{listed[0]}").status_code == 404, "an admin's program must ask for other tenants"
    fleet.api("POST", f"/v1/runs/{listed[0]}/cancel", small)
    assert fleet.api("POST", "/v1/runs", small, json={"pipeline": planned(fleet, steps=51)}).status_code == 413
    assert fleet.api("POST", "/v1/runs", small, json=body).status_code == 201


@pytest.mark.short
def test_an_idempotency_key_makes_one_run_for_each_tenant(fleet):
    def send(plan, token=ADMIN):
        return fleet.api(
            "POST", "/v1/runs", token, {"Idempotency-Key": "k"}, json={"run": str(uuid.uuid4()), "pipeline": plan}
        )

    plan = planned(fleet)
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(send, [plan] * 8))
    assert sorted(answer.status_code for answer in answers) == [200] * 7 + [201]
    assert len({answer.json()["run"] for answer in answers}) == 1
    assert send(planned(fleet, "other")).json()["error"]["code"] == "key_reused"
    assert send(plan, "of-file").status_code == 201


@pytest.mark.short
def test_unknown_fields_and_filters_are_named_and_the_request_counts(fleet):
    plan = planned(fleet) | {"lables": {"a": "b"}}
    plan["steps"][0]["spec"]["netwrok"] = "bridge"
    answer = fleet.api("POST", "/v2/runs", json={"pipeline": plan})
    assert answer.status_code == 201
    fields = ["pipeline.steps.0.spec.netwrok", "pipeline.lables"]
    assert answer.json()["warnings"] == [f"the field `{field}` is unknown, and was ignored" for field in fields]
    assert answer.headers["Warning"].count('299 - "the field') == 2

    listed = fleet.api("GET", "/v1/runs?branch=main&name=p&tenant=default&%FF%0A=1").json()
    assert listed["runs"]
    assert len(listed["warnings"]) == 2
    assert listed["warnings"][0].startswith("the parameter `branch` is unknown, and was ignored; this route knows name")
    run = answer.json()["run"]
    assert "`onyl`" in fleet.api("POST", f"/v1/runs/{run}/retry", json={"onyl": []}).headers["Warning"]
    assert "`tial`" in fleet.api("GET", f"/v1/runs/{run}/logs?tial=5").headers["Warning"]
    clean = fleet.api("POST", "/v1/runs", json={"pipeline": planned(fleet)})
    assert "Warning" not in clean.headers
    assert "warnings" not in clean.json()


def test_a_file_is_planned_without_the_coordinators_files_and_a_repeat_is_the_same_run(fleet):
    def send(step, encoding="utf-8", key=None, **query):
        text = pipeline("file", [{"name": "a", "run": "true"} | step]).encode(encoding)
        return fleet.api("POST", "/v1/pipelines", headers={"Idempotency-Key": key}, data=text, params=query)

    # These steps must be refused, although the coordinator's own working directory is a repository with these files.
    for step, words in [
        ({"run": "${{ hash('Cargo.toml') }}"}, "`archive`"),
        ({"run": "${{ git.commit }}"}, "`git_commit`"),
        ({"sources": [{"path": "examples", "target": "/e"}]}, "`archive`"),
        ({"cache": {"files": ["Cargo.toml"]}}, "`archive`"),
        ({"image": {"build": "examples/app"}}, "`archive`"),
        ({"rnu": "x"}, "pipeline.yaml:1:"),
    ]:
        error = send(step).json()["error"]
        assert error["code"] == "invalid_pipeline"
        assert words in error["message"]
    assert send({}, archive="0" * 64).status_code == 404
    archive = fleet.api("POST", "/v1/blobs/archives", data=b"PK\3\4").json()["archive"]
    assert send({}, archive=archive).json()["error"]["code"] == "invalid_archive"

    step = {"run": "echo ${{ run.id }}"}
    first, again = [send(step, encoding, "file", name="Über", label=["a=b", "c=d"]) for encoding in ["utf-16", "utf-8"]]
    assert (first.status_code, again.status_code, again.json()["run"]) == (201, 200, first.json()["run"])
    assert (first.json()["name"], first.json()["labels"]) == ("Über", {"a": "b", "c": "d"})
    assert send(step, key="file", name="other").json()["error"]["code"] == "key_reused"


@pytest.mark.short
def test_the_examples_of_the_docs_work_as_they_stand(fleet):
    project, archive = fleet.home / "project", ""
    (project / "ci").mkdir(parents=True)
    step = {"name": "a", "image": "i", "run": "echo ${{ parameters.version }}"}
    (project / "pipeline.yaml").write_text(json.dumps({"name": "p", "parameters": {"version": {}}, "steps": [step]}))
    step = {"name": "a", "run": "echo ${{ git.commit }}", "sources": [{"path": "..", "target": "/src"}]}
    (project / "ci/pipeline.yaml").write_text(pipeline("p", [step]))

    def shell(script):
        env = os.environ | {"TOKEN": ADMIN, "ADMIN": ADMIN}
        return subprocess.run(["bash", "-ec", script], cwd=project, env=env, stdout=subprocess.PIPE, check=True).stdout

    shell("git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm first")
    guides = Path(__file__).parents[2] / "docs/guides"
    page = "".join((guides / name).read_text() for name in ["submit-over-http.md", "webhooks.md"])
    examples = [command for command in re.findall(r"^\$ (.*(?:\n {4}.*)*)", page, re.MULTILINE) if "curl" in command]
    assert len(examples) == 4
    for example in examples:
        answer = json.loads(shell(example.replace("http://coordinator:7420", fleet.url).replace("9f2c…", archive)))
        assert not answer.keys() & {"error", "warnings"}, example
        archive = answer.get("archive", archive)


def test_schemathesis_finds_no_server_error(fleet):
    """Runs once with an existing run's id, and once with arbitrary ids. The retry route is tested last, because it
    reopens the run, and an open run's event stream never ends."""
    run = fleet.submit("p", [{"name": "a", "run": "true"}])
    fleet.cli("cancel", run)
    command = [Path(sys.executable).with_name("schemathesis"), "run", f"{fleet.url}/openapi.json"]
    command += ["--header", f"Authorization: Bearer {ADMIN}", "--suppress-health-check", "all", "--no-shrink"]
    command += ["--checks", "not_a_server_error,response_schema_conformance,content_type_conformance"]
    command += ["--seed", str(SEED), "--max-examples", os.environ.get("EXAMPLES", "10")]
    known = f'[parameters]\n"path.run" = "{run}"\n"path.step" = "a"\n'
    for config, selected in [
        (known, ["--exclude-path-regex", "/retry$"]),
        (known, ["--include-path-regex", "/retry$"]),
        (f'[parameters]\n"path.run" = "{uuid.uuid4()}"\n', ["--include-path-regex", r"\{run\}"]),
    ]:
        (fleet.home / "schemathesis.toml").write_text(config)
        subprocess.run([*command, "--phases", "fuzzing", *selected], cwd=fleet.home, check=True)
