"""What can be seen in the dashboards, rules and runbooks without a fleet."""

import re

import pytest

from tests.harness import ROOT

from .dashboards import panels, read
from .generate import DASHBOARDS, NAMES, dashboard
from .replay import RULES, RULES_FILE, promtool

RUNBOOK_LINES_MAX = 30  # one screen

QUERIES = [target["expr"] for name in NAMES for panel in panels(read(name)) for target in panel["targets"]]
QUERIES += [rule["expr"] for rule in RULES.values()]


def documented(process: str) -> dict[str, str]:
    """The documented metrics and their types. The end-to-end test `monitoring` compares the documentation with the
    code."""
    section = (ROOT / "docs/reference/metrics.md").read_text().split(f"\n## {process}\n")[1].split("\n## ")[0]
    return dict(re.findall(r"^\| `(\w+)` \| (\w+) \|", section, re.MULTILINE))


def test_the_dashboards_are_current():
    written = {path.stem: path.read_text() for path in DASHBOARDS.iterdir()}
    current = written == {name: dashboard(name) for name in NAMES}
    assert current, "run tests/dashboards/generate.py"


@pytest.mark.parametrize("name", NAMES)
def test_every_panel_has_a_plain_title_and_one_sentence(name):
    for panel in panels(read(name)):
        assert "_" not in panel["title"]
        assert re.fullmatch(r"[A-Z][^.]+\.", panel["description"]), panel["title"]


def test_queries_name_only_documented_metrics():
    known = documented("Coordinator") | documented("Worker")
    for name in re.findall(r"longshore_\w+", " ".join(QUERIES)):
        assert name in known or known.get(re.sub("_(bucket|sum|count)$", "", name)) == "histogram", name


def test_only_the_gauges_of_the_leader_count():
    gauges = {name for name, kind in documented("Coordinator").items() if kind == "gauge"} - {"longshore_leader"}
    for query in QUERIES:
        for use in re.finditer(r"(longshore_\w+)(\{.*?\})?", query):
            if use[1] in gauges:
                assert query[use.end() :].startswith(" and on (instance) longshore_leader == 1"), query


def test_the_rules_are_valid():
    promtool("check", "rules", RULES_FILE)


@pytest.mark.parametrize("name", RULES)
def test_an_alert_names_its_runbook_which_begins_with_what_to_type(name):
    path = RULES[name]["annotations"]["runbook"]
    assert path == f"docs/runbooks/{name}.md"
    text = (ROOT / path).read_text()
    assert text.startswith(f"# {name}\n\n```console\n$ ")
    assert len(text.splitlines()) <= RUNBOOK_LINES_MAX


def test_every_runbook_has_an_alert():
    assert {path.stem for path in (ROOT / "docs/runbooks").iterdir()} == set(RULES)
