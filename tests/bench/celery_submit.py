"""celery_submit.py KIND COUNT: submits COUNT tasks and prints how long they took, as JSON.

The time runs from the first publish until the last result is in the database, by the time stored with it. The images
that the tasks made are removed afterwards.
"""

import datetime
import json
import os
import sqlite3
import sys
import time

import docker
from celery_tasks import app, noop, step

# Even a busy machine finishes ten tasks a second.
PATIENCE_SECONDS = 180
# The polling interval. The script reads the database file directly, which disturbs the workers less than Celery's own
# result API.
LOOK_SECONDS = 0.05


def published(kind, count):
    with app.producer_pool.acquire(block=True) as producer:
        for number in range(count):
            if kind == "noop":
                yield noop.apply_async(producer=producer).id
            else:
                yield step.apply_async((number,), producer=producer).id


def newest(database):
    """The id of the last result, or 0."""
    try:
        return database.execute("SELECT coalesce(max(id), 0) FROM celery_taskmeta").fetchone()[0]
    except sqlite3.OperationalError:
        return 0  # the first result creates the table


def finished(database, before, count):
    """Waits for COUNT results after the id `before`. Returns when the last one was stored."""
    until = time.monotonic() + PATIENCE_SECONDS
    # Ids have no gaps: results are inserted once and never removed.
    while newest(database) < before + count:
        if time.monotonic() > until:
            sys.exit("the tasks do not end")
        time.sleep(LOOK_SECONDS)
    query = "SELECT status, date_done, traceback FROM celery_taskmeta WHERE id > ?"
    rows = database.execute(query, (before,)).fetchall()
    failed = [row for row in rows if row[0] != "SUCCESS"]
    if failed:
        sys.exit(f"{len(failed)} tasks failed, one of them with {failed[0]}")
    return max(datetime.datetime.fromisoformat(row[1]) for row in rows)


def main():
    kind, count = sys.argv[1], int(sys.argv[2])
    path = os.environ["BENCH_RESULTS"]
    database = sqlite3.connect(f"file:{path}?mode=rwc", uri=True, timeout=60)
    before = newest(database)
    began = datetime.datetime.now(datetime.UTC).replace(tzinfo=None)
    ids = list(published(kind, count))
    ended = finished(database, before, count)
    if kind == "step":
        client = docker.from_env()
        for task in ids:
            client.images.remove(app.AsyncResult(task).get(), force=True)
    print(json.dumps({"seconds": (ended - began).total_seconds()}))


if __name__ == "__main__":
    main()
