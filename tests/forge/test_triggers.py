"""Tests which events start a run, what the run is told about its event, and which statuses its commit gets."""

import json

import pytest

from tests.harness import ROOT, image_with_make, until

from .fleet import Fleet, pipeline
from .gitea import Clone, Repository

CI = ".longshore/ci.yaml"
KNOWN = {"name": "event.name", "ref": "event.ref", "branch": "git.branch", "tag": "git.tag", "title": "event.title"}
TELL = {"env": {key: "${{ " + code + " }}" for key, code in KNOWN.items()}}
TELL["run"] = "echo " + " ".join(f'"{key}=${key}"' for key in KNOWN)


@pytest.mark.short
def test_a_push_and_a_tag_end_with_their_statuses(fleet, app):
    file = pipeline("push", TELL, {"name": "check", "run": "test $(cat answer) = 42"})
    good = app.push({CI: file, "answer": "42"}, message="$(touch x) <b>First</b>\n\nMore")
    bad = app.push({"answer": "41"}, to="try/it")
    app.git("tag", "--annotate", "--message", "one", "v1", good)
    app.git("push", "--quiet", app.remote, "v1")

    passed, failed, tagged = app.status(good), app.status(bad), app.status(good, "ci (tag)")
    assert [it["status"] for it in app.history(good, "ci (push)")] == ["pending", "success"]
    assert (failed["status"], tagged["status"]) == ("failure", "success")
    assert failed["description"].endswith(": check")
    assert fleet.log(passed) == ["name=push ref=refs/heads/main branch=main tag= title=$(touch x) <b>First</b>"]
    assert fleet.log(tagged)[0].startswith("name=push ref=refs/tags/v1 branch= tag=v1 ")
    [run] = fleet.runs(app.view, bad)
    assert failed["target_url"] == f"{fleet.url}/runs/{run['run']}"
    assert run["labels"].items() >= {"branch": "try/it", "author": app.owner, "event": "push"}.items()
    assert f"try/it  {bad}  by {app.owner}" in fleet.ok("show", run["run"])
    assert "passing" in fleet.api("GET", f"/badges/{app.view['badge']}.svg", "").text
    assert "failing" in fleet.api("GET", f"/badges/{app.view['badge']}.svg?branch=try/it", "").text
    assert fleet.api("GET", f"/badges/{app.view['id']}.svg", "").status_code == 404

    fleet.ok("retry", run["run"])
    until("the retry is reported", lambda: len(app.history(bad, "ci (push)")) == 4)
    assert [it["status"] for it in app.history(bad, "ci (push)")] == ["pending", "failure"] * 2


def test_each_of_several_quick_pushes_has_its_run(fleet, app):
    # A poll sees only the newest commit, and could overtake the delivery of an earlier one.
    fleet.connect(app, "--poll", "1h")
    commits = [app.push({CI: pipeline("push", "cat n"), "n": str(n)}) for n in range(4)]
    assert [fleet.log(app.status(commit)) for commit in commits] == [["0"], ["1"], ["2"], ["3"]]
    skipped = app.push({"n": "4"}, message="Only words [skip ci]")
    assert "[skip ci]" in fleet.event(app.view, skipped)["reason"]
    assert len(fleet.runs(app.view)) == 4


def test_filters_go_by_what_git_says_has_changed(fleet, app):
    steps = [{"name": it, "paths": [it, "!**.md"], "run": f"echo {it}"} for it in ("api", "web")]
    on = {"push": {"branches": ["main", "release/*"], "paths": ["api", "web/**", "!**.md"]}}
    first = app.push({CI: pipeline(on, *steps, statuses="steps"), "api/a.c": "", "web/a.js": ""})
    assert sorted(fleet.log(app.status(first))) == ["api", "web"]
    words = app.push({"api/doc/a.md": "words"})
    assert fleet.event(app.view, words)["reason"] == "no pipeline file's `on` matches this event"
    # The webhook delivery lists only the last five commits.
    app.commit({"web/b.js": ""})
    for n in range(8):
        app.commit({"other": str(n)})
    many = app.push()
    assert fleet.log(app.status(many)) == ["web"]
    assert app.status(many, "ci (push) / api")["description"] == "Skipped because of its condition"
    assert [it["status"] for it in app.history(many, "ci (push) / web")] == ["pending", "success"]
    # For a new branch, the changed files are those of the commits that it does not share with main.
    branch = app.push({"api/b.c": ""}, to="release/1")
    assert fleet.log(app.status(branch)) == ["api"]
    other = app.push({"api/c.c": ""}, to="feature")
    assert fleet.event(app.view, other)["started"] == []
    assert app.contexts(words) == app.contexts(other) == set()


