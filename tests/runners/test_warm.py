"""What one job leaves to the next, and what it must not."""

import re

import pytest
from workflows import App, action, job, workflow

TOOL = "/opt/hostedtoolcache/tool/1.0.0/x64"
DIRECTORIES = f"""~/.cache/{{pip,uv,pypoetry/cache,pypoetry/artifacts,yarn,go-build}}
    ~/.cache/{{ccache,sccache,composer,ms-playwright}} ~/.npm/_cacache
    ~/.yarn/berry/cache ~/.local/share/pnpm/store ~/.cargo/{{registry,git/db}} ~/.ccache ~/.m2/repository
    ~/.gradle/{{caches/modules-2,wrapper}} ~/go/pkg/mod ~/.nuget/packages {TOOL}
    /opt/longshore/{{cache,git/whole,actions/a_b}}""".replace("\n", " ")
LOGINS = "~/.npmrc ~/.m2/.netrc ~/.cargo/credentials.toml ~/.m2/settings.xml ~/.cache/pip/clone/.git/config"


def writes(name):
    return job(
        action("greet"),
        f"for it in {DIRECTORIES} /opt/longshore/act/*/.git; do mkdir -p $it; touch $it/{name}; done",
        f"touch {TOOL}.complete; for it in {LOGINS}; do mkdir -p $(dirname $it); echo login >$it; done",
    )


@pytest.mark.short
def test_only_a_passed_push_to_the_default_branch_leaves_files_and_never_a_login(gitea, fleet, app, tmp_path):
    fleet.set_labels(small={"warm": ["~/.cargo", "~/.m2"]})
    app.passes(workflow(write=writes("trusted")))
    fleet.await_rest()

    # Gitea asks for no approval of a collaborator's workflow. The fork's branch has the default branch's name.
    fork = App(gitea, tmp_path, gitea.user("stranger"), fork_of=app)
    app.api("PUT", f"/collaborators/{fork.owner}", {"permission": "write"})
    pulled = fork.push(workflow("pull_request", write=writes("poison")))
    fork.open_pull(app, "main")
    assert app.ended(pulled)["write"]["conclusion"] == "success"
    app.passes(workflow(write=writes("poison")), to="branch")
    failing = job(*writes("poison")["steps"], "false")
    assert app.ended(app.push(workflow(write=failing)))["write"]["conclusion"] == "failure"
    fleet.await_rest()

    secret = app.api("POST", "/actions/runners/registration-token")["token"]
    check = job(
        f"for it in {DIRECTORIES} /opt/longshore/act/*/.git; do ls $it/trusted; touch $it/new; done",
        f"for it in {LOGINS}; do test ! -e $it; done",
        'test -z "$(sudo find / -xdev -name poison)"',
        "cat /opt/longshore/runner/{.runner,config.yaml} /proc/$PPID/environ",
    )
    assert secret not in app.passes(workflow(check=check))["check"]["log"]

    fleet.connect(app, "--runners")
    app.passes(workflow(cold=job("test ! -e ~/.cache/pip")))


def test_the_cache_action_and_git_start_warm(fleet, app):
    files = {f"file-{n}": str(n) for n in range(50)}
    first = app.passes(files | workflow(a=job(action("checkout"), action("save", name="key", path="README"))))
    fleet.await_rest()
    like_fresh = 'git fsck && test "$(git for-each-ref)$(git rev-list --count HEAD)$(wc -l <.git/shallow)" = 11'
    restore = action("restore", name="key", path="README")
    second = app.passes(workflow(a=job(action("checkout"), like_fresh, "rm README", restore, "grep app README")))
    cold, warm = (int(re.search(r"Total (\d+)", jobs["a"]["log"])[1]) for jobs in (first, second))
    assert warm < 10 < 50 < cold


def test_a_cached_file_may_name_the_workspace(fleet, app):
    app.passes(workflow(a=job("pwd >where", action("save", name="key", path="where"))))
    fleet.await_rest()
    app.passes(workflow(a=job(action("restore", name="key", path="where"), "touch file && ls $(cat where)/file")))


def test_a_tool_that_a_job_has_changed_is_not_kept(fleet, app):
    app.passes(workflow(a=job(f"mkdir -p {TOOL}; touch {TOOL}.complete", f"python -V >{TOOL}/package")))
    fleet.await_rest()
    app.passes(workflow(a=job(f"test ! -e {TOOL}.complete")))


def test_concurrent_jobs_keep_each_others_directories_through_a_merge_of_layers(fleet, app):
    numbers = list(range(9))
    # Five of these jobs fill the host, which must not keep them from renewing.
    fleet.set_labels(small={"warm": [f"~/own/{n} x" for n in numbers]})
    write = 'mkdir -p ~/own/"${{ matrix.n }} x" && touch "$_/file"'
    app.passes(workflow(a=job(write, strategy={"matrix": {"n": numbers}})))
    fleet.await_rest()
    app.passes(workflow(a=job("ls ~/own/{0..8}' x'/file && touch ~/own/new")))
