"""The template in templates/code-interpreter, used by E2B's code interpreter package and by smolagents."""

import asyncio
import base64
import io
import subprocess
import sys
import tarfile
import zipfile
from importlib.metadata import distribution
from pathlib import Path

import pytest
from e2b import NotFoundException, SandboxException, TimeoutException
from e2b_code_interpreter import AsyncSandbox, Sandbox
from packaging.requirements import Requirement
from smolagents import ChatMessage, CodeAgent, Model

from tests.harness import ROOT, TIMEOUT_S, docker, until
from tests.sandboxes.fleet import BASE, inside, out

TEMPLATE = ROOT / "templates/code-interpreter"
PORT = {"E2b-Sandbox-Port": "49999"}

# Wheels expect these of every Linux system.
LIBRARIES = ["libstdc++.so.6", "libgcc_s.so.1", "libpthread.so.0", "libdl.so.2", "librt.so.1", "libutil.so.1"]

# Stands in for the public image. The imports compile the packages, as pip would have done.
PYTHON_IMAGE = f"""
FROM {BASE}
USER root
WORKDIR /
ADD packages.tar /
RUN userdel user && rm -rf /home/user \
    && python -c 'import aiohttp.web, ipykernel.kernelapp, ipykernel.debugger, pandas'
"""


def installed(requirements, found):
    """Adds the packages of this environment that the requirements need, directly or not, to `found`."""
    for requirement in map(Requirement, requirements):
        if not requirement.marker or requirement.marker.evaluate({"extra": ""}):
            package = distribution(requirement.name)
            if found.setdefault(package.name, package) is package:
                installed(package.requires or [], found)
    return found


@pytest.fixture(scope="session")
def python_image(tmp_path_factory):
    """The image already has the template's packages, so that the template's `pip install` needs no network."""
    directory = tmp_path_factory.mktemp("python")
    site = f"usr/local/lib/python3.{sys.version_info.minor}/site-packages"
    with tarfile.open(directory / "packages.tar", "w", dereference=True) as tar:
        for package in installed((TEMPLATE / "requirements.txt").read_text().split(), {}).values():
            for file in package.files:
                if not {"..", "tests"} & set(file.parts):
                    tar.add(file.locate(), f"{site}/{file}")
        for name in LIBRARIES:
            tar.add(Path("/usr/lib", sys.implementation._multiarch, name))
    (directory / "Dockerfile").write_text(PYTHON_IMAGE)
    docker("build", "--network", "none", "--tag", "python:3.15", directory)
    (directory / "packages.tar").unlink()


@pytest.fixture(scope="module", autouse=True)
def template(shared, python_image):
    with pytest.MonkeyPatch.context() as monkeypatch:
        shared.use(monkeypatch)
        subprocess.run([sys.executable, TEMPLATE / "build.py"], check=True)
        yield


@pytest.fixture(scope="module")
def box(template):
    with Sandbox.create(timeout=3600, envs={"OWNER": "sandbox"}, allow_internet_access=False) as sandbox:
        yield sandbox


def printed(box, code, **how):
    execution = box.run_code(code, **how)
    assert execution.error is None
    return "".join(execution.logs.stdout)


def result(box, code):
    execution = box.run_code(code)
    assert execution.error is None
    (only,) = execution.results
    return only


def abandon(box, code, language="python"):
    """Closes the connection when the code prints something."""
    body = {"code": code, "language": language}
    with inside(box, "POST", "/execute", PORT, json=body, stream=True) as response:
        assert any(b'"stdout"' in line for line in response.iter_lines())


def test_a_new_sandbox_is_ready_and_keeps_state_between_calls():
    with Sandbox.create() as box:
        first = box.run_code("x = 6")
        assert (first.results, first.logs.stdout, first.logs.stderr, first.error) == ([], [], [], None)
        second = box.run_code("x * 7")
        assert (second.text, second.execution_count) == ("42", 2)


def test_output_arrives_while_the_code_runs(box):
    out(box, "mkfifo gate")
    code = "print('waiting'); open('gate').read()"
    assert box.run_code(code, on_stdout=lambda _: out(box, "printf open >gate")).text == "open"


