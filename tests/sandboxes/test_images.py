"""Sandboxes, templates and rows whose images come from a registry."""

import contextlib
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import requests
from e2b import RateLimitException, Sandbox, Template

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, docker
from tests.harness.engines import snapshots

from .fleet import BASE, build, out, second_engine


def publish(fleet, name, base=BASE, script="true"):
    """Pushes a new image that no host keeps, and returns the content of its file `/version`."""
    version = uuid.uuid4().hex
    context = fleet.write("image", {"Dockerfile": f"FROM {base}\nUSER 0\nRUN {script} && echo {version} >/version"})
    docker("build", "--network", "none", "--tag", name, context)
    docker("push", name)
    docker("rmi", name)
    return version


@contextlib.contextmanager
def gated(port):
    """Yields the port of a relay to a registry, and the event that its downloads of blobs wait for."""
    gate = threading.Event()

    class Relay(BaseHTTPRequestHandler):
        def do_GET(self):
            answer = requests.get(f"http://127.0.0.1:{port}{self.path}", headers=self.accepted(), timeout=TIMEOUT_S)
            self.send_response(answer.status_code)
            for header in answer.headers.items():
                self.send_header(*header)
            self.end_headers()
            if "/blobs/" in self.path:
                gate.wait(TIMEOUT_S)
            self.wfile.write(answer.content)

        def accepted(self):
            return {"Accept": ",".join(self.headers.get_all("Accept", []))}

    with ThreadingHTTPServer(("127.0.0.1", 0), Relay) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port, gate
        server.shutdown()


def test_a_template_that_adds_nothing_has_no_snapshot_and_keeps_its_content(new_fleet):
    fleet = new_fleet().start_worker()
    image = f"127.0.0.1:{fleet.registry()}/task"
    version = publish(fleet, image, script="userdel user && rm -r /home/user /usr/local/lib")
    before = snapshots()
    plain = build(Template().from_image(image))
    with_variables = build(Template().from_dockerfile(f"FROM {image}\nENV A=1\nENV B=$A$A"))
    assert snapshots() <= before

    publish(fleet, image)
    docker("pull", image)
    for template, value in [(plain, ""), (with_variables, "11")]:
        with Sandbox.create(template) as box:
            assert (
                out(box, "touch ~/a /code/a && echo $(id -un) $(cat /version)$B", user="user")
                == f"user {version}{value}"
            )


def test_a_long_pull_is_no_timeout(new_fleet):
    fleet = new_fleet().start_worker()
    port = fleet.registry()
    version = publish(fleet, f"127.0.0.1:{port}/task")
    with gated(port) as (relay, gate), ThreadPoolExecutor() as threads:
        patient = threads.submit(Sandbox.create, f"127.0.0.1:{relay}/task", request_timeout=TIMEOUT_S)
        with pytest.raises(RateLimitException, match="still being pulled"):
            Sandbox.create(f"127.0.0.1:{relay}/task")
        gate.set()
        with patient.result() as box:
            assert out(box, "cat /version") == version


def test_rows_run_in_their_images_and_a_missing_image_costs_only_its_row(new_fleet):
    fleet = new_fleet().start_worker().start_worker("far", "--docker", second_engine())
    repository = f"127.0.0.1:{fleet.registry()}/task"
    rows = [f"{tag},{publish(fleet, f'{repository}:{tag}', BUSYBOX)}" for tag in "abcd"]
    fleet.write(".", {"rows.csv": "\n".join(["tag,version", *rows * 3, "missing,none"])})
    step = {"for_each": "rows.csv", "image": repository + ":${{ row.tag }}", "run": 'grep "$WANTED" /version'}
    fleet.env["LONGSHORE_TOKEN"] = ADMIN
    fleet.run(step | {"env": {"WANTED": "${{ row.version }}"}})
    assert [row["verdict"] for row in fleet.results("s")] == ["passed"] * 12 + ["infra"]
