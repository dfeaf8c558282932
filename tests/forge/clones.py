"""Compares what a step sees with what `git clone --recursive` gives."""

import os
import subprocess
import tempfile

from .fleet import pipeline
from .gitea import PASSWORD

CI = ".longshore/ci.yaml"
LFS = "filter=lfs diff=lfs merge=lfs -text"

# The name, kind, mode and content of everything but `.git`.
LIST = """
find . -mindepth 1 -name .git -prune -o -exec stat -c '%A %N' {} +
find . -name .git -prune -o -type f -exec md5sum {} +
"""
LISTING = {CI: pipeline("push", LIST)}


def cloned(repository, branch="main"):
    with tempfile.TemporaryDirectory() as home:
        how = {"cwd": home, "env": {"PATH": os.environ["PATH"], "HOME": home}, "umask": 0o022, "text": True}
        login = f"!echo username={repository.author}; echo password={PASSWORD}; true"
        subprocess.check_output(["git", "config", "--global", "credential.helper", login], **how)
        subprocess.check_output(["git", "lfs", "install", "--skip-repo"], **how)
        subprocess.check_output(["git", "clone", "-q", "--recursive", "-b", branch, repository.remote, "clone"], **how)
        script = LIST.replace("-exec ", "-exec busybox ")
        return sorted(subprocess.check_output(f"cd clone; {script}", shell=True, **how).splitlines())


def started(fleet, view, commit):
    return fleet.event(view, commit)["started"][0]


def seen(fleet, view, commit):
    file = started(fleet, view, commit)
    assert file["run"], file["messages"]
    return sorted(fleet.log(file["run"]))


def push_and_compare(fleet, repository, files):
    commit = repository.push(files)
    assert seen(fleet, repository.view, commit) == cloned(repository)
    return commit


def home_of(fleet, view):
    """The coordinator's directory for a repository."""
    return next(fleet.home.glob(f"state/*/repositories/{view['id']}"))


def use_lfs(repository):
    repository.git("lfs", "install", "--local")
    repository.commit({".gitattributes": f"*.bin {LFS}\n"})