def test_the_output_of_subprocesses_is_complete_and_in_order(box):
    for _ in range(20):
        logs = box.run_code("import os; print(1); os.system('echo 2; echo oh >&2'); print(3, end='')").logs
        assert ("".join(logs.stdout), logs.stderr) == ("1\n2\n3", ["oh\n"])
    assert printed(box, "print('€' * 2_000_000)") == "€" * 2_000_000 + "\n"


def test_a_background_process_can_write_between_calls(box):
    out(box, "mkfifo begin end")
    printed(box, "import subprocess; subprocess.Popen('cat begin; seq 100000; echo done >end', shell=True)")
    assert out(box, ": >begin; cat end") == "done"
    assert printed(box, "print('own')") == "own\n"


def test_results_have_rich_formats(box):
    plot = result(box, "import matplotlib.pyplot as plt; plt.plot([1, 2]); plt.show()")
    assert base64.b64decode(plot.png).startswith(b"\x89PNG") and not plot.is_main_result
    table = result(box, "import pandas; pandas.DataFrame({'a': [1.5, None]})")
    assert "<table" in table.html and table.data == {"a": [1.5, None]} and table.is_main_result
    assert result(box, "import numpy; {'a': numpy.arange(2)}").json == {"a": [0, 1]}
    assert result(box, "['a', int]").formats() == ["text"]
    assert result(box, "['a']").text == "['a']"
    assert result(box, "import PIL.Image; PIL.Image.new('RGB', (2, 2))").png
    assert "number of items" in result(box, "len?").text


def test_an_error_has_a_traceback_without_colours(box):
    error = box.run_code("def divide():\n    return 1 / 0\ndivide()").error
    assert (error.name, error.value) == ("ZeroDivisionError", "division by zero")
    assert "return 1 / 0" in error.traceback and "\x1b" not in error.traceback


@pytest.mark.parametrize(
    ("code", "name"),
    [
        ("1 +", "SyntaxError"),
        ("%nothing", "UsageError"),
        ("exit(1)", "SystemExit"),
        ("import sys; del sys.stdout", "AttributeError"),
        ("input()", "StdinNotImplementedError"),
    ],
)
def test_an_error_keeps_the_state(box, code, name):
    box.run_code("kept = 1")
    assert box.run_code(code).error.name == name
    assert box.run_code("kept").text == "1"


BREAK_A_STREAM = [
    "sys.stdout.close()",
    "sys.stderr.close()",
    "sys.stdout.buffer.close()",
    "sys.stdout.detach()",
    "sys.stdout = None",
    "sys.stdout = sys.stderr = object()",
    "sys.stdout = open('/tmp/redirected', 'w'); sys.stdout.close()",
    "sys.stdout = open('/dev/full', 'w'); print('lost')",
    "sys.__stdout__.close(); sys.stdout = sys.__stdout__",
    "os.close(1); os.close(2)",
]


@pytest.mark.parametrize("damage", BREAK_A_STREAM)
def test_code_that_breaks_a_standard_stream_ends_and_the_next_call_prints(box, damage):
    def run(rest):
        execution = box.run_code(f"import os, sys; kept = 5; print('before'); {damage}\n{rest}", timeout=60)
        assert "".join(execution.logs.stdout) == "before\n"
        logs = box.run_code("print(kept); print('é', file=sys.stderr); os.system('echo child')", timeout=60).logs
        assert ("".join(logs.stdout), "".join(logs.stderr)) == ("5\nchild\n", "é\n")
        return execution

    assert run("pass").error is None
    assert run("kept + 1").text == "6"
    assert run("1 / 0").error.name == "ZeroDivisionError"


def test_a_redirection_that_works_lasts(box):
    assert printed(box, "import io, sys; sys.stdout = caught = io.StringIO(); print(1)") == ""
    assert box.run_code("print(2); sys.stdout = sys.__stdout__; caught.getvalue()").text == "1\n2\n"


def test_half_a_surrogate_pair_reaches_the_client(box):
    assert result(box, "'a' + chr(0xd83d)").text == "a\ud83d"
    assert box.run_code("raise ValueError(chr(0xd83d))").error.value == "\ud83d"


