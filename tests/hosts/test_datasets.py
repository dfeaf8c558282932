"""Shared data sets: directories that the operator offers on some hosts, and that steps, rows and sandboxes read."""

import json
import os
import shutil
import subprocess
from collections import Counter

import pytest

from tests.harness import ADMIN, BUSYBOX, as_root, services, until

READ = {"datasets": ["words"], "cache": True, "run": "echo saw-$(cat /data/words/word)"}
ANYWHERE = "pools: {}\n"


def offer(folder):
    return ["--dataset", f"words={folder}"]


def start_fleet(user, *copies, slots=2):
    """Starts a worker for each copy, or a worker without data for `None`."""
    user.env["LONGSHORE_TOKEN"] = ADMIN
    user.coordinator()
    for number, copy in enumerate(copies, 1):
        flags = ["--docker", services.engine(number), "--slots", slots, "--host-name", f"host-{number}"]
        user.worker(ADMIN, *flags, *(offer(copy) if copy else []))
    until("all workers have joined", lambda: len(user.json("workers")) == len(copies))


def seen(ended):
    """The word that the step has printed, and whether its result came from the cache."""
    assert ended.outcome() == "passed", ended.text
    return ended.text.split("saw-")[1].split()[0], "cached" in ended.text


def batch(user, rows, script):
    """Runs a cached batch. Returns its rows' results."""
    (user.home / "rows.jsonl").write_text("".join(json.dumps({"n": n}) + "\n" for n in range(rows)))
    flags = ["--image", BUSYBOX, "--dataset", "words", "--cache", "--env", "N=${{ row.n }}"]
    user.ok("batch", "rows.jsonl", *flags, "--", "sh", "-ec", script)
    return user.results("batch")


def set_policy(user, text):
    (user.home / "policy.yaml").write_text(ANYWHERE + text)
    user.ok("policy", "set", "policy.yaml")


@pytest.mark.short
def test_the_cache_follows_the_content_and_nothing_can_be_written(user):
    folder = user.write("words", {"word": "one", "more/unread": ""})
    assert "--dataset words=DIR" in user.refused("run", user.file(READ))
    assert seen(user.run(READ, flags=offer(folder))) == ("one", False)
    assert seen(user.run(READ, flags=offer(shutil.copytree(folder, user.home / "copy")))) == ("one", True)

    before = (folder / "word").stat()
    (folder / "word").write_text("two")
    os.utime(folder / "word", ns=(before.st_atime_ns, before.st_mtime_ns))
    assert seen(user.run(READ, flags=offer(folder))) == ("two", False)

    attempts = "echo x >word", "touch new", "rm word", "mv more less", "chmod 777 word", "mount -o remount,rw ."
    script = "cd /data/words; " + "; ".join(f"if ({it}); then exit 1; fi" for it in attempts)
    assert user.run(READ | {"run": script}, flags=offer(folder)).outcome() == "passed"


def test_a_snapshot_and_the_sources_leave_the_data_alone(user):
    folder = user.write("words", {"word": "one"})
    user.write("project", {"data/word": "of the project", "main": "main"})
    mounted = {"datasets": [{"name": "words", "path": "/src/data"}], "sources": [{"path": "project", "target": "/src"}]}
    parent = mounted | {"name": "parent", "cache": True, "run": "grep one /src/data/word; grep main /src/main"}
    ended = user.run(parent, {"from": "parent", "run": "test ! -e /src/data/word"}, flags=offer(folder))
    assert ended.outcome() == "passed"


