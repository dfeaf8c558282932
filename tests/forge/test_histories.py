"""Random histories of a project that `make` builds in a cached step. The oracle is `make` in a fresh clone.

`tests/sim/src/histories` has the same model without real programs.
"""

import collections
import random
import subprocess

import pytest

from tests.harness import ADMIN, SCALE, SEED, image_with_make, until

from .fleet import Coordinator, Fleet, pipeline
from .gitea import Repository

ACTIONS = 10
MODULES = ("a", "b")
BASES = ("main", "stable")

# As with a linker, a stale object file hides a missing source and keeps a removed bug.
MAKEFILE = """
all: $(patsubst %.c,%.o,$(wildcard */*.c))
%.o: %.c
\tcp $< $@
test-%: all
\ttest -e $*/main.o && ! grep -q bug $*/*.o
"""
DIGEST = "echo sources $(find . -type f ! -name '*.o' ! -path './.git/*' | LC_ALL=C sort | xargs md5sum | md5sum)"
STRICT = "test ! -e draft"


def project(image):
    build = {"name": "build", "image": image, "cache": {"files": ["Makefile"]}, "run": "make -s"}
    tests = [{"name": it, "from": "build", "paths": [it], "run": f"{DIGEST}; make -s test-{it}"} for it in MODULES]
    strict = {"name": "strict", "when": "'main' in [git.branch, event.base]", "run": STRICT}
    group = {"group": "${{ event.ref }}", "cancel": True}
    file = pipeline(["push", "pull_request"], build, *tests, strict, concurrency=group)
    sources = {f"{module}/{name}.c": "fine" for module in MODULES for name in ("main", "x")}
    return {".longshore/ci.yaml": file, "Makefile": MAKEFILE} | sources


@pytest.fixture(scope="module")
def own_fleet(tmp_path_factory):
    fleet = Fleet(tmp_path_factory.mktemp("histories"))
    fleet.leader = Coordinator(fleet)
    fleet.url = fleet.env["LONGSHORE_COORDINATOR"] = fleet.leader.url
    fleet.env["LONGSHORE_TOKEN"] = ADMIN
    fleet.working = fleet.worker(ADMIN, "--slots", "4", state="worker")
    fleet.image, fleet.counts = image_with_make(), collections.Counter()
    yield fleet
    fleet.stop()
    print(f"\n{dict(sorted(fleet.counts.items()))}")


class History:
    def __init__(self, fleet, app, dice):
        self.fleet, self.app, self.dice = fleet, app, dice
        self.without_run = set()
        first = app.push(project(fleet.image))
        app.push(to="stable")
        self.commits, self.branches, self.pulls = [first], {"main": first}, {}
        self.settle()

    def act(self):
        weights = {self.commit: 9, self.force_push: 2, self.new_branch: 2, self.open_pull: 2, self.change_base: 2}
        [action] = self.dice.choices(list(weights), list(weights.values()))
        action(self.dice.choice(sorted(self.branches)))
        self.dice.choices([self.settle, self.cancel, self.kill, lambda: None], [6, 1, 1, 2])[0]()

    def did(self, what, *details):
        print(what, *details)
        self.fleet.counts[what] += 1

    def commit(self, branch):
        self.app.git("reset", "--quiet", "--hard", self.branches[branch])
        folder, unique = self.app.folder, f"{len(self.commits):03}"
        sources = sorted(folder.glob("*/*.c"))
        kinds = ["break", "break", "fix", "fix", "edit", "delete", "rename", "docs", "docs", "docs", "draft"]
        kind = self.dice.choice(kinds) if sources else "fix"
        files = {"docs": {"README": unique}, "draft": {"draft": unique}}.get(kind, {})
        if kind == "fix":
            files = {it: f"ok {unique}" for it in sources if "bug" in it.read_text()}
            files |= {f"{it}/main.c": f"ok {unique}" for it in MODULES if not (folder / it / "main.c").exists()}
            (folder / "draft").unlink(missing_ok=True)
        elif kind in ("break", "edit"):
            files = {self.dice.choice(sources): ("bug" if kind == "break" else "ok ") + unique}
        elif kind == "delete":
            self.dice.choice(sources).unlink()
        elif kind == "rename":
            source = self.dice.choice(sources)
            source.rename(source.with_stem(unique))
        self.branches[branch] = self.app.push(files, to=branch, message=f"{kind} {unique}")
        self.commits.append(self.branches[branch])
        self.did(kind, branch, self.commits[-1])

    def force_push(self, branch):
        self.branches[branch] = self.dice.choice(self.commits)
        self.did("force push", branch, self.branches[branch])
        self.commit(branch)

    def new_branch(self, start):
        branch = f"b{len(self.branches)}"
        self.branches[branch] = self.branches[start]
        self.app.git("push", "--quiet", self.app.remote, f"{self.branches[start]}:refs/heads/{branch}")
        self.did("new branch", branch, start)
        return branch

    def open_pull(self, start):
        branch, base = self.new_branch(start), self.dice.choice(BASES)
        self.commit(branch)
        self.pulls[self.app.open_pull(self.app, branch, into=base)] = (branch, base)
        self.did("pull request", branch, base)

    def change_base(self, start):
        if not self.pulls:
            self.open_pull(start)
            self.settle()
        number = self.dice.choice(sorted(self.pulls))
        branch, old = self.pulls[number]
        [base] = set(BASES) - {old}
        # Gitea refuses a base that has all of a pull request's commits.
        if base == "stable" or self.app.git("rev-list", f"{self.branches[base]}..{self.branches[branch]}"):
            self.app.api("PATCH", f"/pulls/{number}", {"base": base})
            self.pulls[number] = (branch, base)
            self.did("changed base", branch, base)

    def cancel(self):
        for run in self.started():
            if not run["outcome"]:
                self.fleet.call("cancel", run["run"])
                self.did("cancel")

    def kill(self):
        self.started()
        if self.dice.random() < 1 / 2:
            self.fleet.leader.kill()
            self.fleet.leader.start()
        else:
            self.fleet.working.kill()
            self.fleet.working.wait()
            self.fleet.working = self.fleet.worker(ADMIN, "--slots", "4", state="worker")
        self.did("kill")

    def heads(self):
        """The commit and the base of each ref."""
        branches = {f"refs/heads/{name}": (commit, None) for name, commit in self.branches.items()}
        return branches | {f"refs/pull/{n}/head": (self.branches[it], base) for n, (it, base) in self.pulls.items()}

    def started(self):
        """All runs, once each ref has had its event."""

        def lacking():
            events = self.fleet.get(f"/v1/repositories/{self.app.view['id']}/events", limit=200).json()["events"]
            last = {it["ref"]: it for it in reversed(events)}
            done = {
                (ref, (it["commit"], it["pull"] and it["pull"]["base"]))
                for ref, it in last.items()
                if it["state"] == "done"
            }
            return self.heads().items() - done - self.without_run

        try:
            until("each branch and each pull request has a run", lambda: not lacking(), seconds=120)
        except AssertionError:
            # The history goes on, so that its other violations are found too.
            self.without_run |= lacking()
        return self.fleet.runs(self.app.view)

    def settle(self):
        return [self.fleet.settled(run["run"]) for run in self.started()]


