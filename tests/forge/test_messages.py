"""Tests the messages for a team's chat, with a receiver that takes what Slack's incoming webhooks take."""

import json

import pytest

from tests.harness import BUSYBOX, until

from .fleet import pipeline
from .relay import Relay

CI = {".longshore/ci.yaml": pipeline("push", {"name": "test", "run": "test ! -s broken"})}


@pytest.fixture
def chat(fleet):
    """Returns a function that waits until all deliveries were tried, and returns the texts that have arrived."""
    with Relay(list, status=200) as receiver:
        hook = fleet.json("webhook", "add", f"{receiver.url}/secret", "--slack")[0]["id"]

        def texts():
            deliveries = f"/v1/webhooks/{hook}/deliveries"
            until("all are sent", lambda: all(it["tries"] for it in fleet.get(deliveries).json()["deliveries"]))
            return [json.loads(body)["text"] for _, body in receiver.seen]

        yield texts
        listed = fleet.ok("webhook", "list")
        fleet.ok("webhook", "remove", hook)
    assert "status 200" in listed and "secret" not in listed


@pytest.mark.short
def test_the_default_branch_says_once_that_it_is_red_and_once_that_it_is_green_again(fleet, app, chat):
    def push(files, **how):
        return app.status(app.push(files, **how))["target_url"]

    push(CI)
    red = push({"broken": "1"}, message="Tell <!channel> & @all")
    push({"broken": "2"})
    push({"broken": ""}, to="topic")
    (message,) = chat()
    assert f"main of {app.view['name']} is red: <{red}|ci #2> failed" in message
    assert "Tell &lt;!channel&gt; &amp; @\u200ball" in message and "test: exit code 1" in message

    green = push({"README": "fixed"})
    # The failure of an older commit says nothing about the branch.
    fleet.refused("retry", red.split("/")[-1], "--watch")
    _, message = chat()
    assert f"<{green}|ci #5> is green again on main" in message


def test_a_batch_says_how_many_of_its_rows_have_passed(fleet, chat):
    fleet.write("", {"rows.jsonl": '{"n": 1}\n{"n": 1}\n{"n": 1}\n{"n": 2}\n'})
    fleet.run({"run": "true"})
    fleet.call("batch", "rows.jsonl", "--image", BUSYBOX, "--", "sh", "-c", "grep -q 1 $LONGSHORE_ROW")
    (message,) = chat()
    assert message.startswith(f"The batch <{fleet.url}/runs/") and "3 of 4 passed (75.0%)" in message
