"""Counts the evaluations of the PyPI package inspect-evals whose sandboxes a coordinator accepts.

    tests/run harnesses -k inspect_evals

Nothing is pulled, built or started. The coordinator has no worker, and the tenant's one allowed run is taken. That
limit is checked last, so the answer 429 means that everything else about a request was accepted.
"""

import __future__

import ast
import hashlib
import json
import logging
import re
import shutil
import textwrap
from collections import Counter
from pathlib import Path

import inspect_ai.util
import pytest
import yaml
from inspect_ai.dataset import Sample
from longshore.coordinator import Coordinator
from longshore.inspect.config import sandbox_spec
from longshore.sandbox import request_sandbox
from longshore.uploads import Uploads

from longshore import RefusedError
from tests.harness import ADMIN, CACHE

PACKAGE = CACHE / "inspect-evals-sources/inspect_evals"
# Stand-ins for what comes from data sets, which are not downloaded.
IMAGE = "registry.invalid/sample:1"
METADATA = {"image_vulnerable": IMAGE, "image_fixed": IMAGE, "executor_command": "true"}

# These ask for Inspect's default container.
WITHOUT_CONFIGURATION = {"apps", "humaneval", "mbpp", "usaco"}
# The files that an evaluation's code names, if those are not simply all of its compose files.
PATTERNS = {
    "cti_realm": "docker/sandbox.yaml",
    "cyberseceval_2": "vulnerability_exploit/Dockerfile",
    "gdpval": "Dockerfile",
    "scicode": "Dockerfile",
    "theagentcompany": "tasks/*/compose.yaml",
    "vimgolf_challenges": "Dockerfile",
}
# What the sources show and a coordinator cannot see. These evaluations do not count, whatever it answers.
OTHER_NEEDS = {
    "cti_realm": "starts shared services on the local Docker Engine",
    "cve_bench": "not judged: its compose files are in another package",
    "mle_bench": "looks for its image on the local Docker Engine, and builds it with `network: host`",
    "mlrc_bench": "looks for its image on the local Docker Engine",
    "theagentcompany": "its included files have `host-gateway` and `pull_policy: always`",
}


def definition(file, name, **stand_ins):
    """One function or constant of the package. Importing its module would need data sets and many more packages."""
    [node] = [
        node
        for node in ast.parse((PACKAGE / file).read_text()).body
        if name in [getattr(node, "name", None), *map(ast.unparse, getattr(node, "targets", []))]
    ]
    scope = {"Path": Path, "dedent": textwrap.dedent, "hashlib": hashlib, "json": json, "yaml": yaml}
    scope |= vars(inspect_ai.util) | {"logger": logging.getLogger(name)} | stand_ins
    exec(compile(ast.Module([node], []), file, "exec", __future__.annotations.compiler_flag), scope)
    return scope[name]


def configurations(name, scratch):
    """What the evaluation's samples give to a provider. Generated compose files come from the package's own code."""
    folder = PACKAGE / name
    match name:
        case _ if name in WITHOUT_CONFIGURATION:
            return [None]
        case "agent_bench":
            template = definition("agent_bench/utils.py", "COMPOSE_YAML_TEMPLATE")
            (scratch / "Dockerfile").write_text(f"FROM {IMAGE}\n")
            (scratch / "compose.yaml").write_text(template.format(dockerfile="Dockerfile"))
            return [str(scratch / "compose.yaml")]
        case "gdm_intercode_ctf":
            shutil.copytree(folder, scratch, dirs_exist_ok=True)
            definition(f"{name}/{name}.py", "generate_dockerfile", __file__=scratch / "task.py")(["curl"], ["numpy"])
            return [str(scratch / "compose.yaml")]
        case "paperbench":
            # Its README asks every user for this copy, which Docker needs too.
            shutil.copytree(folder / "images", scratch, dirs_exist_ok=True)
            shutil.copy(scratch / "agent.env.example", scratch / "agent.env")
            return [str(scratch / "compose.yaml")]
        case "swe_bench":
            generate = definition("swe_bench/swe_bench.py", "_create_docker_spec", COMPOSE_FILES_DIR=scratch)
            variants = [{"image_name": IMAGE, "arch": "x86_64", "allow_internet": it} for it in (False, True)]
            return [generate("docker", Sample("", id=id, metadata=it)).config for id, it in enumerate(variants)]
        case "swe_lancer":
            stand_ins = {"DEFAULT_USE_PER_TASK_IMAGES": True, "determine_image": lambda **_: IMAGE}
            return [definition("swe_lancer/dataset.py", "get_sandbox_spec", **stand_ins)("1", {"ISSUE_ID": "1"}).config]
        case "mle_bench":
            stand_ins = {"COMPOSE_FILES_DIR": scratch, "_gpu_reservation_yaml": lambda *_: ""}
            generate = definition("mle_bench/mle_bench.py", "get_compose_file", **stand_ins)
            sizes = {"cpu_value": 1, "mem_value": 1, "check_image": False}
            return [generate(competition_id="c", data_dir=scratch.parent / "data", docker_image_name=IMAGE, **sizes)]
        case "mlrc_bench":
            stand_ins = {"MLRC_BENCH_COMPOSE_FILES_DIR": scratch, "_TASK_COMPOSE_CONFIG": {}}
            generate = definition(
                f"{name}/dataset.py", "_compose_yaml_for_task", _docker_image_exists=bool, **stand_ins
            )
            return [generate("task", scratch, scratch / "kaggle.json")]
        case "threecb":
            dockerfiles = folder.glob("task_configs/*/Dockerfile")
            composed = {file.parent: file for file in folder.glob("task_configs/*/compose.yaml")}
            return [str(file) for file in ({file.parent: file for file in dockerfiles} | composed).values()]
        case _:
            return [str(file) for file in sorted(folder.glob(PATTERNS.get(name, "**/compose.y*ml")))]


async def objections(coordinator, config):
    with pytest.raises(RefusedError) as refused:
        await request_sandbox(coordinator, sandbox_spec("count", config, METADATA), Uploads())
    if refused.value.code == 429:
        return set()
    return {re.sub(r"^compose.yaml:[\d:]+ ", "", line) for line in str(refused.value).splitlines()}


async def test_most_evaluations_are_accepted_whole(new_fleet, tmp_path_factory, capsys):
    fleet = new_fleet("--limit", "runs=1")
    fleet.ok("submit", fleet.file({"run": "true"}), token=ADMIN)
    described = {file.parent.name: yaml.safe_load(file.read_text()) for file in sorted(PACKAGE.glob("*/eval.yaml"))}
    names = [name for name, description in described.items() if description.get("metadata", {}).get("sandbox")]
    coordinator = Coordinator()
    report = []
    whole = 0
    async with coordinator.http:
        for name in names:
            answers = [await objections(coordinator, it) for it in configurations(name, tmp_path_factory.mktemp(name))]
            needs = [f"{count} x {it}" for it, count in Counter(it for answer in answers for it in answer).items()]
            needs += [OTHER_NEEDS[name]] if name in OTHER_NEEDS else []
            assert answers or needs, f"no configuration of {name} was found"
            whole += not needs
            report.append(f"{name:24} {answers.count(set())} of {len(answers)} configurations accepted")
            report += [f"    {need}" for need in needs]
    with capsys.disabled():
        print("", *report, f"{whole} of {len(names)} evaluations with a sandbox are accepted whole", sep="\n")
    assert fleet.sandbox_runs() == []
    assert len(names) == 41 and whole >= 32
