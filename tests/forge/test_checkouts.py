"""The coordinator's checkout of a commit must equal a fresh clone."""

import hashlib
import json
import os
import random
import re
import select
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.harness import ROOT, SEED

from . import gitea as gitea_module
from .clones import CI, LFS, LISTING, home_of, push_and_compare, seen, started, use_lfs
from .fleet import pipeline
from .gitea import Gitea, Repository


def link(repository, path, commit):
    (repository.folder / path).mkdir(parents=True, exist_ok=True)
    repository.git("update-index", "--add", "--replace", "--cacheinfo", f"160000,{commit},{path}")


def module(path, url, more=""):
    return f'[submodule "{path}.x"]\npath = {path}\nurl = {url}\n{more}\n'


def pointer(content, size=None):
    oid = hashlib.sha256(content).hexdigest()
    return f"version https://git-lfs.github.com/spec/v1\noid sha256:{oid}\nsize {size or len(content)}\n"


def rewritten(fleet, repository, files):
    """Pushes, and returns the files of the coordinator's checkout that were touched."""
    root = next(home_of(fleet, repository.view).glob("tree-*/files"))

    def stamps():
        return {(str(it.relative_to(root)), it.lstat().st_ctime_ns) for it in root.rglob("*") if not it.is_dir()}

    before = stamps()
    push_and_compare(fleet, repository, files)
    return {name for name, _ in stamps() - before}


@pytest.mark.short
def test_attributes_convert_files_also_if_only_the_attributes_change(fleet, app):
    rules = "*.bat eol=crlf\n*.c ident export-ignore\n*.ps1 working-tree-encoding=UTF-16LE\n*.x filter=unknown\n"
    files = dict.fromkeys(["a.bat", "a.c", "a.x", "d/b.bat", "d/b.txt"], "$Id$\nline\n")
    push_and_compare(fleet, app, LISTING | files | {".gitattributes": rules, "a.ps1": "é\n".encode("utf-16-le")})
    changed = rewritten(fleet, app, {"d/.gitattributes": "*.bat eol=lf\n*.txt eol=crlf\n"})
    assert changed == {"d/.gitattributes", "d/b.bat", "d/b.txt"}


def test_rows_are_read_from_parquet_shards_in_lfs(fleet, app):
    use_lfs(app)
    shard = (ROOT / "tests/scores/tasks.parquet").read_bytes()
    files = {".gitattributes": f"*.parquet {LFS}\n", "data/0.parquet": shard, "data/1.parquet": shard}
    step = {"for_each": {"file": "data", "key": "id", "samples": True}, "run": "true"}
    file = started(fleet, app.view, app.push(files | {CI: pipeline("push", step)}))
    assert file["run"], file["messages"]
    fleet.settled(file["run"])
    records = map(json.loads, fleet.get(f"/v1/runs/{file['run']}/results").text.splitlines())
    assert [it["key"] for it in records if it["verdict"] == "passed"] == ["a#1", "b#1", "a#2", "b#2"]


def test_random_commits_equal_their_clones(fleet, app):
    choice = random.Random(SEED).choice
    app.commit(LISTING)
    for _ in range(12):
        for _ in range(4):
            path = app.folder / choice(["a", "a/b", "a/b/c d", "e", "e/f", "-g"])
            for old in [*reversed(path.parents), path]:
                if app.folder in old.parents and (old.is_symlink() or old.is_file()):
                    old.unlink()
            shutil.rmtree(path, ignore_errors=True)
            path.parent.mkdir(parents=True, exist_ok=True)
            match choice(["file", "file", "link", "rules", "nothing"]):
                case "file":
                    path.write_text(choice(["$Id$\n", "one\r\ntwo\n", ""]))
                    path.chmod(choice([0o644, 0o755]))
                case "link":
                    path.symlink_to(choice([".longshore", "nowhere"]))
                case "rules":
                    path.with_name(".gitattributes").write_text(choice(["* eol=crlf", "* ident", "* binary", ""]))
        push_and_compare(fleet, app, {})


def test_files_of_git_lfs_have_their_content(gitea, fleet, tmp_path):
    app = Repository(gitea, tmp_path, gitea.user("owner"), private=True)
    fleet.connect(app)
    use_lfs(app)
    files = {f"many/{n}.bin": str(n) for n in range(110)} | {"twin.bin": "7", "empty.bin": ""}
    app.commit(LISTING | files | {"big.bin": random.randbytes(300_000), "example.txt": pointer(b"7")})
    (app.folder / "big.bin").chmod(0o755)
    push_and_compare(fleet, app, {})
    assert rewritten(fleet, app, {"many/3.bin": "new"}) == {"many/3.bin"}
    push_and_compare(fleet, app, {".lfsconfig": "[lfs]\nfetchinclude = many/, twin.*\nfetchexclude = 1*.bin\n"})
    push_and_compare(fleet, app, {".lfsconfig": ""})
    fleet.ok("repo", "remove", app.name)


