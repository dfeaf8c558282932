"""Every step sees the sources of its own run, and editing one file transfers only that file. The oracles are make, git
and busybox."""

import os
import random
import re
import shutil

import pytest

from tests.harness import BUSYBOX, SEED, Longshore, image_with_make, shell
from tests.harness.engines import remove_snapshot, snapshots

from .clones import started
from .fleet import Fleet, pipeline
from .gitea import Repository

SOURCES = {"sources": [{"path": "app", "target": "/src"}]}

# `cp` is the compiler and `cat` the linker. Like many real builds, it links every object that it finds.
MAKEFILE = "program: $(patsubst %.c,%.o,$(wildcard *.c))\n\tcat *.o >program\n%.o: %.c\n\tcp $< $@\n"

# A command that lists everything about a directory that a source archive preserves.
LISTING = (
    "(busybox find . -mindepth 1 -exec busybox stat -c '%N %A %Y' {} +;"
    " busybox find . -type f -exec busybox md5sum {} +) | busybox sort"
)


class Project:
    """A user's directory with a cached `make`, run with `longshore run`."""

    def __init__(self, home):
        self.user, self.folder = Longshore(home), home / "app"
        self.build = {
            "name": "build",
            "image": image_with_make(),
            "cache": {"files": ["app/Makefile"]},
            "run": "make",
        } | SOURCES
        self.children = [{"name": "test", "from": "build", "run": "make; cat program"}]
        self.write({"Makefile": MAKEFILE, "a.c": "a1\n", "b.c": "b1\n"})

    def write(self, files):
        """Writes files with the same old modification time, so that only their content shows that they have changed."""
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)
            os.utime(self.folder / name, (1e9, 1e9))

    def run(self):
        """Returns the names of the steps that were cache hits."""
        ended = self.user.run(*({"workdir": "/src"} | step for step in [self.build, *self.children]))
        assert {ended.outcome(step) for step in ended.steps} == {"passed"}, ended.text
        return [name for name, step in ended.steps.items() if step["cached"]]

    def log(self, step="test"):
        return self.user.ok("logs", "last", step).splitlines()

    def snapshots(self):
        return {it["snapshot"]: it["kept_by"]["step"] for it in self.user.json("snapshots") if it.get("kept_by")}


@pytest.fixture
def project(tmp_path):
    def images():
        cached = {name for name in snapshots() if name.startswith("longshore/cache:")}
        return cached | set(shell("docker images --quiet --filter dangling=true", tmp_path).split())

    before, own = images(), Project(tmp_path)
    yield own
    own.user.ok("replay")
    own.user.ok("gc", "--keep", "0s")
    assert images() <= before, "a snapshot has outlived its runs"


@pytest.mark.parametrize("keys", [pytest.param({}, marks=pytest.mark.short), SOURCES], ids=["inherited", "repeated"])
def test_p36_a_child_rebuilds_exactly_what_has_changed(project, keys):
    project.children[0] |= keys
    assert project.run() == []
    project.write({"a.c": "a2\n"})
    assert project.run() == ["build"]
    assert project.log() == ["cp a.c a.o", "cat *.o >program", "a2", "b1"]


@pytest.mark.parametrize(
    ("command", "change", "reason"),
    [
        ("make", "rm b.c", "/src/b.c was deleted"),
        ("make", "mv b.c d.c", "/src/b.c was deleted"),
        ("make", "echo c1 >c.c", "/src/c.c is new"),
        ("make", "mkdir include", "/src/include is new"),
        ("make", "git init -q", "/src/.git is new"),
        ("make", "ln -sf a.c b.c", "/src/b.c has another type"),
        ("echo patched >>a.c; make", "echo a2 >a.c", "both the cached step and the new sources changed /src/a.c"),
        ("echo made >g.c; make", "echo mine >g.c", "both the cached step and the new sources changed /src/g.c"),
        ("rm b.c; make", "echo b2 >b.c", "both the cached step and the new sources changed /src/b.c"),
    ],
)
def test_p36_a_hit_that_could_leave_a_wrong_state_is_a_miss(project, tmp_path, command, change, reason):
    project.build["run"] = command
    project.run()
    shell(change, project.folder)
    assert project.run() == []
    assert reason in project.user.ok("why", "last", "build")
    fresh = shutil.copytree(project.folder, tmp_path / "fresh", symlinks=True)
    assert project.log()[1:] == shell(f"({command}) >/dev/null; cat program", fresh).splitlines()


