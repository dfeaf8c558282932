"""Jobs on two hosts, while everything is killed."""

import collections
import random
import subprocess

import pytest

from tests.harness import SEED, services, until

from .workflows import IMAGE, App, containers, job, workflow

HOSTS = {"near": 1, "far": 2}  # the number of each worker's Engine


@pytest.fixture(scope="module", autouse=True)
def second_host(fleet):
    subprocess.run(
        f"docker -H {services.engine()} save {IMAGE} | docker -H {services.engine(2)} load", shell=True, check=True
    )
    fleet.start_worker("far", services.engine(2))


def test_warm_directories_travel(fleet, app):
    def last_worker():
        fleet.await_rest()
        return fleet.settled(fleet.runs(app.view)[0]["run"])["steps"][0]["attempts"][-1]["worker"]

    fleet.set_labels(small={"warm": ["~/.ccache"]})
    app.passes(workflow(a=job("mkdir -p ~/.ccache; touch ~/.ccache/kept")))
    first = last_worker()
    fleet.ok("drain", first)
    app.passes(workflow(a=job("ls ~/.ccache/kept")))
    assert last_worker() != first
    fleet.ok("drain", first, "--undo")


def test_no_job_stays_queued_and_nothing_is_left(gitea, fleet, tmp_path):
    dice = random.Random(SEED)
    fleet.relay.targets = lambda: dice.choice([[], [fleet.url]])
    apps = [App(gitea, tmp_path, gitea.user("owner")) for _ in range(5)]
    for app in apps:
        app.begin()
        fleet.connect(app, "--runners", "--warm-for-forks")
        app.push(workflow(a=job("sleep 1", strategy={"fail-fast": False, "matrix": {"n": list(range(20))}})))
    until("all jobs exist", lambda: all(app.jobs() for app in apps))

    def await_ended(count):
        lists = [(app, "/actions/jobs?status=completed&limit=1&page=1") for app in apps]
        until(f"{count} jobs end", lambda: sum(app.api("GET", path)["total_count"] for app, path in lists) >= count)

    for number, victim in enumerate(dice.sample([fleet.leader, fleet.leader, gitea, gitea, "near", "far"], 6), 1):
        await_ended(12 * number)
        if victim in HOSTS:
            fleet.workers[victim].kill()
            fleet.workers[victim].wait()
            fleet.start_worker(victim, services.engine(HOSTS[victim]))
        else:
            victim.kill()
            victim.start()
    await_ended(100)
    fleet.await_rest()
    until("no runner is left", lambda: not any(app.runners() for app in apps))
    until("no container is left", lambda: not any(containers(services.engine(it)) for it in HOSTS.values()))

    conclusions = collections.Counter(it["conclusion"] for app in apps for it in app.jobs())
    runs = [fleet.settled(run["run"]) for app in apps for run in fleet.runs(app.view) if run["outcome"] == "passed"]
    hosts = collections.Counter(run["steps"][0]["attempts"][-1]["worker"] for run in runs)
    print(conclusions, hosts)
    # Gitea loses a job if the connection breaks while it assigns that job.
    assert len(runs) == conclusions["success"] >= 90
    assert len(hosts) == 2
