"""Tests `split`, which divides a step's tests by their durations in earlier runs."""

import json
import random
import statistics
from collections import Counter

import pytest
from conftest import pipeline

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
        split = {"parts": 4, "list": "python -m pytest --collect-only --quiet", "containing": "::"}
        command = 'python -m pytest --quiet --junitxml=junit.xml "$@"'
        view = split_run(up, tmp_path, "uneven", image=with_pytest, split=split, run=command)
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
