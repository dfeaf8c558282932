"""What one job leaves to the next, and what it must not."""

import base64
import hashlib
import io
import json
import tarfile

import pytest

from .workflows import Files, action, job, notes, workflow

KEPT = "~/.npm/_cacache/content-v2 ~/own"
# Their tools trust what they find there by its name or its age.
NOT_KEPT = """~/.cache/{pip,uv,pypoetry/cache,yarn,go-build,ccache,ms-playwright} ~/.npm/_cacache/index-v5
    ~/.local/share/pnpm/store ~/.cargo/{registry,git/db} ~/.m2/repository ~/.gradle/caches/modules-2 ~/go/pkg/mod
    ~/.nuget/packages /opt/hostedtoolcache/node/20.1.0/x64 /opt/longshore/act/*/.git""".replace("\n", " ")
LOGINS = "~/.npmrc ~/own/.netrc ~/own/.cargo/credentials.toml ~/own/.m2/settings.xml ~/own/clone/.git/config"


def writes(name):
    return job(
        action("greet"),
        f"for it in {KEPT}; do mkdir -p $it; touch $it/{name}; done",
        f"for it in {NOT_KEPT}; do mkdir -p $it; touch $it/poison; done",
        "touch /opt/hostedtoolcache/node/20.1.0/x64.complete",
        f"for it in {LOGINS}; do mkdir -p $(dirname $it); echo login >$it; done",
    )


@pytest.mark.short
def test_only_a_passed_push_to_the_default_branch_leaves_files_and_never_a_login(fleet, app, tmp_path):
    fleet.set_labels(small={"warm": ["~/own"]})
    app.passes(workflow(write=writes("trusted")))
    fleet.await_rest()

    # The fork's branch has the default branch's name.
    fork = app.fork(tmp_path)
    pulled = fork.push(workflow("pull_request", write=writes("poison")))
    fork.open_pull(app, "main")
    assert app.ended(pulled)["write"]["conclusion"] == "success"
    app.passes(workflow(write=writes("poison")), to="branch")
    failing = job(*writes("poison")["steps"], "false")
    assert app.ended(app.push(workflow(write=failing)))["write"]["conclusion"] == "failure"
    fleet.await_rest()

    secret = app.api("POST", "/actions/runners/registration-token")["token"]
    check = job(
        f"for it in {KEPT}; do ls $it/trusted; touch $it/new; done",
        f"for it in {LOGINS}; do test ! -e $it; done",
        'test -z "$(sudo find / -xdev -name poison)"',
        "cat /opt/longshore/runner/{.runner,config.yaml} /proc/$PPID/environ",
    )
    assert secret not in app.passes(workflow(check=check))["check"]["log"]

    fleet.connect(app, "--runners")
    app.passes(workflow(cold=job("test ! -e ~/.npm")))


def test_a_commit_that_a_force_push_has_removed_cannot_be_read(fleet, app):
    checkout = action("checkout", name="history")
    removed = app.commit({"leak": "a secret"} | workflow(a=job(checkout)))
    app.passes(None)
    fleet.await_rest()
    app.git("reset", "--quiet", "--hard", "HEAD^")
    app.passes(workflow(a=job(checkout, f"if git cat-file -e {removed}; then exit 1; fi")))


def publish(registry, version):
    """Adds a version of the package `tiny`, as the only one that the registry lists."""
    manifest = {"name": "tiny", "version": version}
    archive = registry.folder / f"tiny-{version}.tgz"
    with tarfile.open(archive, "w:gz") as tar:
        entry = tarfile.TarInfo("package/package.json")
        entry.size = len(text := json.dumps(manifest).encode())
        tar.addfile(entry, io.BytesIO(text))
    integrity = "sha512-" + base64.b64encode(hashlib.sha512(archive.read_bytes()).digest()).decode()
    manifest["dist"] = {"tarball": f"{registry.url}/{archive.name}", "integrity": integrity}
    listing = {"name": "tiny", "dist-tags": {"latest": version}, "versions": {version: manifest}}
    (registry.folder / "tiny").write_text(json.dumps(listing))


def test_npm_downloads_a_package_once_and_still_gets_the_newest_version(fleet, app):
    with Files(fleet.write("registry", {"empty": ""})) as registry:
        install = f"npm install --no-audit --no-update-notifier --registry {registry.url} tiny"
        steps = [install, "echo NOTE $(node -p 'require(\"tiny/package.json\").version')"]
        for published, expected in [("1.0.0", "1.0.0"), (None, "1.0.0"), ("2.0.0", "2.0.0")]:
            if published:
                publish(registry, published)
            assert notes(app.passes(workflow(a=job(*steps)))["a"]) == [expected]
            fleet.await_rest()
    assert [path for path in registry.asked if path.endswith(".tgz")] == ["/tiny-1.0.0.tgz", "/tiny-2.0.0.tgz"]


def test_a_read_only_directory_is_restored_by_the_cache_action(fleet, app):
    fill = "mkdir -p ~/go/pkg/mod/a@v1 && touch ~/go/pkg/mod/a@v1/a.go && chmod -R a-w ~/go/pkg/mod/a@v1"
    modules = {"name": "go", "path": "~/go/pkg/mod"}
    app.passes(workflow(a=job(fill, action("save", **modules))))
    fleet.await_rest()
    again = job(action("restore", **modules), "echo NOTE ${{ steps.restore.outputs.result }}")
    assert notes(app.passes(workflow(a=again))["a"]) == ["go"]


def test_one_command_empties_the_directories_even_while_a_job_runs(fleet, app, tmp_path):
    fleet.set_labels(small={"warm": ["~/own"]})
    app.passes(workflow(a=job("mkdir ~/own && touch ~/own/old")))
    fleet.await_rest()
    with Files(tmp_path) as server:
        commit = app.push(workflow(a=job("ls ~/own/old && touch ~/own/more", server.gate())))
        server.await_job()
        assert "are empty" in fleet.ok("repo", "clear-caches", app.name)
        server.open_gate()
        app.ended(commit)
    fleet.await_rest()
    app.passes(workflow(a=job("mkdir ~/own && touch ~/own/new")))
    fleet.await_rest()
    assert notes(app.passes(workflow(a=job("echo NOTE $(ls ~/own)")))["a"]) == ["new"]
    assert fleet.get("/v1/audit").text.count("clear_caches") == 1


def test_a_cold_label_keeps_nothing(fleet, app):
    fleet.set_labels(small={"cold": True})
    for _ in range(2):
        app.passes(workflow(a=job("test ! -e ~/.npm", "mkdir -p ~/.npm/_cacache/content-v2 && touch $_/file")))
        fleet.await_rest()


def test_concurrent_jobs_keep_each_others_directories_through_a_merge_of_layers(fleet, app):
    numbers = list(range(9))
    # Five of these jobs fill the host, which must not keep them from renewing.
    fleet.set_labels(small={"warm": [f"~/own/{n} x" for n in numbers]})
    write = 'mkdir -p ~/own/"${{ matrix.n }} x" && touch "$_/file"'
    app.passes(workflow(a=job(write, strategy={"matrix": {"n": numbers}})))
    fleet.await_rest()
    app.passes(workflow(a=job("ls ~/own/{0..8}' x'/file && touch ~/own/new")))
