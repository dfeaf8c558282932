"""Each row must get the same verdict as if it ran alone in a new container. The reference is `docker commit` and
`docker run`."""

import random
import shlex

import pytest

from tests.harness import ADMIN, ROOT, SEED, image_with_make, services, shell, until

# `source` is newer than `built` by half a second, which a snapshot does not keep.
PREPARE = r"""
mkdir /w; cd /w; mkdir package; echo 'X = 1' >package/a.py; touch source built
printf 'built: source\n\tcp source built\n' >Makefile
python3 -c 'import os; os.utime("built", (1e9, 1e9)); os.utime("source", (1e9 + .5, 1e9 + .5))'
git init -q; git add .; git -c user.name=t -c user.email=t@example.org commit -qm first
echo 'X = 2' >package/a.py; git diff >/patch; git checkout -q .
"""
RENAME = """python3 -c 'import os; os.rename("package", "moved")'"""
PROGRAMS = [
    RENAME,
    "rm -r package",
    "rm -r package; mkdir package",
    "git apply --3way /patch",
    "git status; git apply --3way /patch",
    "make --question",
    "echo new >source; make; grep new built",
    "python3 -c 'from package.a import X; assert X == 1'",
]


@pytest.fixture(scope="module")
def image():
    shell("scripts/base-image.sh python longshore-test/python", ROOT)
    name = image_with_make("longshore-test/python")
    shell(f"docker save {name} | DOCKER_HOST={services.engine(2)} docker load", ROOT)
    return name


@pytest.fixture(scope="module")
def alone(image):
    """The verdict of each program when it runs alone in a new container."""
    shell(f"docker run --name parent --network none {image} sh -ec {shlex.quote(PREPARE)}", ROOT)
    snapshot = shell("docker commit parent; docker rm parent", ROOT).split()[0]
    run = f"docker run --rm --network none --workdir /w {snapshot} sh -ec"
    return {it: shell(f"{run} {shlex.quote(it)} >&2 && echo passed || echo failed", ROOT).strip() for it in PROGRAMS}


@pytest.mark.sampled("slots", "hosts")
@pytest.mark.parametrize("killed", ["nobody", "worker", "coordinator"])
@pytest.mark.parametrize("cache", [False, True], ids=["uncached", "cached"])
@pytest.mark.parametrize("hosts", [1, 2])
@pytest.mark.parametrize("slots", [1, 4])
def test_a_row_ends_as_it_does_alone(user, image, alone, slots, hosts, cache, killed):
    rows = [{"id": n, "program": program} for n, program in enumerate(PROGRAMS * 2 + [RENAME] * 4)]
    user.env["LONGSHORE_TOKEN"] = ADMIN
    [coordinator] = user.coordinator().processes

    def start(host):
        return user.worker(
            ADMIN, "--slots", slots, "--docker", [services.engine(), services.engine(2)][host], state=f"worker{host}"
        )

    workers = [start(host) for host in range(hosts)]
    prepare = {"name": "prepare", "image": image, "cache": cache, "run": PREPARE}
    step = {"from": "prepare", "workdir": "/w", "cache": cache, "command": ["sh", "-ec", "${{ row.program }}"]}
    for is_first in [True, False] if cache else [True]:
        random.Random(f"{SEED} {user.home.name}").shuffle(rows)
        user.ok("submit", user.file(prepare, step | user.rows(rows, key="id")))
        if killed != "nobody" and is_first:
            until("a row has its result", lambda: '"verdict"' in user.ok("results", "--format", "jsonl"))
            victim = workers[0] if killed == "worker" else coordinator
            victim.kill()
            victim.wait()
            if killed == "worker":
                start(0)
            else:
                user.coordinator(listen=user.url.removeprefix("http://"))
        user.ok("watch", "last")
        expected = [alone[row["program"]] for row in rows]
        assert user.column("verdict") == expected
        [summary] = user.json("results")
        assert summary["scores"]["pass_rate"]["rate"] == pytest.approx(expected.count("passed") / len(rows))
        assert summary["cached"] == (0 if is_first else len(rows))


@pytest.mark.parametrize("cache", [False, True], ids=["uncached", "cached"])
def test_the_second_step_of_a_row_ends_as_it_does_alone(user, image, alone, cache):
    rows = user.rows([{"program": program} for program in PROGRAMS])
    answer = rows | {"name": "answer", "image": image, "cache": cache, "run": PREPARE}
    for _ in range(2):
        user.run(answer, {"from": "answer", "workdir": "/w", "command": ["sh", "-ec", "${{ row.program }}"]})
        assert user.column("verdict") == [alone[program] for program in PROGRAMS]
