"""Many workers that exist only as their messages, so that the pages can be seen with a large fleet."""

import json
from collections import Counter, defaultdict

import pika

from tests.harness import services, until

from .user import User


class Crowd:
    """The workers send a heartbeat only when a test asks for one, so their coordinator needs a long `--lease`."""

    def __init__(self, fleet: User) -> None:
        self.fleet, self.hellos = fleet, {}
        self.numbers: Counter[str] = Counter()
        self.unsent: dict[str, list[dict]] = defaultdict(list)

    def join(self, host: str, pool: str, slots: int = 4, version: str = "0.4.0") -> str:
        """Returns the worker's id."""
        worker = f"w{len(self.hellos):016x}"
        self.hellos[worker] = {"engine": f"engine-of-{host}", "pool": pool, "slots": slots}
        self.event(worker, {"type": "hello", "host": host, "version": version, "records": []} | self.hellos[worker])
        return worker

    def claim(self, worker: str, run: str, step: dict) -> None:
        self.event(worker, {"type": "accepted", "run": run, "execution": step["execution"], "attempt": 1})

    def heartbeat(self, worker: str, **state: object) -> None:
        """Says that the worker runs nothing."""
        idle = {"slots_free": self.hellos[worker]["slots"], "attempts": [], "snapshots": [], "parked": [], "full": []}
        fields = {"type": "heartbeat", "stamp_ms": 0, "last_event": self.numbers[worker]} | self.hellos[worker]
        self.unsent["heartbeats"].append(sender(worker) | fields | idle | state)

    def event(self, worker: str, event: dict) -> None:
        self.numbers[worker] += 1
        self.unsent["events"].append(sender(worker) | {"number": self.numbers[worker], "event": event})

    def send(self) -> None:
        """Publishes the messages, and waits until the coordinator knows all workers."""
        prefix = self.fleet.env["LONGSHORE_PREFIX"]
        with pika.BlockingConnection(pika.URLParameters(services.amqp())) as connection:
            for queue, messages in self.unsent.items():
                channel = connection.channel()
                for message in messages:
                    # A closing channel drops what its queue has not taken yet. A queue takes messages in their order,
                    # so confirming the last one is enough.
                    if message is messages[-1]:
                        channel.confirm_delivery()
                    channel.basic_publish(f"{prefix}.{queue}", "0", json.dumps(message).encode(), mandatory=True)
        self.unsent.clear()
        until("all workers have joined", lambda: len(self.workers()) == len(self.hellos))

    def workers(self) -> list[dict]:
        return self.fleet.api("GET", "/v1/workers").json()["workers"]


def sender(worker: str) -> dict:
    return {"v": 1, "worker": worker, "incarnation": {"start": 1, "nonce": 1}}
