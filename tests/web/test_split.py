"""Tests `split`, which divides a step's tests by their durations in earlier runs."""

import json
import random
import statistics
from collections import Counter
from xml.etree import ElementTree

import pytest

from tests.harness import ROOT, docker

from .user import pipeline

# A line of `cases` has a test's name and its seconds.
RUNNER = """
echo '<testsuite>' >junit.xml
for name in "$@"; do
    echo "$name"; echo "<testcase name='$name' time='$(grep "^$name " cases | cut -d' ' -f2)'/>" >>junit.xml
done
echo '</testsuite>' >>junit.xml
[ "$LONGSHORE_ATTEMPT$*" != "1$FAILS" ]
"""


def split_run(up, folder, name, **step):
    step = {"name": "test", "sources": [{"path": ".", "target": "/src"}], "workdir": "/src"} | step
    (folder / "p.json").write_text(pipeline(name, [step | {"reports": {"junit": "junit.xml"}, "keep_going": True}]))
    return up.settled(up.cli("submit", str(folder / "p.json")).strip())


def run_recipe(up, folder, name, image):
    """Runs the manual's pipeline for pytest on the files in a folder."""
    page = (ROOT / "docs/reference/pipeline.md").read_text()
    recipe = page.split("## Splitting tests\n")[1].split("```yaml\n")[1].split("```")[0]
    own = "    sources: [{path: ., target: /src}]\n    workdir: /src\n    keep_going: true\n"
    (folder / "p.yaml").write_text(recipe.replace("name: tests", f"name: {name}").replace("python:3.15", image) + own)
    return up.settled(up.cli("submit", str(folder / "p.yaml")).strip())


def reported(up, view):
    """Each part's tests."""
    answers = [up.api("GET", f"/v1/runs/{view['run']}/steps/{it['step']}/tests") for it in view["steps"]]
    return [[json.loads(line) for line in it.content.splitlines()] if it.ok else [] for it in answers]


def names(up, view):
    return sorted(sorted(case["name"] for case in part) for part in reported(up, view))


@pytest.mark.short
def test_a_slow_test_gets_its_own_part_and_a_retry_runs_the_same_tests(up, tmp_path):
    def run(cases, fails="", parts=2):
        (tmp_path / "cases").write_text("".join(f"{name} {seconds}\n" for name, seconds in cases.items()))
        split = {"parts": parts, "list": "cut -d' ' -f1 cases"}
        return split_run(up, tmp_path, "split", split=split, run=RUNNER, env={"FAILS": fails})

    assert names(up, run({"a": 90, "b": 1, "c": 1, "d": 1})) == [["a", "c"], ["b", "d"]]
    failed = run({"a": 90, "b": 1, "c": 1, "new": 500}, fails="a")
    assert (failed["outcome"], names(up, failed)) == ("failed", [["a"], ["b", "c", "new"]])
    # This run has other durations, which the retry of the earlier one must not use.
    wide = run({"a": 1, "b": 70}, parts=3)
    assert (wide["outcome"], names(up, wide)) == ("passed", [[], ["a"], ["b"]])
    up.cli("gc")
    up.cli("retry", failed["run"], "--watch")
    assert names(up, up.settled(failed["run"])) == [["a"], ["b", "c", "new"]]


@pytest.mark.short
def test_a_part_without_tests_is_no_error_for_the_steps_that_use_its_results(up, tmp_path):
    test = {"name": "test", "split": {"parts": 3, "list": "echo a; echo b"}, "reports": {"junit": "junit.xml"}}
    test |= {"run": 'echo "$@" >/ran; echo "ran=$@" >$LONGSHORE_OUTPUT; echo "<testsuite/>" >junit.xml'}
    per_part = {"matrix": {"part": [1, 2, 3]}}
    steps = [
        test | {"outputs": ["/ran"]},
        {"name": "child", "from": "test", "run": "cp /ran /copied", "outputs": ["/copied"]},
        {"name": "grandchild", "from": "child", "run": "grep ${{ steps.test.ran }} /copied"},
        {"name": "cached", "from": "test", "cache": True, "run": "cat /ran"},
        {"name": "rows", "from": "test", "for_each": {"range": 2}, "run": "cat /ran"},
        {"name": "score", "from": "rows", "run": "cat /ran"},
        {"name": "files", "inputs": [{"from": "test", "target": "/in"}], "run": "cat /in/ran"} | per_part,
        {"name": "value", "run": "echo ${{ steps.test.ran }}"} | per_part,
        {
            "name": "merge",
            "inputs": [{"from": "test", "path": "ran", "target": "/in"}, {"from": "child", "target": "/in"}],
            "needs": ["grandchild", "cached", "score", "files", "value"],
            "when": 'outcome("child") == "passed"',
            "run": 'test "$(echo $(cat /in/*/*))" = "a a b b"',
        },
    ]
    view = up.settled(up.submit("empty part", steps))
    outcomes = {step["step"]: step["outcome"] for step in view["steps"]}
    skipped = {"kind": "skipped", "because": "a part without tests"}
    others = {name: outcome for name, outcome in outcomes.items() if outcome != {"kind": "passed"}}
    assert others == {f"{step['name']}[part=3]": skipped for step in steps[1:-1]}
    assert view["outcome"] == "passed" and "does not exist" not in up.cli("logs", view["run"])
    assert "its part had no tests" in up.cli("why", view["run"], "child[part=3]")
    assert "same" in up.cli("replay", view["run"])


def test_a_part_with_tests_must_still_leave_its_outputs(up):
    script = 'echo split_empty=true >$LONGSHORE_OUTPUT; echo "$@"'
    step = {"name": "test", "split": {"parts": 2, "list": "echo a"}, "run": script, "outputs": ["/none"]}
    view = up.settled(up.submit("no outputs", [step | {"keep_going": True}]))
    assert [step["outcome"]["kind"] for step in view["steps"]] == ["error", "passed"]


