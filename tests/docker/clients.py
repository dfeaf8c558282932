"""Uses Docker as one client does, and prints what that client sees. Only llm-sandbox is the package itself. The others
need a model or a data set to get that far, so their calls are made here.

clients.py NAME IMAGE
"""

import io
import os
import subprocess
import sys
import tarfile
import time
from pathlib import Path

import docker
import requests
from llm_sandbox import SandboxSession

client = docker.from_env(timeout=600)

COMPOSE = """
services:
  client:
    build: {dockerfile: Dockerfile}
    image: tb__task__client
    container_name: task-1-of-1
    command: [sh, -c, sleep 600]
    environment: [TEST_DIR=/tests]
"""


def run(*command):
    """Returns the output of a command that must pass."""
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True).stdout


def terminal_bench(image):
    """With `--no-rebuild`, and a task's image that was built before."""
    Path("task").mkdir()
    Path("task/docker-compose.yaml").write_text(COMPOSE)
    run("docker", "tag", image, "tb__task__client")
    compose = ["docker-compose", "-p", "task-1-of-1", "-f", "task/docker-compose.yaml"]
    run(*compose, "up", "-d")
    box = client.containers.get("task-1-of-1")
    print(box.attrs["Config"].get("User", ""), box.attrs["Config"].get("WorkingDir"), box.exec_run("mkdir -p /tests"))
    with io.BytesIO() as stream:
        with tarfile.open(fileobj=stream, mode="w") as tar:
            tar.add("task/docker-compose.yaml", arcname="copied")
        box.put_archive("/tests", stream.getvalue())
    print(box.exec_run(["sh", "-c", "wc $TEST_DIR/copied"], user=""))
    run(*compose, "down")
    run(*compose, "down", "--rmi", "all", "--volumes")
    print(client.containers.list(all=True, filters={"name": "task"}), client.networks.list(names=["task"]))
    print(client.images.list("tb__task__client"))


def debug_gym(image):
    settings = {"working_dir": "/testbed", "environment": {"NO_COLOR": "1"}, "network_mode": "host", "mem_limit": "16G"}
    flags = dict.fromkeys(["detach", "auto_remove", "remove", "tty", "stdin_open"], True)
    box = client.containers.run(image, "sleep 600", name="debug_gym_1", **settings, **flags)
    box.reload()
    print(box.status, box.exec_run(["sh", "-c", "pwd; echo $NO_COLOR; exit 3"], workdir="/testbed"))
    box.stop(timeout=1)


def swe_smith(image):
    name = "swesmith.x86_64.owner__repo.1234abcd:latest"
    print(client.images.get(image).tag(name), name in {tag for it in client.images.list() for tag in it.tags})
    print(client.containers.run(name, "id -un", remove=True), client.images.get(name).id == client.images.get(image).id)
    client.images.remove(name)
    print(client.images.list(name), client.containers.run(image, "echo kept", remove=True))


def llm_sandbox(image):
    guide = {"cap_drop": ["ALL"], "cap_add": ["DAC_OVERRIDE"], "security_opt": ["no-new-privileges"], "cpu_count": 1}
    guide |= {"network_mode": "none", "mem_limit": "512m", "memswap_limit": "1g", "pids_limit": 100}
    code = (
        "print([line for line in open('/proc/self/status') if line.startswith('Cap')]); import os; os.chown('.', 7, 7)"
    )
    for more in ({}, {"read_only": True}):
        with SandboxSession(image=image, runtime_configs=guide | more, skip_environment_setup=True) as session:
            result = session.execute_command("sh -c 'touch /file /dev/shm/file; ls /dev/shm'")
            print(result.exit_code, result.stdout, result.stderr)
            try:
                result = session.run(code)
                print(result.exit_code, result.stdout, result.stderr.splitlines()[-1])
            except docker.errors.APIError as error:
                print("the code cannot be copied:", error.status_code)


def openhands(image):
    def is_served(timeout):
        try:
            return requests.get("http://127.0.0.1:28000/passwd", timeout=timeout).ok
        except requests.RequestException:
            return False

    def wait_for_server():
        while not is_served(60):
            assert run("docker", "inspect", "-f", "{{.State.Running}}", box) == "true\n"
            time.sleep(0.1)

    flags = ["-d", "--rm", "--ulimit", "nofile=1024:1024", "--name", "agent-server", "-p", "28000:8000"]
    box = run("docker", "run", *flags, image, "httpd", "-f", "-p", "8000", "-h", "/etc").strip()
    wait_for_server()
    run("docker", "pause", box)
    print(run("docker", "inspect", "-f", "{{.State.Status}}", box), is_served(2))
    run("docker", "unpause", box)
    wait_for_server()
    run("docker", "stop", "-t", "1", box)


os.environ["COMPOSE_PROGRESS"] = "quiet"
globals()[sys.argv[1]](sys.argv[2])
