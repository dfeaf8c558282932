"""Makes the images that the guide names, and gives them to the nodes, so that nothing is pulled."""

import os
import subprocess
from pathlib import Path

from tests.harness import ROOT

from .cluster import Cluster
from .machine import Machine

REPOSITORY = "registry.example.com/longshore"
RABBITMQ = "localhost/rabbitmq:1"


def provide(cluster: Cluster, programs: dict[str, Path]) -> None:
    """`programs` has a build of Longshore for each tag. The first node builds the images, and alone gets RabbitMQ."""
    first = cluster.nodes["node-0"]
    for kind, tag in {"git": "debian:trixie-slim", "rabbitmq": RABBITMQ, "busybox": "busybox:latest"}.items():
        engine = {"DOCKER_HOST": f"unix://{first.outside('/run/docker.sock')}"}
        subprocess.run([ROOT / "scripts/base-image.sh", kind, tag], env=os.environ | engine, check=True)
    for tag, program in programs.items():
        build(first, f"{REPOSITORY}:{tag}", program)
    for_pods, for_steps = cluster.home / "pods.tar", cluster.home / "steps.tar"
    first.run(f"docker save --output {for_pods} {' '.join(f'{REPOSITORY}:{tag}' for tag in programs)}")
    first.run(f"docker tag busybox busybox:1.37; docker save --output {for_steps} busybox")
    first.run(f"docker save {RABBITMQ} | ctr --namespace k8s.io images import -")
    for node in cluster.nodes.values():
        node.run(f"ctr --namespace k8s.io images import {for_pods}; docker load --input {for_steps}")
    for_pods.unlink()


def build(node: Machine, tag: str, program: Path) -> None:
    """Builds the project's Dockerfile around a program, which also becomes the node's `longshore`."""
    subprocess.run(["install", "-D", "--strip", program, node.outside("/root/context/bin/longshore")], check=True)
    node.run(f"""cd /root/context
        cp {ROOT}/{{Dockerfile,LICENSE-APACHE,LICENSE-MIT}} .
        docker build --tag {tag} --build-context binary=bin .
        mv bin/longshore /usr/local/bin""")
