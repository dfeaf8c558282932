"""Builds the code interpreter's template on the fleet that `longshore sandbox env` points to."""

import argparse
import os
from pathlib import Path

from e2b import Template, wait_for_port

HERE = Path(__file__).resolve().parent
# An agent's `pkill python` also ends the server.
SERVE = "while :; do python /opt/code-interpreter/server.py; sleep 1; done"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--name", default="code-interpreter-v1", help="the template's name")
    parser.add_argument("--memory-mb", type=int, default=1024, help="the memory limit of each sandbox")
    parser.add_argument("--cpus", type=int, default=2, help="the CPUs of each sandbox")
    flags = parser.parse_args()
    # Without either variable, the SDK would send the build to E2B's cloud.
    if not (os.environ.get("E2B_API_URL") or os.environ.get("E2B_DOMAIN")):
        parser.error('E2B_API_URL is not set: run eval "$(longshore sandbox env)" first')

    files = Template(file_context_path=HERE).from_dockerfile(str(HERE / "Dockerfile"))
    template = files.set_start_cmd(SERVE, wait_for_port(49999))
    Template.build(template, flags.name, memory_mb=flags.memory_mb, cpu_count=flags.cpus, on_build_logs=print)


if __name__ == "__main__":
    main()