@pytest.mark.parametrize("is_undone", [False, True], ids=["changed", "undone"])
def test_a_result_is_discarded_if_the_data_changes_while_the_step_runs(user, is_undone):
    folder = user.write("words", {"word": "one"})
    user.env["LONGSHORE_TOKEN"] = ADMIN
    user.coordinator().worker(ADMIN, *offer(folder))
    # The step waits for the change, and then for as long as its container lacks the file /go.
    script = "if [ $LONGSHORE_ATTEMPT = 1 ]; then echo began; until grep two /data/words/word; do sleep 0.1; done; "
    script += "until [ -e /go ]; do sleep 0.1; done; fi; echo saw-$(cat /data/words/word)"
    user.ok("submit", user.file(READ | {"run": script}))
    until("the step runs", lambda: "began" in user.call("logs", "last", "s")[1])
    (folder / "word").write_text("two")
    until("the step has seen the change", lambda: "two" in user.ok("logs", "last", "s"))
    if is_undone:
        (folder / "word").write_text("one")
    [attempt] = user.json("show", "last")[0]["steps"][0]["attempts"]
    inspect = ["docker", "--host", services.engine(), "inspect", "--format", "{{.State.Pid}}", attempt["container"]]
    as_root("touch", f"/proc/{subprocess.check_output(inspect, text=True).strip()}/root/go")

    ended = user.ended(user.call("watch", "last")[1], None)
    assert "its files have changed while the step ran" in ended.steps["s"]["attempts"][0]["outcome"]["reason"]
    if is_undone:
        assert ended.outcome() == "passed"
        assert "saw-one" in user.ok("logs", "last", "s")
    else:
        assert "still has the data set words" in ended.steps["s"]["outcome"]["reason"]


def test_a_link_that_is_switched_gives_the_next_run_the_new_files(user):
    link = user.home / "current"
    link.symlink_to(user.write("first", {"word": "one"}))
    start_fleet(user, link)
    for cache in (True, False):
        for word in ("one", "two"):
            link.unlink()
            link.symlink_to(user.write(word, {"word": word}))
            assert seen(user.run(READ | {"cache": cache})) == (word, False)


def test_the_policy_names_who_may_read_in_steps_and_sandboxes(user):
    start_fleet(user, user.write("words", {"word": "one"}))
    red, blue = (user.token(it, "--tenant", it, "--scopes", "read,submit,sandbox") for it in ("red", "blue"))
    create = ["sandbox", "create", BUSYBOX, "--dataset", "words:/w"]
    assert "tenant red may not read the data set `words`" in user.refused("submit", user.file(READ), token=red)
    set_policy(user, "datasets: {words: {tenants: [red]}}")
    assert seen(user.run(READ, token=red)) == ("one", False)
    for refused in (["submit", user.file(READ)], create):
        assert "tenant blue may not read the data set `words`" in user.refused(*refused, token=blue)

    sandbox = user.ok(*create, token=red).split()[0]
    assert user.ok("sandbox", "exec", sandbox, "--", "cat", "/w/word", token=red) == "one"
    assert "Read-only" in user.refused("sandbox", "exec", sandbox, "--", "touch", "/w/new", token=red)
    user.ok("sandbox", "rm", sandbox, token=red)


def test_rows_read_a_large_data_set_on_the_hosts_that_have_it(user):
    """Two hosts have a copy of 5 GB each, and a third host has none."""
    copies = [user.write(name, {"word": "one"}) for name in ("first", "second")]
    for shard in range(50):
        block = bytes([shard]) * 1_000_000
        for copy in copies:
            with (copy / f"shard-{shard}").open("wb") as file:
                file.writelines([block] * 100)
    start_fleet(user, *copies, None)
    script = "S=$((N % 50)); test $(dd if=/data/words/shard-$S bs=1 skip=$((N * 99991)) count=1 | od -An -tu1) = $S\n"
    script += 'if touch /data/words/new; then exit 1; fi; echo word=$(cat /data/words/word) >>"$LONGSHORE_OUTPUT"'

    def summary():
        results = batch(user, 1000, script)
        assert Counter(it["verdict"] for it in results) == {"passed": 1000}
        ran_on = Counter(it["host"] for it in results if not it["cached"])
        print(ran_on)
        return {it["values"]["word"] for it in results}, set(ran_on)

    free = shutil.disk_usage(user.home).free
    assert summary() == ({"one"}, {"host-1", "host-2"})
    assert free - shutil.disk_usage(user.home).free < 2_000_000_000, "the data has been copied"
    assert summary() == ({"one"}, set())
    # The copies now differ. Whichever of them the run pins, it must not mix them, or use the earlier results.
    for copy, word in zip(copies, ("two", "three"), strict=True):
        (copy / "word").write_text(word)
    assert summary() in [({"two"}, {"host-1"}), ({"three"}, {"host-2"})]
    for copy in copies:
        shutil.rmtree(copy)
