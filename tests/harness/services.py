"""Services of this process's own. Each starts when a test first asks for it, and all end with the process."""

import os
import shutil
import subprocess
import sys
import threading

from .machine import ROOT, TARGET

DIRECTORY = TARGET / f"python-services.{os.getpid()}"

# Taken before any test changes it. Services that somebody else runs are not used, because tests kill theirs.
_environment = {name: value for name, value in os.environ.items() if not name.startswith("LONGSHORE_TEST_")}
_flags = ["--host-network"] if os.environ.get("LONGSHORE_TEST_HOST_NETWORK") else []
_started: set[str] = set()
_variables: dict[str, str] = {}
_starting = threading.Lock()


def engine(number: int = 1) -> str:
    """The address of the first or the second Docker Engine. Each has the images `longshore-test/*`."""
    return variable(f"docker-{number}", f"DOCKER_{number}")


def amqp() -> str:
    return variable("rabbitmq", "AMQP")


def postgres() -> str:
    return variable("postgres", "POSTGRES")


def s3() -> str:
    return variable("s3", "S3")


def mark() -> str:
    """A process with this value in LONGSHORE_SERVICES is killed when the services stop."""
    return variable("docker-1", "MARK")


def variable(service: str, name: str) -> str:
    """Starts a service, and returns the value that `scripts/services.sh` has for LONGSHORE_TEST_NAME."""
    start(service)
    return _variables[f"LONGSHORE_TEST_{name}"]


def start(*names: str) -> None:
    """Starts those of these services that have not been started, all at once."""
    with _starting:
        missing = [name for name in names if name not in _started]
        if not missing:
            return
        _run("up", "--only", ",".join(missing), "--base-images", "--while", str(os.getpid()), *_flags)
        _variables.update(line.split("=", 1) for line in (DIRECTORY / "env").read_text().splitlines())
        _started.update(missing)
        # Whatever the tests start from now on ends with the services, even if this process is killed.
        os.environ["LONGSHORE_SERVICES"] = _variables["LONGSHORE_TEST_MARK"]


def kill(name: str) -> None:
    _run("kill", name)


def restart(name: str) -> None:
    """Starts a killed service at its old address."""
    _run("start", name)


def stop(keeps_logs: bool) -> None:
    if not DIRECTORY.exists():
        return
    _run("down")
    if keeps_logs:
        print(f"\nthe services' logs are in {DIRECTORY}/log", file=sys.stderr)
    else:
        shutil.rmtree(DIRECTORY, ignore_errors=True)


def _run(verb: str, *arguments: str) -> None:
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    command = [ROOT / "scripts/services.sh", verb, DIRECTORY, *arguments]
    subprocess.run(command, env=_environment, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True)
