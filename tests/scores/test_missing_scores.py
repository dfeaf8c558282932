"""A score says how much is missing, and a retry gives the missing scores to the same answers."""

import itertools
import json
import os
import random
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

import longshore
from tests.harness import ADMIN, BUSYBOX, SEED, TIMEOUT_S, docker, until
from tests.harness.engines import remove_snapshot, snapshots

pytestmark = pytest.mark.short

# Each attempt draws a different answer, and hands it out as a value, an output and a file.
DRAW = 'echo "sample=s$(cat /proc/sys/kernel/random/uuid)" | tee /answer >>$LONGSHORE_OUTPUT; cat /answer'
# The judge cannot start without its secret, so its rows are `infra` until the secret exists.
JUDGE = {"from": "answer", "secrets": ["JUDGE_KEY"], "run": "cat /answer >>$LONGSHORE_OUTPUT"}
PROGRAMS = {"passed": "true", "failed": "false", "infra": "missing"}


def answer_without_judge(user):
    """Runs three rows whose answers get no score. Returns the answers, and the snapshots that stay."""
    others = snapshots()
    answer = user.rows([{"id": n} for n in range(3)]) | {"name": "answer", "outputs": ["/answer"], "run": DRAW}
    user.run(answer, JUDGE)
    assert user.column("verdict") == ["infra"] * 3
    return user.results("answer"), snapshots() - others


def retry_with_judge(user):
    if user.url:
        user.ok("secret", "set", "JUDGE_KEY", stdin="the-key-of-the-judge")
    user.env["JUDGE_KEY"] = "the-key-of-the-judge"
    user.ok("retry", "last", "--only", "infra", *(["--watch"] if user.url else []))
    assert user.column("values") == [record["values"] for record in user.results("answer")]
    user.ok("replay")


@pytest.fixture(params=["local", "fleet"])
def anywhere(request, user):
    if request.param == "fleet":
        (user.home / "key").write_bytes(os.urandom(32))
        user.env["LONGSHORE_TOKEN"] = ADMIN
        user.coordinator("--secrets-key", "key").worker(ADMIN, "--slots", 2)
    return user


def test_a_retry_scores_the_same_answers(anywhere):
    user = anywhere
    answers, kept = answer_without_judge(user)
    retry_with_judge(user)
    assert user.results("answer") == answers
    sample = answers[0]["values"]["sample"]
    assert sample in user.ok("logs", "last", "answer#1")
    user.ok("get", "last", "answer#1", "-o", "out")
    assert sample in (user.home / "out/answer").read_text()
    assert "kept its result" in user.ok("why", "last", "answer#1")
    assert [summary["restarted"] for summary in user.json("results")] == [0, 0]
    assert len(kept) == 3
    until("the answers' snapshots are removed", lambda: not kept & snapshots())


def test_a_row_whose_answer_is_lost_restarts_and_is_counted(user):
    answers, kept = answer_without_judge(user)
    remove_snapshot(min(kept))
    retry_with_judge(user)
    is_new = [new["values"] != old["values"] for new, old in zip(user.results("answer"), answers, strict=True)]
    assert (sum(is_new), user.column("restarted")) == (1, is_new)
    assert "1 row restarted" in user.ok("results")


def test_kept_answers_are_removed_with_their_run(user):
    _, kept = answer_without_judge(user)
    user.ok("gc", "--keep", "0s")
    assert len(kept) == 3
    assert not kept & snapshots()


def extremes(tasks, rate):
    """The lowest and the highest rate among all ways in which the `infra` rows could have ended."""
    ways = ([[True], [False], [True, False]][list(PROGRAMS).index(verdict)] for task in tasks for verdict in task)
    rates = []
    for way in itertools.product(*ways):
        results = iter(way)
        rates.append(rate([[next(results) for _ in task] for task in tasks]))
    return pytest.approx((min(rates), max(rates)))


def pass_rate(tasks):
    return sum(map(sum, tasks)) / sum(map(len, tasks))


def pass_at_2(tasks):
    return sum(pass_rate([[any(pair) for pair in itertools.combinations(task, 2)]]) for task in tasks) / len(tasks)


def test_each_rate_comes_with_the_rates_that_missing_rows_allow(up):
    tasks = [["passed", "failed", "infra"], *(random.Random(SEED + n).choices(list(PROGRAMS), k=3) for n in range(3))]
    rows = [{"task": n, "program": PROGRAMS[verdict]} for n, task in enumerate(tasks) for verdict in task]
    run = up.run(up.rows(rows, key="task", samples=True) | {"command": ["${{ row.program }}"]})

    [summary] = up.json("results", "--by", "task")
    found = [(it["scores"]["pass_rate_low"], it["scores"]["pass_rate_high"]) for it in [summary, *summary["groups"]]]
    assert found == [extremes(some, pass_rate) for some in [tasks, *([task] for task in tasks)]]
    in_python = longshore.get_run(run.id).summary()
    assert (in_python.pass_rate_low, in_python.pass_rate_high) == found[0]
    assert in_python.pass_at_k_range[2] == extremes(tasks, pass_at_2)
    text = "{:.1%} to {:.1%}".format(*found[0])
    assert all(text in printed for printed in [run.text, up.ok("results"), up.ok("show", "last")])
    assert "33.3% to 66.7%" in up.ok("results", "--by", "task")


def test_a_chat_message_and_the_progress_line_say_what_is_possible(up, capsys):
    messages = []

    class Chat(BaseHTTPRequestHandler):
        def do_POST(self):
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["text"])
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Chat) as chat:
        hook = up.json("webhook", "add", f"http://127.0.0.1:{chat.server_port}", "--slack")[0]["id"]
        rows = up.rows([{"program": it} for it in PROGRAMS.values()])
        run = up.ok("submit", up.file(rows | {"command": ["${{ row.program }}"]})).split()[0]
        chat.timeout = TIMEOUT_S
        chat.handle_request()
        up.ok("webhook", "remove", hook)
    assert "1 of 2 passed (50.0%), 1 without a score, possible rate 33.3% to 66.7%" in messages[0]
    with pytest.warns(longshore.UnscoredWarning):
        longshore.get_run(run).wait()
    assert "pass rate 50.0%, possible rate 33.3% to 66.7%" in capsys.readouterr().err


def test_rows_that_name_one_tag_get_one_image(anywhere):
    user = anywhere
    tag = f"longshore-test/moving-{uuid.uuid4().hex}"
    for version in ["new", "old"]:
        container = docker("create", BUSYBOX, "true")
        docker("commit", "--change", f"ENV VERSION={version}", container, f"{tag}:{version}")
        docker("rm", container)
    docker("tag", f"{tag}:old", tag)
    # The second row fails, so that a retry can run it after the tag has moved and the first row is forgotten.
    script = 'echo "version=$VERSION" >>$LONGSHORE_OUTPUT; [ $LONGSHORE_ROW_KEY != 2 ]'
    user.run(user.rows([{"image": tag}] * 2) | {"image": "${{ row.image }}", "run": script})
    docker("tag", f"{tag}:new", tag)
    user.ok("retry", "last", "--only", "failed", *(["--watch"] if user.url else []))
    assert (user.column("values"), user.column("attempts")) == ([{"version": "old"}] * 2, [1, 2])
    user.ok("replay")
    user.run(user.rows([{"image": tag}]) | {"image": "${{ row.image }}", "run": script})
    assert user.column("values") == [{"version": "new"}]
