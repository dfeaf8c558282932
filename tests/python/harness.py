"""The binary under test, alone and as a fleet. `scripts/lib/pytest.sh` sets the variables."""

import json
import os
import re
import subprocess
import time
import uuid
from pathlib import Path

import requests

for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[name]

ROOT = Path(__file__).parents[2]
BINARY = os.environ["LONGSHORE_BINARY"]
ENGINE = os.environ["LONGSHORE_TEST_DOCKER_1"]
BUSYBOX = "longshore-test/busybox:latest"
ADMIN = "admin-token"
TIMEOUT_S = 300  # far longer than anything here takes
AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--preserve-env"]


def until(what, condition):
    """Polls until the condition holds. Use it when there is no event to wait for."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (found := condition()):
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.05)
    return found


def docker(*arguments, engine=ENGINE):
    command = ["docker", "--host", engine, *map(str, arguments)]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def host_image(kind):
    """Makes an image with `scripts/base-image.sh`, and returns its name."""
    tag = f"longshore-test/{kind}:latest"
    subprocess.run([ROOT / "scripts/base-image.sh", kind, tag], env=os.environ | {"DOCKER_HOST": ENGINE}, check=True)
    return tag


def certificate(folder, name, hosts):
    """Creates `name.pem` and `name.key` in `folder`, signed by the certificate authority `ca.pem` there."""
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    if not (folder / "ca.pem").exists():
        own = ["-subj", "/CN=ca", "-addext", "keyUsage=keyCertSign", "-keyout", "ca.key", "-out", "ca.pem"]
        subprocess.run([*new, *own], cwd=folder, check=True, capture_output=True)
    own = ["-subj", f"/CN={name}", "-addext", f"subjectAltName={hosts}", "-addext", "basicConstraints=CA:FALSE"]
    own += ["-CA", "ca.pem", "-CAkey", "ca.key", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
    subprocess.run([*new, *own], cwd=folder, check=True, capture_output=True)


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
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("LONGSHORE_")}
        self.env |= {"LONGSHORE_STATE": str(home / "state"), "DOCKER_HOST": ENGINE, "DOCKER_CONFIG": str(home)}
        self.env |= {"LONGSHORE_AMQP": os.environ["LONGSHORE_TEST_AMQP"], "LONGSHORE_PREFIX": uuid.uuid4().hex}

    def call(self, *args, token=None, stdin=""):
        """Runs `longshore`, and returns its exit code and its output on both streams."""
        env = self.env | ({"LONGSHORE_TOKEN": token} if token else {})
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

    def start(self, ready, *args, token):
        """Starts a process and waits for a line that contains `ready`. Returns that line and the process."""
        log = self.home / f"{len(self.processes)}.log"
        env = self.env | ({"LONGSHORE_TOKEN": token} if token else {})
        with log.open("w") as out:
            process = subprocess.Popen([self.binary, *map(str, args)], env=env, cwd=self.home, stdout=out, stderr=out)
        self.processes.append(process)

        def line():
            assert process.poll() is None, log.read_text()
            return next((line for line in log.read_text().split("\n")[:-1] if ready in line), None)

        return until(f"{args[0]} is ready", line), process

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
        headers = {"Authorization": f"Bearer {token}"} | (headers or {})
        return requests.request(method, self.url + path, headers=headers, timeout=TIMEOUT_S, **rest)

    def stop(self):
        for process in reversed(self.processes):
            process.terminate()
            process.wait(TIMEOUT_S)
