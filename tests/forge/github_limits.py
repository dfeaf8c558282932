"""The rate limits of one account, as GitHub's page "Rate limits for the REST API" gives them. GitHub would answer 403
or 429; here a request beyond a limit fails the test."""

import collections
import contextlib
import threading
import time

HOURLY = 5000
CONCURRENT = 100
# GitHub's documentation can be read as a limit per endpoint. This mock takes the stricter reading: one limit for all
# endpoints together.
POINTS_PER_MINUTE = 900
# GitHub does not say which requests create content. This mock counts all that write a status, a check or a webhook.
CONTENT = {"repos/create-commit-status", "checks/create", "checks/update", "repos/create-webhook"}
CONTENT_PER_MINUTE, CONTENT_PER_HOUR = 80, 500


class RateLimits:
    def __init__(self):
        self.lock, self.reset = threading.Lock(), int(time.time()) + 3600
        self.counted = self.not_modified = self.running = self.points_peak = 0
        self.points, self.created = collections.deque(), []
        # The time of the last request, by operation and path.
        self.last_asked = collections.defaultdict(dict)

    @contextlib.contextmanager
    def request(self, method):
        """The secondary limits, which hold for conditional requests too."""
        with self.lock:
            now = time.monotonic()
            self.points.extend([now] * (1 if method == "GET" else 5))
            while self.points[0] < now - 60:
                self.points.popleft()
            self.points_peak = max(self.points_peak, len(self.points))
            assert len(self.points) <= POINTS_PER_MINUTE, "too many points in a minute"
            assert self.running < CONCURRENT, "too many concurrent requests"
            self.running += 1
        try:
            yield
        finally:
            with self.lock:
                self.running -= 1

    def count(self, operation, path, status):
        """The primary limit counts every response except 304, including errors. Returns the headers that report it."""
        with self.lock:
            self.last_asked[operation][path] = now = time.monotonic()
            if operation in CONTENT and status < 300:
                self.created.append(now)
                assert sum(at > now - 60 for at in self.created) <= CONTENT_PER_MINUTE, "too much content in a minute"
                assert len(self.created) <= CONTENT_PER_HOUR, "too much content in an hour"
            self.not_modified += status == 304
            self.counted += status != 304
            assert self.counted <= HOURLY, "the hourly limit is used up"
            values = {"Limit": HOURLY, "Used": self.counted, "Remaining": HOURLY - self.counted, "Reset": self.reset}
        return {f"X-RateLimit-{name}": value for name, value in values.items()}
