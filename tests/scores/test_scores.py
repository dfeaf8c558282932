"""Neither the cache, a retry nor a broken harness changes a score, and summaries say what they leave out."""

import csv
import json
import subprocess

import pytest

from tests.harness import TIMEOUT_S, until
from tests.harness.engines import remove_snapshot, snapshots

pytestmark = pytest.mark.short

# Each attempt of a row produces a different sample.
SAMPLE = 'echo "sample=s$(cat /proc/sys/kernel/random/uuid)" >>$LONGSHORE_OUTPUT'
THREE = [{"id": n} for n in (1, 2, 3)]


def test_the_cache_keeps_wrong_answers_and_counts_second_tries(user):
    step = user.rows(THREE) | {"cache": True, "run": f"{SAMPLE}; test $LONGSHORE_ROW_KEY = 1"}
    user.run(step)
    samples = user.column("values")
    user.run(step)
    assert (user.column("values"), user.column("verdict")) == (samples, ["passed", "failed", "failed"])
    assert "more than one try" not in user.ok("results")
    user.ok("retry", "--only", "failed")
    user.run(step)
    assert [sample in samples for sample in user.column("values")] == [True, False, False]
    assert user.column("cached") == [True] * 3
    assert "2 rows had more than one try" in user.ok("results")
    user.ok("replay")


def test_a_cached_answer_gives_its_test_the_same_verdict(user):
    script = "echo $LONGSHORE_ROW_KEY >/answer; test $LONGSHORE_ROW_KEY != 3"
    answer = user.rows(THREE) | {"name": "answer", "cache": True, "run": script}
    for is_cached in [False, True]:
        user.run(answer, {"from": "answer", "run": "grep 1 /answer"})
        assert [record["cached"] for record in user.results("answer")] == [is_cached] * 3
        assert user.column("verdict") == ["passed", "failed", "failed"]


def test_a_cached_test_judges_each_new_answer(user):
    answer = user.rows(THREE) | {"name": "answer", "run": "cat /proc/sys/kernel/random/uuid >/answer"}
    test = {"from": "answer", "cache": True, "run": 'echo "sample=s$(cat /answer)" >>$LONGSHORE_OUTPUT'}
    user.run(answer, test)
    first = user.column("values")
    user.run(answer, test)
    assert [sample in first for sample in user.column("values")] == [False] * 3


def test_a_row_shows_the_answer_that_was_scored_after_its_snapshot_is_gone(user):
    answer = user.rows(THREE) | {"name": "answer", "cache": True, "run": f"{SAMPLE}; cp $LONGSHORE_OUTPUT /answer"}
    test = {"from": "answer", "run": "cat /answer >>$LONGSHORE_OUTPUT"}
    others = snapshots()
    user.run(answer, test)
    first = user.column("values")
    for snapshot in snapshots() - others:
        remove_snapshot(snapshot)
    for is_cached in [False, True]:
        user.run(answer, test)
        answers = user.results("answer")
        assert user.column("values") == [record["values"] for record in answers] != first
        assert [record["cached"] for record in answers] == [is_cached] * 3
        user.ok("replay")


def test_a_retry_after_term_only_goes_on(user):
    script = f"{SAMPLE}; if [ $LONGSHORE_ROW_KEY = 3 ]; then mkfifo /never; cat /never; fi; false"
    file = user.file(user.rows(THREE, parallel=1) | {"run": script})
    finished = []
    for command in [["run", file], ["retry"]]:
        process = subprocess.Popen([user.binary, *command], env=user.env, cwd=user.home)
        user.processes.append(process)
        until("the last row runs", lambda: user.call("why", "last", "s#3")[1].startswith("s#3  running"))
        process.terminate()
        process.wait(TIMEOUT_S)
        assert user.column("verdict") == ["failed", "failed", "cancelled"]
        finished.append(user.results("s")[:2])
    assert finished[0] == finished[1]


