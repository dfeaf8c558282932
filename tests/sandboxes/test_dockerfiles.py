"""Compares templates with the images that `docker build` makes from the same Dockerfiles, and tests E2B's additions to
Dockerfiles."""

import pytest
from e2b import BuildException, Template, wait_for_port, wait_for_process, wait_for_url

from tests.harness import docker

from .fleet import BASE, build, docker_build, out

# Like a slim image from a registry: no user 1000, few tools, and a profile that replaces PATH.
SLIM = f"""FROM {BASE}
USER root
WORKDIR /
RUN sed -i /^user:/d /etc/passwd /etc/group && rm -rf /home/user \\
    && for tool in ss curl pgrep; do rm -f /bin/$tool /usr/bin/$tool; done \\
    && echo 'PATH=/usr/local/bin:/usr/bin:/bin' >/etc/profile
ENV IMAGE_USER=app IMAGE_DIR=/opt/of-image PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin
"""

FILES = """cd /t && find . | sort | while read -r it; do
    stat -c '%N %F %a %u:%g' "$it"; [ ! -f "$it" ] || cat "$it"
done"""

# The instructions after FROM, and a command that must print the same in the sandbox and in Docker's container.
CASES = {
    "environment_of_run": (
        r"""ENV PATH=/opt/first:$PATH:/opt/last LONGSHORE_OWN=kept
        RUN tr '\0' '\n' </proc/$$/environ | grep -vE '^(_|SHLVL|PWD|HOSTNAME)=' | sort >/seen""",
        "cat /seen; echo $PATH",
    ),
    "variables": (
        """ARG UID=1234
        ENV A=old
        ENV A=new B=$A C=${UNSET:-"it's"} D=" 100%25 ${A:+set} " CI=own
        RUN useradd -u $UID app && echo "$A|$B|$C|$D|$CI" >/seen
        WORKDIR $IMAGE_DIR/${A}
        WORKDIR ../$B
        COPY --chown=$UID file $A/
        USER $IMAGE_USER
        RUN echo "$(id) $PWD $HOME" >/tmp/seen
        ENV B=later""",
        'id; pwd; cat /seen /tmp/seen; stat -c %u:%g new new/file; echo "$A|$B|$C|$D|$CI"',
    ),
    "own_user_1000": ("RUN useradd -m -u 1000 app\nUSER app", "id; echo $HOME; stat -c %a /usr/local"),
    "own_user_from_a_script": ("COPY accounts /\nRUN sh /accounts\nUSER 1000", "id"),
    "own_user_named_user": ("ARG NAME=user\nRUN useradd -m -u 1000 $NAME\nUSER $NAME", "id; stat -c %a /usr/local"),
    "copy_onto_links": (
        """RUN mkdir -p /t/real /t/other /t/tree && cd /t && echo old | tee a b c && ln -s real directory \\
            && ln -s ../a tree/file && ln -s ../other tree/was-link && ln -s b named && ln -s absent dangling \\
            && ln -s ../c real/file
        COPY tree /t/tree
        COPY file /t/named
        COPY file /t/dangling
        COPY tree /t/directory""",
        FILES,
    ),
    # The classic builder gives the new parents of a copied directory to root, so this case creates none.
    "copy_into_new_directories": ("COPY --chown=7:8 file /t/a/b/c\nCOPY --chown=9 tree /t/d", FILES),
}


@pytest.fixture(scope="session")
def slim(tmp_path_factory):
    directory = tmp_path_factory.mktemp("slim")
    (directory / "Dockerfile").write_text(SLIM)
    return docker_build(directory)


@pytest.fixture
def context(tmp_path):
    for name in ["file", "tree/file", "tree/was-link", "tree/lib/.hidden"]:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"{name}\n")
    (tmp_path / "accounts").write_text("useradd app\n")
    return tmp_path


@pytest.mark.parametrize("case", CASES)
def test_a_template_equals_the_image_that_docker_builds(create, slim, context, case):
    instructions, command = CASES[case]
    (context / "Dockerfile").write_text(f"FROM {slim}\n{instructions}\n")
    expected = docker("run", "--rm", "--network", "none", docker_build(context), "bash", "-c", command)
    box = create(build(Template(file_context_path=context).from_dockerfile(str(context / "Dockerfile"))))
    assert out(box, command) == expected


def test_a_copied_directory_follows_a_link_to_a_directory_as_in_e2b(create, slim, context):
    template = Template(file_context_path=context).from_image(slim).run_cmd("mkdir -p /t/usr; ln -s usr /t/lib")
    box = create(build(template.copy("tree", "/t")))
    assert out(box, "readlink /t/lib; ls -A /t/usr").split() == ["usr", ".hidden"]


def test_the_default_user_installs_programs_as_in_e2b(create, slim):
    box = create(build(Template().from_dockerfile(f"FROM {slim}\nRUN mkdir -p /home/user/made; chown user /tmp")))
    write = "cd /usr/local/lib/python*/*-packages && touch new /usr/local/bin/new /code/new ~/made/new"
    assert out(box, f"{write} && id -u && whoami").split() == ["1000", "user"]


def test_a_user_who_does_not_exist_is_created_as_in_e2b(create, slim):
    box = create(build(Template().from_image(slim).set_user("agent").run_cmd("touch ~/mine")))
    assert out(box, "stat -c %U /home/agent/mine") == "agent"


def test_ready_commands_need_no_tools_in_the_image(create, slim):
    # The readiness check must not pass before the start command has created /tmp/late.
    start = "sleep 0.5; touch /tmp/late; python -m http.server 8000"
    for ready in [wait_for_port(8000), wait_for_url("http://localhost:8000/"), wait_for_process("python")]:
        assert create(build(Template().from_image(slim).set_start_cmd(start, ready))).files.exists("/tmp/late")


def test_an_expansion_that_fails_or_grows_too_large_fails_the_build(fleet):
    with pytest.raises(BuildException, match="step base"):
        build(Template().from_image(BASE).set_workdir("${UNSET:?}"))
    with pytest.raises(BuildException, match="at most 32768 bytes"):
        build(Template().from_image(BASE).set_envs({"A": "x" * 10_000}).set_envs({"B": "$A$A$A"}))
