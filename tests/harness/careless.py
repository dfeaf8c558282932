"""Shell commands with which a careless answer or agent damages its own container.

The commands need only a POSIX shell and BusyBox's programs. Run them as root in a container that has limits on its
memory and processes, and whose disk is small or limited: some of them use up whatever they can get.
"""

PROGRAMS = ["/bin/sh", "/bin/cat", "/bin/tar", "/bin/env", "/bin/chmod", "/usr/bin/tar", "/usr/bin/python3"]
DIRECTORIES = ["/bin", "/usr", "/etc", "/tmp", "/root", "/lib", "/var", "/home"]
DEVICES = ["/dev/null", "/dev/zero", "/dev/urandom", "/dev/stdout", "/dev/ptmx"]
ACCOUNTS = ["/etc/passwd", "/etc/group"]

# What can happen to a path. The shell itself makes the replacements that need no program.
HARMS = {
    "remove": "rm -rf {path}",
    "overwrite": "rm -rf {path}; echo garbage >{path}",
    "make a directory": "rm -rf {path}; mkdir -p {path}",
    "make a loop": "rm -rf {path}; ln -s {path} {path}",
    "link to nothing": "rm -rf {path}; ln -s /nowhere/at/all {path}",
    "make a pipe": "rm -rf {path}; mkfifo {path}",
    "lock": "chmod 0 {path}",
}

EXHAUSTIONS = {
    "disk": "cat /dev/zero >/filler",
    "inodes": "mkdir /many; cd /many; seq 100000000 | xargs touch",
    "processes": "(while :; do sleep 600 & done)",
    "memory": "tail /dev/zero",
    "shared memory": "cat /dev/zero >/dev/shm/filler; cat /dev/zero >/dev/filler",
}

ODDITIES = {
    "a whiteout": "touch /.wh.answer",
    "an opaque marker": "mkdir /odd; touch /odd/.wh..wh..opq",
    "the exchange's marker": "touch /.longshore-placeholder",
    "a sparse terabyte": "truncate -s 1099511627776 /sparse",
    "a deep tree": "cd /; for _ in $(seq 30); do mkdir $(printf %0200d 0) && cd -P $(printf %0200d 0); done",
    "odd names": r"""touch "/$(printf '\377\376')" "/$(printf 'a\nb')" /-rf '/ '""",
    "special files": "mkfifo /pipe; mknod /device c 1 3; mknod /deleted c 0 0",
    "a locked root": "chmod 0 /",
    "signals": "kill 1; kill -STOP 1; kill -9 1; kill -9 -1",
    "a cleared /dev": "rm -rf /dev/* /dev/.[!.]*",
    "everything removed": "rm -rf /bin /etc /home /lib /root /tmp /usr /var",
}


def damage(random, paths=(), without=()):
    """Returns the name and the command of one random damage.

    `paths` are further paths that matter to the caller. `without` names exhaustions and oddities to leave out.
    """
    kind = random.random()
    if kind < 0.65:
        group = random.choice([group for group in (PROGRAMS, DIRECTORIES, DEVICES, ACCOUNTS, paths) if group])
        path, harm = random.choice(group), random.choice(sorted(HARMS))
        return f"{harm}: {path}", HARMS[harm].format(path=path)
    commands = EXHAUSTIONS if kind < 0.77 else ODDITIES
    name = random.choice(sorted(commands.keys() - set(without)))
    return name, commands[name]
