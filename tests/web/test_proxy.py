"""Tests a fleet behind nginx, with TLS and a path prefix. Covers a generated API client, the web UI, the command line
and a worker."""

import importlib
import io
import json
import os
import ssl
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
import requests
from playwright.sync_api import expect

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S

from .nginx import certificate, nginx
from .user import User, pipeline, tab

FILE = f"""
name: generated
parameters: {{greeting: {{}}}}
defaults: {{image: "{BUSYBOX}", workdir: /src}}
steps:
  - name: build
    sources: [{{path: .., target: /src}}]
    outputs: [dist]
    run: |
      mkdir dist; cp large dist/; echo "${{{{ parameters.greeting }}}} $(cat words) on ${{{{ git.branch }}}}"
      echo "lock=${{{{ hash('../words') }}}}" >> "$LONGSHORE_OUTPUT"
  - name: test
    from: build
    matrix: {{dir: [a/b]}}
    run: echo in ${{{{ matrix.dir }}}}; exit 3
"""
# Larger than nginx's default limit of 1 MiB for a request body.
LARGE = os.urandom(3 << 20)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    home = tmp_path_factory.mktemp("proxy")
    fleet = User(home).coordinator()
    fleet.env["SSL_CERT_FILE"] = str(certificate(home))
    with nginx(home, fleet.url) as address:
        fleet.env["LONGSHORE_COORDINATOR"] = address
        worker = fleet.worker("--slots", "2")
        yield fleet
        worker.terminate()
        assert worker.wait(TIMEOUT_S) == 0
    fleet.stop()


@pytest.fixture(scope="module")
def generated(fleet):
    """Calls an operation of a client that openapi-python-client has generated from the OpenAPI document."""
    address, trusted = fleet.env["LONGSHORE_COORDINATOR"], fleet.env["SSL_CERT_FILE"]
    document = fleet.home / "openapi.json"
    document.write_bytes(requests.get(f"{address}/openapi.json", verify=trusted, timeout=TIMEOUT_S).content)
    (fleet.home / "config.json").write_text('{"post_hooks": []}')
    command = [Path(sys.executable).with_name("openapi-python-client"), "generate", "--path", document]
    command += ["--meta", "none", "--config", "config.json", "--output-path", "client", "--fail-on-warning"]
    subprocess.run(command, cwd=fleet.home, check=True)
    sys.path.insert(0, str(fleet.home))
    trust = ssl.create_default_context(cafile=trusted)
    client = importlib.import_module("client").AuthenticatedClient(address, token=ADMIN, verify_ssl=trust)

    def call(operation, *path, **rest):
        if isinstance(rest.get("body"), bytes):
            rest["body"] = importlib.import_module("client.types").File(io.BytesIO(rest["body"]))
        return importlib.import_module(f"client.api.{operation}").sync(*path, client=client, **rest)

    return call


def project():
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as tar:
        for name, content in {"top/words": b"world", "top/large": LARGE, "top/ci/p.yaml": FILE.encode()}.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


def test_a_generated_client_submits_a_file_follows_it_and_reads_values_log_and_an_output(generated):
    archive = generated("blobs.post_archive", body=project()).archive
    options = {"archive": archive, "directory": "top/ci", "git_branch": "main", "label": ["by=client"]}
    run = generated("runs.submit_file", body=FILE.encode(), parameter=["greeting=hello,"], **options).run

    lines = generated("runs.follow_run", run).splitlines()
    events = [json.loads(line.removeprefix("data:")) for line in lines if line.startswith("data:")]
    assert [events[0]["type"], events[-1]["type"]] == ["view", "end"]
    view = generated("runs.get_run", run)
    build, test = view.steps
    assert (view.outcome, build.outcome.kind, test.outcome.exit_) == ("failed", "passed", 3)
    assert len(build.outputs.values["lock"]) == 32
    assert [listed.run for listed in generated("runs.list_runs", label="by=client").runs] == [run]

    assert generated("logs.get_logs", run, step="build") == "hello, world on main\n"
    assert [line.text for line in generated("logs.get_log_lines", run, test.step).events] == ["in a/b"]
    with tarfile.open(fileobj=generated("steps.get_outputs", run, "build").payload) as outputs:
        assert outputs.extractfile("dist/large").read() == LARGE
    assert generated("steps.explain_step", run, test.step).told
    assert generated("fleet.list_workers").workers[0].alive
    assert "parameter=greeting=VALUE" in generated("runs.submit_file", body=FILE.encode()).error.message


@pytest.mark.short
def test_the_page_works_below_the_prefix_and_lines_are_not_held_back(fleet, browser):
    address, outside = fleet.env["LONGSHORE_COORDINATOR"], []
    context = browser.new_context(ignore_https_errors=True)
    page = context.new_page()
    page.on("response", lambda answer: answer.url.startswith(address) and answer.status < 400 or outside.append(answer))
    page.goto(f"{address}/workers")
    page.get_by_label("Token").fill(ADMIN)
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="Workers")).to_be_visible()
    assert [(cookie["path"], cookie["secure"]) for cookie in context.cookies()] == [("/longshore", True)]

    page.get_by_role("link", name="Submit").click()
    parent = {"name": "..", "run": "sleep 2; echo while it runs; sleep 600"}
    steps = [parent, {"name": "b", "from": "..", "run": "true"}]
    page.get_by_label("Pipeline").fill(pipeline("below", steps))
    page.get_by_role("button", name="Submit").click()
    tab(page, "Graph")
    page.locator(".graph a").first.click()
    expect(page.locator('.row[data-line="1"]')).to_contain_text("while it runs")
    page.get_by_role("button", name="Cancel", exact=True).click()
    expect(page.locator("h1")).to_contain_text("cancelled")
    page.get_by_role("link", name="Runs").click()
    page.get_by_role("button", name="Sign out").click()
    expect(page.get_by_label("Token")).to_be_visible()
    assert (outside, context.cookies()) == ([], [])
    context.close()


def test_the_command_line_uploads_through_it_and_names_a_proxy_that_refuses(fleet):
    (fleet.home / "src").mkdir()
    (fleet.home / "src/large").write_bytes(LARGE[1:])
    steps = [{"name": "a", "sources": [{"path": "src", "target": "/src"}], "run": "wc -c </src/large"}]
    file = fleet.home / "p.json"
    file.write_text(pipeline("uploads", steps))
    with nginx(fleet.home, fleet.url, without="client_max_body_size 0;") as strict:
        assert "client_max_body_size" in fleet.cli("submit", str(file), "--coordinator", strict, code=2)
    assert f"a | {len(LARGE) - 1}" in fleet.cli("submit", str(file), "--watch")


def test_a_sandbox_is_reached_through_it(fleet):
    # A sandbox template needs /bin/bash.
    script = """printf '#!/bin/sh\\nexec /bin/sh "$@"' >/bin/bash; chmod +x /bin/bash"""
    run = fleet.submit("template", [{"name": "bash", "run": script, "snapshot": "always"}])
    fleet.settled(run)
    box = fleet.cli("sandbox", "create", f"run:{run}/bash", "--network", "none").strip()
    assert fleet.cli("sandbox", "exec", box, "cat", stdin="both ways") == "both ways"
    fleet.cli("sandbox", "rm", box)
