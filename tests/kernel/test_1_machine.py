"""The guest is what users have. The files are numbered, because the last one reads what all others have caused."""


def test_it_has_cgroup_v2_the_cgroup_driver_of_systemd_and_apparmor(guest):
    assert guest.run("stat --file-system --format %T /sys/fs/cgroup") == "cgroup2fs"
    assert guest.run("docker info --format '{{.CgroupVersion}} {{.CgroupDriver}}'") == "2 systemd"
    assert "docker-default (enforce)" in guest.run("cat /sys/kernel/security/apparmor/profiles").splitlines()


def test_plain_containers_get_a_limit_of_processes(guest):
    """Longshore's containers must not get it."""
    assert 100 <= int(guest.run("docker run --rm --network none busybox:latest cat /sys/fs/cgroup/pids.max")) < 100_000
