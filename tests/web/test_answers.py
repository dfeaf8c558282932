"""Tests how an evaluation is read in the web UI: row by row, in groups, and beside an earlier run."""

import json

import pytest
from playwright.sync_api import expect

from tests.harness.browser import picture

from .user import pipeline

MARKUP = "<img src=x onerror=alert(1)>"
TASKS = 60
# The stand-in for a model forgets to carry in every task whose number is a multiple of EVERY.
ANSWER = r"""
sum=$((A + B)); [ $((N % EVERY)) != 0 ] || sum=$((sum - 10))
printf 'Add the units, then the tens.\n%s + %s = %s\n' $A $B $sum >/answer.txt
printf 'sum=%s\ntokens=%s\n' $sum $((20 + N * 7 % 30)) >>"$LONGSHORE_OUTPUT"
[ $sum = $((A + B)) ] || { echo "AssertionError: expected $((A + B)), got $sum" >&2; exit 1; }
"""


def evaluate(up, every):
    rows = [{"id": f"sum/{n}", "n": n, "level": ["easy", "hard"][n % 2], "a": 18 + n, "b": 27} for n in range(TASKS)]
    rows = [{"id": it["id"], "prompt": f"What is {it['a']} + {it['b']}? Show your work."} | it for it in rows]
    rows[-1]["prompt"] = MARKUP
    env = {name.upper(): f"${{{{ row.{name} }}}}" for name in "nab"} | {"EVERY": str(every)}
    step = {"name": "answer", "for_each": {"file": "sums.jsonl", "key": "id"}, "env": env, "run": ANSWER}
    (up.home / "sums.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    (up.home / "sums.json").write_text(pipeline("arithmetic", [step | {"outputs": ["/answer.txt"]}]))
    return up.settled(up.cli("submit", str(up.home / "sums.json")).strip())["run"]


@pytest.fixture(scope="module")
def runs(up):
    return evaluate(up, every=3), evaluate(up, every=10)


def test_a_row_has_its_prompt_and_its_answer_and_keys_lead_to_other_failures(page, runs):
    page.goto(f"/runs/{runs[1]}/steps/answer")
    page.locator(".results").get_by_role("link", name="sum/10", exact=True).click()
    expect(page.locator("#fields")).to_contain_text("What is 28 + 27?")
    expect(page.locator("#answer dd")).to_contain_text(["45", "30", "28 + 27 = 45"])
    expect(page.locator(".row.stderr")).to_contain_text("expected 55, got 45")
    picture(page, "row", is_whole=False)
    for key, row in [("j", "sum/20"), ("k", "sum/10"), ("k", "sum/0")]:
        page.keyboard.press(key)
        expect(page.locator(".subject")).to_contain_text(f"{row} failed")
        page.wait_for_load_state()
    expect(page.get_by_label("Failed rows")).to_contain_text("No previous failure")
    page.goto(f"/runs/{runs[1]}/steps/answer%23{TASKS}")
    expect(page.locator("#fields")).to_contain_text(MARKUP)
    expect(page.locator("main img")).to_have_count(0)


def test_the_table_has_fields_and_values_and_groups_by_them(page, runs):
    page.goto(f"/runs/{runs[0]}/steps/answer")
    for column in ["prompt", "level", "sum", "tokens"]:
        expect(page.locator("#table").get_by_role("columnheader", name=column, exact=True)).to_be_visible()
    page.get_by_label("Group by").select_option("level")
    page.get_by_role("button", name="Group").click()
    expect(page.locator("#grouped tbody tr")).to_contain_text(
        ["easy 20 10 0 66.7%", "hard 20 10 0 66.7%"], use_inner_text=True
    )
    page.get_by_label("Group by").select_option("values.tokens")
    page.get_by_role("button", name="Group").click()
    expect(page.locator("#grouped tbody tr")).to_have_count(30)


def test_a_comparison_has_the_change_with_its_interval_and_both_answers(page, runs):
    before, now = runs
    page.goto(f"/runs/{now}/steps/answer?against={before[-8:]}")
    # 18 rows newly pass and 4 newly fail. Agresti and Min: 14/62 ± 1.96 √(23 - 14²/62) / 62.
    expect(page.locator(".difference")).to_have_text("+23.3 points 95% interval: +8.5 to +36.7")
    expect(page.locator(".both").first.locator("> div")).to_contain_text(["28 + 27 = 55", "28 + 27 = 45"])
    page.get_by_label("Comparison").evaluate("it => it.scrollIntoView()")
    picture(page, "comparison", is_whole=False)
    page.locator(".newly_passes").get_by_role("link", name="sum/57").click()
    expect(page.locator(".both > div")).to_contain_text(["75 + 27 = 92", "75 + 27 = 102"])
