"""Asks Docker without Longshore, and makes images without a registry."""

import functools
import os
import subprocess
import tempfile

from . import services
from .machine import BUSYBOX, ROOT


def newer_programs(*release):
    """The directory of a newer Engine's programs."""
    return subprocess.check_output([ROOT / "scripts/newer-dockerd.sh", *release], text=True).strip()


def docker(*arguments, engine=None):
    """Runs `docker` for an Engine, by default the first, and returns its output."""
    command = ["docker", "--host", engine or services.engine(), *map(str, arguments)]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def in_store(script, run=docker):
    """Runs a script in the volume with the workers' own layers, which is created if it is missing."""
    store = ["--volume", "longshore-layers:/store", "--workdir", "/store"]
    return run("run", "--rm", "--network", "none", *store, BUSYBOX, "sh", "-ec", script)


def without_helpers(names):
    """Leaves out a worker's own containers: those that keep its networks ready or route them, and its mounter."""
    return [name for name in names if ".net." not in name and not name.endswith((".route", ".mount"))]


def snapshots():
    """The first Engine's snapshots of both kinds."""
    images = docker("images", "--format", "{{.Repository}}:{{.Tag}}", "longshore/*")
    return {*images.split(), *in_store("[ ! -d names ] || ls names").replace("+", "/").split()}


def remove_snapshot(name):
    """Removes a snapshot of either kind behind the workers' backs."""
    if not in_store(f"if rm names/{name.replace('/', '+')} 2>/dev/null; then echo {name} | tee -a changes; fi"):
        docker("rmi", name)


def shell(script, folder):
    """Runs a script in which `docker` means the first Engine, and returns its output."""
    env = os.environ | {"DOCKER_HOST": services.engine()}
    return subprocess.check_output(["sh", "-ec", script], cwd=folder, env=env).decode()


def host_image(kind):
    """Makes an image with `scripts/base-image.sh`, and returns its name."""
    tag = f"longshore-test/{kind}:latest"
    env = os.environ | {"DOCKER_HOST": services.engine()}
    subprocess.run([ROOT / "scripts/base-image.sh", kind, tag], env=env, check=True)
    return tag


@functools.cache
def image_with_make(base=BUSYBOX):
    """Builds an image that adds this machine's make and git to `base`."""
    name = f"{base.removesuffix(':latest')}-make-and-git:latest"
    script = f"""
        container=$(docker create {base} true); docker export $container | tar x; docker rm $container
        for program in $(command -v make) $(command -v git); do
            cp $program bin/
            for library in $(ldd $program | grep -o '/[^ ]*'); do install -D $library .$library; done
        done
        chmod 755 .; tar c . | docker import - {name}"""
    with tempfile.TemporaryDirectory() as folder:
        shell(script, folder)
    return name
