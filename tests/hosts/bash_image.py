"""An image for sandboxes, which need bash."""

import functools
import tempfile

from tests.harness import BUSYBOX, services, shell


@functools.cache
def image_with_bash(engine=None):
    """Busybox with this machine's bash."""
    name = "longshore-test/bash:latest"
    script = f"""
        container=$(docker create {BUSYBOX} true); docker export $container | tar x; docker rm $container
        for file in /bin/bash $(ldd /bin/bash | grep -o '/[^ ]*'); do install -D $file .$file; done
        chmod 755 .; tar c . | docker --host {engine or services.engine()} import - {name}"""
    with tempfile.TemporaryDirectory() as folder:
        shell(script, folder)
    return name