def test_a_pull_request_of_a_branch_runs_as_the_tenant(fleet, app):
    app.push({CI: pipeline({"pull_request": {"branches": ["main"]}}, TELL)})
    first = app.push({"a": "1"}, to="change")
    number = app.open_pull(app, "change", "`id` & more")
    status = app.status(first, "ci (pull_request)")
    assert fleet.log(status) == [f"name=pull_request ref=refs/pull/{number}/head branch=change tag= title=`id` & more"]
    second = app.push({"a": "2"}, to="change")
    assert app.status(second, "ci (pull_request)")["status"] == "success"
    assert [(it["tenant"], it["labels"]["pull_request"]) for it in fleet.runs(app.view)] == [
        ("default", str(number))
    ] * 2


def test_a_broken_file_and_the_fleets_fault_are_told_apart(fleet, app):
    broken = "name: ci\non: push\nsteps:\n  - name: a\n    image: x\n    run: echo ${{ git.branch }}\n"
    files = {CI: broken, ".longshore/syntax.yml": "on: [push\n", ".longshore/README.md": "no pipeline"}
    files[".longshore/idle.json"] = {"name": "idle", "steps": [{"name": "a", "image": "x", "run": "true"}]}
    steps = [{"run": "true", "pool": "nobody", "queue_timeout": "1s"}, {"name": "next", "needs": ["s"], "run": "true"}]
    files[".longshore/lost.yaml"] = pipeline("push", *steps, statuses="steps")
    commit = app.push(files)
    status = app.status(commit)
    assert status["status"] == "failure"
    assert status["description"].startswith(".longshore/ci.yaml:6:15: `git.branch` cannot be used in `run`")
    assert "put it under `env`" in fleet.get(status["target_url"].removeprefix(fleet.url)).text
    assert app.status(commit, "syntax (push)")["status"] == "failure"
    lost = app.status(commit, "lost (push)")
    assert (lost["status"], lost["description"][:26]) == ("error", "Not a fault of this commit")
    assert app.status(commit, "lost (push) / next")["status"] == "error"
    assert {it.split()[0] for it in app.contexts(commit)} == {"ci", "syntax", "lost"}
    until("the overview has it", lambda: "idle.json  it has no `on`" in fleet.ok("repo", "show", app.name))


def test_a_person_starts_a_pipeline_with_parameters(fleet, app):
    parameters = {"where": {"options": ["test", "live"]}}
    step = {"env": {"where": "${{ parameters.where }}"}, "run": "echo $where $(cat n)"}
    app.push({CI: pipeline({"manual": None}, step, parameters=parameters), "n": "main"})
    commit = app.push({"n": "other"}, to="other")
    assert "live other" in fleet.ok(
        "repo", "run", app.name, "ci.yaml", "--ref", "other", "--set", "where=live", "--watch"
    )
    assert app.status(commit, "ci (manual)")["status"] == "success"
    for flags, reason in [
        (["ci.yaml", "--set", "where=moon"], "must be test or live"),
        (["ci.yaml", "--ref", "missing"], "no such branch or tag"),
        (["other.yaml"], "has no .longshore/other.yaml with `manual`"),
    ]:
        assert reason in fleet.refused("repo", "run", app.name, *flags)


@pytest.fixture(scope="session")
def nightly(gitea, tmp_path_factory):
    """A repository and its own fleet. On the shared fleet, its runs would change what `last` means."""
    fleet = Fleet(tmp_path_factory.mktemp("fleet")).serve()
    repository = Repository(gitea, tmp_path_factory.mktemp("nightly"), gitea.user("owner"))
    every_minute = [{"cron": "* * * * *", "timezone": "Asia/Kathmandu"}, {"cron": "0-59 * * * *"}]
    repository.commit_id = repository.push({CI: pipeline({"schedule": every_minute}, TELL)})
    fleet.connect(repository)
    yield fleet, repository
    fleet.call("repo", "remove", repository.name)
    fleet.stop()


def test_a_schedule_is_read(nightly):
    fleet, app = nightly
    until("it has a time", lambda: "ci.yaml  next at " in fleet.ok("repo", "show", app.name))


