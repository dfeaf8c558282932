"""The Python package and the command line give a step the same files, whatever Git's history says of an ignore file."""

import re
import tarfile
import warnings
from random import Random

import pytest
from longshore.runs.copied_lines import HEADER
from longshore.runs.sources import add_source

import longshore
from tests.harness import BUSYBOX, SEED, shell

NAMES = ["lib/a", "lib/b.o", "lib/sub/key", "test/lib/b", "test/key", "key", "c.o", ".env", "é", "test/é.o"]
RULES = ["lib/", "/lib", "key", "*.o", "!b.o", "test", "test/*", "!lib", ".*", "?", "??", "sub", "**/lib/*"]
RULES += ["[[:alpha:]].o", "lib[!x]a", "*.[![:digit:]]"]
SAVED_AS = [
    lambda text: text.encode(),
    lambda text: text.encode(),
    lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    lambda text: text.replace("\n", "\r").encode(),
    lambda text: text.replace("\n", "\n\ufeff").encode(),
    lambda text: text.encode("utf-16"),
    lambda text: text.encode("utf-16-be"),
]
GIT = "git -c user.name=t -c user.email=t@example.org"
COMMIT = f"git add --all; {GIT} commit --quiet --allow-empty --message change"
LIST = "cd /tree; find . -name .git -prune -o -print | sort"


def write_history(project, random):
    """Makes a repository in which `init` has run, and people have edited both ignore files since."""
    for name in NAMES:
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).touch()
    shell("git init --quiet --template=", project)
    folder = project / random.choice([".", ".", "test"])
    of_git = random.sample(RULES, 3)
    ours = [HEADER, *of_git, *random.sample(RULES, random.randrange(2))]
    for _ in range(random.randint(1, 3)):
        (folder / ".gitignore").write_text("\n".join([*of_git, ""]))
        (folder / ".longshoreignore").write_bytes(random.choice(SAVED_AS)("\n".join([*ours, ""])))
        shell(f"git add --force {' '.join(random.sample(NAMES, 4))}", project)
        if random.random() < 0.8:
            shell(COMMIT, project)
        added = random.choice(RULES)
        of_git = [*of_git[1:], *random.choice([[], [added]])]
        ours.append(added)
    if random.random() < 0.3:
        (project / "lib/.longshoreignore").write_text(f"{random.choice(RULES)}\n")


def named_files(texts):
    return set(re.findall(r"(\w+(?:/test)?)/\.longshoreignore hides files that Git (.*?);", "\n".join(texts)))


@pytest.mark.short
def test_generated_histories_give_the_files_and_the_warnings_of_the_command_line(up):
    tree = up.write("tree", {"narrowed/test/lib/b": "", "narrowed/lib/built": "", "narrowed/.gitignore": "lib/\n"})
    (tree / "narrowed/.longshoreignore").write_text(f"{HEADER}\nlib/\n")
    shell(f"git init --quiet; {COMMIT}; echo /lib/ >.gitignore; {COMMIT}", tree / "narrowed")
    shell("git clone --quiet --depth 1 file://$PWD/narrowed shallow", tree)
    for number in range(40):
        write_history(tree / f"case{number}", Random(f"{SEED} {number}"))

    up.rows([{"id": 1}])
    code, printed = up.call("batch", "rows.jsonl", "--image", BUSYBOX, "--source", "tree:/tree", "--", "sh", "-c", LIST)
    assert code == 0, printed
    expected = longshore.get_run(up.json("show", "last")[0]["run"]).log(1).splitlines()
    assert "./narrowed/test/lib/b" in expected and "./shallow/test/lib/b" not in expected
    assert ("shallow", "tracks: test/lib/b") in named_files([printed])

    with warnings.catch_warnings(record=True, action="always") as warned:
        run = longshore.batch([{"id": 1}], LIST, image=BUSYBOX, source={tree: "/tree"})
    assert run.log(1).splitlines() == expected
    assert named_files(str(it.message) for it in warned) == named_files([printed])

    with warnings.catch_warnings(action="ignore"), tarfile.open(up.home / "sent.tar", "w") as tar:
        add_source(tar, ".", tree)
        sent = {f"./{name}" for name in tar.getnames() if not re.search(r"^\.$|/\.git(/|$)|\.longshoreignore$", name)}
    assert sent <= set(expected), "a hidden file has left the machine"