@pytest.mark.parametrize(("language", "code"), [("python", "import os; os.system('env')"), ("bash", "env")])
def test_the_variables_of_a_call_last_for_that_call(box, language, code):
    during = printed(box, code, language=language, envs={"OWNER": "call", "ONCE": "it's\t$a!\nb"})
    assert "OWNER=call\n" in during and "ONCE=it's\t$a!\nb\n" in during
    after = printed(box, code, language=language)
    assert "OWNER=sandbox\n" in after and "ONCE" not in after


def test_contexts_are_created_listed_restarted_and_removed(box):
    context = box.create_code_context(cwd="/tmp")
    assert context in box.list_code_contexts()
    assert box.run_code("import os; own = 1; os.getcwd()", context=context).text == "/tmp"
    assert box.run_code("own").error.name == "NameError"

    endless = "print(own); import signal; signal.pause()"
    ended = box.run_code(endless, context=context, on_stdout=lambda _: box.restart_code_context(context))
    assert ended.error.name == "KernelDied"
    assert box.run_code("own", context=context).error.name == "NameError"
    assert box.run_code("%pwd", context=context).text == "/tmp"

    pid = box.run_code("import os; os.getpid()", context=context).text
    box.remove_code_context(context)
    assert context not in box.list_code_contexts() and not box.files.exists(f"/proc/{pid}")
    with pytest.raises(NotFoundException):
        box.run_code("1", context=context)


