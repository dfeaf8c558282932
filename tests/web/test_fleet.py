"""The queue and the table of workers, with a thousand workers and a long queue."""

import pytest
from playwright.sync_api import expect

from tests.harness import until
from tests.harness.browser import picture

from .crowd import Crowd
from .user import User, pipeline, signed_in

GIB = 1 << 30
SLOTS = 12  # of the pool `build`


def coordinator(home, lease):
    fleet = User(home).coordinator("--lease", lease)
    until("the coordinator has declared its queues", lambda: is_ticking(fleet))
    return fleet


def is_ticking(fleet):
    metrics = fleet.api("GET", "/metrics").text
    return "longshore_tick_delay_seconds_count " in metrics and "longshore_tick_delay_seconds_count 0\n" not in metrics


def steps(name, count, pool, **keys):
    return [{"name": name, "run": "true", "pool": pool, "matrix": {"n": list(range(count))}} | keys]


def submit(fleet, token, name, steps):
    answer = fleet.api("POST", "/v1/pipelines", token, data=pipeline(name, steps))
    assert answer.ok, answer.text
    return answer.json()["run"]


def queue(fleet, token=None, **query):
    """The pools by name."""
    return {it["pool"]: it for it in fleet.api("GET", "/v1/queue", token, params=query).json()["pools"]}


def counts(pool):
    return {(it["tenant"], group["reason"]): group["count"] for it in pool["tenants"] for group in it["waiting"]}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    """The tenant `red` fills the pool `build`, and `blue` waits for it too. The large pool `sandbox` is idle."""
    fleet = coordinator(tmp_path_factory.mktemp("fleet"), "3600")
    crowd = Crowd(fleet)
    builders = [crowd.join(f"build-{n}", "build") for n in (1, 2, 3)]
    idle = [crowd.join(f"box-{n}", "sandbox", 16, "0.4.0" if n % 100 else "0.3.0") for n in range(1, 997)]
    drained = crowd.join("release-1", "release")
    crowd.send()
    for n, worker in enumerate([*builders, *idle]):
        crowd.heartbeat(worker, disk_free_bytes=(40 + n * 37 % 400) * GIB)
    crowd.heartbeat(idle[716], disk_full=True, slots_free=0, disk_free_bytes=GIB // 2)
    crowd.heartbeat(idle[41], token_refused=True, slots_free=0)
    crowd.heartbeat(drained, draining=True, slots_free=0)
    crowd.send()
    until("the last heartbeat has arrived", lambda: crowd.workers()[-1].get("draining"))

    red, blue = fleet.red, fleet.blue = [fleet.new_token("read,submit", tenant) for tenant in ("red", "blue")]
    fleet.nightly = submit(fleet, red, "nightly", steps("test", 500, "build"))
    queued = [it for it in fleet.api("GET", f"/v1/runs/{fleet.nightly}", red).json()["steps"] if it["attempts"]]
    for n in range(SLOTS):
        crowd.claim(builders[n % 3], fleet.nightly, queued[n])
    crowd.send()
    submit(fleet, red, "publish", [{"name": "sign", "run": "true", "pool": "release"}])
    submit(fleet, red, "evaluate", [{"name": "solve", "run": "true", "pool": "gpu", "for_each": {"range": 1_000_000}}])
    for name in ["firmware", "docs"]:
        submit(fleet, blue, name, steps("compile", 20, "build"))
    submit(fleet, blue, "deploy", [{"name": "production", "run": "true", "pool": "build", "approval": True}])

    def is_complete():
        pools = queue(fleet, tenant="*")
        return len(counts(pools["build"])) == 3 and "gpu" in pools and len(counts(pools["gpu"])) == 2

    until("the queue has all steps", is_complete)
    yield fleet
    fleet.stop()


@pytest.fixture
def page(browser, fleet):
    yield from signed_in(browser, fleet)


def sign_in(page, token):
    page.get_by_role("button", name="Sign out").click()
    page.get_by_label("Token").fill(token)
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="Runs")).to_be_visible()


def test_the_api_says_what_waits_and_why(fleet):
    pools = queue(fleet, tenant="*")
    assert {name: counts(pool) for name, pool in pools.items()} == {
        "build": {("red", "slot"): 500 - SLOTS, ("blue", "slot"): 40, ("blue", "approval"): 1},
        "gpu": {("red", "no_worker"): 64, ("red", "rows"): 1_000_000 - 64},
        "release": {("red", "workers_unavailable"): 1},
        "sandbox": {},
    }
    blue, red = pools["build"]["tenants"]
    assert (blue["slots_used"], red["slots_used"], pools["build"]["slots_free"]) == (0, SLOTS, 0)
    assert [(it["name"], it["count"]) for it in blue["waiting"][0]["runs"]] == [("firmware", 20), ("docs", 20)]
    submitted = fleet.api("GET", f"/v1/runs/{fleet.nightly}", fleet.red).json()["submitted_at_ms"]
    assert red["waiting"][0]["since_ms"] == submitted


