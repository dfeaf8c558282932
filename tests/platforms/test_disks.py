"""With the containerd image store, Docker keeps its layers on containerd's disk, wherever its `data-root` is."""

import shutil

from tests.harness import BINARY, guests
from tests.platforms.engines import built_dockerd


def test_a_worker_watches_the_disk_of_containerd_if_the_data_root_has_moved(request):
    with guests.shared_folder("disks", request.session) as folder, guests.debian("sid", folder) as guest:
        guest.keep_changes("var")
        guest.export(LONGSHORE_STATE=folder / "state", LONGSHORE_COORDINATOR="http://127.0.0.1:7420")
        guest.tell(f"PATH={built_dockerd()}:{folder}:$PATH")
        shutil.copy(BINARY, folder / "longshore")
        guest.run("""mount --mkdir -t tmpfs -o size=200m layers /var/lib/containerd
            mount --mkdir -t tmpfs -o size=900m data /var/moved; mount --make-rshared /
            head -c 100M /dev/zero >/var/lib/containerd/ballast""")
        guest.spawn("exec rabbitmq-server", folder / "rabbitmq.log")
        guest.spawn("exec containerd", folder / "containerd.log")
        guest.until("test -S /run/containerd/containerd.sock")
        guest.spawn(f"exec dockerd --data-root /var/moved --cgroup-parent /{folder.name}", folder / "dockerd.log")
        guest.until("docker version; exec 3<>/dev/tcp/127.0.0.1/5672")
        guest.spawn("exec longshore coordinator", folder / "coordinator.log")
        guest.until("longshore workers")
        guest.spawn("exec longshore worker --metrics 127.0.0.1:7421", folder / "worker.log")
        # The moved directory is nearly empty, and the ballast alone is more than 100,000,000 bytes.
        used = r'^longshore_worker_disk_bytes\{state="used"\} 1[0-9]{8}$'
        guest.until(f"busybox wget -qO- http://127.0.0.1:7421/metrics | grep -E '{used}'")
