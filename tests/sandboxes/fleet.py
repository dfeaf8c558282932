"""A fleet that serves sandboxes, and what the tests do with a sandbox."""

import functools
import os
import uuid

import requests
from e2b import Template

from tests.harness import ADMIN, ROOT, TIMEOUT_S, Longshore, docker, services, shell

BASE = "longshore-test/sandbox:latest"


@functools.cache
def second_engine():
    """Both Engines have the very same `BASE`, because a host builds only on the base that the run has pinned."""
    shell(f"docker save {BASE} | docker --host {services.engine(2)} load --quiet", ROOT)
    return services.engine(2)


def containers(name):
    """The containers on the first Docker Engine whose names contain `name`."""
    return docker("ps", "--all", "--quiet", "--filter", f"name={name}").split()


def out(sandbox, command, **how):
    return sandbox.commands.run(command, **how).stdout.strip()


def build(template, **how):
    """Builds a template under a new name, and returns that name."""
    name = uuid.uuid4().hex
    Template.build(template, name, on_build_logs=print, **how)
    return name


def docker_build(directory):
    """Returns the name of the image."""
    image = f"longshore-test/oracle:{uuid.uuid4().hex}"
    docker("build", "--network", "none", "--tag", image, directory)
    return image


def inside(sandbox, method, path, headers=None, **rest):
    """Sends a raw HTTP request to a sandbox, for operations that some or all SDK versions lack."""
    own = {"E2b-Sandbox-Id": sandbox.sandbox_id, "X-Access-Token": sandbox._envd_access_token}
    url = os.environ["E2B_SANDBOX_URL"] + path
    return requests.request(method, url, headers=own | (headers or {}), timeout=TIMEOUT_S, **rest)


def api(method, path, **rest):
    key = {"X-API-Key": os.environ["E2B_API_KEY"]}
    return requests.request(method, os.environ["E2B_API_URL"] + path, headers=key, timeout=TIMEOUT_S, **rest)


class Fleet(Longshore):
    """A coordinator and its workers. Each can be killed, and comes back with its address and state."""

    def __init__(self, home, *flags, **variables):
        super().__init__(home)
        self.env |= variables
        self.flags, self.workers = ["--sandbox-image", BASE, *flags], {}
        self.start_coordinator()

    def start_coordinator(self):
        self.coordinator(*self.flags, listen=self.url.removeprefix("http://") or "127.0.0.1:0")
        self.leader = self.processes[-1]

    def start_worker(self, name="w", *flags):
        self.workers[name] = self.worker(ADMIN, *flags, state=name)
        return self

    def use(self, monkeypatch, token=ADMIN):
        """Points the SDK at this fleet, as `eval "$(longshore sandbox env)"` does."""
        for name, value in self.json("sandbox", "env", token=token)[0].items():
            if name.startswith("E2B_"):
                monkeypatch.setenv(name, value)
        return self

    def last_container(self):
        """Part of the newest sandbox's container name. A spare has a name of its own."""
        [step] = self.last_sandbox()["steps"]
        started = [attempt["container"] for attempt in step["attempts"] if attempt.get("container")]
        return started[-1].split(".")[2] if started else step["execution"].replace("-", "")

    def hosts_of_sandboxes(self):
        """How many different workers have run the most recent sandboxes."""
        runs = [run["run"] for run in self.sandbox_runs() if run["name"] == "sandbox"]
        steps = [self.json("show", run, token=ADMIN)[0]["steps"][0] for run in runs]
        # A request that has timed out in the queue has no worker.
        return len({attempt["worker"] for step in steps for attempt in step["attempts"]} - {None})
