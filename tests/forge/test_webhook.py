"""A webhook whose deliveries do not arrive."""

import time

from tests.harness import until

from .fleet import pipeline
from .gitea import Repository
from .relay import Relay


def test_a_silent_webhook_is_noted_and_polls_stand_in_for_it(gitea, fleet, tmp_path):
    app, targets = Repository(gitea, tmp_path, gitea.user("owner")), []
    app.push({".longshore/ci.yaml": pipeline("push", "true")})
    until("Gitea is done with the push", lambda: '"Commits"' in str(app.api("GET", "/activities/feeds")))
    view = fleet.connect(app)
    with Relay(lambda: targets) as relay:
        relay.intercept(app, "push")
        until("it is fetched", lambda: fleet.get(f"/v1/repositories/{view['id']}").json()["overview"]["commit"])
        began = time.monotonic()
        fleet.event(view, app.push({"a": ""}))
        assert view["webhook"] in fleet.noted(view, "delivery", "the webhook did not deliver a push")
        assert "the webhook did not deliver a push" in fleet.ok("repo", "show", app.name)
        fleet.event(view, app.push({"b": ""}))
        assert time.monotonic() - began < view["poll_ms"] / 1000 / 2
        targets.append(fleet.url)
        app.push({"c": ""})
        until("the note is gone", lambda: fleet.notes(view) == {})
    fleet.ok("repo", "remove", app.name)
