"""Tests templates, which are the images that sandboxes start from."""

import pytest
from e2b import BuildException, SandboxException, Template

from tests.harness import ADMIN

from .fleet import BASE, build, out

DOCKERFILE = f"""FROM {BASE}
ENV GREETING="hello there"
WORKDIR /srv
COPY given.txt /srv/
RUN cat /proc/sys/kernel/random/uuid >/srv/built
"""


@pytest.mark.short
def test_a_dockerfile_becomes_a_template_whose_steps_are_cached(create, tmp_path):
    def built(given):
        (tmp_path / "given.txt").write_text(given)
        box = create(build(Template(file_context_path=tmp_path).from_dockerfile(DOCKERFILE)))
        assert out(box, 'echo "$GREETING $PWD $(cat given.txt)"') == f"hello there /srv {given}"
        return box.files.read("/srv/built")

    assert built("one") == built("one") != built("two")


def test_a_build_that_fails_says_why(fleet):
    with pytest.raises(BuildException, match=r"step 1 of the build: exit code 7"):
        build(Template().from_image(BASE).run_cmd("exit 7"))


def test_a_template_starts_its_service_in_each_sandbox(create):
    name = build(Template().from_image(BASE).set_start_cmd("touch /tmp/up; sleep 600", "test -e /tmp/up"))
    assert out(create(name), "ls /tmp; pgrep sleep | wc -l").split() == ["up", "1"]


def test_the_files_of_a_step_are_a_template(fleet, create):
    prepare = {"name": "prepare", "image": BASE, "run": "echo prepared >note", "snapshot": "always"}
    run = fleet.run(prepare, {"name": "other", "image": BASE, "run": "true"}, token=ADMIN).id
    assert create(f"run:{run}/prepare").files.read("note") == "prepared\n"
    with pytest.raises(SandboxException, match="snapshot: always"):
        create(f"run:{run}/other")


def test_the_files_of_a_step_need_the_scope_debug(fleet, monkeypatch):
    ended = fleet.run({"image": BASE, "run": "echo private >note", "snapshot": "always"}, token=ADMIN)
    attempt = ended.steps["s"]["attempts"][-1]
    snapshot = f"longshore/{attempt['worker'].lower()}:{ended.steps['s']['execution'].replace('-', '')}-1"
    agent = fleet.token("agent", "--tenant", "default", "--scopes", "sandbox,read")
    person = fleet.token("person", "--tenant", "default", "--scopes", "sandbox,debug")
    step = f"run:{ended.id}/s"
    assert "debug" in fleet.refused("sandbox", "create", step, token=agent)
    assert "reserved" in fleet.refused("sandbox", "create", snapshot, token=agent)
    fleet.ok("sandbox", "rm", fleet.ok("sandbox", "create", step, token=person).strip(), token=person)
    fleet.use(monkeypatch, agent)
    with pytest.raises(BuildException, match="reserved"):
        build(Template().from_image(snapshot))
    build(Template().from_image(BASE))


def test_a_template_that_is_too_large_is_refused(fleet):
    with pytest.raises(BuildException, match="at most 32768 bytes"):
        build(Template().from_image(BASE).set_envs({"A": "x" * 500_000}))
