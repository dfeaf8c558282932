"""Tags that move, and registries that answer 429."""

import json
import re
import subprocess

import pytest

from tests.harness import ADMIN, BUSYBOX, services, until

from .disks import own_host
from .registry import DOCKER_HUB_429, PLAIN_429, engines, own_architecture, running_registry

SHOW = "echo saw-$(cat /version)"
USES = ["image", "service", "build"]
UNKNOWN = (404, b'{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}')


@pytest.fixture
def registry(tmp_path):
    with running_registry(tmp_path) as running:
        yield running


def start_fleet(user, hosts=2):
    user.env["LONGSHORE_TOKEN"] = ADMIN
    user.coordinator()
    return [
        user.worker(ADMIN, "--docker", engine, "--slots", "1") for engine in map(services.engine, range(1, hosts + 1))
    ]


def docker(engine, *args):
    subprocess.run(["docker", "--host", engine, *args], check=True)


def showing(user, use, image):
    """The keys of a step that prints the version of an image, which it uses in one of the `USES`."""
    if use == "service":
        service = {"name": "web", "image": image, "command": ["sh", "-c", "httpd -f -h /"], "ready": {"port": 80}}
        return {"services": [service], "run": "echo saw-$(wget -Y off -qO- http://web/version)"}
    if use == "build":
        (user.home / "build").mkdir(exist_ok=True)
        (user.home / "build/Dockerfile").write_text(f"FROM {image}\nCOPY Dockerfile /\n")
        return {"image": {"build": "build"}, "run": SHOW}
    return {"image": image, "run": SHOW}


def seen(user, step="s"):
    return "".join(re.findall(r"saw-(\w+)", user.ok("logs", "last", step)))


def version(user, step, *flags):
    assert user.run(step, flags=flags).outcome() == "passed"
    return seen(user)


@pytest.mark.parametrize("use", [pytest.param("image", marks=pytest.mark.short), "service", "build"])
def test_pull_always_follows_a_tag_and_the_cache_follows_the_content(user, registry, use):
    step = showing(user, use, registry.push("app", "one")) | {"cache": True}
    assert version(user, step) == "one"
    assert "cached" in user.run(step | {"pull": "always"}).text
    registry.push("app", "two")
    assert version(user, step) == "one"
    assert version(user, step | {"pull": "always"}) == "two"


def test_no_cache_and_the_workers_default_pull_again_unless_the_step_forbids_it(user, registry):
    step = showing(user, "image", registry.push("app", "one"))
    assert version(user, step) == "one"
    registry.push("app", "two")
    assert version(user, step, "--no-cache") == "two"
    registry.push("app", "three")
    assert version(user, step | {"pull": "missing"}, "--no-cache", "--pull", "always") == "two"
    assert version(user, step, "--pull", "always") == "three"


def test_an_age_outlasts_the_process(user, registry):
    step = showing(user, "image", registry.push("app", "one"))
    assert version(user, step | {"pull": "1h"}) == "one"
    registry.push("app", "two")
    registry.statuses.clear()
    assert version(user, step | {"pull": "1h"}) == "one"
    assert not registry.statuses
    until("the pull is a second old", lambda: version(user, step | {"pull": "1s"}) == "two")
    assert "`missing`, `always` or an age" in user.refused("run", user.file(step | {"pull": "never"}))


def test_only_a_steps_own_pull_refuses_an_old_copy_when_the_pull_fails(user, registry):
    step = showing(user, "image", registry.push("app", "one"))
    assert version(user, step) == "one"
    registry.refusal = UNKNOWN
    assert version(user, step, "--pull", "always") == "one"
    assert user.run(step | {"pull": "always"}).outcome() == "infra"
    registry.refusal = DOCKER_HUB_429
    assert version(user, step, "--no-cache") == "one"


@pytest.mark.parametrize("use", USES)
def test_hosts_with_different_copies_run_one_content(user, registry, use):
    for engine, copy in zip(engines(), ["one", "two"], strict=True):
        docker(engine, "pull", registry.push("app", copy))
    step = showing(user, use, registry.push("app", "three"))
    start_fleet(user)
    run = user.run(*(step | {"name": name} for name in "abcd"))
    assert {seen(user, name) for name in "abcd"} in ({"one"}, {"two"})
    workers = [attempt["worker"] for step in run.steps.values() for attempt in step["attempts"]]
    assert (len(workers), len(set(workers))) == (4, 2)
    user.run(*(step | {"name": name, "pull": "always"} for name in "abcd"))
    assert {seen(user, name) for name in "abcd"} == {"three"}