def test_a_pull_request_has_the_lfs_files_of_its_fork(gitea, fleet, app, tmp_path, request):
    fleet.ok("policy", "set", "-", stdin="pools: {default: {forks: true}}")
    request.addfinalizer(lambda: fleet.ok("policy", "set", "-", stdin="pools: {}"))
    fork = Repository(gitea, tmp_path, gitea.user("stranger"), fork_of=app)
    use_lfs(fork)
    commit = fork.push({CI: pipeline("pull_request", "cat a.bin"), "a.bin": "of the fork"}, to="fix")
    fork.open_pull(app, "fix")
    fleet.event(app.view, commit, "waiting")
    fleet.ok("repo", "approve", app.name, commit)
    assert seen(fleet, app.view, commit) == ["of the fork"]


def test_new_attributes_count_as_a_change_under_paths(fleet, app):
    file = pipeline("push", {"run": "wc -c <src/a", "paths": ["src"]})
    assert seen(fleet, app.view, app.push({CI: file, "src/a": "a\n"})) == ["2"]
    assert seen(fleet, app.view, app.push({".gitattributes": "src/a eol=crlf"})) == ["3"]


def test_a_new_commit_of_a_submodule_counts_as_a_change_under_paths(gitea, fleet, app, tmp_path):
    library = Repository(gitea, tmp_path, app.owner, "library")
    files = {CI: pipeline("push", {"run": "cat lib/a.c", "paths": ["lib/*.c"]})}
    for text in ["old", "new"]:
        link(app, "lib", library.push({"a.c": text}))
        assert seen(fleet, app.view, app.push(files | {".gitmodules": module("lib", "../library")})) == [text]


def test_a_known_submodule_gets_new_tags_and_needs_access_each_time(gitea, fleet, app, tmp_path):
    library = Repository(gitea, tmp_path, gitea.user("vendor"), "library", private=True)
    library.api("PUT", f"/collaborators/{app.owner}", {"permission": "read"})
    link(app, "lib", library.push({"a.c": ""}))
    file = pipeline("push", "ls lib/.git/refs/tags", checkout={"history": True})
    assert seen(fleet, app.view, app.push({CI: file, ".gitmodules": module("lib", library.url)})) == []
    library.git("push", library.remote, "HEAD:refs/tags/v1")
    assert seen(fleet, app.view, app.push({})) == ["v1"]
    library.api("DELETE", f"/collaborators/{app.owner}")
    assert "`lib` cannot be read" in started(fleet, app.view, app.push({}))["messages"]


def test_a_commit_cannot_send_requests_elsewhere(fleet, app):
    with socket.create_server(("127.0.0.1", 0)) as elsewhere:
        url = f"http://127.0.0.1:{elsewhere.getsockname()[1]}/a/b.git"
        files = {".gitattributes": f"*.bin {LFS}", ".lfsconfig": f"[lfs]\nurl = {url}", "a.bin": pointer(b"absent")}
        assert "own server does not have it" in started(fleet, app.view, app.push(LISTING | files))["messages"]
        assert seen(fleet, app.view, app.push({".longshoreignore": "a.bin"})), "no step needs it"
        link(app, "lib", "1" * 40)
        assert "another Git host" in started(fleet, app.view, app.push({".gitmodules": module("lib", url)}))["messages"]
        assert select.select([elsewhere], [], [], 0)[0] == []


@pytest.mark.parametrize(
    "files",
    [{"a.bin": pointer(b"", 2**62)}, {"a.c": "$Id$" * 250_000}, {f"{n}.c": "$Id$" * 25_000 for n in range(10)}],
    ids=["lfs", "one file", "many files"],
)
def test_the_limit_holds_for_converted_files(fleet, app, files):
    app.commit(LISTING | files)
    commit = app.push({".gitattributes": f"*.bin {LFS}\n*.c ident\n"})
    assert "--repository-bytes" in started(fleet, app.view, commit)["messages"]
    push_and_compare(fleet, app, {".gitattributes": ""})


