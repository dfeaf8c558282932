"""Steps with rows, and large matrices: their results in the API and in the web UI."""

import csv
import io
import json
import math
import os
import re
import xml.etree.ElementTree as ET

import pytest
from playwright.sync_api import expect

from tests.harness.browser import picture

from .user import pipeline, tab

# For screenshots, use as many tasks as a real evaluation has.
TASKS = 164 if os.environ.get("SCREENSHOTS") else 30
MODELS = {"small": 3, "medium": 5, "large": 11}
SOLVE = r"""
echo "tokens=$((200 + N * 37 % 400))" >> "$LONGSHORE_OUTPUT"
[ $((N % 13)) != 0 ] || sleep 0.$((N % 4))5
[ $(((N + SHIFT) % EVERY)) = 0 ] || exit 0
case $((N % 4)) in
  1) echo "NameError: name 'math' is not defined" >&2;;
  3) echo 'IndexError: list index out of range' >&2;;
  *) echo AssertionError >&2;;
esac; exit 1
"""
ODD = ['=1+1,"x"', "<img src=x onerror=alert(1)> & ]]>", "007", "a/b?c#d é"]


def submit(up, name, rows, steps):
    (up.home / f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    (up.home / f"{name}.yaml").write_text(pipeline(name, steps))
    return up.cli("submit", str(up.home / f"{name}.yaml")).strip()


def evaluate(up, tasks, models, shift=0):
    solve = {
        "name": "solve",
        "from": "prepare",
        "matrix": {"model": models},
        "for_each": {"file": "eval.jsonl", "key": "task", "min_passed": "70%"},
        "env": {"N": "${{ row.n }}", "MODEL": "${{ matrix.model }}", "SHIFT": str(shift)},
        "run": "".join(f"[ $MODEL != {model} ] || EVERY={every}\n" for model, every in MODELS.items()) + SOLVE,
    }
    rows = [{"task": f"Task/{n}", "n": n, "level": ["easy", "hard"][n % 2]} for n in tasks]
    run = submit(up, "eval", rows, [{"name": "prepare", "run": "touch /tests"}, solve])
    up.settled(run)
    return run


def failing(model, shift=0, tasks=range(TASKS)):
    return [f"Task/{n}" for n in tasks if (n + shift) % MODELS[model] == 0]


def records(up, run, **query):
    return [json.loads(line) for line in up.api("GET", f"/v1/runs/{run}/results", params=query).text.splitlines()]


def pages(up, path, **query):
    while query.get("cursor", True):
        answer = up.api("GET", path, params=query).json()
        query["cursor"] = answer["next_cursor"]
        yield answer


@pytest.fixture(scope="module")
def runs(up):
    """Two runs to compare. The earlier run has fewer rows, in a different order, and different rows fail in it."""
    return evaluate(up, range(11, -1, -1), ["small"], shift=1), evaluate(up, range(TASKS), list(MODELS))


def test_rows_are_listed_summed_up_and_compared(up, runs):
    before, run = runs
    assert [(it["step"], it["key"]) for it in records(up, run)] == [
        (f"solve[model={model}]", f"Task/{n}") for model in MODELS for n in range(TASKS)
    ]
    step = f"/v1/runs/{run}/steps/solve[model=small]"

    def listed(field, **query):
        return [row[field] for page in pages(up, f"{step}/rows", limit=7, **query) for row in page["rows"]]

    assert listed("key", verdict="failed") == failing("small")
    assert listed("key", verdict="failed", order="key", descending="true") == sorted(failing("small"), reverse=True)
    assert listed("seconds", order="duration") == sorted(listed("seconds"))
    assert listed("name", key="Task/2") == ["solve[model=small]#3"]

    query = {"step": "*small*", "by": "level"}
    (summary,) = up.api("GET", f"/v1/runs/{run}/results/summary", params=query).json()["steps"]
    assert summary["scores"]["pass_rate"]["rate"] == pytest.approx(1 - len(failing("small")) / TASKS)
    assert summary["scores"]["means"]["tokens"]["mean"] == pytest.approx(
        sum(200 + n * 37 % 400 for n in range(TASKS)) / TASKS
    )
    assert [(group["value"], group["scores"]["counts"]["failed"]) for group in summary["groups"]] == [
        ("easy", len(range(0, TASKS, 6))),
        ("hard", len(range(3, TASKS, 6))),
    ]
    assert "`level`" in up.api("GET", f"/v1/runs/{run}/results/summary?by=levle").json()["detail"]

    answers = list(pages(up, f"{step}/changes", against=before, limit=3))
    assert [(it["change"], it["now"]["key"]) for page in answers for it in page["changes"]] == [
        *(("newly_fails", key) for key in failing("small", 0, range(12))),
        *(("newly_passes", key) for key in failing("small", 1, range(11, -1, -1))),
    ]
    assert sum(page["not_compared"] for page in answers) == len(failing("small", 0, range(12, TASKS)))

    assert "Error" not in up.api("GET", f"/v1/runs/{run}/logs").text
    assert up.api("GET", f"/v1/runs/{run}/logs", params={"step": "solve[model=small]#1"}).text == "AssertionError\n"
    assert "name one" in up.api("GET", f"/v1/runs/{run}/logs", params={"step": "solve[model=small]"}).json()["detail"]
    assert "is a row" in up.api("POST", f"{step}%231/cancel").json()["detail"]


def test_models_and_tasks_are_a_grid_and_each_model_a_table(page, runs):
    before, run = runs
    page.goto(f"/runs/{run}")
    expect(page.locator(".members li").first).to_contain_text(f"{len(failing('small'))} failed")
    expect(page.locator(".grid .cell")).to_have_count(3 * TASKS)
    expect(page.locator(".grid .cell.is-failed")).to_have_count(sum(len(failing(model)) for model in MODELS))
    expect(page.locator(".grid").first.get_by_role("columnheader")).to_have_text([f"model={it}" for it in MODELS])
    picture(page, "grid")
    page.goto(f"/runs/{run}/matrices/solve?cursor=4")
    expect(page.get_by_role("rowheader").first).to_have_text("Task/4")
    page.get_by_role("link", name="Task/5 model=medium: failed").press("Enter")
    expect(page.locator(".subject")).to_contain_text("solve[model=medium] / Task/5 failed")
    expect(page.locator(".row.stderr")).to_contain_text("NameError")

    page.goto(f"/runs/{run}/steps/solve[model=small]")
    expect(page.locator(".kinds li").first).to_contain_text(re.compile(rf"^{len(range(0, TASKS, 6))}.*AssertionError"))
    assert sum(map(int, page.locator(".histogram td.number").all_inner_texts())) == TASKS
    page.get_by_label("Compare with").select_option(before)
    page.get_by_role("button", name="Compare").click()
    expect(page.locator(".newly_fails .named a")).to_have_text(failing("small", 0, range(12)))
    expect(page.locator(".newly_passes h2")).to_have_text("4 newly pass")
    page.get_by_label("Filter by verdict").get_by_role("link", name="failed").click()
    expect(page.locator(".results .key")).to_have_text(failing("small")[:50])
    picture(page, "rows")
    page.get_by_role("link", name="#", exact=True).click()
    expect(page.locator(".results .key").first).to_have_text(failing("small")[-1])
    page.get_by_label("Key begins with").fill("Task/2")
    page.keyboard.press("Enter")
    expect(page.locator(".results .key")).to_have_text(["Task/27", "Task/24", "Task/21"])
    with page.expect_download() as download:
        page.get_by_role("link", name="CSV").click()
    assert len(download.value.path().read_text().splitlines()) == TASKS + 1


def test_odd_texts_survive_every_format_and_repeats_give_pass_at_k(page, up):
    script = r"""
printf 'text=%s\nversion=3.10\nscore=-1.5\n' "$TEXT" >> "$LONGSHORE_OUTPUT"
printf '%s\001\n' "$TEXT"; [ $LONGSHORE_REPEAT -le $PASSES ]
"""
    step = {"name": "odd", "for_each": {"file": "odd.jsonl", "key": "id", "repeat": 3}, "run": script}
    step["env"] = {"TEXT": "${{ row.id }}", "PASSES": "${{ row.passes }}"}
    run = submit(up, "odd", [{"id": key, "passes": n} for n, key in enumerate(ODD)], [step])
    up.settled(run)
    found = records(up, run)
    assert [(it["key"], it["repeat"], it["values"]["text"]) for it in found] == [
        (key, repeat, key) for key in ODD for repeat in [1, 2, 3]
    ]
    assert (found[0]["values"]["score"], found[0]["as_written"]) == (-1.5, {"version": "3.10"})
    lines = list(csv.DictReader(io.StringIO(up.api("GET", f"/v1/runs/{run}/results?format=csv").text)))
    assert [line["key"] for line in lines[::3]] == ["'" + ODD[0], *ODD[1:]]
    assert (lines[0]["values.score"], lines[0]["values.version"], lines[0]["other"]) == ("-1.5", "3.10", "")
    (suite,) = ET.fromstring(up.api("GET", f"/v1/runs/{run}/results?format=junit").content)
    assert (suite.get("tests"), suite.get("failures"), len(suite.findall("*/failure"))) == ("12", "6", 6)
    assert suite[3].get("name") == f"{ODD[1]} (repeat 1)"
    (summary,) = up.api("GET", f"/v1/runs/{run}/results/summary").json()["steps"]
    assert {it["k"]: it["rate"] for it in summary["scores"]["pass_at_k"]} == pytest.approx(
        {k: sum(1 - math.comb(3 - c, k) / math.comb(3, k) for c in range(4)) / 4 for k in [1, 2, 3]}
    )

    page.goto(f"/runs/{run}")
    expect(page.locator(".grid .cell")).to_have_text(["0/3", "1/3", "2/3", "3/3"])
    expect(page.get_by_role("rowheader")).to_have_text(ODD)
    page.goto(f"/runs/{run}/steps/odd")
    expect(page.locator(".scores")).to_contain_text("pass@375.0%")
    expect(page.locator("main img")).to_have_count(0)
    page.get_by_label("Key begins with").fill(ODD[3])
    page.keyboard.press("Enter")
    expect(page.locator(".results .key")).to_have_count(3)
    page.locator(".results .key a").last.click()
    expect(page.locator(".subject")).to_contain_text(f"{ODD[3]} (3) passed")


def test_a_live_step_is_watched_and_every_row_has_one_record_after_a_cancel(page, up):
    step = {"name": "slow", "for_each": {"file": "slow.jsonl", "repeat": 2, "parallel": 1}}
    step |= {"env": {"N": "${{ row.n }}"}, "run": "[ $N -lt 2 ] || exec sleep 600"}
    run = submit(up, "slow", [{"n": n} for n in range(1200)], [step])
    page.goto(f"/runs/{run}/steps/slow")
    expect(page.locator(".counts")).to_contain_text("4 passed")
    expect(page.locator(".results tbody tr").last).to_contain_text("running")
    assert [it["verdict"] for it in records(up, run)] == ["passed"] * 4
    up.cli("cancel", run)
    expect(page.locator(".counts")).to_contain_text("2,396 cancelled")
    up.settled(run)
    assert [(it["number"], it["repeat"], it["verdict"], it["fields"]) for it in records(up, run)] == [
        (n + 1, repeat, "passed" if n < 2 else "cancelled", {"n": n}) for n in range(1200) for repeat in [1, 2]
    ]


def test_a_row_counts_as_its_parent_does_and_is_retried_though_the_run_passed(page, up):
    answer = {"name": "answer", "for_each": {"file": "two.jsonl", "min_passed": "0%"}, "env": {"N": "${{ row.n }}"}}
    answer["run"] = "[ $N = 0 ] || { echo no answer; exit 1; }"
    run = submit(up, "two", [{"n": n} for n in range(3)], [answer, {"name": "check", "from": "answer", "run": "true"}])
    assert up.settled(run)["outcome"] == "passed"
    assert [(it["outcome"], it["verdict"]) for it in records(up, run, step="check")] == [
        ("passed", "passed"),
        *[("skipped", "failed")] * 2,
    ]
    page.goto(f"/runs/{run}/steps/check")
    expect(page.locator(".kinds li")).to_have_text([re.compile(r"^2failed skipped because of answer")])
    page.goto(f"/runs/{run}")
    page.get_by_role("button", name="Retry").click()
    expect(page.locator("#run")).to_contain_text("retried 1×")
    up.settled(run)
    assert [it["attempts"] for it in records(up, run, step="answer")] == [1, 2, 2]


def test_the_rows_without_a_score_are_retried_alone(page, up):
    step = {"name": "answer", "for_each": "gap.jsonl", "timeout": "${{ row.limit }}", "run": "false"}
    run = submit(up, "gap", [{"limit": "1m"}, {"limit": "soon"}], [step])
    assert up.settled(run)["outcome"] == "infra"
    page.goto(f"/runs/{run}")
    page.get_by_role("button", name="Retry the rows without a score").click()
    expect(page.locator("#run")).to_contain_text("retried 1×")
    up.settled(run)
    assert [(it["verdict"], it["attempts"]) for it in records(up, run, step="answer")] == [("failed", 1), ("infra", 2)]


def test_equal_failures_of_a_matrix_are_one_card_and_its_instances_a_table(page, up):
    step = {"name": "test", "matrix": {"cc": ["gcc", "tcc"], "part": list(range(13))}, "keep_going": True}
    step |= {"from": "base", "run": "[ ${{ matrix.cc }} = gcc ] || { echo no such flag; exit 2; }"}
    run = up.submit("matrix", [{"name": "base", "run": "true"}, step])
    up.settled(run)
    page.goto(f"/runs/{run}/failures")
    expect(page.locator(".failure h2")).to_have_text(["13 instances of test failed exit code 2"])
    tab(page, "Graph")
    expect(page.locator(".grid").get_by_role("columnheader")).to_have_text(["cc=gcc", "cc=tcc"])
    page.get_by_role("link", name="13 failed").click()
    expect(page.locator(".results .key")).to_have_count(13)
    page.get_by_label("Values contain").fill("part=1")
    page.keyboard.press("Enter")
    expect(page.locator(".results .key")).to_have_count(4)
    page.get_by_role("link", name="#", exact=True).click()
    expect(page.locator(".results .key")).to_have_text([f"cc=tcc,part={n}" for n in [12, 11, 10, 1]])
