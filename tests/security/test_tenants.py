"""Tests that tenants, workers and Unix users cannot access each other's data."""

import base64
import io
import json
import os
import re
import shutil
import tarfile
import tempfile
from pathlib import Path

import pytest
from nacl.public import PrivateKey, SealedBox

from tests.harness import ADMIN, AS_ROOT, BINARY, BUSYBOX, Longshore, services, until

EVERYTHING = "read,submit,cancel,secrets,debug"
CACHE = {"caches": [{"key": "shared", "path": "/cache"}]}


def strict_fleet(home):
    (home / "key").write_text("k" * 32)
    (home / "tokens").write_text("listed-token blue\n")
    flags = ["--strict-workers", "--secrets-key", "key", "--tokens", "tokens", "--limit", "tenant=small,bytes=1MiB"]
    return Longshore(home).coordinator(*flags)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    """Tenant red has run a step with a source, a secret, a cache, an output and a snapshot."""
    own = strict_fleet(tmp_path_factory.mktemp("fleet"))
    own.red, own.blue = (own.token(name, "--tenant", name, "--scopes", EVERYTHING) for name in ("red", "blue"))
    own.of_worker = own.token("host", "--scopes", "worker")
    own.worker(own.of_worker)
    own.ok("secret", "set", "KEY", token=own.red, stdin="red's secret")
    (own.home / "src").mkdir()
    (own.home / "src/file").write_text("red's source")
    own.step = CACHE | {"sources": [{"path": "src", "target": "/src"}], "secrets": ["KEY"], "outputs": ["/out"]}
    own.step |= {"run": 'test "$KEY"; cp /src/file /out; cp /out /cache', "snapshot": "always"}
    reader = {"name": "reader", "inputs": [{"from": "s", "target": "/in"}], "run": "cat /in/out"}
    own.of_red = own.run(own.step, reader, token=own.red)
    assert own.of_red.outcome("reader") == "passed"
    own.output = own.of_red.steps["s"]["outputs"]["files"]
    yield own
    own.stop()


def naming(fleet, blob):
    """A run with this blob as its source."""
    fleet.file({"run": "cat /in/out", "sources": [{"path": "src", "target": "/in"}]})
    pipeline = json.loads(fleet.ok("plan", "p.json", "--output", "json"))
    pipeline["steps"][0]["sources"][0]["blob"] = [blob["blob"], blob["bytes"]]
    return {"pipeline": pipeline}


@pytest.mark.short
def test_no_route_shows_or_changes_anothers_run(fleet, record_property):
    """A tenant has only its own runs | every route of the OpenAPI document that names a run, and the pages"""
    paths = fleet.api("GET", "/openapi.json", "").json()["paths"]
    routes = [(method, path) for path in paths if "{run}" in path for method in paths[path] if method != "parameters"]
    pages = ["", "/history", "/failures", "/tests", "/graph", "/timeline", "/outputs", "/steps/{step}"]
    routes += [("get", "/runs/{run}" + below) for below in [*pages, "/steps/{step}/files"]]
    routes += [("post", "/runs/{run}/" + below) for below in ["cancel", "steps/{step}/approve", "steps/{step}/retry"]]
    for method, path in routes:
        path = path.format(run=fleet.of_red.id, step="s")
        query = {"q": "x", "text": "x", "against": fleet.of_red.id}
        answer = fleet.api(method, path, fleet.blue, params=query, json={} if method == "post" else None)
        assert answer.status_code == 404, (method, path, answer.text)
        assert fleet.api(method, path + "?tenant=red", fleet.blue).status_code == 403
    assert fleet.api("GET", f"/runs/{fleet.of_red.id[-8:]}", fleet.blue).status_code == 404
    for path in ["/v1/runs", "/v1/snapshots", "/v1/secrets", "/v1/queue", "/", "/queue", "/workers"]:
        text = fleet.api("GET", path, fleet.blue).text
        assert fleet.of_red.id not in text and "KEY" not in text
    for path in ["/v1/audit", "/v1/policy", "/v1/tokens", "/v1/webhooks"]:
        assert fleet.api("GET", path, fleet.blue).status_code == 403
    record_property("seen", f"{len(routes)} routes")
    assert len(routes) > 20


