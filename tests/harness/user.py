"""The program under test, alone and as a fleet."""

import json
import os
import re
import subprocess
import uuid

import requests

from . import services
from .check import Member, check_and_stop
from .machine import ADMIN, BINARY, BUSYBOX
from .wait import TIMEOUT_S, until

# The commands that connect to RabbitMQ.
WITH_BROKER = {"coordinator", "worker", "doctor"}


class Ended:
    """A run that has ended: the command's output, and the run's steps by name."""

    def __init__(self, text, view):
        self.text, self.id, self.steps = text, view["run"], {step["step"]: step for step in view["steps"]}

    def outcome(self, step="s"):
        return self.steps[step]["outcome"]["kind"]

    def observed(self, step="s"):
        return self.steps[step]["attempts"][-1].get("observed", {})


class Longshore:
    """One user's state directory, and the processes that they have started."""

    def __init__(self, home):
        self.home, self.prefix, self.binary, self.processes, self.url = home, [], BINARY, [], ""
        self.members = []  # what the checker needs to know about the processes
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("LONGSHORE_")}
        self.env |= {"LONGSHORE_STATE": str(home / "state"), "LONGSHORE_PREFIX": uuid.uuid4().hex}
        self.env |= {"DOCKER_HOST": services.engine(), "DOCKER_CONFIG": str(home)}
        self.env["LONGSHORE_SERVICES"] = services.mark()

    def variables(self, args, token=None):
        """The environment for a command with these arguments."""
        if WITH_BROKER.intersection(args[:3]) and "LONGSHORE_AMQP" not in self.env:
            self.env["LONGSHORE_AMQP"] = services.amqp()
        return self.env | ({"LONGSHORE_TOKEN": token} if token else {})

    def call(self, *args, token=None, stdin=""):
        """Runs `longshore`, and returns its exit code and its output on both streams."""
        env = self.variables(args, token)
        streams = {"input": stdin, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        command = [*self.prefix, self.binary, *map(str, args)]
        done = subprocess.run(command, env=env, cwd=self.home, timeout=TIMEOUT_S, check=False, **streams)
        return done.returncode, done.stdout

    def ok(self, *args, **how):
        code, text = self.call(*args, **how)
        assert code == 0, text
        return text

    def refused(self, *args, **how):
        code, text = self.call(*args, **how)
        assert code != 0, text
        return text

    def json(self, *args, **how):
        return [json.loads(line) for line in self.ok("--output", "json", *args, **how).splitlines()]

    def results(self, step):
        return [json.loads(line) for line in self.ok("results", "last", step, "--format", "jsonl").splitlines()]

    def write(self, folder, files):
        """Writes texts by their paths into a folder of the home directory, and returns that folder."""
        for name, text in files.items():
            (self.home / folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.home / folder / name).write_text(text)
        return self.home / folder

    def file(self, *steps):
        """Writes a pipeline file. By default, a step is named `s` and runs on busybox."""
        steps = [{"name": "s"} | ({} if "from" in it else {"image": BUSYBOX}) | it for it in steps]
        pipeline = {"name": "p", "defaults": {"keep_going": True}, "steps": steps}
        (self.home / "p.json").write_text(json.dumps(pipeline, indent=1))
        return "p.json"

    def run(self, *steps, flags=(), token=None):
        """Runs a pipeline: on the fleet if there is one, and locally otherwise."""
        verb = ["submit", "--watch"] if self.url else ["run"]
        _, text = self.call(*verb, self.file(*steps), *flags, token=token)
        print(text[-4000:])
        return self.ended(text, token)

    def ended(self, text, token):
        view = self.call("--output", "json", "show", "last", token=token)[1]
        return Ended(text, json.loads(view))

    def sandbox_runs(self, *flags):
        """The runs that host sandboxes, newest first."""
        return self.json("ls", "--sandboxes", *flags, token=ADMIN)

    def last_sandbox(self):
        """The newest sandbox's run, with its steps."""
        return self.json("show", self.sandbox_runs()[0]["run"], token=ADMIN)[0]

    def spawn(self, *args, token=None):
        """Starts a process, whose output goes to `process.log` in the home directory."""
        log, env, args = self.home / f"{len(self.processes)}.log", self.variables(args, token), list(map(str, args))
        with log.open("w") as out:
            process = subprocess.Popen([self.binary, *args], env=env, cwd=self.home, stdout=out, stderr=out)
        process.log = log
        self.processes.append(process)
        self.members.append(Member(process, args, env, self.home))
        return process

    def start(self, ready, *args, token):
        """Starts a process and waits for a line that contains `ready`. Returns that line and the process."""
        process = self.spawn(*args, token=token)

        def line():
            assert process.poll() is None, process.log.read_text()
            return next((line for line in process.log.read_text().split("\n")[:-1] if ready in line), None)

        return until(f"{args[0]} is ready", line), process

    def up(self, *flags):
        """Starts `longshore up`, which this user's commands then find. Returns its address and the process."""
        process = self.start("http://", "up", "--listen", "127.0.0.1:0", *flags, token=None)[1]
        return until("`up` prints its address", self.members[-1].address), process

    def coordinator(self, *flags, ready="ready on", listen="127.0.0.1:0"):
        line, _ = self.start(ready, "coordinator", "--listen", listen, *flags, token=ADMIN)
        self.url = self.env["LONGSHORE_COORDINATOR"] = line.split()[-1]
        return self

    def worker(self, token, *flags, state=None):
        state = self.home / (state or uuid.uuid4().hex[:8])
        return self.start("ready", "worker", "--state", state, "--failed-for", "0", *flags, token=token)[1]

    def registry(self, tls=None, **settings):
        """Starts an image registry with these settings, and returns its port. It logs to `registry.log`."""
        config = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(self.home / "registry")}}}
        config |= {"http": {"addr": "127.0.0.1:0", "tls": tls}} | settings
        (self.home / "registry.yaml").write_text(json.dumps(config))
        log = self.home / "registry.log"
        with log.open("w") as out:
            command = ["docker-registry", "serve", "registry.yaml"]
            self.processes.append(subprocess.Popen(command, cwd=self.home, stdout=out, stderr=out))
        return until("the registry listens", lambda: re.search(r"listening on [\d.]+:(\d+)", log.read_text()))[1]

    def token(self, name, *flags):
        return self.json("token", "add", name, *flags, token=ADMIN)[0]["token"]

    def api(self, method, path, token, headers=None, **rest):
        headers = ({"Authorization": f"Bearer {token}"} if token else {}) | (headers or {})
        return requests.request(method, self.url + path, headers=headers, timeout=TIMEOUT_S, **rest)

    def stop(self):
        """Stops all processes, and checks Longshore's guarantees for those of a fleet."""
        members, self.members = self.members, []
        check_and_stop(members, self.stop_processes)

    def stop_processes(self):
        for process in reversed(self.processes):
            process.terminate()
            process.wait(TIMEOUT_S)
