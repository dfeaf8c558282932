"""A step's tests are those that it has run itself."""

import pytest
from harness import ADMIN, Longshore

WRITE = """echo '<testsuite><testcase name="t"/></testsuite>' >/junit.xml"""
REPORTS = {"reports": {"junit": "/*.xml"}}


@pytest.mark.parametrize("flags", [[], ["--direct"]], ids=["supervised", "direct"])
def test_a_report_that_the_parent_left_does_not_count(tmp_path, request, flags):
    fleet = Longshore(tmp_path)
    request.addfinalizer(fleet.stop)
    fleet.coordinator().worker(ADMIN, *flags)
    # Without a supervisor, times have whole seconds.
    first = f"{WRITE}; touch -t 202001010000 /junit.xml" if flags else WRITE
    ended = fleet.run(
        {"name": "parent", "run": first} | REPORTS,
        {"name": "again", "from": "parent", "run": WRITE} | REPORTS,
        {"name": "chain", "from": "again", "run": "true"} | REPORTS,
        {"name": "crashes", "from": "chain", "run": "false", "fresh": True} | REPORTS,
        {"name": "another", "from": "chain", "run": "cp -p /junit.xml /own.xml"} | REPORTS,
        token=ADMIN,
    )
    passed = {name: (it.get("outputs") or {}).get("tests", {}).get("passed") for name, it in ended.steps.items()}
    assert passed == {"parent": 1, "again": 1, "chain": None, "crashes": None, "another": 1}
    assert "an earlier step has left it" in ended.text
