"""The Python package runs a batch as `longshore batch` does. These tests need no pandas."""

import contextlib
import dataclasses
import datetime
import io
import json
import os
import pty
import signal
import subprocess
import sys
import tracemalloc
from decimal import Decimal
from pathlib import Path

import anyio
import httpx
import pytest
from longshore.runs import sources

import longshore
from longshore import coordinator
from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, until

COPY_ROW = {"command": 'cat "$LONGSHORE_ROW"', "image": BUSYBOX}
BLOCK_SECOND = "if [ $LONGSHORE_ROW_KEY = 2 ]; then mkfifo /never; cat /never; fi"
THREE = [{"id": n} for n in (1, 2, 3)]


def stable(records):
    """Leaves out what differs between two executions."""
    varying = {"seconds", "cpu_seconds", "peak_memory_bytes"}
    return [{name: value for name, value in record.items() if name not in varying} for record in records]


@pytest.mark.short
def test_a_batch_has_the_results_of_the_command_line(up, capsys):
    rows = [{"id": f"t/{n}", "n": n, "verdict": "mine"} for n in (3, 1, 2)]
    check = 'echo "sum=$(($N + $(cat /base)))" >>$LONGSHORE_OUTPUT; echo "$1"; echo end; test $N != 1'
    code = up.write("code", {"check": check})
    command = ["sh", "/code/check", "${{ row.id }} 🦀\u2028\x85'\""]
    options = {"prepare": "echo $BASE >/base", "env": {"N": "${{ row.n }}", "BASE": "10"}, "key": "id", "repeat": 2}
    run = longshore.batch(iter(rows), command, image=BUSYBOX, source=f"{code}:/code", **options)
    shown = capsys.readouterr().err.splitlines()
    assert (shown[0], shown[-1]) == (f"longshore: {run.url}", "6/6 rows, 4 passed, 2 failed, pass rate 66.7%, done")
    assert httpx.get(run.url).is_success

    up.rows(rows)
    flags = ["--source", "code:/code", "--prepare", options["prepare"], "-e", "N=${{ row.n }}", "-e", "BASE=10"]
    up.ok("batch", "rows.jsonl", "--image", BUSYBOX, *flags, "--key", "id", "--repeat", 2, "--", *command)
    assert stable(run.records()) == stable(up.results("batch"))
    assert [record["values"]["sum"] for record in run.records()] == [13, 13, 11, 11, 12, 12]
    assert run.log("t/1", repeat=2) == "t/1 🦀\u2028\x85'\"\nend\n"
    scores = up.json("results")[0]["scores"]
    summary = run.summary()
    assert (summary.counts, summary.pass_rate) == (scores["counts"], scores["pass_rate"]["rate"])
    assert (summary.total, summary.means, summary.pass_at_k) == (6, {"sum": 12}, pytest.approx({1: 2 / 3, 2: 2 / 3}))
    for name in [run.id, run.id[-8:]]:
        assert list(longshore.get_run(name).records()) == list(run.records())


@pytest.mark.short
def test_values_reach_the_command_unchanged(up):
    @dataclasses.dataclass
    class Point:
        x: int

    plain = {"big": -(10**40), "odd": 2**53 + 1, "float": 0.1 + 0.2, "whole": 1.0, "none": None, "": [[], {}, [True]]}
    plain |= {"text": 'é e\u0301 🦀 \0 \r\n \u2028 "\\ ${{ row.big }}', "limits": [float("inf"), 5e-324]}
    zone = datetime.timezone(datetime.timedelta(hours=2))
    special = [
        (float("nan"), "NaN"),
        (Decimal("0.10000000000000000000000000000000010"), "0.10000000000000000000000000000000010"),
        (datetime.datetime(2026, 1, 2, 3, 4, 5, 6, zone), '"2026-01-02T03:04:05.000006+02:00"'),
        (datetime.timedelta(seconds=-1.5), "-1.5"),
        (datetime.timedelta(seconds=100), "100"),
        (b"\xff\0", '"/wA="'),
        ({1: Point(2)}, '{"1":{"x":2}}'),
    ]
    run = longshore.batch([plain, {"all": [value for value, _ in special]}], **COPY_ROW)
    assert repr(json.loads(run.log(1))) == repr(plain)
    assert run.log(2).strip() == '{"all":[' + ",".join(text for _, text in special) + "]}"