def test_a_schedule_fires_once(nightly):
    fleet, app = nightly
    status = app.status(app.commit_id, "ci (schedule)")
    assert fleet.log(status)[0].startswith("name=schedule ref=refs/heads/main branch=main")
    events = fleet.get(f"/v1/repositories/{app.view['id']}/events").json()["events"]
    minutes = [it["at_ms"] // 60_000 for it in events if it["event"] == "schedule"]
    assert minutes == sorted(set(minutes), reverse=True)


def test_sources_are_as_git_has_them_with_submodules_and_history(gitea, fleet, app, tmp_path):
    library = Repository(gitea, tmp_path, app.owner, "library", private=True)
    pinned = library.push({"lib.c": "old"})
    library.push({"lib.c": "new"})
    app.git("tag", "v0")
    app.git("push", "--quiet", app.remote, "v0")
    (app.folder / "vendor/lib").mkdir(parents=True)
    app.git("update-index", "--add", "--cacheinfo", f"160000,{pinned},vendor/lib")
    (app.folder / "link").symlink_to("README")
    (app.folder / "tool").write_text("#!/bin/sh\necho tool\n")
    (app.folder / "tool").chmod(0o755)
    look = "./tool; cat link; echo; cat kept; stat -c %a kept; ls -A | xargs; cat vendor/lib/* || true"
    files = {
        ".gitmodules": '[submodule "lib"]\npath = vendor/lib\nurl = ../library.git\n',
        ".gitattributes": "kept export-ignore\n",
        "kept": "$Id$\n",
        CI: pipeline("push", look),
        ".longshore/git.yaml": pipeline(
            "push",
            {"run": "ls vendor/lib; cp -r .git git", "outputs": ["git"]},
            checkout={"history": True, "submodules": False},
        ),
    }
    commit = app.push(files)
    names = ".gitattributes .gitmodules .longshore README kept link tool vendor"
    assert fleet.log(app.status(commit)) == ["tool", "an app", "$Id$", "644", names, "old"]
    with_history = app.status(commit, "git (push)")
    assert fleet.log(with_history) == []
    fleet.ok("get", with_history["target_url"].split("/")[-1], "s", "-o", tmp_path)
    history = ["--git-dir", str(tmp_path / "git")]
    assert app.git(*history, "describe", "--tags") == f"v0-1-g{commit[:7]}"
    assert app.git(*history, "symbolic-ref", "HEAD") == "refs/heads/main"

    # No files of the previous commit may remain.
    app.git("rm", "--quiet", "-r", "-f", "--cached", "vendor", ".gitmodules", ".longshore/git.yaml")
    app.git("clean", "-ffdq")
    log = fleet.log(app.status(app.push({})))
    assert ".gitattributes .longshore README kept link tool" in log


def test_what_is_not_in_the_commit_is_refused_by_name(fleet, app):
    (app.folder / "out").symlink_to("/etc")
    (app.folder / "foreign").mkdir()
    app.git("update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},foreign")
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 5\n"
    files = {".gitattributes": "*.bin filter=lfs\n", "data/big.bin": pointer}
    files[".gitmodules"] = '[submodule "f"]\npath = foreign\nurl = https://elsewhere.test/f.git\n'

    def of(path):
        return {"run": "true", "sources": [{"path": path, "target": "/src"}]}

    cases = {
        "lfs": (of("data"), "data/big.bin cannot be read: it is in Git LFS"),
        "above": (of("../.."), "does not exist"),
        "link": (of("out"), "does not exist"),
        "hash": (of(".longshore") | {"env": {"h": "${{ hash('out/passwd') }}"}}, "no file matches"),
    }
    for name, (step, _) in cases.items():
        files[f".longshore/{name}.yaml"] = pipeline("push", step, checkout={"submodules": False})
    cases["foreign"] = (None, "the submodule `foreign` is on another Git host")
    commit = app.push(files | {".longshore/foreign.yaml": pipeline("push", "true")})
    messages = {it["file"]: it["messages"] for it in fleet.event(app.view, commit)["started"]}
    for name, (_, reason) in cases.items():
        assert reason in messages[f"{name}.yaml"]
        assert str(fleet.home) not in messages[f"{name}.yaml"]
        assert app.status(commit, f"{name} (push)")["status"] == "failure"
    assert fleet.runs(app.view) == []


def test_a_tree_with_one_name_twice_removes_nothing_outside(fleet, tmp_path):
    clone = Clone(tmp_path / "clone", str(tmp_path / "twice.git"))
    clone.git("init", "--quiet", "--bare", "--initial-branch", "main", clone.remote)
    (tmp_path / "outside/kept").mkdir(parents=True)
    clone.commit({CI: pipeline("push", "true")})
    view = fleet.add(clone.remote, None, "--poll", "1s")

    def stored(kind, content):
        (tmp_path / "object").write_bytes(content)
        return bytes.fromhex(clone.git("hash-object", "--literally", "-w", "-t", kind, str(tmp_path / "object")))

    inner, link = stored("tree", b"160000 kept\0" + b"1" * 20), stored("blob", bytes(tmp_path / "outside"))
    files = bytes.fromhex(clone.git("rev-parse", "HEAD:.longshore"))
    tree = stored("tree", b"40000 .longshore\0" + files + b"40000 a\0" + inner + b"120000 a\0" + link)
    twice = clone.git("commit-tree", "-m", "Twice", tree.hex())
    clone.git("push", "--quiet", clone.remote, f"{twice}:refs/heads/twice")
    assert fleet.event(view, twice)["started"][0]["run"] is None
    assert fleet.event(view, clone.push())["started"][0]["run"]
    assert (tmp_path / "outside/kept").exists()
    fleet.ok("repo", "remove", "twice")


def test_any_remote_is_polled_and_the_same_file_runs_on_a_working_tree(fleet, tmp_path):
    clone = Clone(tmp_path / "clone", str(tmp_path / "remote.git"))
    clone.git("init", "--quiet", "--bare", "--initial-branch", "main", clone.remote)
    view = fleet.add(clone.remote, None, "--poll", "1s")
    step = {"env": {"on": "${{ event.name }} ${{ git.branch }}"}, "run": "echo $on $(cat n)"}
    commit = clone.push({CI: json.dumps(pipeline("push", step)).encode("utf-16"), "n": "seven"})
    assert (view["forge"], view["webhook"]) == ("git", None)
    assert fleet.log(fleet.event(view, commit)["started"][0]["run"]) == ["push main seven"]
    clone.git("checkout", "--quiet", "--detach")
    assert "local main seven" in fleet.ok("run", clone.folder / CI)
    fleet.ok("repo", "remove", "remote")
    until("its mirror is gone", lambda: not list(fleet.home.glob(f"state/*/repositories/{view['id']}")))


def test_the_guide_leads_from_up_to_a_green_mark(gitea, tmp_path):
    guide = (ROOT / "docs/guides/ci.md").read_text()
    file, commands = (guide.split(f"```{kind}\n")[1].split("```")[0] for kind in ("yaml", "console"))
    commands = [line[2:].split("#")[0].strip() for line in commands.splitlines() if line.startswith("$ ")]
    assert len(commands) <= 5
    app, user = Repository(gitea, tmp_path, gitea.user("newcomer")), Fleet(tmp_path)
    app.git("remote", "add", "origin", app.remote)
    app.push({"Makefile": "app:\n\ttouch app\ntest:\n\ttest -f app\n"})
    app.git("fetch", "--quiet")
    app.git("branch", "--set-upstream-to", "origin/main")
    (app.folder / ".longshore").mkdir()
    (app.folder / CI).write_text(file.replace("gcc:14", image_with_make()))
    user.env["LONGSHORE_FORGE_TOKEN"] = gitea.token(app.owner)["sha1"]
    try:
        for command in commands:
            program, *args = command.replace("https://git.example.org/you/app", app.url).split()
            if args == ["up"]:
                user.start("ready", "up", "--listen", "127.0.0.1:0", token=None)
            else:
                (user.ok if program == "longshore" else app.git)(*args)
        assert app.status(app.git("rev-parse", "HEAD"))["status"] == "success"
        assert app.api("GET", "/hooks") == []
    finally:
        user.stop()


@pytest.mark.short
def test_a_file_includes_others_of_its_commit_and_nothing_outside(fleet, app, tmp_path):
    own = pipeline("push", {"extends": "x-greet"}, include=".longshore/parts/shared.yaml")
    first = app.push({CI: own, ".longshore/parts/shared.yaml": "x-greet: {run: echo included}"})
    assert fleet.log(app.status(first)) == ["included"]
    assert "included" in fleet.ok("run", app.folder / CI)
    (tmp_path / "outside.yaml").write_text("x-greet: {run: echo outside}")
    (app.folder / ".longshore/parts/shared.yaml").unlink()
    (app.folder / ".longshore/parts/shared.yaml").symlink_to(tmp_path / "outside.yaml")
    assert "there is no such file" in app.status(app.push({}))["description"]
    assert "leads outside" in fleet.refused("plan", app.folder / CI)


@pytest.mark.short
def test_a_split_step_with_paths_runs_all_its_parts_until_all_have_passed(fleet, app):
    step = {"paths": ["src/**"], "split": {"parts": 2, "list": "ls src"}, "run": 'cd src; ! grep broken "$@"'}
    app.status(app.push({".longshore/ci.yaml": pipeline("push", step), "src/a": "", "src/b": "broken"}))
    commit = app.push({"README": "unrelated"})
    assert app.status(commit)["status"] == "failure"
    assert [len(it["attempts"]) for it in fleet.settled(fleet.runs(app.view, commit)[0]["run"])["steps"]] == [1, 1]