def test_a_run_keeps_its_content_when_another_run_moves_the_tag(user, registry):
    step = showing(user, "image", registry.push("app", "one"))
    start_fleet(user, hosts=1)
    user.ok("submit", user.file(step, step | {"name": "later", "needs": ["s"], "approval": "go on?"}))
    run = user.ended("", ADMIN).id
    until("the first step has passed", lambda: "person's approval" in user.ok("why", run, "later"))
    registry.push("app", "two")
    assert version(user, step, "--no-cache") == "two"
    registry.refusal = PLAIN_429
    user.ok("approve", run, "later")
    user.ok("watch", run)
    assert "saw-one" in user.ok("logs", run, "later")


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", ["overlay2", "containerd"])
def test_a_run_keeps_its_content_when_its_image_is_built_again(user, store):
    with own_host(user, store) as host:

        def build(text):
            host.docker("run", "--name", text, "--network", "none", BUSYBOX, "sh", "-c", f"echo {text} >/version")
            host.docker("commit", text, "localhost/app")

        host.start_worker()
        build("one")
        step = showing(user, "image", "localhost/app")
        user.ok("submit", user.file(step, step | {"name": "later", "needs": ["s"], "approval": "go on?"}))
        await_approval(user, "later")
        build("two")
        user.ok("approve", "last", "later")
        user.ok("watch", "last")
        assert seen(user, "later") == "one"


def commit(engine, image, text):
    """Makes an image that is in no registry."""
    docker(engine, "run", "--name", text, "--network", "none", BUSYBOX, "sh", "-c", f"echo {text} >/version")
    docker(engine, "commit", text, image)
    docker(engine, "rm", text)


def await_approval(user, step):
    until(f"{step} asks for its approval", lambda: "person's approval" in user.ok("why", "last", step))


@pytest.mark.parametrize("use", ["image", "service"])
def test_lost_content_ends_a_step_until_the_registry_has_its_digest_again(user, registry, use):
    image = registry.push("app", "one")
    step = showing(user, use, image)
    start_fleet(user, hosts=1)
    gate = {"name": "gate", "run": "true", "needs": ["s"], "approval": "go on?"}
    user.ok("submit", user.file(step, gate, step | {"name": "later", "needs": ["gate"]}))
    await_approval(user, "gate")
    remove = ["docker", "--host", services.engine(), "rmi", image]
    until("no container has the image", lambda: subprocess.run(remove, check=False).returncode == 0)
    docker(services.engine(), "pull", registry.push("app", "two"))
    registry.refusal = UNKNOWN
    user.ok("approve", "last", "gate")
    text = user.call("watch", "last")[1]
    assert (user.ended("", ADMIN).outcome("later"), seen(user, "later")) == ("infra", "")
    assert "longshore repeat" in text
    registry.refusal = None
    user.ok("retry", "last")
    user.ok("watch", "last")
    assert seen(user, "later") == "one"


@pytest.mark.parametrize("use", USES)
def test_an_image_that_appears_during_a_run_has_one_content(user, registry, use):
    step = showing(user, use, f"{registry.host}/app:latest") | {"keep_going": True}
    start_fleet(user)
    gate = {"name": "gate", "run": "true", "approval": "go on?"}
    user.ok("submit", user.file(step, gate, *(step | {"name": name, "needs": ["gate"]} for name in "abcd")))
    outcome = until("the first step has ended", lambda: user.ended("", ADMIN).steps["s"].get("outcome"))
    assert "app:latest not found: manifest unknown" in outcome["reason"]
    for engine, copy in zip(engines(), ["one", "two"], strict=True):
        docker(engine, "pull", registry.push("app", copy))
    user.ok("approve", "last", "gate")
    user.call("watch", "last")
    assert {seen(user, name) for name in "abcd"} in ({"one"}, {"two"})
    user.ok("retry", "last")
    user.ok("watch", "last")
    assert seen(user) == seen(user, "a")


@pytest.mark.parametrize("kind", ["foreign_only", "foreign_and_native", "native"])
def test_the_base_of_a_from_with_a_platform_is_pinned(user, registry, kind):
    wanted = own_architecture() if kind == "native" else "s390x"
    others = {own_architecture(): "unused"} if kind == "foreign_and_native" else {}
    image = registry.push_for_platforms("app", others | {wanted: "one"})

    def building(name):
        (user.home / name).mkdir()
        text = f"FROM --platform=linux/{wanted} {image} AS {name}\nFROM {BUSYBOX}\nCOPY --from={name} /version /\n"
        (user.home / name / "Dockerfile").write_text(text)
        return {"image": {"build": name}, "run": SHOW}

    step = building("early") | {"cache": True}
    start_fleet(user)
    user.ok("submit", user.file(step, building("late") | {"name": "later", "needs": ["s"], "approval": "go on?"}))
    await_approval(user, "later")
    registry.push_for_platforms("app", others | {wanted: "two"})
    user.ok("approve", "last", "later")
    user.ok("watch", "last")
    assert (seen(user), seen(user, "later")) == ("one", "one")
    assert "cached" in user.run(step).text
    assert version(user, step | {"pull": "always"}) == "two"


