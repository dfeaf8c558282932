"""A Gitea with Actions, its repositories and their workflows, and a fleet that serves them."""

import functools
import json
import re
import subprocess
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import requests

from tests.forge.fleet import Coordinator, Fleet
from tests.forge.gitea import PASSWORD, Gitea, Repository
from tests.forge.relay import Relay
from tests.harness import ADMIN, CACHE, docker, services, until
from tests.harness.engines import without_helpers

# An address of this network namespace's loopback. In a sandbox, 127.0.0.1 would be the sandbox itself.
HOST = "192.0.2.1"
IMAGE = "longshore-test/runner:latest"
LABEL = {"image": IMAGE, "memory": "1GiB", "network": {"allow": [HOST]}}
ACTION = {
    "action.yml": {
        "name": "action",
        "inputs": {"do": {}, "name": {}, "path": {}, "token": {"default": "${{ github.token }}"}},
        "runs": {"using": "node20", "main": "index.js"},
    },
    "index.js": (CACHE / "action/index.js").read_bytes(),
}

# Gitea otherwise takes a quarter of an hour to give up a job that it lost while it was assigning it.
SETTINGS = """ENABLED = true
DEFAULT_ACTIONS_URL = self
ZOMBIE_TASK_TIMEOUT = 1m
[cron.stop_zombie_tasks]
SCHEDULE = @every 5s"""


def add_address():
    subprocess.run(["ip", "address", "replace", f"{HOST}/32", "dev", "lo"], check=True)


def containers(engine=None):
    return without_helpers(docker("ps", "--all", "--format", "{{.Names}}", engine=engine).split())


def start_gitea(folder):
    gitea = Gitea(HOST, SETTINGS)
    Repository(gitea, folder, "boss", "action").push(ACTION)
    return gitea


def action(do, **inputs):
    return {"id": do, "uses": "boss/action@main", "with": {"do": do} | inputs}


def saves(key, text="saved", path="cached", **keys):
    """Steps that save a file with this text."""
    save = {"uses": "boss/action@main", "with": {"do": "save", "name": key, "path": path}} | keys
    return [f'echo "{text}" >"{path}"', save]


def restores(keys, path="cached", **more):
    """Steps that restore a file, and note its text or `miss`."""
    restore = {"uses": "boss/action@main", "with": {"do": "restore", "name": keys, "path": path}} | more
    return [f'echo miss >"{path}"', restore, f'echo "NOTE $(cat "{path}")"']


def notes(ended):
    """What a job has printed after the word NOTE."""
    return re.findall(r"^\S+ NOTE (.*?)\r?$", ended["log"], re.MULTILINE)


def job(*steps, on="small", **keys):
    return {"runs-on": on, "steps": [it if isinstance(it, dict) else {"run": it} for it in steps]} | keys


def workflow(on="push", **jobs):
    return {".github/workflows/ci.yaml": {"on": on, "jobs": jobs}}


class Files(ThreadingHTTPServer):
    """Serves a folder, and records the paths that were asked for."""

    def __init__(self, folder):
        self.folder = folder

        class Handler(SimpleHTTPRequestHandler):
            def end_headers(self):
                self.send_header("Cache-Control", "max-age=31536000, immutable")
                super().end_headers()

            def log_request(self, *_):
                self.server.asked.append(self.path)

        super().__init__((HOST, 0), functools.partial(Handler, directory=folder))
        self.url, self.asked = f"http://{HOST}:{self.server_port}", []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def gate(self):
        """A step that waits until `open_gate` is called."""
        return f"until curl --silent --fail {self.url}/gate; do sleep 0.2; done"

    def await_job(self):
        until("a job is at the gate", lambda: "/gate" in self.asked)

    def open_gate(self):
        (self.folder / "gate").touch()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class App(Repository):
    def begin(self):
        """Gitea handles a push later, with the branch's newest commit. The next push could then get two runs."""
        self.push({"README": "an app"})
        until("Gitea has seen it", lambda: any(it["content"] for it in self.api("GET", "/activities/feeds")))

    def fork(self, folder):
        """The fork of a collaborator, whose workflows need no approval. Its first push creates `main`.

        After a push to an existing branch, Gitea can run a pull request twice if it is opened just afterwards.
        """
        fork = App(self.gitea, folder, self.gitea.user("stranger"), fork_of=self)
        self.api("PUT", f"/collaborators/{fork.owner}", {"permission": "write"})
        fork.api("PATCH", "/branches/main", {"name": "forked"})
        return fork

    def jobs(self, commit=None):
        return [it for it in self.api("GET", "/actions/jobs?limit=50")["jobs"] if commit in (None, it["head_sha"])]

    def ended(self, commit):
        """Waits for the commit's jobs, and returns them by name, each with its log."""

        def all_ended():
            jobs = self.jobs(commit)
            return all(it.get("conclusion") for it in jobs) and jobs

        return {it["name"]: it | {"log": self.log(it)} for it in until("the jobs end", all_ended)}

    def log(self, job):
        return requests.get(job["url"] + "/logs", auth=(self.owner, PASSWORD), timeout=60).text

    def passes(self, files, **how):
        jobs = self.ended(self.push(files, **how))
        for it in jobs.values():
            assert it["conclusion"] == "success", it["log"]
        return jobs

    def start_plain_runner(self, fleet, folder):
        """Gitea's runner alone, in its Docker mode and with its cache server. It ends with the fleet."""
        config = {"runner": {"labels": [f"small:docker://{IMAGE}"]}, "container": {"network": "host"}}
        config["cache"] = {"dir": str(folder / "cache"), "host": HOST}
        config["host"] = {"workdir_parent": str(folder / "act")}
        (folder / "config.yaml").write_text(json.dumps(config))
        program = [CACHE / "bin/gitea-runner", "--config", "config.yaml"]
        token = self.api("POST", "/actions/runners/registration-token")["token"]
        how = {"cwd": folder, "env": fleet.env, "stdin": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        flags = ["--no-interactive", "--instance", self.gitea.url, "--token", token]
        subprocess.run([*program, "register", *flags], check=True, **how)
        fleet.processes.append(subprocess.Popen([*program, "daemon"], **how))

    def runners(self):
        return self.api("GET", "/actions/runners")["runners"]


class RunnerFleet(Fleet):
    def __init__(self, home, *flags):
        super().__init__(home)
        self.workers, self.relay = {}, Relay(lambda: [self.url])
        self.leader = Coordinator(self, "--public-url", self.relay.url, *flags)
        self.url = self.leader.url
        self.env |= {"LONGSHORE_TOKEN": ADMIN, "LONGSHORE_COORDINATOR": self.url}
        self.set_labels()

    def set_labels(self, settings=None, **labels):
        labels = {name: LABEL | keys for name, keys in ({"small": {}} | labels).items()}
        runners = {"gitea": str(CACHE / "bin/gitea-runner"), "labels": labels} | (settings or {})
        self.ok("policy", "set", "-", stdin=json.dumps({"pools": {}, "runners": runners}))

    def start_worker(self, name="near", engine=None, memory="5GiB"):
        engine = engine or services.engine()
        flags = ["--docker", engine, "--host-memory", memory, "--network-allow", HOST, "--allow-privileged"]
        self.workers[name] = self.worker(ADMIN, *flags, state=name)
        return self

    def await_rest(self):
        """Waits until no runner has a sandbox. By then the warm directories are saved."""
        until("no run is open", lambda: not self.get("/v1/runs", state="open").json()["runs"])

    def shows(self, app, words):
        until(f"`repo show` says {words}", lambda: words in self.ok("repo", "show", app.name))
