"""A real Gitea on loopback, its users, and their clones."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import uuid
from pathlib import Path

import requests

from tests.harness import free_port, until

PASSWORD = "a-long-password-1"
NOBODY = 65534

SETTINGS = """
WORK_PATH = {home}
RUN_USER = {user}
[server]
HTTP_ADDR = {host}
HTTP_PORT = {port}
ROOT_URL = http://{host}:{port}/
OFFLINE_MODE = true
DISABLE_SSH = true
LFS_START_SERVER = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 20000
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = bcrypt$4
[webhook]
ALLOWED_HOST_LIST = loopback
DELIVER_TIMEOUT = 60
[cron.update_checker]
ENABLED = false
[actions]
{actions}
[indexer]
ISSUE_INDEXER_TYPE = db
[log]
LEVEL = Warn
"""


class Gitea:
    def __init__(self, host="127.0.0.1", actions="ENABLED = false"):
        """Gitea refuses to run as root, and other users cannot enter root's home directory."""
        self.home, self.port, self.process = Path(tempfile.mkdtemp(prefix="gitea", dir="/tmp")), free_port(), None
        self.url = f"http://{host}:{self.port}"
        shutil.copy(shutil.which("gitea"), self.home / "gitea")
        (self.home / "app.ini").write_text(
            SETTINGS.format(home=self.home, port=self.port, user="nobody", host=host, actions=actions)
        )
        for path in [self.home, *self.home.iterdir()]:
            os.chown(path, NOBODY, NOBODY)
        # Each push starts Gitea's program three times, as hooks. A higher GOGC saves a third of their CPU time.
        env = {"PATH": "/usr/bin:/bin", "HOME": str(self.home), "USER": "nobody", "GOGC": "400"}
        self.how = {"env": env, "cwd": self.home, "user": NOBODY, "group": NOBODY, "extra_groups": []}
        self.command = [self.home / "gitea", "--config", self.home / "app.ini"]
        self.start()
        flags = ["--username", "boss", "--password", PASSWORD, "--email", "boss@example.org", "--admin"]
        subprocess.run([*self.command, "admin", "user", "create", *flags], check=True, capture_output=True, **self.how)

    def start(self):
        with (self.home / "log").open("a") as log:
            self.process = subprocess.Popen([*self.command, "web"], stdout=log, stderr=log, process_group=0, **self.how)

        def answers():
            assert self.process.poll() is None, (self.home / "log").read_text()
            try:
                return requests.get(f"{self.url}/api/v1/version", timeout=10).ok
            except requests.ConnectionError:
                return False

        until("Gitea answers", answers)

    def kill(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def remove(self):
        self.kill()
        shutil.rmtree(self.home, ignore_errors=True)

    def api(self, user, method, path, body=None):
        answer = requests.request(method, f"{self.url}/api/v1{path}", json=body, auth=(user, PASSWORD), timeout=60)
        assert answer.ok, f"{method} {path}: {answer.text}"
        return answer.json() if answer.content else None

    def user(self, role):
        name = f"{role}-{uuid.uuid4().hex[:6]}"
        body = {"username": name, "password": PASSWORD, "email": f"{name}@example.org", "must_change_password": False}
        self.api("boss", "POST", "/admin/users", body)
        return name

    def token(self, user, scopes=("write:repository",)):
        return self.api(user, "POST", f"/users/{user}/tokens", {"name": uuid.uuid4().hex, "scopes": scopes})


class Clone:
    """A working tree, with a branch `main`."""

    def __init__(self, folder, remote, author="A. Author"):
        self.folder, self.remote, self.author = folder, remote, author
        folder.mkdir(parents=True)
        self.git("init", "--quiet", "--initial-branch", "main")

    def git(self, *args):
        own = {f"GIT_{who}_{key}": value for who in ("AUTHOR", "COMMITTER") for key, value in self.identity()}
        env = os.environ | own | {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}
        done = subprocess.run(["git", *args], cwd=self.folder, env=env, capture_output=True, text=True, check=False)
        if done.returncode:
            raise ChildProcessError(done.stderr)
        return done.stdout.strip()

    def identity(self):
        return [("NAME", self.author), ("EMAIL", "author@example.org")]

    def commit(self, files, message="Change something"):
        """A mapping is written as JSON, which is YAML too."""
        for name, content in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            text = json.dumps(content, indent=1) if isinstance(content, dict) else content
            (self.folder / name).write_bytes(text if isinstance(text, bytes) else text.encode())
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message", message)
        return self.git("rev-parse", "HEAD")

    def push(self, files=None, to="main", message="Change something"):
        """Returns the commit."""
        commit = self.git("rev-parse", "HEAD") if files is None else self.commit(files, message)
        self.git("push", "--quiet", "--force", self.remote, f"HEAD:refs/heads/{to}")
        return commit


class Repository(Clone):
    """A user's repository at Gitea, and their clone of it."""

    def __init__(self, gitea, folder, owner, name="app", private=False, fork_of=None):
        self.gitea, self.owner, self.name = gitea, owner, f"{owner}/{name}"
        self.url = f"{gitea.url}/{self.name}.git"
        super().__init__(folder / self.name, self.url.replace("://", f"://{owner}:{PASSWORD}@"), owner)
        if fork_of:
            gitea.api(owner, "POST", f"/repos/{fork_of.name}/forks", {"name": name})
            self.git("pull", "--quiet", self.remote, "main")
        else:
            gitea.api(owner, "POST", "/user/repos", {"name": name, "private": private, "default_branch": "main"})

    def api(self, method, path, body=None):
        return self.gitea.api(self.owner, method, f"/repos/{self.name}{path}", body)

    def open_pull(self, base, branch, title="A change", into="main"):
        """Opens a pull request and returns its number. Gitea learns of a branch a moment after its push."""
        body = {"title": title, "head": branch if base is self else f"{self.owner}:{branch}", "base": into}
        url = f"{self.gitea.url}/api/v1/repos/{base.name}/pulls"
        opened = until("it is open", lambda: requests.post(url, json=body, auth=(self.owner, PASSWORD), timeout=60))
        return opened.json()["number"]

    def history(self, commit, context):
        """The statuses of this name, oldest first."""
        statuses = self.api("GET", f"/statuses/{commit}?limit=50")
        return sorted((it for it in statuses if it["context"] == f"longshore/{context}"), key=lambda it: it["id"])

    def contexts(self, commit):
        return {it["context"].removeprefix("longshore/") for it in self.api("GET", f"/statuses/{commit}?limit=50")}

    def status(self, commit, context="ci (push)", pending=False):
        """Waits until the commit's latest status is final, and returns it."""

        def last():
            return next((it for it in self.history(commit, context)[-1:] if pending or it["status"] != "pending"), None)

        return until(f"{commit} has a status {context}", last)