@pytest.mark.short
def test_a_row_without_a_score_is_no_wrong_answer(up):
    rows = [{"program": program} for program in ("true", "missing", "false")]
    with pytest.warns(longshore.UnscoredWarning, match="1 of 3 results have no score.*row 2 is infra: .*missing"):
        run = longshore.batch(rows, ["${{ row.program }}"], image=BUSYBOX)
    assert [record["verdict"] for record in run.records()] == ["passed", "infra", "failed"]
    assert run.summary().pass_rate == 0.5


@pytest.mark.short
def test_an_interrupt_cancels_the_run(up):
    program = f"import longshore; longshore.batch({THREE}, {BLOCK_SECOND!r}, image={BUSYBOX!r}, parallel=1)"
    # A suite that runs in the background inherits an ignored SIGINT.
    program = f"import signal; signal.signal(signal.SIGINT, signal.default_int_handler); {program}"
    screen, terminal = pty.openpty()
    process = subprocess.Popen([sys.executable, "-c", program], stderr=terminal)
    os.close(terminal)
    shown = b""
    try:
        while b"\r\x1b[K1/3 rows, 1 passed" not in shown:
            shown += os.read(screen, 4096)
        process.send_signal(signal.SIGINT)
        # Reading fails once the process has closed the terminal.
        with contextlib.suppress(OSError):
            while chunk := os.read(screen, 4096):
                shown += chunk
        assert process.wait(TIMEOUT_S) == -signal.SIGINT
    finally:
        process.kill()
        os.close(screen)
    with pytest.warns(longshore.UnscoredWarning, match="2 of 3"):
        run = longshore.get_run().wait()
    assert f'longshore.get_run("{run.id}")' in shown.decode()
    assert [record["verdict"] for record in run.records()] == ["passed", "cancelled", "cancelled"]


@pytest.mark.filterwarnings("error::UserWarning")
def test_a_single_row_is_not_taken_for_a_whole_data_set(up):
    row = {"t-1": {"patch": "a"}, "t-2": {"patch": "b"}}
    assert [record["fields"] for record in longshore.batch([row], **COPY_ROW).records()] == [row]


def test_a_broken_download_starts_again():
    class Broken(httpx.AsyncByteStream):
        async def __aiter__(self):
            yield b"a long beginning"
            raise httpx.ReadError("reset")

    answers = [httpx.Response(200, stream=Broken()), httpx.Response(200, content=b"whole")]
    client = coordinator.Coordinator(coordinator.Endpoint.for_runs("http://mock.invalid", "token"))
    client.http = httpx.AsyncClient(transport=httpx.MockTransport(lambda _: answers.pop(0)))
    file = io.BytesIO()
    anyio.run(client.download, "/", file)
    assert file.read() == b"whole"


def test_unfinished_results_must_be_asked_for(up, capsys):
    run = longshore.batch(THREE, BLOCK_SECOND, image=BUSYBOX, parallel=1, wait=False, progress=False)
    until("the first row has its result", lambda: list(run.records(partial=True)))
    with pytest.raises(RuntimeError, match="has not ended"):
        run.records()
    run.cancel()
    with pytest.warns(longshore.UnscoredWarning):
        assert len(list(run.wait(progress=False).records())) == 3
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("arguments", "error", "message"),
    [
        ({"rows": []}, ValueError, "there are no rows"),
        ({"rows": 3}, TypeError, "rows must be a list of dicts"),
        ({"rows": "rows.jsonl"}, FileNotFoundError, "'rows.jsonl' is neither a file nor a directory"),
        ({"rows": "*.jsonl"}, FileNotFoundError, "has no data files"),
        ({"rows": {"a": [1], "b": "x"}}, TypeError, "the column 'b' must be a list or an array, not str"),
        ({"rows": {"a": [1], "b": [1, 2]}}, ValueError, "the same length, but have {'a': 1, 'b': 2}"),
        ({"rows": ["a"]}, TypeError, "row 1 must be a dict, not str"),
        ({"rows": [{}, {"a": 1, "b": [object()]}]}, TypeError, "row 2, field 'b': a value of type object"),
        ({"rows": [{1: 1, "1": 2}]}, ValueError, "row 1: two fields have the name '1'"),
        ({"rows": THREE * 2, "key": "id"}, longshore.RefusedError, "^row 4: the key `1` is also that of row 1"),
        ({"key": "task"}, longshore.RefusedError, "^row 1: .*task"),
        ({"memory": "much"}, longshore.RefusedError, "^memory: "),
        ({"timeout": float("nan")}, ValueError, "^timeout: "),
        ({"timeout": 0.0001}, longshore.RefusedError, "^timeout: .*at least `1ms`"),
        ({"repeat": 0}, longshore.RefusedError, "^repeat: "),
        ({"command": "echo ${{ row.id }}"}, longshore.RefusedError, "^command: "),
        ({"command": []}, ValueError, "the command is empty"),
        ({"env": {"A": 1}}, TypeError, r"env\['A'\]: 1 must be a string"),
        ({"source": "code"}, ValueError, "an absolute target"),
        ({"source": "absent:/code"}, NotADirectoryError, "absent is not a directory"),
        ({"coordinator": "127.0.0.1:1"}, RuntimeError, "must begin with http"),
        ({"coordinator": "http://me:secret@127.0.0.1:1"}, RuntimeError, "has a user or a password"),
    ],
)
def test_a_mistake_is_explained_and_starts_no_run(up, arguments, error, message):
    before = up.json("ls")
    with pytest.raises(error, match=message):
        longshore.batch(**({"rows": THREE} | COPY_ROW | arguments))
    assert len(up.json("ls")) == len(before)


