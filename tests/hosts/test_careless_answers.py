"""An answer that damages its own container is a wrong answer, whatever else happens to the fleet."""

import itertools
import json
import random
from collections import Counter
from functools import partial

import pytest

from tests.harness import ADMIN, BUSYBOX, SCALE, SEED, careless, until

from .disks import own_host

# The answer notes that it was drawn, hands out its result, and then does its damage.
ANSWER = """echo $LONGSHORE_ROW_KEY >>/draws/log
mkdir /out; echo $RESULT >/answer; echo $RESULT >/out/answer; echo result=$RESULT >>$LONGSHORE_OUTPUT
set +e; eval "$DAMAGE"; exit 0"""

# What the test needs besides the image's files.
TEST_PATHS = ["/work", "/tests", "/tests/check", "/in", "/out", "/out/answer", "/answer"]

# Faults in what the answer hands to its test, or in the row itself.
OWN_DAMAGES = {
    "invalid values": "echo garbage >>$LONGSHORE_OUTPUT",
    "no values": ": >$LONGSHORE_OUTPUT",
    "no file for values": "rm $LONGSHORE_OUTPUT; mkfifo $LONGSHORE_OUTPUT",
    "a long field": f": {'x' * 180_000}",
    "a zero byte": ": \0",
    "half a character": ": \ud83d",
}