def test_an_update_keeps_the_steps_own_changes_and_owner_and_is_later_than_all_that_it_built(project):
    project.build["run"] = "echo patched >>b.c; make; touch -d @$(($(date +%s) + 9999)) a.o; chown -R 1000:1000 ."
    project.children[0] |= {"user": "1000:1000", "run": "make 2>/dev/null; cat a.o b.c"}
    long_name = "sub/other/" + "long" * 40
    project.write({long_name: "1"})
    project.run()
    project.write({"a.c": "a2\n", long_name: "2"})
    project.children[0]["run"] += "; touch sub/other/x sub/other/long*"
    assert project.run() == ["build"]
    assert project.log()[-3:] == ["a2", "b1", "patched"]


@pytest.mark.parametrize("cache", [True, {"key": "tests"}])
def test_p36_a_childs_cache_key_follows_the_sources_that_it_sees(project, cache):
    project.children[0]["cache"] = cache
    project.run()
    for text, hits in [("a2", ["build"]), ("a2", ["build", "test"]), ("a1", ["build", "test"])]:
        project.write({"a.c": text + "\n"})
        assert project.run() == hits
        assert project.log()[-2:] == [text, "b1"]


def test_each_cached_step_of_a_chain_is_updated_from_its_own_sources(project):
    project.build["run"] = "make a.o"
    link = {"name": "link", "from": "build", "cache": {"files": ["app/b.c"]}, "run": "make"}
    project.children = [link, project.children[0] | {"from": "link"}]
    project.run()
    project.write({"a.c": "a2\n", "b.c": "b2\n"})
    assert project.run() == ["build"]
    project.write({"a.c": "a1\n"})
    assert project.run() == ["build", "link"]
    assert project.log() == ["cp a.c a.o", "cat *.o >program", "a1", "b2"]


def test_siblings_and_rows_share_one_update(project):
    # The change time tells who wrote a file. The later copy of an exchanged layer would change it too.
    project.user.env["LONGSHORE_SNAPSHOTS"] = "commit"
    project.run()
    project.write({"a.c": "a2\n"})
    (project.user.home / "rows.jsonl").write_text('{"n": 1}\n{"n": 2}\n{"n": 3}\n')
    check = {"from": "build", "run": "grep a1 program; make; grep a2 program; stat -c %z a.c"}
    rows = {"name": "rows", "for_each": "rows.jsonl"}
    project.children = [check | {"name": "one"}, check | {"name": "two"}, check | rows]
    assert project.run() == ["build"]
    assert len(project.snapshots()) == 2
    logs = [project.log(step) for step in ("one", "two", "rows#1", "rows#2", "rows#3")]
    assert logs == [logs[0]] * 5, "the file was written more than once"


def test_a_lost_snapshot_is_made_again_with_the_new_sources(project):
    project.run()
    [name] = project.snapshots()
    remove_snapshot(name)
    for text in ("a2", "a1"):
        project.write({"a.c": text + "\n"})
        hits = project.run()
        assert project.log()[-2:] == [text, "b1"]
    assert hits == ["build"]


def test_a_step_with_only_its_files_hits_whatever_else_changes(project):
    project.build |= {"cache": {"files": ["app/Makefile", "app/**/*.lock"], "only_files": True}, "run": "find . | sort"}
    project.write({"sub/x.lock": "", "sub/y": "", "other/z": ""})
    project.run()
    assert project.log("build") == [".", "./Makefile", "./sub", "./sub/x.lock"]
    shell("rm b.c; echo a2 >a.c", project.folder)
    assert project.run() == ["build"]
    assert project.log() == ["cp a.c a.o", "cat *.o >program", "a2"]


def test_withheld_sources_are_newer_than_stand_ins_and_count_in_a_childs_key(project):
    project.build |= {"cache": {"files": ["app/Makefile"], "only_files": True}, "run": "echo stub >a.c; make; rm a.c"}
    project.children[0]["cache"] = {"key": "test"}
    project.run()
    assert project.log()[-2:] == ["a1", "b1"]
    project.write({"a.c": "a2\n"})
    assert project.run() == ["build"]
    assert project.log()[-2:] == ["a2", "b1"]


@pytest.mark.sampled("direct")
@pytest.mark.parametrize("direct", ["false", "true"], ids=["supervised", "direct"])
@pytest.mark.parametrize("locks", [1, 101])
def test_p36_a_file_that_the_parent_saw_keeps_its_time(project, locks, direct):
    project.user.env["LONGSHORE_DIRECT"] = direct
    rules = "installed: $(wildcard locks/*)\n\ttouch $@\n"
    project.write({"Makefile": MAKEFILE + rules} | {f"locks/[{n}]": "1" for n in range(locks)})
    files = ["app/Makefile", "app/locks", "app/b.c"]
    project.build |= {"cache": {"files": files, "only_files": True}, "run": "echo stub >b.c; make installed b.o"}
    project.children[0]["run"] = "make installed program; cat program"
    for hits in ([], ["build"]):
        assert project.run() == hits
        assert project.log()[0] == "make: 'installed' is up to date."
        assert project.log()[-2:] == ["a1", "b1"], "a file that the parent has replaced is new"
        shell("find . -exec touch --date '1 hour' {} +", project.folder)  # the times of a later clone