@pytest.mark.parametrize("kind", ["a stored token", "a token of --tokens"])
@pytest.mark.short
def test_a_blob_is_only_of_those_who_have_shown_or_made_it(fleet, kind):
    """A hash gives no blob | another's output: HEAD, GET, an empty PUT, as a source, as an archive; with"""
    blue, path = fleet.blue if "stored" in kind else "listed-token", f"/v1/blobs/{fleet.output['blob']}"
    for query in ["", "?layer=true", "?made_by=red"]:
        assert fleet.api("HEAD", path + query, blue).status_code == 404
        assert fleet.api("PUT", path + query, blue, data=b"").status_code == 422
    assert fleet.api("GET", path, blue).status_code == 403
    for bytes_said in (fleet.output["bytes"], 1):
        refused = fleet.api("POST", "/v2/runs", blue, json=naming(fleet, fleet.output | {"bytes": bytes_said}))
        assert refused.json()["error"]["code"] == "blobs_missing"
    file = (fleet.home / "p.json").read_text()
    assert fleet.api("POST", f"/v1/pipelines?archive={fleet.output['blob']}", blue, data=file).status_code == 404


def test_a_blob_can_be_used_by_its_maker_and_by_whoever_uploads_it(fleet):
    """A hash gives no blob | but its maker names it; and another tenant that sends its content gets 201"""
    path, green = f"/v1/blobs/{fleet.output['blob']}", fleet.token("green", "--tenant", "green")
    content = fleet.api("GET", f"/v1/runs/{fleet.of_red.id}/steps/s/outputs", fleet.red).content
    assert [fleet.api("PUT", path, green, data=content).status_code for _ in range(2)] == [201, 200]
    for token in (fleet.red, green):
        run = fleet.api("POST", "/v2/runs", token, json=naming(fleet, fleet.output)).json()["run"]
        assert "red's source" in fleet.ok("watch", run, token=token)


@pytest.mark.short
def test_caches_secrets_and_snapshots_are_apart(fleet):
    """Tenants share no files | the same cache key and secret's name; another's snapshot as an image, also of a row"""
    snapshot = fleet.of_red.steps["s"]["attempts"][0]["snapshot"]
    step = {"run": "cat /out", "image": snapshot}
    assert "is reserved" in fleet.refused("submit", fleet.file(step), token=fleet.blue)
    (fleet.home / "images.csv").write_text(f"image,n\n{snapshot},1\ndocker.io/{snapshot},2\n")
    ended = fleet.run(
        CACHE | {"run": "test ! -e /cache/out"},
        {"name": "secret", "run": "true", "secrets": ["KEY"]},
        step | {"name": "rows", "image": "${{ row.image }}", "for_each": "images.csv"},
        token=fleet.blue,
    )
    assert [ended.outcome(step) for step in ["s", "secret"]] == ["passed", "error"] and "red's" not in ended.text
    records = fleet.ok("results", "last", "rows", "--format", "jsonl", token=fleet.blue).splitlines()
    assert [json.loads(record)["outcome"] for record in records] == ["error"] * 2


def test_the_result_of_a_cached_step_stays_with_its_tenant(fleet):
    """Tenants share no files | the same step with `cache: true`"""
    step = {"run": "true", "cache": True}
    runs = [fleet.run(step, token=token) for token in (fleet.red, fleet.blue, fleet.blue)]
    assert ["origin" in ended.steps["s"]["attempts"][0] for ended in runs] == [False, False, True]


def test_a_byte_limit_refuses_before_anything_is_stored(fleet):
    """`bytes` limits uploads | 20 MB under 1 MiB, with and without a length; then many small ones"""
    small, blobs = fleet.token("small", "--tenant", "small"), fleet.home / "state/coordinator/blobs"
    before = set(blobs.rglob("*"))
    for path, method in [("/v1/blobs/archives", "POST"), ("/v1/blobs/" + "0" * 64, "PUT")]:
        for data in (bytes(20_000_000), (bytes(1_000_000) for _ in range(20))):
            answer = fleet.api(method, path, small, data=data)
            assert answer.status_code == 413 and "the limit of tenant small is 1048576" in answer.text
    assert set(blobs.rglob("*")) == before
    answers = [fleet.api("POST", "/v1/blobs/archives", small, data=os.urandom(400_000)) for _ in range(3)]
    assert [answer.status_code for answer in answers] == [201, 201, 413]


def test_a_run_within_the_limit_works(fleet):
    """`bytes` limits uploads | but a small project runs"""
    token = fleet.token("other", "--tenant", "small")
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        tar.add(fleet.home / "src", "src")
    archive = fleet.api("POST", "/v1/blobs/archives", token, data=packed.getvalue()).json()["archive"]
    file = (fleet.home / fleet.file({"run": "cat /s/file", "sources": [{"path": "src", "target": "/s"}]})).read_text()
    run = fleet.api("POST", f"/v1/pipelines?archive={archive}", token, data=file).json()["run"]
    assert "red's source" in fleet.ok("watch", run, token=token)


