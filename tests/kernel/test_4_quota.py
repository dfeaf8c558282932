"""An Engine that limits the size of its containers. That needs XFS with quotas, which few test machines have."""

from .machine import CHECKOUT

ENGINE = "unix:///run/quota.sock"

START_ENGINE = f"""
    truncate --size 1G /quota.img; mkfs.xfs -q /quota.img; mount -o loop,pquota,X-mount.mkdir /quota.img /quota
    systemd-run --unit quota --service-type notify dockerd --host {ENGINE} --pidfile /run/quota.pid \\
        --data-root /quota --exec-root /run/quota --containerd-namespace quota --bridge none --iptables=false \\
        --ip6tables=false --storage-driver overlay2 --storage-opt overlay2.size=16M
    docker save busybox:latest | docker --host {ENGINE} load"""


def test_the_limit_covers_what_a_step_writes(guest):
    guest.run(START_ENGINE)
    try:
        longshore = f"env -u LONGSHORE_COORDINATOR DOCKER_HOST={ENGINE} LONGSHORE_STATE=/root/quota longshore"
        assert "No space left on device" in guest.run(f"{longshore} run {CHECKOUT}/tests/kernel/quota.yaml 2>&1")
        assert "limits the size of its containers" in guest.call(f"{longshore} doctor")[1]
    finally:
        guest.run("systemctl stop quota")
