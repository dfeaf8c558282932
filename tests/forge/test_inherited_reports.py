"""A step reports only the tests that it ran itself, not those in a report file inherited from its parent."""

import subprocess
import uuid

import pytest

from tests.harness import ADMIN, Longshore, until

WRITE = """echo '<testsuite><testcase name="t"/></testsuite>' >/junit.xml"""
REPORTS = {"reports": {"junit": "/*.xml"}}


@pytest.mark.parametrize("flags", [[], ["--direct"]], ids=["supervised", "direct"])
def test_a_report_that_the_parent_left_does_not_count(tmp_path, request, flags):
    fleet = Longshore(tmp_path)
    request.addfinalizer(fleet.stop)
    fleet.coordinator().worker(ADMIN, *flags)
    ended = fleet.run(
        {"name": "parent", "run": WRITE} | REPORTS,
        {"name": "again", "from": "parent", "run": WRITE} | REPORTS,
        {"name": "chain", "from": "again", "run": "true"} | REPORTS,
        {"name": "crashes", "from": "chain", "run": "false", "fresh": True} | REPORTS,
        {"name": "another", "from": "chain", "run": "cp -p /junit.xml /own.xml"} | REPORTS,
        token=ADMIN,
    )
    passed = {name: (it.get("outputs") or {}).get("tests", {}).get("passed") for name, it in ended.steps.items()}
    assert passed == {"parent": 1, "again": 1, "chain": None, "crashes": None, "another": 1}
    assert "an earlier step has left it" in ended.text


def test_a_report_in_a_cache_directory_does_not_count(tmp_path):
    user = Longshore(tmp_path)
    step = {"caches": [{"path": "/cache", "key": uuid.uuid4().hex}], "reports": {"junit": "/cache/*.xml"}}
    assert user.run(step | {"run": f"{WRITE}; mv /junit.xml /cache"}).steps["s"]["outputs"]["tests"]["passed"] == 1
    assert "an earlier step has left it" in user.run(step | {"run": "false"}).text


def test_a_restarted_worker_knows_the_reports_of_the_parent(tmp_path, request):
    fleet = Longshore(tmp_path)
    request.addfinalizer(fleet.stop)
    fleet.env["LONGSHORE_TOKEN"] = ADMIN
    worker = fleet.coordinator().worker(ADMIN, state="worker")
    child = {"from": "parent", "run": "mkfifo /gate; echo waiting; cat /gate"} | REPORTS
    fleet.ok("submit", fleet.file({"name": "parent", "run": WRITE}, child))
    until("the child runs", lambda: "waiting" in fleet.call("logs", "last", "s")[1].splitlines())
    worker.kill()
    worker.wait()
    fleet.worker(ADMIN, state="worker")
    container = fleet.ended("", ADMIN).steps["s"]["attempts"][0]["container"]
    subprocess.run(["docker", "exec", container, "sh", "-c", ": >/gate"], env=fleet.env, check=True)
    assert "an earlier step has left it" in fleet.ok("logs", "--follow", "last", "s")