def test_a_hit_does_not_replace_what_an_uncached_ancestor_has_built(project):
    tools = {"name": "tools", "from": "again", "cache": {"key": "tools"}, "run": "true"}
    test = {"name": "test", "from": "tools", "run": "cat program"}
    project.children = [{"name": "again", "from": "build", "run": "make"}, tools, test]
    project.run()
    project.write({"a.c": "a2\n"})
    assert project.run() == ["build"]
    assert project.log() == ["a2", "b1"]


def test_the_history_is_updated_although_git_deletes_its_own_files(project):
    commit = "git add .; git -c user.name=t -c user.email=t@example.org commit -qm change"
    shell(f"git init -q; {commit}; git tag old", project.folder)
    state = "git fsck; git for-each-ref; git log --format=%H; git status --short --untracked-files=no"
    project.build["run"] = "git status; make"
    project.children[0]["run"] = state
    project.run()
    shell(f"echo a2 >a.c; {commit}; git tag -d old; git gc -q", project.folder)
    assert project.run() == ["build"]
    assert project.log() == shell(state, project.folder).splitlines()


def test_a_child_sees_a_branch_that_has_moved_while_the_commit_stayed(project):
    commit = "git -c user.name=t -c user.email=t@example.org commit --allow-empty -qm change"
    shell(f"git init -q; git add .; {commit}; {commit}; {commit}", project.folder)
    project.children[0]["run"] = "git rev-list --count origin/main..HEAD"
    for behind, hits in [("2", []), ("1", ["build"])]:
        shell(f"git update-ref refs/remotes/origin/main HEAD~{behind}", project.folder)
        assert project.run() == hits
        assert project.log() == [behind]


def test_a_debug_session_of_a_hit_has_the_sources_of_its_run(project):
    project.run()
    project.write({"a.c": "a2\n"})
    assert project.run() == ["build"]
    assert "a2\na1\n" in project.user.ok("debug", "last", "build", "--", "cat", "a.c", "a.o")


def test_a_debug_session_of_a_hit_without_children_has_no_old_sources(project):
    project.build["cache"] = {"key": "build"}
    project.children = []
    project.run()
    assert project.run() == ["build"]
    assert "a1\n" in project.user.ok("debug", "last", "build", "--", "cat", "a.o")
    project.write({"a.c": "a2\n"})
    assert project.run() == ["build"]
    assert "a2\n" in project.user.ok("debug", "last", "build", "--", "cat", "a.c")


def large_tree(dice):
    """A tree of 6 MB, which is large enough for the worker to stage its base archive."""
    return {f"d{n // 10}/f{n}": dice.randbytes(5000).hex() for n in range(600)}


def blob_bytes(user):
    return sum(blob.stat().st_size for blob in user.home.glob("state/**/blobs/??/*"))


def test_a_base_and_its_deltas_give_what_is_in_the_directory(project):
    dice = random.Random(SEED)
    project.write(large_tree(dice))
    project.build, project.children = {"name": "test", "image": BUSYBOX, "run": LISTING} | SOURCES, []
    edits = [
        "echo more >>$F",
        "cp -p $F ../old; tr 0-9 1-90 <../old >$F; touch -r ../old $F",
        "touch $F",
        "chmod 700 $F $(dirname $F)",
        "rm $F",
        "rm -r $(dirname $F)",
        "mv $F $F.moved",
        "mkdir -p $F.new/empty; ln -s nowhere $F.new/link",
        "echo /$F >>.longshoreignore; rm $F",
        "true",
    ]
    project.run()
    whole = blob_bytes(project.user)
    for edit in [edits[0], *dice.sample(edits, len(edits)), "echo again >$F", "rm $F; mkdir $F"]:
        assert blob_bytes(project.user) < whole * 1.1, "only the last edit needs a new base"
        file = dice.choice(sorted(it for it in project.folder.glob("d*/f*") if it.is_file()))
        shell(f"F={file.relative_to(project.folder)}; {edit}", project.folder)
        project.run()
        assert project.log() == shell(LISTING, project.folder).splitlines(), edit
    assert project.snapshots(), "no base was staged"


