"""The package index, the images, and a user with a project. `scripts/test-init.sh` sets the variables."""

import functools
import json
import os
import re
import subprocess

import indexes
import pytest
from harness import Ended, Longshore, docker, host_image
from network import World

# The names that `init` writes for the projects of this suite.
IMAGES = {"python": "python:3.11", "node": "node:24", "rust": "rust:1", "go": "golang:1"}
# The index's address for steps with `network: internet`.
PUBLIC_URL = "http://packages.test/public"


@pytest.fixture(scope="session")
def world(tmp_path_factory):
    """The servers of tests/security, which are also plugged into the Docker Engine's bridge as a private index."""
    own = World(tmp_path_factory.mktemp("world"))
    (bridge,) = json.loads(subprocess.check_output(["ip", "-json", "address", "show", "type", "bridge"]))
    address = bridge["addr_info"][0]["local"].removesuffix(".1") + ".2"
    script = f"ip link add packages netns {os.getpid()} type veth peer name private"
    script += f"; ip address add {address}/24 dev private; ip link set private up"
    subprocess.run([*own.enter_far, "sh", "-ec", script], check=True)
    subprocess.run(["ip", "link", "set", "packages", "master", bridge["ifname"], "up"], check=True)
    own.private_url = f"http://{address}/private"
    indexes.publish(own.folder / "files/private", own.private_url)
    indexes.publish(own.folder / "files/public", PUBLIC_URL)
    yield own
    for process in own.processes:
        process.communicate()


def index_variables(url):
    """What a user's shell has if the user's packages come from `url`. Cargo has no such variable."""
    return {
        "PIP_INDEX_URL": f"{url}/pypi",
        "PIP_TRUSTED_HOST": url.split("/")[2],
        "UV_DEFAULT_INDEX": f"{url}/pypi",
        "NPM_CONFIG_REGISTRY": f"{url}/npm/",
        "GOPROXY": f"{url}/go",
        "GOSUMDB": "off",
    }


def env_flags(variables):
    return [f"--env={name}={value}" for name, value in variables.items()]


@functools.cache
def image_of(language):
    """Stands in for the official image. Its tools use the public address of the index unless told otherwise."""
    # Without bytecode, pip installs faster.
    variables = env_flags(index_variables(PUBLIC_URL) | {"PIP_COMPILE": "0"})
    cargo = f'source.crates-io.replace-with = "public"\nsource.public.registry = "sparse+{PUBLIC_URL}/cargo/"'
    script = f"mkdir /root/.cargo; echo '{cargo}' >/root/.cargo/config.toml"
    if language == "go":
        # Compile the standard library here, instead of in every installation.
        script += "; mkdir /tmp/a; cd /tmp/a; go mod init a; echo 'package a' >a_test.go; go test"
    docker("run", "--name", language, *variables, host_image(f"with-{language}"), "sh", "-ec", script)
    docker("commit", language, IMAGES[language])
    docker("rm", language)
    return IMAGES[language]


class User(Longshore):
    """Works in a Git repository with one project."""

    def __init__(self, home, world):
        super().__init__(home)
        self.world, self.prefix, self.home = world, world.enter, home / "shop"
        # The machine's own package settings must not reach `init`.
        tools = re.compile(r"(PIP|UV|NPM|YARN)_|GO", re.IGNORECASE)
        self.env = {name: value for name, value in self.env.items() if not tools.match(name)}

    def check_out(self, project, private_index=True):
        self.project, self.image = project, image_of(project.language)
        self.write(".", {name: text.replace("INDEX", self.world.private_url) for name, text in project.files.items()})
        subprocess.run(["git", "init", "--quiet"], cwd=self.home, check=True)
        if private_index:
            self.env |= index_variables(self.world.private_url)
            self.lock()
        self.write(".", project.leftovers)

    def lock(self):
        if self.project.lock:
            variables = env_flags(index_variables(self.world.private_url))
            place = ["--volume", f"{self.home}:/src", "--workdir", "/src"]
            docker("run", "--rm", *variables, *place, self.image, "sh", "-ec", self.project.lock)

    def edit(self, name, pattern, replacement):
        """Keeps the file's modification time, which is the hardest case for a build tool."""
        file = self.home / name
        before = file.stat()
        text, count = re.subn(pattern, replacement, file.read_text())
        assert count == 1, text
        file.write_text(text)
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))

    def set_fee(self, fee, name=None):
        self.edit(name or self.project.source, r"(FEE(: u32)? = )\d+", rf"\g<1>{fee}")

    def run(self):
        (self.world.folder / "requests").write_text("")
        code, text = self.call("run")
        print(text[-6000:])
        return Run(code, self.ended(text, token=None), self.world.requests().splitlines())


class Run:
    def __init__(self, code: int, ended: Ended, requests: list):
        self.code, self.ended, self.requests = code, ended, requests
        self.is_cached = ended.steps["install"].get("cached", False)
        # The total that the project's test has printed.
        self.total = next(map(int, re.findall(r"^test +\|.*total (\d+)", ended.text, re.MULTILINE)), None)

    def has_fetched(self, package):
        return any(package in request for request in self.requests)


@pytest.fixture
def user(tmp_path, world):
    return User(tmp_path, world)
