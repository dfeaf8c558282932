"""Each fault fires its alerts, for the right host or pool, and no others."""

import json
import re
import warnings
from pathlib import Path

import pytest

from .replay import RULES, RULES_FILE, assert_fires, promtool
from .scenario import SPOT_WORKERS, WORKERS

LEADER = "whichever coordinator leads"

EXPECTED = {
    "healthy": [],
    "memory alarm": [("LongshoreOutboxGrows", {"instance": LEADER})],
    # The former leader still reports its outbox.
    "after a takeover": [],
    "database slow": [("LongshoreDatabaseSlow", {"instance": LEADER})],
    "database away": [("LongshoreNoCoordinator", {})],
    "broker away": [("LongshoreBrokerAway", {"instance": name}) for name in [LEADER, *WORKERS, *SPOT_WORKERS]],
    "faulty hosts": [
        ("LongshoreCommitRetries", {"instance": "build-1"}),
        ("LongshoreCommitsSlow", {"instance": "release-1"}),
        ("LongshoreDeadLetters", {"queue": "events"}),
        ("LongshoreDiskFilling", {"instance": "build-2"}),
        ("LongshoreDiskFull", {"instance": "test-1"}),
        ("LongshoreEngineAway", {"instance": "test-2"}),
        ("LongshoreLeasesEnd", {}),
        ("LongshoreStepsWait", {"pool": "test"}),
        ("LongshoreTokenRefused", {"instance": "test-1"}),
    ],
}
LABELS = {name: set(labels) for alerts in EXPECTED.values() for name, labels in alerts}
LABELS["LongshoreJobsQueued"] = {"repository"}


def timed(histogram: str, seconds: float) -> dict[str, str]:
    """The series of a histogram with ten observations a minute."""
    return {f"{histogram}_sum{{}}": f"0+{10 * seconds}x20", f"{histogram}_count{{}}": "0+10x20"}


BUSY = 'longshore_writer_busy_seconds_sum{{part="{}"}}'.format
WAITING = 'longshore_broker_queue_messages{{queue="{}"}}'.format

# A test fleet cannot reach these limits, so the series are made up. Each has a value a minute.
NEAR_LIMITS = {
    "the writer works 80% of the time": ({BUSY("core"): "0+48x20"}, "LongshoreWriterBusy"),
    "it mostly waits for quick transactions": (
        {BUSY("core"): "0+18x20", BUSY("store"): "0+42x20"} | timed("longshore_store_commit_seconds", 0.02),
        None,
    ),
    "results pile up": ({WAITING("events"): "0+500x20"}, "LongshoreWriterBusy"),
    "output piles up": ({WAITING("output"): "0+500x20"}, "LongshoreWriterBusy"),
    "a burst drains": ({WAITING("output"): "9000-1000x9 0x10"}, None),
    "a standby has an old backlog": ({WAITING("events"): "5000x20", "longshore_leader{}": "0x20"}, None),
    "reads wait for connections": (timed("longshore_store_reader_wait_seconds", 2), "LongshoreDatabaseSlow"),
    "confirmations are slow": (timed("longshore_broker_confirm_seconds", 1), "LongshoreBrokerSlow"),
    "confirmations are quick": (timed("longshore_broker_confirm_seconds", 0.1), None),
}
LABELS |= {alert: {"instance"} for _, alert in NEAR_LIMITS.values() if alert}


@pytest.mark.parametrize("name", EXPECTED)
def test_an_episode_fires_exactly_its_alerts(played, name, tmp_path):
    episode = played.episodes[name]
    alerts = [
        {"alertname": alert} | {label: episode.leader if value == LEADER else value for label, value in labels.items()}
        for alert, labels in EXPECTED[name]
    ]
    ignored = ""
    leaderless = played.prometheus.between("sum(longshore_leader) == 0", episode.start, episode.end)
    if leaderless and name != "database away":
        # A stall of 3 s makes the leader lose its leadership (P21). In the slowed-down replay, the short gap until
        # there is a leader again looks like an outage.
        ignored = "LongshoreNoCoordinator"
        warnings.warn(f"the machine stalled and no coordinator led, so {ignored} may fire", stacklevel=1)
    assert_fires(played.prometheus, episode, alerts, ignored, tmp_path)


def test_a_job_that_stays_queued_fires_its_alert(tmp_path):
    """The scenario has no Git host, so these series are made up. tests/runners reads the real gauges."""
    wait = 'longshore_runner_oldest_wait_seconds{{instance="a", repository="{}"}}'.format
    series = {'longshore_leader{instance="a"}': "1x9", wait("stuck"): "0+60x9", wait("busy"): "30x9"}
    fired = {"expr": 'max by (repository) (ALERTS{alertstate="firing"})', "eval_time": "9m"}
    fired["exp_samples"] = [{"labels": '{repository="stuck"}', "value": 1}]
    assert_made_up(series, fired, tmp_path)


@pytest.mark.parametrize("name", NEAR_LIMITS)
def test_a_part_near_its_limit_fires_its_alert(name, tmp_path):
    own, alert = NEAR_LIMITS[name]
    series = {key.replace("{", '{instance="a",'): it for key, it in ({"longshore_leader{}": "1x20"} | own).items()}
    firing = 'ALERTS{alertstate="firing", alertname!="LongshoreNoCoordinator"}'
    fired = {"expr": f"max by (alertname, instance) (max_over_time({firing}[20m]))", "eval_time": "20m"}
    fired["exp_samples"] = [{"labels": f'{{alertname="{alert}", instance="a"}}', "value": 1}] if alert else []
    assert_made_up(series, fired, tmp_path)


def assert_made_up(series: dict[str, str], fired: dict, directory: Path) -> None:
    """Evaluates the rules on series that have a value a minute."""
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [fired]}
    (directory / "test.json").write_text(json.dumps({"rule_files": [str(RULES_FILE)], "tests": [test]}))
    promtool("test", "rules", directory / "test.json")


def test_every_alert_has_a_staged_fault():
    assert set(LABELS) == set(RULES)


@pytest.mark.parametrize("name", RULES)
def test_annotations_name_only_labels_that_the_alert_has(name):
    assert set(re.findall(r"\$labels\.(\w+)", str(RULES[name]["annotations"]))) <= LABELS[name]
