"""Follows docs/guides/compose.md from its first command to its last. Each test continues where the one before ended."""

import json
import re
import shlex
from urllib.parse import quote

from tests.harness import ROOT, check, until
from tests.harness.pages import commands_of

GUIDE = commands_of("docs/guides/compose.md")
PROMETHEUS = "http://127.0.0.1:9090/api/v1"
IMAGE = "127.0.0.1:5000/test/busybox:latest"
COMPILING_S = 3 * 3600


def prometheus(host, path):
    return host.json(f"busybox wget -qO- {shlex.quote(PROMETHEUS + path)}")[0]["data"]


def answers(host, query, at=""):
    until(query, lambda: prometheus(host, f"/query?query={quote(query)}{at and f'&time={at}'}")["result"])


def secret_and_registry_reach_a_step(host):
    step = {"name": "read", "image": IMAGE, "secrets": ["WORD"], "run": 'test "$WORD" = swordfish'}
    host.run(f"longshore submit --watch - <<<{shlex.quote(json.dumps({'name': 'secret', 'steps': [step]}))}")


def check_runs(host, token):
    host.check_runs(["docker", "compose", "exec", "-T", "postgres", *check.psql("user=postgres")], token)


def token_of(host):
    return host.run("grep TOKEN .env").removeprefix("LONGSHORE_TOKEN=")


def test_these_tests_know_every_section_with_commands():
    assert list(GUIDE) == ["Start", "Run a pipeline", "Look at it", "Stop", "Start again", "Remove", "With TLS"]


def test_start(host, from_source):
    host.run(GUIDE["Start"], seconds=COMPILING_S)
    host.export(LONGSHORE_COORDINATOR="http://127.0.0.1:7420", LONGSHORE_TOKEN=token_of(host))
    if from_source:
        host.run(commands_of("docs/guides/install.md")["Container image"], seconds=COMPILING_S)


def test_the_image_fits_the_chart(host):
    """The chart sets the image's command, and runs it as user 10001 or as root."""
    [config] = host.json("docker image inspect --format '{{json .Config}}' longshore:local")
    assert config["User"] == "10001:10001"
    version = re.escape(config["Labels"]["org.opencontainers.image.version"])
    run = "docker run --rm --read-only --cap-drop ALL"
    for user in (10001, 0):
        printed = host.run(f"{run} --user {user} --entrypoint longshore longshore:local --version")
        assert re.fullmatch(rf"longshore {version}\+[0-9a-f]{{7}}", printed)
    host.run(f"{run} --entrypoint sh longshore:local -ec 'git --version; ssh -G localhost'")


def test_a_coordinator_without_a_broker_is_unhealthy(host):
    flags = "--env LONGSHORE_TOKEN=test --network none --health-interval 1s --health-start-period 1ms"
    host.run(f"docker run --detach --name alone {flags} longshore:local coordinator")

    def names_the_broker():
        [health] = host.json("docker inspect --format '{{json .State.Health}}' alone")
        return health["Status"] == "unhealthy" and any('"broker":false' in it["Output"] for it in health["Log"])

    until("a health check has failed", names_the_broker)
    host.run("docker rm --force alone")


def test_eight_services_are_healthy_and_listen_only_on_loopback(host):
    assert host.run("docker compose ps --format '{{.Health}}'").split() == ["healthy"] * 8
    published = re.findall(r"(\S+:\d+)->", host.run("docker compose ps --format '{{.Ports}}'"))
    assert sorted(published) == [f"127.0.0.1:{port}" for port in (3000, 5000, 7420, 9090)]
    assert host.call("longshore ls --token longshore")[0] != 0


def test_run_a_pipeline(host):
    host.run(GUIDE["Run a pipeline"])
    assert '"steps_settled":8' in host.run("longshore --output json show last")
    assert len(host.json("longshore --output json workers")) == 2


def test_containers_are_reused_and_no_worker_warns(host):
    """A worker that lacks a mount or a capability still runs steps, only more slowly."""
    host.run("longshore submit examples/hello.yaml --watch")
    assert '"parked":true' in host.run("longshore --output json show last")
    assert re.findall(r".* (?:WARN|ERROR) .*", host.run("docker compose logs worker-1 worker-2")) == []


def test_look_at_it(host):
    host.run(GUIDE["Look at it"])


def test_a_secret_and_an_image_are_stored(host):
    host.run("longshore secret set WORD <<<swordfish")
    host.run(f"docker tag busybox:latest {IMAGE}; docker push {IMAGE}; docker rmi {IMAGE}")


def test_prometheus_has_all_targets_and_rules(host):
    answers(host, "sum(up)==4 and count(up)==4")
    for query in ("count(longshore_worker_slots)==2", "longshore_leader==1", "rabbitmq_identity_info"):
        answers(host, query)
    alerts = (ROOT / "charts/longshore/files/alerts.yaml").read_text().count("- alert:")

    def healths():
        return [rule["health"] for group in prometheus(host, "/rules")["groups"] for rule in group["rules"]]

    until("the rules were evaluated", lambda: healths() == ["ok"] * alerts)
    answers(host, "absent(ALERTS)")


def test_the_files_of_grafana_lead_to_prometheus_and_three_dashboards(host):
    """They must work for Grafana's user, inside its container."""
    inside, files = "docker compose exec -T grafana", "/etc/grafana/provisioning"
    url = host.run(f"{inside} sed -n 's/^ *url: //p' {files}/datasources/longshore.yaml")
    assert '"status":"success"' in host.run(f"{inside} wget -qO- '{url}/api/v1/query?query=up'")
    path = host.run(f"{inside} sed -n 's/^ *path: //p' {files}/dashboards/longshore.yaml")
    assert len(set(re.findall(r'"uid": "longshore-[a-z]*"', host.run(f"{inside} grep -rh uid {path}")))) == 3
    host.run(f"""{inside} sh -c 'test -r "$GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"'""")


def test_a_step_and_all_data_outlast_a_stop(host):
    before_the_stop = host.run("date +%s")
    host.start_waiting_step()
    stop = host.spawn(GUIDE["Stop"], host.folder / "stop.log")
    host.until("docker compose logs worker-1 worker-2", prints="stopping when the running")
    host.end_waiting_step()
    assert host.wait(stop) == 0
    assert host.run("docker ps --all --quiet") == ""

    host.run(GUIDE["Start again"])
    host.check_waiting_step_passed_at_once()
    assert "matrix" in host.run("longshore ls")
    secret_and_registry_reach_a_step(host)
    assert len(host.json("longshore --output json workers")) == 2
    answers(host, "up", at=before_the_stop)
    check_runs(host, token_of(host))


def test_remove(host):
    host.run(GUIDE["Remove"])
    assert host.run("docker ps --all --quiet; docker volume ls --quiet").split() == ["longshore-layers"]


def test_a_new_fleet_works_there_without_settings(host):
    """Workers must not remember the old database's epoch."""
    host.tell("rm .env; unset LONGSHORE_TOKEN")
    host.run("docker compose up --detach --wait; docker compose run --rm cli submit examples/hello.yaml --watch")
    check_runs(host, "longshore")
    host.run("docker compose down --volumes")


def test_with_tls(host):
    host.run(GUIDE["With TLS"])
    answers(host, "sum(up)==4")
    targets = prometheus(host, "/targets")["activeTargets"]
    assert "https://coordinator:7420/metrics" in [it["scrapeUrl"] for it in targets]
    host.run("docker compose down --volumes")