@pytest.mark.short
def test_a_workers_token_gets_no_blob_beyond_its_attempts(fleet):
    """A worker gets only what it needs | a blob without a pass, and with a wrong one; a pass for another's name"""
    path = f"/v1/blobs/{fleet.output['blob']}"
    for token in (fleet.of_worker, ADMIN):
        for headers in ({}, {"Longshore-Pass": "0" * 64 + ".0"}):
            assert fleet.api("GET", path, token, headers).json()["error"]["code"] == "no_pass"
    worker = fleet.json("workers", token=ADMIN)[0]["worker"]
    key = PrivateKey.generate()
    request = {"key": base64.b64encode(bytes(key.public_key)).decode(), "pool": "default"}
    assert fleet.api("POST", f"/v1/workers/{worker}/pass", fleet.blue, json=request).status_code == 403
    sealed = fleet.api("POST", f"/v1/workers/{worker}/pass", fleet.of_worker, json=request).json()["pass"]
    own = {"Longshore-Pass": json.loads(SealedBox(key).decrypt(base64.b64decode(sealed)))}
    # The real worker has a step that needs the blob meanwhile.
    run = naming(fleet, fleet.output)
    run["pipeline"]["steps"][0]["spec"]["command"] = {"argv": ["sleep", "60"]}
    run = fleet.api("POST", "/v2/runs", fleet.red, json=run).json()["run"]

    def workers():
        return [it["worker"] for it in fleet.json("show", run, token=fleet.red)[0]["steps"][0]["attempts"]]

    until("the real worker has the step", lambda: workers() == [worker])
    assert fleet.api("GET", path, fleet.of_worker, own).json()["error"]["code"] == "not_needed"
    fleet.ok("cancel", run, token=fleet.red)


@pytest.mark.short
def test_a_broker_account_alone_gets_no_secret(tmp_path):
    """A worker gets only what it needs | a worker without a token takes a step with a secret"""
    fleet = strict_fleet(tmp_path)
    try:
        fleet.worker(None)
        fleet.ok("secret", "set", "KEY", token=ADMIN, stdin="the secret")
        ended = fleet.run({"run": "true", "secrets": ["KEY"]}, token=ADMIN)
        assert ended.outcome() == "error" and "it has shown no token" in ended.text
    finally:
        fleet.stop()


def test_released_workers_can_check_their_layers(longshore):
    """Released workers keep working | a layer, sent and checked as 0.2.0 does"""
    location = longshore.coordinator().api("POST", "/v1/blobs/layers", ADMIN, data=b"layer").headers["Location"]
    assert longshore.api("HEAD", location, ADMIN).ok


def test_a_restarted_worker_keeps_the_secrets_of_its_step(tmp_path):
    """A worker gets only what it needs | but after a kill it gets them again, for the outputs of its adopted step"""
    fleet = strict_fleet(tmp_path)
    try:
        first = fleet.worker(ADMIN, state="kept")
        fleet.ok("secret", "set", "KEY", token=ADMIN, stdin="hunter2")
        step = {"run": "echo began; sleep 3; echo a >/out", "secrets": ["KEY"], "outputs": ["/out"]}
        run = fleet.ok("submit", fleet.file(step), token=ADMIN).strip()
        until("it runs", lambda: "began" in fleet.ok("logs", run, token=ADMIN))
        first.kill()
        first.wait()
        fleet.worker(ADMIN, state="kept")
        assert len(fleet.ended(fleet.ok("watch", run, token=ADMIN), ADMIN).steps["s"]["attempts"]) == 1
    finally:
        fleet.stop()


def test_doctor_says_that_released_workers_are_trusted(fleet, longshore):
    """The operator knows what is open | `doctor` without and with --strict-workers"""
    longshore.coordinator().worker(ADMIN)
    texts = [own.call("doctor", token=ADMIN)[1] for own in (longshore, fleet)]
    assert ["--strict-workers" in text for text in texts] == [True, False]


def test_two_unix_users_have_their_own_caches():
    """Unix users share no cache | `longshore run` with the same key as two users, and as the first again"""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name:
        home, seen = Path(name), []
        home.chmod(0o777)
        group = str(os.stat(services.engine().removeprefix("unix://")).st_gid)
        own = Longshore(home)
        cache = {"caches": [{"key": home.name, "path": "/cache"}]}
        own.binary = shutil.copy(BINARY, home)
        for user in ("61001", "61002", "61001"):
            own.prefix = [*AS_ROOT, "setpriv", "--reuid", user, "--regid", group, "--clear-groups"]
            own.env["LONGSHORE_STATE"] = str(home / user)
            step = {"image": BUSYBOX, "run": f"echo {user} >>/cache/users; echo seen $(cat /cache/users)."}
            seen += re.findall(r"seen ([\d ]+)\.", own.run(cache | step).text)
        assert seen == ["61001", "61002", "61001 61001"]