def test_a_row_is_scored_once_its_command_has_started(user):
    two_lines = r"printf 'answer=one\ntwo\n' >>$LONGSHORE_OUTPUT"
    commands = [
        ("missing", ""),
        ("/etc/passwd", ""),
        ("sh", two_lines),
        ("sh", "missing"),
        ("sh", f"{two_lines}; false"),
    ]
    rows = [{"program": program, "script": script} for program, script in commands]
    user.run(user.rows(rows) | {"command": ["${{ row.program }}", "-c", "${{ row.script }}"]})
    assert user.column("verdict") == ["infra", "infra", "failed", "failed", "failed"]
    assert user.column("attempts") == [1] * 5


def test_an_answer_without_its_value_is_wrong(user):
    rows = user.rows([{"reply": reply} for reply in ["The answer is 42", "The answer is 7", "No idea"]])
    extract = """echo "$REPLY" | sed -n 's/The answer is /number=/p' >>$LONGSHORE_OUTPUT"""
    answer = rows | {"name": "answer", "env": {"REPLY": "${{ row.reply }}"}, "run": extract}
    user.run(answer, {"from": "answer", "env": {"NUMBER": "${{ steps.answer.number }}"}, "run": "[ $NUMBER = 42 ]"})
    [_, test] = user.json("results")
    assert test["scores"]["pass_rate"]["rate"] == pytest.approx(1 / 3)


@pytest.mark.parametrize("is_cached", [False, True])
def test_an_answer_without_its_file_is_wrong(user, is_cached):
    script = "mkdir /out; touch /out/notes; [ $LONGSHORE_ROW_KEY = 3 ] || echo $LONGSHORE_ROW_KEY >/out/answer"
    answer = user.rows(THREE) | {"name": "answer", "cache": is_cached, "outputs": ["/out"], "run": script}
    inputs = [{"from": "answer", "path": "out/answer", "target": "/in"}]
    for expects_hits in [False, is_cached]:
        user.run(answer, {"from": "answer", "cache": is_cached, "inputs": inputs, "run": "grep 1 /in/answer"})
        assert user.column("verdict") == ["passed", "failed", "failed"]
        assert user.column("cached") == [expects_hits] * 3
        user.ok("replay")


def test_a_child_that_was_killed_for_memory_is_counted(user):
    script = "if [ $LONGSHORE_ROW_KEY = 2 ]; then dd if=/dev/zero of=/dev/null bs=200M count=1 || true; fi"
    user.run(user.rows(THREE, parallel=1) | {"resources": {"memory": "32MiB"}, "run": script})
    assert "in 1 row a process was killed for lack of memory" in user.ok("results")
    assert user.column("out_of_memory") == [False, True, False]


def test_a_mean_says_which_rows_it_leaves_out(user):
    rows = [{"line": line} for line in ("score=1", "score=nan", "")]
    user.run(user.rows(rows) | {"env": {"LINE": "${{ row.line }}"}, "run": "echo $LINE >>$LONGSHORE_OUTPUT"})
    assert "the mean of score leaves out 2 rows without a number" in user.ok("results")


def test_only_the_same_rows_are_compared(user):
    def run(rows, **keys):
        return user.run(user.rows(rows, **keys) | {"run": "grep -q 1 $LONGSHORE_ROW"}).id

    without_key = run(THREE)
    run(THREE[:2])
    assert "1 still failing" in user.ok("results", "--against", without_key)
    run(THREE[::-1])
    assert "give both a `key`" in user.refused("results", "--against", without_key)
    with_key = run(THREE, key="id")
    run([{"id": 10}], key="id")
    assert "nothing to compare" in user.refused("results", "--against", with_key)


def test_an_export_has_every_field(user):
    rows = [
        {"prompt": f'"{n}",\n' * 20_000, "tests": [n, {"a": None}]} | {f"f{k}": k for k in range(40)} for n in range(4)
    ]
    user.run(user.rows(rows, repeat=2) | {"run": "true"})
    twice = [row for row in rows for _ in range(2)]
    assert user.column("fields") == twice
    table = csv.DictReader(user.ok("results", "--format", "csv").splitlines(keepends=True))
    read = [(line["fields.prompt"], json.loads(line["fields.tests"])) for line in table]
    assert read == [(row["prompt"], row["tests"]) for row in twice]