def answers(count, seed):
    """Three quarters are wrong, and do one or two kinds of damage."""
    draw = random.Random(seed)

    def damage():
        return draw.choice(sorted(OWN_DAMAGES.items())) if draw.random() < 0.06 else careless.damage(draw, TEST_PATHS)

    rows = [{"result": "right", "what": "nothing", "damage": ":"} for _ in range(count // 4)]
    while len(rows) < count:
        names, commands = zip(*[damage() for _ in range(draw.choice([1, 1, 2]))], strict=True)
        rows.append({"result": "wrong", "what": " and ".join(names), "damage": "\n".join(commands)})
    draw.shuffle(rows)
    return rows


def pipeline(user, rows, /, **test):
    (user.home / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    user.write("tests", {"check": 'read own </answer && read given </in/answer && [ "$own$given" = rightright ]'})
    limits = {"resources": {"memory": "128MiB", "pids": 64}, "timeout": "120s"}
    answer = {"name": "answer", "for_each": {"file": "rows.jsonl", "min_passed": "0%"}, "run": ANSWER} | limits
    answer |= {"env": {"RESULT": "${{ row.result }}", "DAMAGE": "${{ row.damage }}"}, "outputs": ["/out"]}
    answer |= {"caches": [{"key": "draws", "path": "/draws"}]}
    own = {"from": "answer", "command": ["/bin/sh", "/tests/check"], "user": "root", "workdir": "/work"} | limits
    own |= {"sources": [{"path": "tests", "target": "/tests"}], "env": {"RESULT": "${{ steps.answer.result }}"}}
    own |= {"inputs": [{"from": "answer", "path": "out/answer", "target": "/in"}]}
    return user.file(answer, own | test)


def small_host(user):
    """A disk on which an answer can take enough to count as the one that has filled it."""
    return own_host(user, inodes=80_000, size="2G")


def start_worker(user, host):
    return user.worker(ADMIN, "--docker", host.engine, "--slots", 3, state="worker")


def wait_for_rows(user, count):
    """Waits until this many rows have their verdicts. The time limit starts anew with each row."""
    run = user.json("ls")[0]["run"]

    def closed_beyond(known):
        rows = user.api("GET", f"/v1/runs/{run}", ADMIN).json()["steps"][1].get("rows")
        closed = sum(rows["counts"]["verdicts"].values()) if rows else 0
        return closed if closed > known else 0

    closed = 0
    while closed < count:
        closed = until(f"more than {closed} rows have closed", partial(closed_beyond, closed))


def assert_only_right_answers_pass(user, rows):
    wait_for_rows(user, len(rows))
    user.call("watch", "last")
    records = user.results("s")
    expected = ["passed" if row["result"] == "right" else "failed" for row in rows]
    differing = [
        (record["key"], row["what"], record["verdict"], record["outcome"])
        for row, record, verdict in zip(rows, records, expected, strict=True)
        if record["verdict"] != verdict
    ]
    assert differing == []
    assert user.json("results")[1]["scores"]["pass_rate"]["rate"] == 0.25
    user.ok("replay")


def assert_each_answer_is_drawn_once_and_scored(user, rows):
    with small_host(user) as host:
        start_worker(user, host)
        user.ok("submit", pipeline(user, rows))
        assert_only_right_answers_pass(user, rows)
        [volume] = host.docker("volume", "ls", "--quiet", "--filter", "name=longshore-cache").split()
        log = host.docker("run", "--rm", "--network=none", f"--volume={volume}:/d", BUSYBOX, "cat", "/d/log")
        assert [rows[int(key) - 1]["what"] for key, draws in Counter(log.split()).items() if draws > 1] == []


@pytest.mark.parametrize("count", [pytest.param(32, marks=pytest.mark.short), 100 * SCALE])
def test_the_pass_rate_is_that_of_the_right_answers(user, count):
    assert_each_answer_is_drawn_once_and_scored(user, answers(count, SEED))


def test_two_answers_that_fill_the_disk_at_once_spare_their_neighbours(user):
    """Answers that have hardly begun go on writing while the files of a stopped answer are being removed."""
    rows = []
    for pair in itertools.product(["disk", "inodes"], repeat=2):
        for what, delay in zip(pair, ["", "sleep 2; "], strict=True):
            rows.append({"result": "wrong", "what": what, "damage": delay + careless.EXHAUSTIONS[what]})
        rows += [{"result": result, "what": "nothing", "damage": "sleep 1"} for result in ["right", "wrong"]]
    assert_each_answer_is_drawn_once_and_scored(user, rows)


def test_the_pass_rate_stays_while_workers_and_engines_are_killed(user):
    rows = answers(100 * SCALE, SEED + 1)
    draw = random.Random(SEED)
    with small_host(user) as host:
        worker = start_worker(user, host)
        user.ok("submit", pipeline(user, rows))
        for kill, closed in enumerate(range(10, len(rows) - 10, 15)):
            wait_for_rows(user, closed + draw.randrange(10))
            if kill % 2:
                worker.kill()
                worker.wait()
                worker = start_worker(user, host)
            else:
                host.services("kill", "docker-3")
                host.services("start", "docker-3")
        assert_only_right_answers_pass(user, rows)


@pytest.mark.parametrize(
    "mistake",
    [
        pytest.param({"command": ["/bin/hs"]}, marks=pytest.mark.short),
        {"secrets": ["MISTYPED"]},
        {"user": "rot"},
        {"workdir": "/bin/sh/work"},
    ],
    ids=lambda mistake: next(iter(mistake)),
)
def test_a_mistake_in_the_second_step_is_no_wrong_answer(user, mistake):
    rows = [{"result": "right", "damage": damage} for damage in (":", "rm /bin/sh", "echo >/work")]
    user.call("run", pipeline(user, rows, **mistake))
    assert [record["verdict"] for record in user.results("s")] == ["infra"] * 3


def test_a_control_has_the_sources_of_the_answer_and_runs_nothing(user):
    user.write("harness", {"check": "#!/bin/sh\necho ran >>/draws/log"}).joinpath("check").chmod(0o755)
    cache = {"caches": [{"key": f"control-{SEED}", "path": "/draws"}]}
    answer = {"name": "answer", "from": "prepare", "for_each": {"range": 1}, "run": "rm /harness/check"}
    answer |= {"sources": [{"path": "harness", "target": "/harness"}]}
    test = {"from": "answer", "command": ["/harness/check"]} | cache
    user.run({"name": "prepare", "run": "true"}, answer, test)
    assert [(record["verdict"], record["attempts"]) for record in user.results("s")] == [("failed", 2)]
    assert user.run({"run": "[ ! -e /draws/log ]"} | cache).outcome() == "passed"
