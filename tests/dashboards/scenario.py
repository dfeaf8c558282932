"""What happens to the fleet while Prometheus scrapes it: a healthy start, then one fault after the other.

Alerts wait for minutes, so each episode is replayed more slowly than it happened (`replay.py`). It lasts until its
symptoms are old enough for that. The faults of the hosts come last and stay, so that the pictures end in an incident.
"""

import math
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pika

from tests.harness import services
from tests.harness.check import psql

from .fleet import Fleet, fill, rabbitmqctl
from .load import TEST, pipeline_file
from .prometheus import Prometheus

COORDINATORS = ["coordinator-1", "coordinator-2"]
WORKERS = ["build-1", "build-2", "test-1", "test-2", "release-1"]
# These workers run nothing. They exist only to be killed.
SPOT_WORKERS = ["spot-1", "spot-2", "spot-3"]
BATCH_WORKERS = ["batch-1", "batch-2"]
IDLE = ["--direct", "--parked", "0"]

LEADER = "and on (instance) longshore_leader == 1"


@dataclass
class Episode:
    stretch: int  # a second is replayed as so many
    start: int
    end: int = 0
    leader: str = ""  # at its start


class Scenario:
    def __init__(self, fleet: Fleet, prometheus: Prometheus) -> None:
        self.fleet, self.prometheus = fleet, prometheus
        self.episodes: dict[str, Episode] = {}
        self.token = ""  # of test-1

    def start_fleet(self) -> None:
        for name in COORDINATORS:
            self.fleet.add_coordinator(name)
        self.prometheus.scrape({name: member.address for name, member in self.fleet.coordinators.items()})
        self.prometheus.until("longshore_leader == 1")
        self.token = self.fleet.cli("token", "add", "test-1", "--scopes", "worker")
        for name in WORKERS:
            self.fleet.add_worker(name, 2, *(["--token", self.token] if name == "test-1" else []))
        for name in SPOT_WORKERS:
            self.fleet.add_worker(name, 1, *IDLE)
        members = self.fleet.coordinators | self.fleet.workers
        self.prometheus.scrape({name: member.address for name, member in members.items()})
        self.until_well()

    def play(self) -> None:
        self.healthy()
        self.memory_alarm_and_takeover()
        self.database_slow()
        self.database_away()
        self.broker_away()
        self.faulty_hosts()

    def healthy(self) -> None:
        with self.episode("healthy", stretch=40) as episode:
            # Longer than any alert waits.
            self.until_for(episode, 20, "longshore_runs_open", "> 0")
            self.prometheus.until('longshore_runs_total{outcome="passed"} > 0')
            self.prometheus.until('longshore_runs_total{outcome="failed"} > 0')
            self.prometheus.until('longshore_worker_commit_by_size_seconds_count{size="100MB"} > 0')

    def memory_alarm_and_takeover(self) -> None:
        # The coordinator sends only as many jobs as there are slots.
        for name in BATCH_WORKERS:
            self.fleet.add_worker(name, 600, *IDLE)
        self.prometheus.until('longshore_pool_slots{pool="batch", state="free"} == 1200')
        steps = [{"name": f"job-{number}", "run": "true", "approval": True} for number in range(1_100)]
        # No job is sent until a worker has resolved the run's image (P24), so one step runs before the alarm.
        steps.append({"name": "first", "run": "true"})
        run = self.fleet.cli("submit", pipeline_file(self.fleet.home / "batch.json", "batch", steps))
        self.prometheus.until('longshore_pool_start_seconds_count{pool="batch"} > 0')
        with self.episode("memory alarm", stretch=60) as episode:
            rabbitmqctl("set_vm_memory_high_watermark", "absolute", "1MB")
            self.prometheus.until("rabbitmq_alarms_memory_used_watermark == 1")
            # No worker may run these jobs. While the broker has an alarm, no lease expires (P8).
            for name in BATCH_WORKERS:
                self.fleet.workers.pop(name).process.kill()
            self.fleet.cli("approve", run, "job-*")
            self.until_for(episode, 5, "longshore_outbox_rows", "> 1000")

        # The frozen leader returns as a standby, with the gauges of its worst moment.
        frozen = self.fleet.coordinators[episode.leader].process
        frozen.send_signal(signal.SIGSTOP)
        rabbitmqctl("set_vm_memory_high_watermark", "0.4")
        self.prometheus.until(f'longshore_leader{{instance!="{episode.leader}"}} == 1')
        frozen.send_signal(signal.SIGCONT)
        self.prometheus.until(f'longshore_leader{{instance="{episode.leader}"}} == 0')
        self.fleet.cli("cancel", run)
        with self.episode("after a takeover", stretch=60) as episode:
            self.until_for(episode, 5, "up", "== 1")
        # Wait until these workers' leases have expired, so that the expiry is not counted in a later episode.
        self.prometheus.until(f'longshore_workers{{state="lost"}} >= {len(BATCH_WORKERS)} {LEADER}')

    def database_slow(self) -> None:
        with self.episode("database slow", stretch=60) as episode:
            # Each transaction renews the leader's epoch.
            delay = "BEGIN PERFORM pg_sleep(0.7); RETURN NULL; END"
            sql(f"CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS '{delay}'")
            sql("CREATE TRIGGER delay AFTER UPDATE ON epoch FOR EACH ROW EXECUTE FUNCTION delay()")
            quick = f'longshore_store_commit_seconds_bucket{{instance="{episode.leader}", le="0.5"}}'
            self.prometheus.until(f"increase({quick}[5s]) == 0")
            # The alert's window and its wait have both passed then.
            self.prometheus.until(f"time() > vector({time.time() + 15 * 60 / episode.stretch})")
        sql("DROP FUNCTION delay CASCADE")

    def database_away(self) -> None:
        with self.episode("database away", stretch=30) as episode:
            services.kill("postgres")
            self.until_for(episode, 1, "longshore_leader", "== 0", count=len(COORDINATORS))
        services.restart("postgres")

    def broker_away(self) -> None:
        with self.episode("broker away", stretch=30) as episode:
            services.kill("rabbitmq")
            self.until_for(episode, 2, f'longshore_broker_connected{{instance="{episode.leader}"}}', "== 0")
            self.until_for(episode, 2, "longshore_worker_broker_connected", "== 0", count=len(self.fleet.workers))
        services.restart("rabbitmq")

    def faulty_hosts(self) -> None:
        workers = self.fleet.workers
        # With this stretch, an alert's 15-minute window is one real minute, so it always contains the end of a slow
        # commit.
        with self.episode("faulty hosts", stretch=15) as episode:
            slow = 'longshore_worker_commit_seconds_sum{instance="release-1"}'
            before = self.prometheus.until(slow)[0]["value"][1]
            workers["release-1"].engine.commit_delay_s = 31
            workers["build-1"].engine.refuses_commits = True
            fill(workers["build-2"].engine.disk, 0.93)
            # Together these two faults leave the pool `test` without a worker.
            fill(workers["test-1"].engine.disk, 0.99)
            self.fleet.cli("token", "revoke", self.token.split("_")[1])
            workers["test-2"].engine.away = True
            for name in SPOT_WORKERS:
                workers[name].process.kill()
            publish_garbage()
            # The background load's run may be stuck on the lost Docker Engine, in which case none of its steps is
            # waiting.
            self.prometheus.until("longshore_worker_disk_full == 1 and on () longshore_worker_engine_reachable == 0")
            self.fleet.cli("submit", pipeline_file(self.fleet.home / "waits.json", "test", TEST))

            self.until_for(episode, 2, "longshore_worker_token_refused", "== 1")
            self.until_for(episode, 15, slow, f"> {before} + 30")
            self.until_for(episode, 15, 'longshore_worker_retries_total{operation="commit"}', "> 3")
            self.until_for(episode, 5, 'longshore_pool_oldest_wait_seconds{pool="test"}', "> 60")

    @contextmanager
    def episode(self, name: str, stretch: int) -> Iterator[Episode]:
        """Starts an episode once the fleet has recovered from the previous one."""
        self.until_well()
        leader = self.prometheus.until("longshore_leader == 1")[0]["metric"]["instance"]
        episode = Episode(stretch, start=math.ceil(time.time()), leader=leader)
        # Wait for one sample before the fault, which Prometheus needs to compute an increase.
        self.prometheus.until(f"time() > vector({episode.start + 1})")
        yield episode
        episode.end = int(time.time())
        self.episodes[name] = episode

    def until_well(self) -> None:
        workers = len(SPOT_WORKERS + WORKERS)
        conditions = [
            "sum(longshore_leader) == 1",
            f"count(longshore_leader) == {len(COORDINATORS)}",
            f"longshore_broker_connected == 1 {LEADER}",
            f"longshore_outbox_rows < 100 {LEADER}",
            f'longshore_workers{{state="alive"}} >= {workers} {LEADER}',
            f"max(longshore_pool_oldest_wait_seconds {LEADER}) < 10",
            f"sum(longshore_worker_broker_connected) == {workers}",
            f"sum(longshore_worker_engine_reachable) == {workers}",
            'up{job="rabbitmq"} == 1',
        ]
        self.prometheus.until(" and on () ".join(f"({condition})" for condition in conditions))

    def until_for(self, episode: Episode, minutes: int, series: str, symptom: str, count: int = 1) -> None:
        """Waits until enough series showed the symptom `minutes` replayed minutes ago, at a time within the episode."""
        # Add a margin, because scrapes and rule evaluations each happen only once a second.
        seconds = math.ceil(minutes * 60 / episode.stretch) + 3
        shown = f"count(last_over_time({series}[15s] offset {seconds}s) {symptom}) >= {count}"
        self.prometheus.until(f"({shown}) and on () vector(time()) > {episode.start + seconds}")


def sql(statement: str) -> None:
    subprocess.run([*psql(services.postgres()), statement], check=True)


def publish_garbage() -> None:
    with pika.Connection(pika.URLParameters(services.amqp())) as connection:
        connection.channel().basic_publish("longshore.events", "0", b"not JSON")
