"""What the tests of mounts share: a description of a directory, and shell commands that change one at random."""

import os
import stat

NAMES = ["a", "b", "c", "d e", "\udcff\n"]
# Describes the working directory in a container. An Engine's logs keep only UTF-8.
LIST = "(find . -exec stat -c '%N %a %u %F' {} +; find . -type f -exec md5sum {} +) | tr '\\377' X | sort"


def described(root):
    """The type, mode, owner and content of each path below `root`."""
    found = {}
    for directory, folders, files in os.walk(root):
        for path in [directory, *(os.path.join(directory, name) for name in folders + files)]:
            own = os.lstat(path)
            content = os.readlink(path) if stat.S_ISLNK(own.st_mode) else None
            if stat.S_ISREG(own.st_mode):
                with open(path, "rb") as file:
                    content = file.read()
            found[os.path.relpath(path, root)] = (stat.filemode(own.st_mode), own.st_uid, content)
    return found


def changes(draw, count):
    """A script for the directory in which it runs. Some commands fail, and no path or link leads out of it."""

    def path():
        return "'./" + "/".join(draw.choices(NAMES, k=draw.choice([1, 2, 2, 3]))) + "'"

    def one():
        first, second, text = path(), path(), f"{draw.randrange(1000):03}"
        parent = first.rpartition("/")[0] + "'"
        return draw.choice(
            [
                f"mkdir -p {parent}; echo {text} >{first}",
                f"mkdir -p {parent}; echo {text} >{first}; touch -t 202001010000 {first}",
                f"mkdir -p {parent}; seq {draw.choice([0, 10, 60000])} >{first}",
                f"echo {text} >>{first}",
                # Neither the size nor the mtime shows these three changes.
                f"[ -f {first} ] && echo {text} >{first} && touch -t 202001010000 {first}",
                f"mv -T {first} swap && mv -T {second} {first} && mv -T swap {second}",
                f"chmod {draw.choice([600, 644, 755, 500, 1777])} {first}",
                f"chown -h {draw.choice([0, 1000])} {first}",
                f"mkdir -p {first}",
                f"rm -rf {first}",
                f"rm -rf {first}; echo {text} >{first}",
                f"rm -f {first}; mkdir {first}",
                f"mv -T {first} {second}",
                f"ln -sfn {second} {first}",
            ]
        )

    return "exec 2>/dev/null; umask 022\n" + "\n".join(one() for _ in range(count)) + "\n"


def in_ascii(script):
    """A command that runs the script. Docker's API takes only UTF-8."""
    return "printf '" + "".join(f"\\{byte:03o}" for byte in os.fsencode(script)) + "' | sh"
