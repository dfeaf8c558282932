"""Pushes commits while two coordinators and Gitea are being killed, and webhook deliveries are dropped or
duplicated."""

import collections
import random
import threading

from tests.harness import ADMIN, SCALE, SEED, services, until

from .fleet import Coordinator, Fleet, pipeline
from .gitea import Gitea, Repository
from .relay import Relay

PUSHES = 50 * SCALE
PUSHES_OF_BRANCH = 4

# One process is killed after this many pushes. The coordinators take turns, and every third kill hits Gitea.
KILL_EVERY = 6


def test_each_final_commit_has_one_run_and_its_status(tmp_path):
    dice, fleet, gitea, fates = random.Random(SEED), Fleet(tmp_path), Gitea(), collections.Counter()

    def targets():
        times = dice.choices([0, 1, 2], [3, 6, 1])[0]
        fates[("dropped", "delivered", "doubled")[times]] += 1
        return [dice.choice(coordinators).url for _ in range(times)]

    with Relay(targets) as relay:
        try:
            flags = ["--database", services.postgres(), "--public-url", relay.url]
            coordinators = [Coordinator(fleet, *flags) for _ in range(2)]
            fleet.url = fleet.env["LONGSHORE_COORDINATOR"] = coordinators[0].url
            fleet.env["LONGSHORE_TOKEN"] = ADMIN
            fleet.worker(ADMIN, "--slots", "4")
            app = Repository(gitea, tmp_path, gitea.user("owner"))
            app.push({".longshore/ci.yaml": pipeline("push", "test $(($(cat n) % 3)) != 0")})
            fleet.connect(app, "--poll", "3s")
            finals = push_all(app, [*coordinators, gitea], dice, fates)
            check(fleet, app, finals, fates)
        finally:
            try:
                fleet.stop()
            finally:
                gitea.remove()


def push_all(app, victims, dice, fates):
    """Returns the last commit of each branch, with its number."""
    finals, killing = {}, None
    for n in range(PUSHES):
        if n % KILL_EVERY == KILL_EVERY // 2:
            if killing:
                killing.join()
            victim = victims[n // KILL_EVERY % len(victims)]
            fates[f"kills of {type(victim).__name__}"] += 1
            # Kill at a random moment, during the next push or while the earlier pushes are still being processed.
            killing = threading.Timer(dice.uniform(0, 1), lambda it: (it.kill(), it.start()), [victim])
            killing.start()
        branch, commit = f"b{n // PUSHES_OF_BRANCH}", app.commit({"n": str(n)})
        until("the push is taken", lambda branch=branch: pushed(app, branch))
        finals[branch] = (commit, n)
    killing.join()
    return finals.values()


def pushed(app, branch):
    try:
        return app.push(to=branch)
    except ChildProcessError as error:
        # Gitea's own git may have left a lock file behind when it was killed.
        if ".lock" in str(error):
            for lock in app.gitea.home.glob("data/gitea-repositories/**/*.lock"):
                lock.unlink(missing_ok=True)
        return None


def check(fleet, app, finals, fates):
    for commit, n in finals:
        status = app.status(commit)
        [run] = fleet.runs(app.view, commit)
        assert (status["status"], run["outcome"]) == (("success", "passed") if n % 3 else ("failure", "failed"))
        assert status["target_url"].endswith(run["run"])
    runs = fleet.runs(app.view)
    assert max(collections.Counter(run["labels"]["commit"] for run in runs).values()) == 1
    for run in runs:
        app.status(run["labels"]["commit"])
        states = [it["status"] == "pending" for it in app.history(run["labels"]["commit"], "ci (push)")]
        assert states[0]
        assert states == sorted(states, reverse=True), "none is pending after its result"
    print(f"\n{PUSHES} pushes, {len(finals)} final commits, {len(runs)} runs; {dict(fates)}")
