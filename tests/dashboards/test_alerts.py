"""Each fault fires its alerts, for the right host or pool, and no others."""

import json
import re
import warnings

import pytest

from .replay import RULES, RULES_FILE, assert_fires, promtool
from .scenario import SPOT_WORKERS, WORKERS

LEADER = "whichever coordinator leads"

EXPECTED = {
    "healthy": [],
    "memory alarm": [("LongshoreOutboxGrows", {"instance": LEADER})],
    # The former leader still reports its outbox.
    "after a takeover": [],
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
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [fired]}
    (tmp_path / "test.json").write_text(json.dumps({"rule_files": [str(RULES_FILE)], "tests": [test]}))
    promtool("test", "rules", tmp_path / "test.json")


def test_every_alert_has_a_staged_fault():
    assert set(LABELS) == set(RULES)


@pytest.mark.parametrize("name", RULES)
def test_annotations_name_only_labels_that_the_alert_has(name):
    assert set(re.findall(r"\$labels\.(\w+)", str(RULES[name]["annotations"]))) <= LABELS[name]
