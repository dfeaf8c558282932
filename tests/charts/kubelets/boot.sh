#!/usr/bin/env bash
# Becomes process 1 of a machine, in namespaces that machine.py has made, and then runs the commands on its standard
# input. It changes nothing outside those namespaces.
#
#   boot.sh HOME DEBIAN CGROUPS PATH...
#
#   HOME      an empty directory, except for the file `disk`. Its name is the machine's
#   DEBIAN    the files that the machine starts with
#   CGROUPS   the hierarchies of cgroup v1, each as NAME:OPTIONS, separated by spaces
#   PATH      directories that the machine sees at their own paths
set -euo pipefail
home=$1 debian=$2 hierarchies=$3 name=${1##*/} root=$1/root
shift 3

mount_files() {
    local path
    mkdir "$root" "$home/changes" "$home/work"
    mount -t overlay -o "lowerdir=$debian,upperdir=$home/changes,workdir=$home/work" overlay "$root"
    # Docker, containerd and the kubelet share this disk, as they do on most nodes.
    mount -o loop "$home/disk" "$root/var/lib"
    mount -t tmpfs -o mode=755 tmpfs "$root/run"
    for path; do mount --bind --mkdir "$path" "$root$path"; done
}

# The machine gets neither the disks nor the kernel's log, which the kubelet opens even so.
mount_devices() {
    mount -t tmpfs -o mode=755 tmpfs "$root/dev"
    cd "$root/dev"
    cp --archive /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} .
    mount --mkdir -t devpts -o newinstance,ptmxmode=666 devpts pts
    mount --mkdir -t tmpfs tmpfs shm
    ln -s pts/ptmx ptmx
    ln -s null kmsg
}

# The kubelet wants these values for the whole kernel. It finds them in plain files, and can change only the settings
# of the machine's network.
mount_proc() {
    local wanted=(kernel/keys/root_maxbytes=25000000 kernel/keys/root_maxkeys=1000000 kernel/panic=10
        kernel/panic_on_oops=1 vm/overcommit_memory=1 vm/panic_on_oom=0) setting file
    mount -t proc proc "$root/proc"
    # Without a /proc that nothing covers, the kernel lets no user namespace mount one.
    mount --mkdir -t proc proc "$root/run/whole-proc"
    mount --bind -o ro "$root/proc/sys" "$root/proc/sys"
    mount --bind "$root/run/whole-proc/sys/net" "$root/proc/sys/net"
    for setting in "${wanted[@]}"; do
        file=$(mktemp -p "$root/run" sysctl.XXXX)
        echo "${setting#*=}" >"$file"
        chmod 444 "$file"
        mount --bind -o ro "$file" "$root/proc/sys/${setting%=*}"
    done
}

mount_sys() {
    local hierarchy
    mount -t sysfs -o ro sysfs "$root/sys"
    mount -t tmpfs -o mode=755 tmpfs "$root/sys/fs/cgroup"
    for hierarchy in $hierarchies; do
        mount --mkdir -t cgroup -o "${hierarchy#*:}" cgroup "$root/sys/fs/cgroup/${hierarchy%%:*}"
    done
}

[ $$ = 1 ]
mount_files "$@"
mount_devices
mount_proc
mount_sys
hostname "$name"
ip link set lo up
cd "$root"
echo "127.0.0.1 localhost $name" >etc/hosts
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
pivot_root . mnt
export PATH=/usr/sbin:/usr/bin
hash -r
cd /root
umount --lazy /mnt
# The chart's `HostToContainer` needs shared mounts, which systemd would set up.
mount --make-rshared /
echo ready
exec bash