def test_a_stage_that_is_not_built_may_name_a_missing_image(user, registry):
    step = showing(user, "build", registry.push("app", "one"))
    dockerfile = user.home / "build/Dockerfile"
    dockerfile.write_text(f"FROM {registry.host}/missing AS unused\n{dockerfile.read_text()}")
    start_fleet(user)
    run = user.run(*(step | {"name": name} for name in "abcd"))
    assert [(seen(user, name), len(run.steps[name]["attempts"])) for name in "abcd"] == [("one", 1)] * 4


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("copies", [["one", "two"], ["one"]], ids=["each_host", "one_host"])
def test_a_local_image_has_one_content_and_travels(user, registry, use, copies):
    image = f"{registry.host}/local"
    for engine, copy in zip(engines(), copies, strict=False):
        commit(engine, image, copy)
    step = showing(user, use, image)
    start_fleet(user)
    names = "abcdefghijkl"
    run = user.run(*(step | {"name": name} for name in names))
    assert {seen(user, name) for name in names} in ({"one"}, {"two"})
    assert len({step["attempts"][-1]["worker"] for step in run.steps.values()}) == 2


def wait_out_the_limit(user, registry):
    """Checks that the last run waits for the registry while other work goes on, and passes afterwards."""
    run = user.ended("", ADMIN).id

    def waits():
        assert not user.json("show", run)[0].get("outcome"), user.call("show", run)[1]
        return f"waits for the registry {registry.host}" in user.ok("why", run)

    until("the step waits", waits)
    assert user.run({"run": "true", "pull": "missing"}).outcome() == "passed"
    refused = registry.statuses.count(429)
    until("a probe was refused", lambda: registry.statuses.count(429) > refused)
    registry.refusal = None
    user.ok("watch", run)
    return run


@pytest.mark.parametrize("images", [1, 6])
def test_rows_wait_for_a_registry_that_answers_429(user, registry, images):
    names = [registry.push(f"task{number}", "one") for number in range(images)]
    rows = [{"id": f"r{number}", "image": names[number % images]} for number in range(12)]
    (user.home / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    start_fleet(user)
    registry.refusal = DOCKER_HUB_429
    image = "${{ row.image }}" if images > 1 else names[0]
    user.ok("submit", user.file({"image": image, "run": SHOW, "for_each": {"file": "rows.jsonl", "key": "id"}}))
    run = wait_out_the_limit(user, registry)
    assert "charged to the fleet" not in user.ok("why", run, "s", "--row", "r0")
    print(f"{registry.statuses.count(429)} requests were refused")
    # A pull makes two requests. Each image is tried once, and the rest are probes.
    assert registry.statuses.count(429) < 2 * (images - 1 + len(rows))


@pytest.mark.parametrize("use", USES)
def test_a_step_waits_for_a_registry_that_answers_429(user, registry, use):
    step = showing(user, use, registry.push("app", "one"))
    start_fleet(user, hosts=1)
    registry.refusal = PLAIN_429
    user.ok("submit", user.file(step))
    run = wait_out_the_limit(user, registry)
    assert "charged to nobody" in user.ok("why", run, "s")


def test_an_image_that_one_host_has_needs_no_wait_during_429(user, registry):
    image = registry.push("app", "one")
    docker(services.engine(2), "pull", image)
    start_fleet(user)
    registry.refusal = DOCKER_HUB_429
    user.run(*(showing(user, "image", image) | {"name": name} for name in "abcd"))
    for name in "abcd":
        assert seen(user, name) == "one"
        assert "charged to the fleet" not in user.ok("why", "last", name)


def test_a_service_waits_on_the_host_that_lacks_its_image(user, registry):
    image = registry.push("app", "one")
    docker(services.engine(2), "pull", image)
    start_fleet(user)
    registry.refusal = DOCKER_HUB_429
    user.ok("submit", user.file(*(showing(user, "service", image) | {"name": name} for name in "abcd")))
    wait_out_the_limit(user, registry)


def test_pulls_on_the_containerd_store(user, registry):
    with own_host(user, store="containerd") as host, registry.serving(host.engine):
        host.start_worker("--pull", "always")
        step = showing(user, "image", registry.push("app", "one"))
        registry.refusal = DOCKER_HUB_429
        user.ok("submit", user.file(step))
        wait_out_the_limit(user, registry)
        assert version(user, step) == "one"
        assert not host.images("longshore/image")
        registry.push("app", "two")
        assert version(user, step) == "two"
        assert len(host.images("longshore/image")) == 1, "the earlier content can be found and evicted"


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", ["overlay2", "containerd"])
def test_no_cache_replaces_an_image_that_somebody_has_pulled_but_not_a_local_one(user, registry, store):
    with own_host(user, store) as host, registry.serving(host.engine):
        host.start_worker()
        host.docker("pull", registry.push("app", "one"))
        image = registry.push("app", "two")
        step = showing(user, "image", image)
        assert version(user, step, "--no-cache") == "two"
        host.docker("run", "--name", "edited", "--network", "none", image, "sh", "-c", "echo local >/version")
        host.docker("commit", "edited", image)
        assert version(user, step, "--no-cache") == "local"
        assert version(user, step | {"pull": "always"}) == "two"
