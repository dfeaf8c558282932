"""`actions/cache` on Gitea, through GitHub's own client library."""

import os
import random
import re

import pytest

from tests.harness import SEED, until

from .workflows import App, Files, RunnerFleet, action, job, notes, restores, saves, workflow

# Without this variable, the client speaks the first version of the protocol.
V1 = {"env": {"ACTIONS_CACHE_SERVICE_V2": ""}}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    """Its cleanups delete every blob that nothing refers to."""
    own = RunnerFleet(tmp_path_factory.mktemp("fleet"), "--keep-uploads", "20s").start_worker()
    yield own
    own.stop()


def blobs(fleet):
    return {path for path in fleet.home.glob("state/*/blobs/??/*") if re.fullmatch("[0-9a-f]{64}", path.name)}


@pytest.mark.short
def test_a_job_restores_what_all_the_jobs_that_it_needs_have_saved(app):
    # The version of an entry is a hash of its path, so these hit only if every job has the same directories.
    paths = ["${{ github.workspace }}/file", "${{ runner.temp }}/file"]
    matrix = {"matrix": {"n": [1, 2]}}
    save = job(
        *saves("key-${{ matrix.n }}", "$(pwd -P)", "${{ matrix.n == 1 && github.workspace || runner.temp }}/file")
    )
    use = job(*restores("key-1", paths[0]), *restores("other key-2", paths[1], **V1), 'echo "NOTE $(pwd -P)"')
    jobs = app.passes(workflow(save=save | {"strategy": matrix}, use=use | {"needs": "save"}), to="branch")
    assert notes(jobs["use"]) == [f"/workspace/{app.name}"] * 3


def test_a_job_without_a_cache_erases_nothing(fleet, app, tmp_path):
    with Files(tmp_path) as server:
        commit = app.push(workflow(saves=job(*saves("key")), slower=job(server.gate())))
        until("one job has passed", lambda: any(it.get("conclusion") for it in app.jobs(commit)))
        server.open_gate()
        app.ended(commit)
    fleet.await_rest()
    assert notes(app.passes(workflow(a=job(*restores("key"))))["a"]) == ["saved"]


def test_entries_have_the_scope_of_the_ref_that_gitea_names(fleet, app, tmp_path):
    def look_and_save(name):
        """Notes who has saved three keys and the newest of all, and then saves two of them."""
        looks = [step for keys in ["main", "base", "shared", "none shar"] for step in restores(keys)]
        lie = {"GITHUB_REF": "refs/heads/main"}
        return job(*looks, *saves("shared", name, env=lie), *saves(name, name))

    def seen(repository, name, to):
        return notes(repository.passes(workflow(a=look_and_save(name)), to=to)["a"])

    assert seen(app, "main", "main") == ["miss"] * 4
    assert seen(app, "base", "base") == ["main", "miss", "main", "main"]
    assert seen(app, "sibling", "x@refs/heads/main") == ["main", "miss", "main", "main"]

    # The base branch's workflow runs after each job of the pull request, with the repository's secrets.
    target = {"on": {"pull_request_target": {"types": ["closed"]}}, "jobs": {"target": job(*restores("shared"))}}
    app.push({".github/workflows/target.yaml": target} | workflow("delete", a=job("true")), to="base")
    fork = app.fork(tmp_path)
    fork.git("pull", "--quiet", fork.remote, "base")
    first = fork.push(workflow("pull_request", a=look_and_save("poison")))
    number = fork.open_pull(app, "main", into="base")
    assert notes(app.ended(first)["a"]) == ["main", "base", "base", "base"]
    assert notes(app.ended(fork.push({"again": ""}))["a"]) == ["main", "base", "poison", "poison"]
    fleet.connect(app, "--runners")
    last = fork.push({"without the flag": ""})
    assert notes(app.ended(last)["a"]) == ["miss", "miss", "poison", "poison"]
    fleet.connect(app, "--runners", "--warm-for-forks")
    app.api("PATCH", f"/pulls/{number}", {"state": "closed"})
    until("the base's workflow has a job", lambda: any(it["name"] == "target" for it in app.jobs(last)))
    assert notes(app.ended(last)["target"]) == ["base"]

    assert notes(app.passes(workflow(a=job(*restores("poison base sibling shared"))))["a"]) == ["main"]