@pytest.mark.parametrize("script", ["echo a; exit 1", "true", "(echo a; exit 1) | cat"])
def test_a_list_that_fails_or_is_empty_fails_the_run(up, tmp_path, script):
    view = split_run(up, tmp_path, "no list", split={"parts": 2, "list": script}, run='echo "$@"')
    assert view["outcome"] == "failed"
    assert "`split.list`" in up.cli("logs", view["run"])


@pytest.mark.parametrize(("second", "outcome"), [("c b a a", "passed"), ("b c", "failed")])
def test_all_parts_must_list_the_same_names(up, tmp_path, second, outcome):
    # Without `a`, the second part takes `c` too, and no part takes `b`.
    script = f"case $LONGSHORE_STEP in *=1]) set a b c ;; *) set {second} ;; esac; printf '%s\\n' $*"
    overwrites_its_values = 'echo "ran=$@" >$LONGSHORE_OUTPUT'
    test = {"name": "test", "user": "1000", "split": {"parts": 2, "list": script}, "run": overwrites_its_values}
    (tmp_path / "p.json").write_text(pipeline("lists", [test, {"name": "next", "from": "test", "run": "true"}]))
    view = up.settled(up.cli("submit", str(tmp_path / "p.json")).strip())
    assert view["outcome"] == outcome
    assert ("may have run in no part" in json.dumps(view)) == (outcome == "failed")
    assert "same" in up.cli("replay", view["run"])


PROJECT = {
    "tests/test_a.py": """
import warnings, pytest
warnings.warn("tests/test_a.py::test_a is old")
print("at::import")
def test_a(): warnings.warn("std::vector")
def test_ab(): pass
@pytest.mark.slow
def test_slow(): assert False
@pytest.mark.parametrize("text", ["", " ", "a b", "a  b", "a::b", "[", "]", "-k", "@a", "é", "a\\nb", "$(a)", "*", "'"])
def test_odd(text): pass
class TestB:
    def test_c(self): pass
""",
    "tests/sub dir/test_[b].py": '""">>> 1\n1\n"""\ndef test_b(): pass\n',
    "other/test_c.py": "def test_c(): pass\n",
}
SETTINGS = [
    "",
    "addopts = -v",
    "addopts = -q",
    pytest.param("addopts = tests -m 'not slow'", marks=pytest.mark.short),
    "addopts = -s -ra --color=yes --doctest-modules tests/test_a.py::test_odd 'tests/sub dir'",
    "testpaths = tests",
    "verbosity_test_cases = 2\ndisable_test_id_escaping_and_forfeit_all_rights_to_community_support = true",
]


@pytest.mark.parametrize("settings", SETTINGS)
def test_the_recipe_for_pytest_runs_what_pytest_alone_runs(up, tmp_path, with_pytest, settings):
    for name, text in (PROJECT | {"pytest.ini": f"[pytest]\nmarkers = slow\n{settings}\n"}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    script = "cp -r /project /src; cd /src; pytest --junitxml=junit.xml >&2; echo $?; od -An -v -tx1 junit.xml"
    code, *report = docker(
        "run", "--rm", "--network=none", f"-v{tmp_path}:/project:ro", with_pytest, "sh", "-c", script
    ).split()
    alone = [case.get("name") for case in ElementTree.fromstring(bytes.fromhex("".join(report))).iter("testcase")]
    view = run_recipe(up, tmp_path, "recipe", with_pytest)
    parts = names(up, view)
    assert view["outcome"] == {"0": "passed", "1": "failed"}[code]
    assert len(alone) > 10 and all(parts)
    assert Counter(name for part in parts for name in part) == Counter(alone)


def test_the_recipe_for_pytest_fails_if_a_file_cannot_be_imported(up, tmp_path, with_pytest):
    (tmp_path / "test_a.py").write_text("def test_a(): pass\n")
    (tmp_path / "test_b.py").write_text("import absent\n")
    view = run_recipe(up, tmp_path, "broken", with_pytest)
    assert view["outcome"] == "failed" and "No module named 'absent'" in up.cli("logs", view["run"])


def test_2000_uneven_tests_of_pytest_run_once_each_in_four_even_parts(up, tmp_path, with_pytest):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    draw = random.Random(seed)
    # Most tests take milliseconds. The few that take seconds would all meet in one part if the tests were dealt out.
    seconds = {n: 1.5 if n % 100 == 0 else min(draw.paretovariate(1.5) / 200, 0.5) for n in range(2000)}

    def run():
        for file in range(0, len(seconds), 50):
            tests = [f"def test_{n:04}(): time.sleep({it})\n" for n, it in seconds.items() if file <= n < file + 50]
            (tmp_path / f"test_{file:04}.py").write_text("import time\n" + "".join(tests))
        view = run_recipe(up, tmp_path, "uneven", with_pytest)
        parts = reported(up, view)
        assert view["outcome"] == "passed"
        assert Counter(case["name"] for part in parts for case in part) == Counter(f"test_{n:04}" for n in seconds)
        took = [step["attempts"][0]["phases"]["exec_ms"] for step in view["steps"]]
        print(f"the parts took {took} ms; the slowest {max(took) / statistics.mean(took):.2f} of the mean")
        return parts

    first = run()
    seconds[2000] = 0.01
    second = run()
    # A busy machine stretches each run differently, so both divisions are weighed by the first run's durations.
    known = {case["name"]: case["ms"] for part in first for case in part}
    before, after = ([sum(known.get(case["name"], 0) for case in part) for part in it] for it in (first, second))
    assert max(after) <= 1.15 * statistics.mean(after) < max(before)
