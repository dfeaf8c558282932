"""Runs in a step: `change SEED` changes the files below /w at random, and `look` describes them."""

import os
import random
import shutil
import socket
import stat
import struct
import sys
import zlib
from contextlib import suppress

ROOT = b"/w"
NAMES = [b"a", b"b", b"c", b"two words", b"line\nbreak", b"\xff\xfe", "ü".encode(), b"-", b".wh", b"x=y", b"n" * 254]
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 5, 77, 4, 5, -1, 16, 5, -1, 32, 0, -1)
ATTRIBUTES = {
    "user.text": b"blue",
    "user.bytes": b"\0\n\xff=",
    "system.posix_acl_access": ACL,
    "system.posix_acl_default": ACL,
    "security.capability": struct.pack("<5I", 0x2000000, 1 << 10, 0, 0, 0),
}


def tree(directory=ROOT):
    for name in sorted(os.listdir(directory)):
        path = directory + b"/" + name
        yield path
        if has_type(path, stat.S_ISDIR):
            yield from tree(path)


def has_type(path, test):
    return os.path.lexists(path) and test(os.lstat(path).st_mode)


def cleared(path):
    if os.path.lexists(path):
        (shutil.rmtree if has_type(path, stat.S_ISDIR) else os.unlink)(path)
    return path


def write(path, content, hole=0):
    file = os.open(path if has_type(path, stat.S_ISREG) else cleared(path), os.O_WRONLY | os.O_CREAT)
    os.pwrite(file, content, os.fstat(file).st_size + hole)
    os.close(file)


def change_one(rng):
    paths = list(tree())
    directories = [ROOT, *(it for it in paths if has_type(it, stat.S_ISDIR))]
    new = rng.choice(directories) + b"/" + rng.choice(NAMES)
    old = rng.choice(paths or [new])
    # Replace seldom, or the tree would stay tiny.
    either = old if rng.random() < 0.1 else new + b"%d" % rng.randrange(10)
    itself = {"follow_symlinks": False}
    changes = [
        *[lambda: write(either, rng.randbytes(rng.choice([0, 1, 512, 70_000])))] * 3,
        *[lambda: os.mkdir(cleared(either))] * 3,
        lambda: write(either, b"end", hole=1 << 20),
        lambda: cleared(old),
        lambda: os.rename(old, new),
        lambda: os.rename(rng.choice(directories), new + b"%d" % rng.randrange(10)),
        lambda: os.link(old, new, **itself),
        lambda: os.symlink(rng.choice([old, b"/etc", b"..//./x/", b"t" * 300]), cleared(either)),
        lambda: os.mkfifo(cleared(either)),
        lambda: socket.socket(socket.AF_UNIX).bind(cleared(either)),
        lambda: os.chown(old, rng.choice([0, 7, 3_000_000]), rng.choice([0, 8]), **itself),
        lambda: os.path.islink(old) or os.chmod(old, rng.randrange(0o10000)),
        lambda: os.utime(old, ns=(0, rng.randrange(2 * 10**18)), **itself),
        *[lambda: os.setxattr(old, *rng.choice(list(ATTRIBUTES.items())), **itself)] * 3,
        lambda: os.removexattr(old, rng.choice(list(ATTRIBUTES)), **itself),
    ]
    with suppress(OSError):
        rng.choice(changes)()


def rename_parents_directory(rng):
    """Says whether that worked, because plain Docker refuses it. A long path could not go to another directory."""
    if directories := [it for it in tree() if has_type(it, stat.S_ISDIR) and os.path.dirname(it) == ROOT]:
        with suppress(OSError):
            os.rename(rng.choice(directories), ROOT + b"/renamed%d" % rng.getrandbits(32))
            print("renamed")


def look():
    """Every kind of snapshot keeps the lines `file`. Sockets are left out, because no later step gets them."""
    names_by_inode = {}
    for path in [ROOT, *tree()]:
        about = os.lstat(path)
        names = sorted(os.listxattr(path, follow_symlinks=False))
        attributes = {name: os.getxattr(path, name, follow_symlinks=False) for name in names}
        facts = [path, stat.filemode(about.st_mode), about.st_uid, about.st_gid]
        if stat.S_ISREG(about.st_mode):
            with open(path, "rb") as file:
                facts += [about.st_size, zlib.crc32(file.read())]
            facts += [about.st_mtime_ns // 10**9, attributes.get("security.capability")]
            names_by_inode.setdefault(about.st_ino, []).append(path)
            if about.st_blocks * 512 < about.st_size:
                print("holes", path)
        elif stat.S_ISLNK(about.st_mode):
            facts.append(os.readlink(path))
        if not stat.S_ISSOCK(about.st_mode):
            print("file", *facts)
            print("exact", path, about.st_mtime_ns, attributes)
    for names in names_by_inode.values():
        if len(names) > 1:
            print("links", names)


if __name__ == "__main__":
    if sys.argv[1] == "change":
        os.makedirs(ROOT, exist_ok=True)
        generator = random.Random(sys.argv[2])
        rename_parents_directory(generator)
        for _ in range(200):
            change_one(generator)
        os.mkdir(ROOT + b"/to rename%d" % generator.getrandbits(32))
    look()