def test_what_an_event_of_anybody_saves_stays_in_its_run(app):
    save = job(*saves("key"))
    commit = app.push(workflow({"issues": {"types": ["opened"]}}, save=save, use=job(*restores("key"), needs="save")))
    app.api("POST", "/issues", {"title": "An issue"})
    assert notes(app.ended(commit)["use"]) == ["saved"]
    assert notes(app.passes(workflow(a=job(*restores("key"))))["a"]) == ["miss"]


def test_large_archives_outlive_a_restart_and_cleanups_but_not_their_repository(fleet, app, tmp_path):
    before = blobs(fleet)
    # Above 128 MiB, the second version uploads blocks.
    fill = "head -c 140000000 /dev/urandom >large && sha256sum large >sum"
    save = [action("save", name="two", path="large"), action("save", name="one", path="large") | V1 | {"id": "old"}]
    app.passes(workflow(a=job(fill, *save, action("save", name="sum", path="sum") | {"id": "sum"})))
    saved = blobs(fleet) - before
    assert len(saved) == 3

    for path in saved:
        os.utime(path, (0, 0))
    fleet.ok("gc")
    check = "sha256sum --check sum && rm large"
    steps = [action("restore", name="sum", path="sum") | {"id": "sum"}]
    steps += [action("restore", name="one", path="large"), check]
    steps += [action("restore", name="two", path="large") | V1 | {"id": "old"}, check]
    with Files(tmp_path) as server:
        commit = app.push(workflow(a=job(server.gate(), f"curl {server.url}/restores", *steps)))
        server.await_job()
        fleet.leader.kill()
        server.open_gate()
        until("the job asks for the cache", lambda: "/restores" in server.asked)
        fleet.leader.start()
        ended = app.ended(commit)["a"]
    assert ended["conclusion"] == "success", ended["log"]

    fleet.ok("repo", "remove", app.name)
    until("a cleanup deletes the archives", lambda: not saved & blobs(fleet))
    fleet.connect(app, "--runners")


def test_the_least_recently_used_entry_makes_room(fleet, app):
    def save(key, kilobytes=400):
        return [f"head -c {kilobytes}000 /dev/urandom >file", action("save", name=key, path="file")]

    def restore(key):
        return [
            action("restore", name=key, path="file") | {"id": key},
            f"echo NOTE ${{{{ steps.{key}.outputs.result }}}}.",
        ]

    before = blobs(fleet)
    fleet.set_labels({"cache_size": "1MiB"})
    jobs = {"a": job(*save("a")), "b": job(*save("b"), needs="a"), "c": job(*restore("a"), *save("c"), needs="b")}
    jobs["large"] = job(*save("large", 1100), *restore("a"), *restore("b"), *restore("c"), *restore("large"), needs="c")
    last = app.passes(workflow(**jobs))["large"]
    assert notes(last) == ["a.", ".", "c.", "."]
    assert "cache_size" in last["log"]
    assert len(blobs(fleet) - before) == 2

    assert "deleted 2 archives" in fleet.ok("repo", "clear-caches", app.name)
    assert not blobs(fleet) - before
    assert notes(app.passes(workflow(a=job(*restore("a"))))["a"]) == ["."]


def test_random_saves_and_restores_have_the_results_of_giteas_runner_alone(gitea, fleet, app, tmp_path):
    dice = random.Random(SEED)
    keys = ["a", "a-1", "a-2", "a-1.x", "A", "b+&=?/é"]
    jobs = {}
    for number in range(3):
        steps = []
        for turn in range(8):
            how = {"path": dice.choice(["cached"] * 3 + ["${{ github.workspace }}/other"])} | dice.choice([{}, V1])
            if dice.random() < 0.4:
                # The runner's server knows an entry's age only in seconds.
                steps += [*saves(dice.choice(keys), f"{number}.{turn}", **how), "sleep 1"]
            else:
                steps += restores(" ".join(dice.sample([*keys, "a-", "b"], dice.randint(1, 3))), **how)
        jobs[f"j{number}"] = job(*steps, needs=list(jobs)[-1:])
    plain = App(gitea, tmp_path, gitea.user("plain"))
    plain.begin()
    plain.start_plain_runner(fleet, tmp_path)
    ours, theirs = ({name: notes(it) for name, it in side.passes(workflow(**jobs)).items()} for side in (app, plain))
    print(ours)
    assert ours == theirs