def test_submodules_follow_their_settings(gitea, fleet, app, tmp_path):
    inner = Repository(gitea, tmp_path, app.owner, "inner", private=True)
    use_lfs(inner)
    library = Repository(gitea, tmp_path, app.owner, "library", private=True)
    link(library, "inner", inner.push({"data.bin": "data"}))
    old = library.push({".gitmodules": module("inner", "../inner"), "a.txt": "a\n", "lib.c": "old"})
    new = library.push({"lib.c": "new"})
    for path in ["vendor/lib", "off", "unnamed", "twice"]:
        link(app, path, old)
    modules = module("vendor/lib", "../library.git", "branch = main\nshallow = true\nupdate = rebase\nignore = all")
    modules += module("off", "../missing.git", "update = none") + module("stale", "../missing.git")
    modules += module("twice", "../missing.git", f"URL = {library.url.replace('://', f'://{app.owner}@')}")
    push_and_compare(fleet, app, LISTING | {".gitmodules": modules, ".gitattributes": "*.txt eol=crlf"})
    link(app, "vendor/lib", new)
    assert rewritten(fleet, app, {}) == {"vendor/lib/lib.c"}

    app.git("update-index", "--force-remove", "vendor/lib", "unnamed")
    shutil.rmtree(app.folder / "vendor")
    push_and_compare(fleet, app, {"vendor": "a file now", ".gitmodules": modules + "update = none"})
    commit = app.push({".gitmodules": '[submodule "off"]\npath = off\n'})
    assert "`off` has no `url`" in started(fleet, app.view, commit)["messages"]


@pytest.fixture
def gitea_with_new_git(monkeypatch):
    """Gitea offers SHA-256 only with git 2.42 or newer. conda-forge installs such a git next to Gitea."""
    beside = Path(shutil.which("gitea")).resolve().parent
    git = shutil.which("git", path=f"{beside}:{os.environ['PATH']}")
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        Path(folder).chmod(0o755)
        libraries = re.findall(r"=> (\S+/\.\./lib/\S+)", subprocess.check_output(["ldd", git], text=True))
        subprocess.run(["install", "-D", "-t", f"{folder}/lib", git, *libraries], check=True)
        # Without these links, the new git would start the helper programs of the machine's older git.
        for helper in ["git-upload-pack", "git-receive-pack"]:
            Path(folder, "lib", helper).symlink_to("git")
        wrapper = Path(folder, "git")
        wrapper.write_text(f'#!/bin/sh\nGIT_TEMPLATE_DIR= GIT_EXEC_PATH={folder}/lib exec {folder}/lib/git "$@"\n')
        wrapper.chmod(0o755)
        monkeypatch.setattr(gitea_module, "SETTINGS", f"{gitea_module.SETTINGS}[git]\nPATH = {wrapper}\n")
        server = Gitea()
        yield server
        server.remove()


def test_a_repository_with_sha_256(gitea_with_new_git, fleet, tmp_path):
    gitea = gitea_with_new_git
    app = Repository(gitea, tmp_path, gitea.user("owner"))
    app.api("DELETE", "")
    gitea.api(app.owner, "POST", "/user/repos", {"name": "app", "object_format_name": "sha256"})
    shutil.rmtree(app.folder / ".git")
    app.git("init", "--quiet", "--initial-branch", "main", "--object-format", "sha256")
    fleet.connect(app)
    commit = push_and_compare(fleet, app, LISTING)
    assert (len(commit), app.status(commit)["status"]) == (64, "success")
    check_history_of_a_pull_request(fleet, app, tmp_path)
    fleet.ok("repo", "remove", app.name)


def test_with_history_a_pull_request_has_its_base(gitea, fleet, app, tmp_path):
    pinned = Repository(gitea, tmp_path, app.owner, "library").push({"lib.c": ""})
    link(app, "lib", pinned)
    app.push({".gitmodules": module("lib", "../library.git"), ".gitattributes": "*.bat eol=crlf", "a.bat": "a\n"})
    check_history_of_a_pull_request(fleet, app, tmp_path)
    assert app.git("-C", tmp_path / "copy", "submodule", "status").startswith(pinned)


def check_history_of_a_pull_request(fleet, app, folder):
    step = {"run": "cp -a /src /copy", "outputs": ["/copy"]}
    app.push({CI: pipeline("pull_request", step, checkout={"history": True})})
    base = app.push({"later": "on main"})
    app.git("reset", "--quiet", "--hard", "HEAD~")
    commit = app.push({"feature": "new"}, to="feature")
    app.open_pull(app, "feature")
    run = fleet.event(app.view, commit, kind="pull_request")["started"][0]["run"]
    fleet.settled(run)
    fleet.ok("get", run, "s", "-o", folder)
    there = ["-C", folder / "copy"]
    assert app.git(*there, "rev-parse", "HEAD", "origin/main").split() == [commit, base]
    assert app.git(*there, "diff", "--name-only", "origin/main...") == "feature"
    assert app.git(*there, "status", "--porcelain") == ""
    assert app.git(*there, "remote", "get-url", "origin") == app.url
