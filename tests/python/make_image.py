"""An image in which steps can run make and git."""

import functools
import os
import subprocess
import tempfile

from harness import BUSYBOX, ENGINE


def shell(script, folder):
    env = os.environ | {"DOCKER_HOST": ENGINE}
    return subprocess.run(
        ["sh", "-ec", script], cwd=folder, env=env, check=True, stdout=subprocess.PIPE
    ).stdout.decode()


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