def test_a_failed_preparation_is_raised_with_its_log(up):
    with pytest.raises(longshore.PrepareError, match="`prepare` failed: exit code 3\nno such package\nhttp"):
        longshore.batch(THREE, prepare="echo no such package; exit 3", **COPY_ROW)


def test_the_other_arguments_plan_the_steps_of_the_command_line(up):
    same = {"workdir": "/tmp", "user": "tester", "memory": "64MiB", "cpus": 0.5, "retry": 1, "parallel": 1, "key": "id"}
    script = "echo $LONGSHORE_ROW_KEY >out"
    own = {"timeout": 90, "outputs": ["out"], "samples": True, "fresh": True, "cache": True, "labels": {"a": "b=c"}}
    run = longshore.batch(THREE[:1] * 2, ["sh", "-c", script], image=BUSYBOX, name="größe", **same, **own)
    assert run.file("1#2", "out") == b"1#2\n"
    up.rows(THREE[:1] * 2)
    flags = [f"--{name}={value}" for name, value in same.items()]
    flags += ["--timeout=90s", "--outputs=out", "--samples", "--fresh", "--cache", "--label=a=b=c", "--name=größe"]
    up.ok("batch", "rows.jsonl", "--image", BUSYBOX, *flags, "--", "sh", "-c", script)
    other = longshore.get_run(up.json("show", "last")[0]["run"])
    assert other.id != run.id

    def planned(it):
        url = it.url.replace("/runs/", "/v1/runs/")
        view = httpx.get(url).json()
        return view["name"], view["labels"], httpx.get(f"{url}/steps/batch/definition").json()

    assert planned(run) == planned(other)


def test_ignored_files_stay_on_this_machine(up):
    rules = [
        "# a comment",
        "*.log",
        "!keep.log",
        "/top",
        "build/",
        "a/**/z",
        "[xy].{c,h}",
        "[!q]q",
        "d/**",
        ".*",
        "sp\\ ",
    ]
    names = ["a.log", "keep.log", "top", "s/top", "s/build", "build/keep.log", "a/z", "a/b/c/z", "s/a/z", "x.c", "z.c"]
    names += ["qq", "rq", "d/e/f", ".env", "sp ", "n/b.log", "n/own", "own", "größe"]
    files = dict.fromkeys(names, "") | {".longshoreignore": "\n".join(rules), "n/.longshoreignore": "!*.log\n/own\n"}
    tree = up.write("tree", files)
    (tree / "link").symlink_to("/etc")
    (tree / "hard").hardlink_to(tree / "own")
    (tree / "z.c").chmod(0o755)
    os.mkfifo(tree / "pipe")
    script = "cd /tree; find . -mindepth 1 | sort; stat -c '%a %Y %N' z.c link"
    up.rows(THREE[:1])
    up.ok("batch", "rows.jsonl", "--image", BUSYBOX, "--source", "tree:/tree", "--", "sh", "-c", script)
    expected = longshore.get_run(up.json("show", "last")[0]["run"]).log(1)
    assert longshore.batch(THREE[:1], script, image=BUSYBOX, source={tree: "/tree"}).log(1) == expected
    sent = {f"./{path.relative_to(tree)}" for path in sources.Walk().below(tree) if path.name != ".longshoreignore"}
    assert sent == set(expected.splitlines()[:-2])