@pytest.mark.short
def test_a_tenant_sees_its_own_steps_and_only_the_number_of_the_others(fleet, page):
    pools = queue(fleet, fleet.blue)
    assert list(pools) == ["build", "release", "sandbox"], "only red's pipeline knows the name `gpu`"
    assert [it["tenant"] for pool in pools.values() for it in pool["tenants"]] == ["blue"]
    assert pools["build"]["steps_of_others"] == 500 - SLOTS
    for path in ["/v1/queue", "/queue", "/workers"]:
        assert fleet.api("GET", path, fleet.blue, params={"tenant": "red"}).status_code == 403
    for path in ["/queue", "/workers", f"/workers/w{0:016x}"]:
        assert fleet.api("GET", path, "").headers["Location"].lstrip(".").startswith("/sign-in")

    sign_in(page, fleet.blue)
    page.get_by_role("link", name="Queue").click()
    expect(page.get_by_label("Pool build")).to_contain_text("528 steps waiting for a worker, 488 of other tenants")
    expect(page.get_by_role("rowheader")).to_have_text(["blue"])
    page.get_by_role("link", name="3 workers").click()
    expect(page.locator("tbody tr")).to_contain_text(["4 of 4"] * 3)
    expect(page.get_by_role("button", name="Drain")).to_have_count(0)
    assert "nightly" not in page.content()
    page.get_by_role("link", name="build-2").click()
    expect(page.get_by_text("4 of other tenants")).to_be_visible()
    assert "nightly" not in page.content()


def test_the_queue_begins_with_the_longest_wait_and_leads_to_the_step(fleet, page):
    page.get_by_role("link", name="Queue").click()
    expect(page.locator("h2")).to_have_text(["build", "release", "gpu", "sandbox"])
    expect(page.get_by_label("Pool build").get_by_role("rowheader")).to_have_text([f"red uses {SLOTS} slots", "blue"])
    expect(page.get_by_label("Pool gpu").locator("tbody tr")).to_contain_text(["the pool has none", "999,936 rows"])
    picture(page, "queue")

    page.get_by_role("link", name="blue").click()
    expect(page.locator(".of-reason")).to_contain_text(["firmware / compile", "docs / compile", "deploy / production"])
    picture(page, "queue-of-tenant")
    late = submit(fleet, fleet.blue, "late", [{"name": "a", "run": "true", "pool": "build"}])
    expect(page.get_by_role("link", name="late / a")).to_be_visible()
    fleet.api("POST", f"/v1/runs/{late}/cancel?tenant=blue").raise_for_status()
    expect(page.get_by_role("link", name="late / a")).to_have_count(0)
    page.get_by_role("link", name="deploy / production").click()
    expect(page.get_by_role("button", name="Approve").first).to_be_visible()


def test_a_thousand_workers_are_filtered_sorted_and_paged(page):
    hosts = page.locator(".host")
    page.get_by_role("link", name="Workers").click()
    expect(hosts).to_have_count(50)
    assert hosts.all_inner_texts()[:5] == ["box-42", "box-717", "release-1", "box-1", "box-2"]
    expect(page.get_by_label("States").get_by_role("link")).to_have_text(
        ["all 1,000", "token refused 1", "disk nearly full 1", "drained 1", "alive 997"]
    )
    page.get_by_role("link", name="Slots in use").click()
    expect(hosts.first).to_have_text("build-1")
    expect(page.locator(".running-steps").first).to_contain_text("and 2 more")
    picture(page, "workers", is_whole=False)
    page.get_by_role("link", name="Free disk").click()
    expect(hosts.first).to_have_text("box-717")

    page.get_by_role("link", name="Host").click()
    page.get_by_label("Search").fill("BOX-1")
    page.get_by_role("button", name="Filter").click()
    page.get_by_role("link", name="Next").click()
    expect(page.get_by_text("Page 2 of 3")).to_be_visible()
    expect(hosts.first).to_have_text("box-139")
    page.get_by_label("Version").select_option("0.3.0")
    page.get_by_role("button", name="Filter").click()
    expect(hosts).to_have_text(["box-100"])
    page.get_by_label("Pool").select_option("build")
    page.get_by_role("button", name="Filter").click()
    page.get_by_role("link", name="Show all").click()
    page.get_by_role("link", name="drained").click()
    expect(hosts).to_have_text(["release-1"])

    page.goto("/workers?pool=build&page=9")
    page.get_by_role("link", name="build-3").click()
    expect(page.get_by_role("link", name="nightly / test")).to_have_count(4)
    picture(page, "worker")


def test_bad_queries_are_refused_or_find_nothing(fleet):
    for path, status in [
        ("/workers?order=size", 400),
        ("/workers?page=-1", 400),
        ("/workers?state=x&pool=%22%3E%3Cb%3E&search=%C3%A4", 200),
        ("/workers/unknown", 404),
        ("/queue?pool=%22%3E%3Cb%3E", 200),
    ]:
        answer = fleet.api("GET", path)
        assert answer.status_code == status and "<b>" not in answer.text, path


def test_a_lost_worker_says_how_long_it_was_silent(tmp_path):
    fleet = coordinator(tmp_path, "10")
    try:
        crowd = Crowd(fleet)
        worker = crowd.join("spot-1", "default")
        crowd.send()
        until("its lease has ended", lambda: "silent for" in fleet.api("GET", "/workers?state=lost").text)
        text = fleet.api("GET", f"/workers/{worker}").text
        assert " s ago" in text and "Drain" not in text
    finally:
        fleet.stop()
