"""The one harness of the suites in Python.

1. `services` starts RabbitMQ, Postgres, Docker Engines and an S3 server when a test first asks for them.
2. `user` has `Longshore`: the program under test, alone and as a fleet.
3. `check` is the checker that every fleet ends with.

Beside them, `engines` asks Docker and makes images, `wait` waits, `browser` drives Chromium, `guests` runs commands in
another Debian or a virtual machine, `pages` reads the documentation's commands, `environments` has the Python
environments of outside clients, and `careless` and `careless_agents` generate damage.
"""

import os

from . import services
from .certificates import certificate
from .engines import docker, host_image, image_with_make, shell
from .machine import ADMIN, AS_ROOT, BINARY, BUSYBOX, CACHE, ROOT, SCALE, SEED, as_root, free_port, some
from .user import Ended, Longshore
from .wait import TIMEOUT_S, until

__all__ = [
    "ADMIN",
    "AS_ROOT",
    "BINARY",
    "BUSYBOX",
    "CACHE",
    "ROOT",
    "SCALE",
    "SEED",
    "TIMEOUT_S",
    "Ended",
    "Longshore",
    "as_root",
    "certificate",
    "docker",
    "free_port",
    "host_image",
    "image_with_make",
    "services",
    "shell",
    "some",
    "until",
]

# Tests talk only to loopback and to their own networks, and no client reports to its maker.
for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[name]
os.environ |= {"DO_NOT_TRACK": "1", "OTEL_SDK_DISABLED": "true"}