def test_a_step_of_a_pipeline_is_chosen_by_its_name(up):
    first = up.rows(THREE) | {"name": "answer", "matrix": {"model": ["a", "b"]}, "run": "test ${{ matrix.model }} = a"}
    up.ok("submit", "--watch", up.file(first))
    with pytest.raises(ValueError, match=r"one of 'answer\[model=a\]', 'answer\[model=b\]'"):
        longshore.get_run()
    assert [longshore.get_run("last", f"answer[model={it}]").summary().pass_rate for it in "ab"] == [1, 0]
    with pytest.raises(longshore.RefusedError, match="there is no run 'ffffffff'"):
        longshore.get_run("ffffffff")


def test_memory_does_not_grow_with_the_rows(up):
    tracemalloc.start()
    rows = ({"text": f"{n:020000}"} for n in range(2000))
    run = longshore.batch(rows, "true", image=BUSYBOX, pool="without-workers", wait=False)
    run.cancel()
    with pytest.warns(longshore.UnscoredWarning):
        run.wait()
    assert [int(record["fields"]["text"][-9:]) for record in run.records()] == list(range(2000))
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 8 << 20, "the rows have 40 MB"


def test_a_fleet_is_found_by_its_variables_and_may_restart(user, monkeypatch):
    [leader] = user.coordinator().processes
    monkeypatch.setenv("LONGSHORE_COORDINATOR", user.url + "/")
    monkeypatch.setenv("LONGSHORE_TOKEN", "wrong")
    with pytest.raises(longshore.RefusedError, match="token") as refusal:
        longshore.batch(THREE, **COPY_ROW)
    assert refusal.value.code == 401
    monkeypatch.setenv("LONGSHORE_TOKEN", user.token("notebook", "--scopes", "read,submit,cancel"))
    run = longshore.batch(THREE, wait=False, **COPY_ROW)
    leader.kill()
    leader.wait()
    with pytest.raises(longshore.FleetError, match="does not answer"):
        longshore.batch(THREE, **COPY_ROW)

    def restart(_):
        monkeypatch.setattr(coordinator, "warn_once", print)
        user.coordinator(listen=user.url.removeprefix("http://")).worker(ADMIN)

    monkeypatch.setattr(coordinator, "warn_once", restart)
    assert [record["verdict"] for record in run.wait().records()] == ["passed"] * 3


def test_the_address_of_a_killed_up_is_not_used(user, monkeypatch):
    _, process = user.start("http://", "up", "--listen", "127.0.0.1:0", token=None)
    process.kill()
    process.wait()
    monkeypatch.delenv("LONGSHORE_COORDINATOR", raising=False)
    monkeypatch.setenv("LONGSHORE_STATE", user.env["LONGSHORE_STATE"])
    assert Path(user.env["LONGSHORE_STATE"], "up/address").exists()
    with pytest.raises(RuntimeError, match="start `longshore up`"):
        longshore.batch(THREE, **COPY_ROW)


def test_the_saved_token_goes_only_to_its_own_fleet(user, monkeypatch):
    user.coordinator().ok("login", user.url + "/", stdin=ADMIN)
    for name in ["LONGSHORE_COORDINATOR", "LONGSHORE_TOKEN", "E2B_API_URL"]:
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("LONGSHORE_STATE", user.env["LONGSHORE_STATE"])
    endpoint = coordinator.Endpoint
    assert (endpoint.for_runs(None, None).api_url, endpoint.for_runs(user.url, None).key) == (user.url, ADMIN)
    assert (endpoint.from_environment().api_url, endpoint.from_environment().key) == (f"{user.url}/e2b", ADMIN)
    assert endpoint.for_runs(f"{user.url}0", None).key == ""
    with pytest.raises(RuntimeError, match="no coordinator is named"):
        endpoint.for_runs("local", None)
