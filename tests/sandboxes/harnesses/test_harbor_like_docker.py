"""Compares Harbor's rewards with our provider and with `--env docker`."""

import shutil

from tests.sandboxes.fleet import BASE, docker_build

from .providers import FROM_BASE, PROVIDER, docker_mode, harbor_task, harbor_trials, reward

COMPOSE = "environment/docker-compose.yaml"
FETCH = "curl --fail --silent --max-time 20"


def with_server(name):
    """A compose file with a web server. It leaves the main service's image and command to Harbor."""
    return f"""services:
  main:
    depends_on: {{{name}: {{condition: service_healthy}}}}
    stop_grace_period: 0s
  {name}:
    image: {BASE}
    command: python3 -m http.server 8000
    healthcheck: {{test: "{FETCH} 127.0.0.1:8000", interval: 1s, retries: 100}}
    stop_grace_period: 0s
"""


def tasks(base_with_workdir):
    """For each task: its files, and the edit that takes away the one thing that it relies on."""

    def built(instructions, check, solution="true"):
        return harbor_task(check, solution, FROM_BASE + instructions + "\n")

    # Harbor's own command is the entrypoint's arguments. The pipe makes the check wait for the entrypoint.
    entrypoint = 'RUN mkfifo /arguments\nENTRYPOINT ["sh", "-c", "echo $* >/arguments; exec sleep 999", "-"]\n'
    arguments = '"$(timeout 10 cat /arguments)"'
    return {
        "workdir": (
            harbor_task("test -f /srv/base/answer", "touch answer", f"FROM {base_with_workdir}\n"),
            (base_with_workdir, BASE),
        ),
        "env": (built('ENV A=a\nENV WORDS="$A b"', "grep -x 'a b' /answer", "echo $WORDS >/answer"), ("ENV A=a", "")),
        "arg": (built("ARG N=7\nRUN echo $N >/n", 'grep -x 7 /n && test -z "$N"'), ("ARG", "ENV")),
        "stages": (
            built(f"RUN touch /a /b\n{FROM_BASE}COPY --from=0 /a /a", "test -f /a -a ! -f /b"),
            (f"{FROM_BASE}COPY --from=0 /a /a", ""),
        ),
        "archive": (built("ADD data.tar.gz /data/", "grep -x packed /data/file"), ("ADD", "COPY")),
        "entrypoint": (built(entrypoint, f"test -n {arguments}"), ("ENTRYPOINT", "CMD")),
        "cmd": (
            built(entrypoint + 'CMD ["own"]', f"test {arguments} = 'sh -c sleep infinity'"),
            (']\nCMD ["own"]', ', "own"]'),
        ),
        "sidecar": (
            built("", "test -s /answer", f"{FETCH} web:8000 >/answer") | {COMPOSE: with_server("web")},
            (with_server("web"), with_server("other")),
        ),
        # Docker mode changes the network of one container only with two images from Docker Hub, so this verifier has
        # containers of its own. test_harbor.py tests that change.
        "verifier-network": (
            harbor_task(
                f"test -s /logs/artifacts/answer && {FETCH} judge:8000 && ! {FETCH} web:8000",
                f"{FETCH} judge:8000 || {FETCH} web:8000 >/logs/artifacts/answer",
                settings='[verifier]\nenvironment_mode = "separate"',
            )
            | {COMPOSE: with_server("web"), "tests/docker-compose.yaml": with_server("judge")}
            | {"tests/Dockerfile": FROM_BASE + "COPY test.sh /tests/\n"},
            ('"separate"', '"shared"'),
        ),
    }


def test_the_oracle_gets_the_rewards_of_docker_mode(new_fleet, tmp_path, capsys):
    fleet = new_fleet("--sandbox-overcommit", 4).start_worker()
    base = docker_build(fleet.write("base", {"Dockerfile": FROM_BASE + "WORKDIR /srv/base\n"}))
    expected = {}
    for name, (files, edit) in tasks(base).items():
        fleet.write(f"tasks/{name}", files)
        fleet.write(f"tasks/{name}-broken", {path: text.replace(*edit) for path, text in files.items()})
        expected |= {name: 1, f"{name}-broken": 0}
    for environment in tmp_path.glob("tasks/archive*/environment"):
        shutil.make_archive(environment / "data", "gztar", fleet.write("data", {"file": "packed\n"}))

    def rewards(environment, **variables):
        trials = harbor_trials(tmp_path, tmp_path / "tasks", environment=environment, **variables)
        return {trial["task_name"]: reward(trial) for trial in trials}

    ours = rewards(PROVIDER)
    assert ours == expected
    dockers = rewards("docker", **docker_mode(fleet))
    with capsys.disabled():
        print("", *(f"{name:24} docker {dockers[name]}  longshore {ours[name]}" for name in expected), sep="\n")
    assert ours == dockers
