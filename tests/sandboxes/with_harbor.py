"""Harbor, unchanged, on the tasks of the example. `make test-harnesses` runs it."""

import json
import os
import subprocess

from harness import ADMIN, ROOT

QUIET = {"HARBOR_TELEMETRY": "0", "LITELLM_LOCAL_MODEL_COST_MAP": "True"}


def test_the_oracle_scores_one_on_two_hosts_and_nothing_is_scored_without_it(two_hosts, tmp_path):
    def rewards(agent):
        command = [os.environ["HARBOR"], "run", "--path", "examples/sandboxes/harbor", "--env", "e2b", "--agent", agent]
        command += ["--n-attempts", "16", "--n-concurrent", "32", "--jobs-dir", tmp_path / agent]
        subprocess.run(command, cwd=ROOT, env=os.environ | QUIET | {"HOME": str(tmp_path)}, check=True)
        trials = [json.loads(file.read_text()) for file in (tmp_path / agent).glob("*/*/result.json")]
        assert [trial["exception_info"] for trial in trials if trial["exception_info"]] == []
        return [trial["verifier_result"]["rewards"]["reward"] for trial in trials]

    assert (rewards("oracle"), rewards("nop")) == ([1] * 32, [0] * 32)
    assert two_hosts.json("sandbox", "ls", token=ADMIN) == []
    assert two_hosts.hosts_of_sandboxes() == 2