def in_fresh_clone(app, commit, folder):
    """The digest of a commit's sources, whether its tests pass, and whether it is also fit for `main`."""
    app.git("update-ref", "refs/heads/oracle", commit)
    app.git("clone", "--quiet", "--branch", "oracle", ".", str(folder / commit))
    how = {"cwd": folder / commit, "capture_output": True, "text": True}
    scripts = (DIGEST, "make test-a test-b", STRICT)
    digest, tests, strict = (subprocess.run(["sh", "-c", it], check=False, **how) for it in scripts)
    return {"digest": digest.stdout.strip(), "passes": tests.returncode == 0, "strict": strict.returncode == 0}


def violations(history, truth):
    fleet, app = history.fleet, history.app
    runs = history.settle()
    yield from (f"{name} got no run for {head}" for name, head in history.without_run)
    # Statuses are sent in order. So once the status of one more run has arrived, all earlier ones have too.
    app.status(app.push({".longshore/ci.yaml": pipeline("push", {"when": "false", "run": "true"})}, to="last"))
    for run in runs:
        commit = run["labels"]["commit"]
        fleet.counts.update(["run", *("cache hit" for it in run["steps"] if it["cached"])])
        fleet.counts.update(
            "skip" for it in run["steps"] if it["step"] in MODULES and it["outcome"]["kind"] == "skipped"
        )
        if {line for line in fleet.log(run["run"]) if line.startswith("sources ")} - {truth[commit]["digest"]}:
            yield f"a step of {commit} saw other sources than a clone has"
    for commit, known in truth.items():
        states = {it["status"] for event in ("push", "pull_request") for it in app.history(commit, f"ci ({event})")}
        if not known["passes"] and states & {"success", "warning"}:
            yield f"{commit} was green, and fails in a clone"
        if known["passes"] and known["strict"] and "failure" in states:
            yield f"{commit} was red, and passes in a clone"
    for name, (commit, base) in history.heads().items():
        last = [it["status"] for it in app.history(commit, "ci (pull_request)" if base else "ci (push)")[-1:]]
        if last in ([], ["pending"]):
            yield f"{name} has no final status"
        if last == ["success"] and not truth[commit]["strict"] and (base == "main" or name == "refs/heads/main"):
            yield f"{name} is green, and fails the step for main"


@pytest.mark.parametrize("number", range(4 * SCALE))
def test_a_commit_is_green_only_if_a_fresh_clone_passes(gitea, own_fleet, tmp_path, number):
    app = Repository(gitea, tmp_path, gitea.user("owner"))
    own_fleet.connect(app, "--poll", "1s", "--tenant", app.owner)
    try:
        history = History(own_fleet, app, random.Random(f"{SEED} {number}"))
        for _ in range(ACTIONS):
            history.act()
        truth = {commit: in_fresh_clone(app, commit, tmp_path) for commit in history.commits}
        assert list(violations(history, truth)) == []
    finally:
        own_fleet.call("repo", "remove", app.name)
