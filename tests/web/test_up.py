"""`longshore up`: beside `longshore run`, after a kill, without a token, and with a webhook."""

import queue
import re
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from standardwebhooks import Webhook

from tests.harness import BINARY, TIMEOUT_S, until

from .user import User, pipeline


def test_up_adopts_what_a_killed_one_left_running_and_commands_know_all_runs(tmp_path):
    here = User(tmp_path, token="")
    here.cli("run", "-", stdin=pipeline("earlier", [{"name": "a", "run": "echo old"}]))
    here.up()
    try:
        assert "running already" in here.cli("up", code=2)
        for origin, status in [("http://127.0.0.1:1", 403), ("null", 403), (here.url, 200)]:
            assert here.api("GET", "/v1/runs", headers={"Origin": origin}).status_code == status
        assert "started by `longshore run`" in here.cli("cancel", "last", code=2)
        assert "does not require a token" in here.cli("token", "add", "x", code=2)
        steps = [{"name": "a", "run": "echo before; sleep 3; echo after"}, {"name": "b", "from": "a", "run": "true"}]
        run = here.submit("later", steps)
        until("the step prints", lambda: here.cli("logs", run, "a"))
        here.process.kill()
        here.process.wait()
        view = here.up().settled(run)
        assert (view["outcome"], len(view["steps"][0]["attempts"])) == ("passed", 1)
        worker = here.api("GET", "/v1/workers").json()["workers"][0]["worker"]
        here.cli("drain", worker)
        here.stop()
        here.up()
        until("the worker is drained", lambda: "drained" in here.cli("workers"))
    finally:
        here.stop()
    listed = [line.split()[:2] for line in here.cli("ls").splitlines()[1:]]
    assert [name for _, name in listed] == ["later", "earlier"]
    assert here.cli("logs", "last", "a") == "before\nafter\n"
    assert here.cli("logs", listed[1][0], "a") == "old\n"


@pytest.mark.short
def test_up_prints_its_address_as_the_first_line_of_its_standard_output(user):
    command = [BINARY, "up", "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, env=user.env, stdout=subprocess.PIPE, text=True) as process:
        first = process.stdout.readline()
        process.terminate()
    assert re.fullmatch(r"http://127\.0\.0\.1:\d+\n", first)


def test_a_webhook_is_signed_retried_and_logged(up):
    received, statuses = queue.Queue(), iter([500])

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            received.put((self.rfile.read(int(self.headers["Content-Length"])), dict(self.headers)))
            self.send_response(next(statuses, 204))
            self.end_headers()

    server = HTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    wanted = {"url": f"http://127.0.0.1:{server.server_port}/", "events": ["run.settled", "step.settled"]}
    hook = up.api("POST", "/v1/webhooks", json=wanted).json()
    run = up.submit("hooked", [{"name": "a", "run": "exit 3"}])
    payloads = [Webhook(hook["secret"]).verify(*received.get(timeout=TIMEOUT_S)) for _ in range(3)]
    assert {(it["type"], it["run"]["run"]) for it in payloads} == {("run.settled", run), ("step.settled", run)}
    assert payloads[0] == payloads[2]

    def logged():
        deliveries = up.api("GET", f"/v1/webhooks/{hook['id']}/deliveries").json()["deliveries"]
        return all(delivery["state"] == "delivered" for delivery in deliveries) and deliveries

    assert sorted([tried["status"] for tried in it["tries"]] for it in until("all are delivered", logged)) == [
        [204],
        [500, 204],
    ]
    assert hook["secret"] not in up.api("GET", "/v1/webhooks").text
    assert up.api("DELETE", f"/v1/webhooks/{hook['id']}").status_code == 204
    server.shutdown()