@pytest.mark.parametrize(
    "case", [pytest.param("staged", marks=pytest.mark.short), "plain Docker", "parent of rows", "long path"]
)
def test_a_step_renames_a_directory_of_its_sources_after_every_edit(project, case):
    """If the kernel refuses, `mv` copies, and the file gets another inode."""
    directory = "/".join(["d" * 100] * 3) if case == "long path" else "d0"
    project.write(large_tree(random.Random(SEED)) | {f"{directory}/mine": ""})
    rename = f"before=$(stat -c %i {directory}/mine); mv {directory} /moved; [ $(stat -c %i /moved/mine) = $before ]"
    step = {"name": "test", "workdir": "/src", "run": rename} | SOURCES
    rows = [{"name": "rows", "from": "test", "for_each": {"file": "rows.jsonl"}, "run": "cat /moved/mine"}]
    (project.user.home / "rows.jsonl").write_text("{}\n")
    flags = ["--snapshots", "commit"] if case == "plain Docker" else []
    for edit in range(3):
        project.write({"README": f"edit {edit}"})
        ended = project.user.run(step, *(rows if case == "parent of rows" else []), flags=flags)
        assert ended.outcome("test") == "passed", ended.text
    assert bool(project.snapshots()) == (case == "staged")


@pytest.mark.parametrize("lost", ["rm -r blobs", "truncate --size -9 source-indexes/*"])
def test_without_its_base_or_its_index_a_directory_is_packed_whole(project, lost):
    project.write(large_tree(random.Random(1)))
    project.run()
    shell(lost, project.user.home / "state")
    project.write({"a.c": "a2\n"})
    project.run()
    assert project.log()[-2:] == ["a2", "b1"]


def test_a_deleted_source_uncovers_the_file_of_the_image(project):
    project.write(large_tree(random.Random(1)) | {"git": "mine"})
    project.build |= {"cache": False, "sources": [{"path": "app", "target": "/bin"}], "run": "head -c 4 /bin/git"}
    project.children = []
    for edit, seen in [("true", "mine"), ("touch 1", "mine"), ("rm git", "ELF"), ("touch 2", "ELF")]:
        shell(edit, project.folder)
        project.run()
        assert seen in project.log("build")[0], edit


@pytest.mark.sampled("direct")
@pytest.mark.parametrize("direct", ["false", "true"], ids=["supervised", "direct"])
def test_a_push_and_a_submit_store_only_what_has_changed(gitea, tmp_path, direct):
    fleet = Fleet(tmp_path)
    fleet.env["LONGSHORE_DIRECT"] = direct
    fleet.serve("--strict-workers")
    try:
        app = Repository(gitea, tmp_path, gitea.user("owner"))
        app.push({"Makefile": MAKEFILE, "a.c": "a\n", "b.c": "b\n"} | large_tree(random.Random(1)))
        fleet.connect(app)
        build = {"name": "build", "image": image_with_make(), "cache": {"files": ["Makefile"]}, "run": "make -s"}
        ci = pipeline("push", build, {"name": "test", "from": "build", "run": "make; cat program"})
        files = {".longshore/ci.yaml": ci, ".longshoreignore": ".git"}

        def push(files):
            return fleet.log(app.status(app.push(files)))

        def submit(files):
            app.commit(files)
            return fleet.log(re.search(r"[0-9a-f-]{36}", fleet.ok("submit", app.folder / ".longshore/ci.yaml"))[0])

        for send in (push, submit):
            send(files)
            for text in (send.__name__, "again"):
                before = blob_bytes(fleet)
                assert send({"a.c": text + "\n"}) == ["cp a.c a.o", "cat *.o >program", text, "b"]
                assert 0 < blob_bytes(fleet) - before < 10_000
    finally:
        fleet.stop()


INIT_HEADER = "# Steps get every file of the project except these. Longshore does not read .gitignore.\n"


def test_a_push_has_the_committed_files_that_only_a_copied_line_hides(gitea, tmp_path):
    fleet = Fleet(tmp_path)
    fleet.serve()
    try:
        app = Repository(gitea, tmp_path, gitea.user("owner"))
        app.push({".gitignore": "lib/\n", ".longshoreignore": INIT_HEADER + "node_modules/\nlib/\n"})
        view = fleet.connect(app)
        ci = pipeline("push", {"name": "test", "image": BUSYBOX, "run": "find test -type f"})
        files = {".longshore/ci.yaml": ci, ".gitignore": "/lib/\n", "test/lib/b.test.js": "", "test/lib/secret": ""}
        files |= {".longshoreignore": INIT_HEADER + "node_modules/\nlib/\nsecret\n", "test/node_modules/m.js": ""}
        file = started(fleet, view, app.push(files))
        assert fleet.log(file["run"]) == ["test/lib/b.test.js"]
        assert file["messages"].startswith(".longshoreignore hides files that Git tracks: test/node_modules/m.js; ")
    finally:
        fleet.stop()
