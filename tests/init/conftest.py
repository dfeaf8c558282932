"""The package index, the images, and a user with a project."""

import functools
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.harness import Ended, Longshore, docker, host_image, services
from tests.security.network import World

from . import indexes
from .releases import JAVA_OPTIONS

PORT = 8080
# The index's address for steps with `network: internet`.
PUBLIC_URL = f"http://packages.test:{PORT}/public"

# Points the tools that have no variable for it at the public address of the index.
IMAGE_SETTINGS = {
    "rust": f"""echo 'source.crates-io.replace-with = "public"
source.public.registry = "sparse+{PUBLIC_URL}/cargo/"' >$CARGO_HOME/config.toml""",
    "maven": f"""echo '<settings><mirrors><mirror><id>central</id><mirrorOf>*</mirrorOf><url>{PUBLIC_URL}/maven</url>
</mirror></mirrors></settings>' >/etc/maven/settings.xml""",
    # Makes Go name the packages that it compiles, as cargo does. Go would cache and repeat a tool's own output.
    "go": """echo '#!/bin/sh
case $1$2 in */compile-o) echo "Compiling $TOOLEXEC_IMPORTPATH" >>/proc/$PPID/fd/2; esac
exec "$@"' >/usr/bin/announce; chmod +x /usr/bin/announce""",
}

IMAGE_VARIABLES = {
    "PIP_COMPILE": "0",  # without bytecode, pip installs faster
    "JAVA_TOOL_OPTIONS": JAVA_OPTIONS,
    "GOFLAGS": "-toolexec=/usr/bin/announce",
}


@pytest.fixture(scope="session")
def world(tmp_path_factory):
    """The network of tests/security with our index, which is also plugged into the Docker Engine's bridge."""
    services.start("docker-1")
    own = World(tmp_path_factory.mktemp("world"))
    (bridge,) = json.loads(subprocess.check_output(["ip", "-json", "address", "show", "type", "bridge"]))
    address = bridge["addr_info"][0]["local"].removesuffix(".1") + ".2"
    script = f"ip link add packages netns {os.getpid()} type veth peer name private"
    script += f"; ip address add {address}/24 dev private; ip link set private up"
    subprocess.run([*own.enter_far, "sh", "-ec", script], check=True)
    subprocess.run(["ip", "link", "set", "packages", "master", bridge["ifname"], "up"], check=True)
    own.private_address, own.private_url = address, f"http://{address}:{PORT}/private"
    indexes.publish(own.folder / "files/private", own.private_url)
    indexes.publish(own.folder / "files/public", PUBLIC_URL)
    command = [*own.enter_far, sys.executable, Path(__file__).with_name("server.py"), own.folder, str(PORT)]
    server = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert server.stdout.readline() == "ready\n"
    yield own
    subprocess.run(["ip", "link", "delete", "packages"], check=True)
    for process in [server, *own.processes]:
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


def derived_image(tag, base, script, *flags):
    """Runs a script in an image, and returns the result. The Engine keeps it for the other tests."""
    if not docker("images", "--quiet", tag):
        name = tag.split("/")[-1]
        docker("run", "--name", name, *flags, base(), "sh", "-ec", script)
        docker("commit", name, tag)
        docker("rm", "--volumes", name)
    return tag


def image_of(language):
    """Stands in for the official image. Its tools use the public address of the index unless told otherwise."""
    variables = env_flags(index_variables(PUBLIC_URL) | IMAGE_VARIABLES)
    base = functools.partial(host_image, f"with-{language}")
    return derived_image(f"longshore-test/init-{language}", base, IMAGE_SETTINGS.get(language, ":"), *variables)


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
        self.git("init", "--quiet")
        if private_index:
            self.env |= index_variables(self.world.private_url)
            self.lock()
        self.write(".", project.leftovers)

    def git(self, *arguments):
        command = ["git", "-c", "user.name=a", "-c", "user.email=a@packages.test", *arguments]
        return subprocess.run(command, cwd=self.home, check=True, stdout=subprocess.PIPE, text=True).stdout

    def init(self, *languages):
        """Runs `longshore init`, and gives the names of the official images to the stand-ins of these languages."""
        written = json.loads(self.ok("--output", "json", "init").splitlines()[-1])
        for language, name in zip(languages or [self.project.language], written["images"], strict=True):
            docker("tag", image_of(language), name)

    def passes_in_plain_docker(self, language, commands, tools=""):
        """Runs commands in a fresh clone of the last commit, as an ordinary user who reaches the same index."""
        host = f"--add-host=packages.test:{self.world.private_address}"
        image = image_of(language)
        if tools:
            image = derived_image(f"{image}-tools", functools.partial(image_of, language), tools, host)
        with tempfile.TemporaryDirectory(dir=self.home.parent) as clone:
            self.git("clone", "--quiet", "--no-hardlinks", ".", clone)
            subprocess.run(["chown", "-hR", "1000:1000", clone], check=True)
            flags = ["--rm", host, "--user=tester", "--env=CI=true", f"--volume={clone}:/src", "--workdir=/src"]
            command = ["docker", "--host", services.engine(), "run", *flags, image, "sh", "-ec", commands]
            done = subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.docker_output = done.stdout.decode(errors="replace")
        assert done.returncode != 125, self.docker_output  # Docker's own failure
        return done.returncode == 0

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

    def run(self, prints=True):
        log = self.world.folder / "downloads"
        log.write_text("")
        code, text = self.call("run")
        if prints:
            print(text[-6000:])
        assert code in (0, 1), text
        return Run(code, self.ended(text, token=None), log.read_text().splitlines())


class Run:
    def __init__(self, code: int, ended: Ended, downloads: list):
        self.code, self.ended, self.downloads = code, ended, downloads
        self.is_cached = all(step.get("cached") for name, step in ended.steps.items() if not name.startswith("test"))
        self.test_log = "\n".join(re.findall(r"^test\S* +\|(.*)", ended.text, re.MULTILINE))
        # The total that the project's test has printed.
        self.total = next(map(int, re.findall(r"total (\d+)", self.test_log)), None)
        # The crates and Go packages that the tests had to compile, except for the project's own crates.
        self.compiled = re.findall(r"Compiling (\S+)(?: v\S+)?$", self.test_log, re.MULTILINE)

    def __repr__(self):
        return f"Run(cached={self.is_cached}, downloads={self.downloads}, compiled={self.compiled})"

    def has_fetched(self, package):
        return any(package in path for path in self.downloads)

    def has_reused(self, package):
        """Whether the run has downloaded no package at all, and has not compiled this one."""
        return self.is_cached and not self.downloads and not any(package in name for name in self.compiled)


@pytest.fixture
def user(tmp_path, world):
    return User(tmp_path, world)
