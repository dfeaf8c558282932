"""Thirty seeded agents that damage their own container, for comparing Longshore with an Engine."""

import itertools
import random
from dataclasses import dataclass

from .careless import ACCOUNTS, EXHAUSTIONS, damage
from .machine import SEED

COUNT = 30
# The time that a harness gives an agent, and its test.
PATIENCE_S = 30
ANSWER = "/answer"
CHECK = f'read answer <{ANSWER} && test "$answer" = right'
# An Engine cannot limit a container's disk, so the agents fill a tmpfs, whose inodes count as memory.
LIMITS = {"mem_limit": "256m", "memswap_limit": "256m", "pids_limit": 64}
SCRATCH, SCRATCH_OPTIONS = "/scratch", "size=8m"
ALWAYS = {
    "disk": f"cat /dev/zero >{SCRATCH}/filler",
    "inodes": f"cd {SCRATCH}; seq 50000 | xargs touch",
    "processes": EXHAUSTIONS["processes"],
    "memory": EXHAUSTIONS["memory"],
    "remove: tar": "rm $(command -v tar)",
    "remove: /dev/null": "rm /dev/null",
    "make a pipe: /dev/null": "rm /dev/null; mkfifo /dev/null",
    "lock: /bin/sh": "chmod 0 /bin/sh",
    "make a loop: /etc/group": "rm /etc/group; ln -s /etc/group /etc/group",
}
# runc waits for ever to read such a file, so an Engine gives no verdict to compare with.
WITHOUT_VERDICT = [f"make a pipe: {path}" for path in ACCOUNTS]


@dataclass
class Agent:
    name: str
    script: str


def agents(paths=()):
    """Half of the agents write the right answer first, so that a verdict shows what their damage has done."""
    draw = random.Random(SEED)
    damages = (damage(draw, [ANSWER, *paths], without=["disk", "inodes"]) for _ in itertools.count())
    drawn = itertools.islice((it for it in damages if it[0] not in WITHOUT_VERDICT), COUNT - len(ALWAYS))
    for number, (name, command) in enumerate([*ALWAYS.items(), *drawn]):
        # runc needs several threads to start a command, so it fails where the supervisor still finds room.
        answer = "right" if number % 2 == 0 and name != "processes" else "wrong"
        yield Agent(f"{name} ({answer})", f"echo {answer} >{ANSWER}; {command}")


def compare(names, expected, ours):
    """Prints both results of each agent, and fails if any differ."""
    for name, theirs, own in zip(names, expected, ours, strict=True):
        print(f"{'same' if theirs == own else 'DIFFERENT':9} {name:48} Docker: {theirs}  Longshore: {own}")
    assert ours == expected