def test_code_imports_uploaded_modules_and_what_pip_installs(box):
    wheel = io.BytesIO()
    with zipfile.ZipFile(wheel, "w") as files:
        files.writestr("tide.py", "height = 4")
        files.writestr("tide-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tide\nVersion: 1\n")
        files.writestr("tide-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        files.writestr("tide-1.dist-info/RECORD", "")
    box.files.write("tide-1-py3-none-any.whl", wheel.getvalue())
    box.files.write("server.py", "from tide import height")
    assert "Successfully installed" in printed(box, "!pip install --no-index tide-1-py3-none-any.whl")
    assert box.run_code("import server; server.height").text == "4"
    # Replacing a package of the template needs the permission to remove it.
    assert "Successfully uninstalled" in printed(box, "!pip uninstall --yes requests")


def test_bash_keeps_state_and_reports_exit_codes(box):
    printed(box, "cd /tmp; word=hi!; greet() { echo $word $PWD; }; cat", language="bash")
    failed = box.run_code("greet; echo oh >&2; false", language="bash")
    assert (failed.logs.stdout, failed.logs.stderr, failed.error.value) == (["hi! /tmp\n"], ["oh\n"], "1")
    for code, status in [("echo 'open", "2"), ("exit 3", "3"), ("set -e; false; true", "1")]:
        assert box.run_code(code, language="bash").error.value == status
    assert printed(box, "pwd", language="bash") == "/home/user\n"


def test_bad_requests_are_explained(box):
    with pytest.raises(SandboxException, match="does not run `r`; its languages are python and bash"):
        box.run_code("1", language="r")
    with pytest.raises(SandboxException, match="`/missing` is not a directory"):
        box.create_code_context(cwd="/missing")
    with pytest.raises(SandboxException, match="`A B` is not a valid name"):
        box.run_code("1", envs={"A B": ""})
    for body in ["", "[]", "{}", '{"code": 1}', '{"code": "", "env_vars": {"A": 1}}']:
        assert inside(box, "POST", "/execute", PORT, data=body).status_code == 400


def test_code_needs_the_token_of_the_sandbox(box):
    assert inside(box, "POST", "/execute", PORT | {"X-Access-Token": None}, json={"code": "1"}).status_code == 403


@pytest.mark.parametrize(
    ("language", "endless"),
    [
        ("python", "print(1)\nwhile True: pass"),
        ("python", "while True: print('x' * 100)"),
        ("python", "import asyncio; print(1); await asyncio.Event().wait()"),
        ("python", "!echo 1; sleep 9999"),
        ("bash", "echo 1; sleep 9999; kept=0"),
        ("bash", "echo 1; while :; do :; done"),
    ],
)
def test_a_closed_connection_interrupts_the_code_and_keeps_the_state(box, language, endless):
    box.run_code("kept=7", language=language)
    abandon(box, endless, language)
    assert printed(box, "echo $kept" if language == "bash" else "print(kept)", language=language) == "7\n"


@pytest.mark.parametrize(
    ("language", "endless", "show"),
    [
        ("python", "import os, signal; signal.pause()", "print(kept, os.environ['OWNER'])"),
        ("bash", "sleep 9999", "echo $kept $OWNER"),
    ],
)
def test_a_timeout_interrupts_the_code_and_keeps_the_state(box, language, endless, show):
    box.run_code("kept=8", language=language)
    with pytest.raises(TimeoutException):
        box.run_code(endless, language=language, timeout=2, envs={"OWNER": "call"})
    assert printed(box, show, language=language) == "8 sandbox\n"


def test_code_that_ignores_interrupts_loses_its_kernel(box):
    abandon(box, "import signal; signal.signal(signal.SIGINT, signal.SIG_IGN); print(1); signal.pause()")
    after = box.run_code("1")
    assert after.text == "1" and "without the earlier variables" in after.logs.stderr[0]


@pytest.mark.parametrize(("code", "cause"), [("os._exit(3)", "code 3"), ("os.kill(os.getpid(), 9)", "signal 9")])
def test_a_kernel_that_dies_is_replaced(box, code, cause):
    died = box.run_code(f"import os; print('last'); {code}")
    assert (died.error.name, died.logs.stdout) == ("KernelDied", ["last\n"]) and cause in died.error.value
    assert box.run_code("import os; os.environ['OWNER']").text == "sandbox"


def test_the_server_survives_code_that_runs_out_of_memory():
    with Sandbox.create(memory_mb=192) as box:
        assert "out of memory" in box.run_code("data = b'x' * 2**30").error.value
        assert box.run_code("1 + 1").text == "2"


def test_concurrent_calls_get_their_own_output(box):
    async def run_all():
        same = await AsyncSandbox.connect(box.sandbox_id, timeout=TIMEOUT_S)
        return await asyncio.gather(*(same.run_code(f"print({number})") for number in range(8)))

    assert [each.logs.stdout for each in asyncio.run(run_all())] == [[f"{number}\n"] for number in range(8)]


def test_a_pause_keeps_the_state_and_a_reboot_keeps_the_files():
    with Sandbox.create() as box:
        box.run_code("x = 5; open('note', 'w').close()")
        box.pause()
        assert Sandbox.connect(box.sandbox_id).run_code("x").text == "5"
        box.pause()
        rebooted = Sandbox.connect(box.sandbox_id, on_resume="reboot")
        assert rebooted.run_code("open('note'); x").error.name == "NameError"


class ScriptedModel(Model):
    def __init__(self, *actions):
        super().__init__(model_id="scripted")
        self.actions = iter(actions)

    def generate(self, messages, **_):
        return ChatMessage(role="assistant", content=f"<code>\n{next(self.actions)}\n</code>")


def test_a_code_agent_of_smolagents_reaches_its_final_answer():
    model = ScriptedModel(
        "import numpy; total = numpy.sum(numbers); print('sum', total)", "totl", "final_answer({'total': total})"
    )
    with CodeAgent([], model, executor_type="e2b", additional_authorized_imports=["numpy"]) as agent:
        assert agent.run("Add the numbers.", additional_args={"numbers": [40, 2]}) == {"total": 42}
        _task, added, misspelled, _answered = agent.memory.steps
    assert "sum 42" in added.observations
    assert "NameError" in str(misspelled.error)


def test_the_server_is_never_public_and_comes_back():
    with Sandbox.create(network={"allow_public_traffic": True}) as box:
        assert inside(box, "GET", "/contexts", PORT | {"X-Access-Token": None}).status_code == 403
        out(box, "kill -KILL $(pgrep python)")
        until("the server is back", lambda: inside(box, "GET", "/contexts", PORT).ok)
        assert printed(box, "print(1)") == "1\n"
