"""A kernel is the process that runs a context's code and holds its state. Each language has one class."""

import asyncio
import codecs
import os
import shlex
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from contextlib import ExitStack, suppress
from pathlib import Path
from queue import Empty
from tempfile import TemporaryDirectory
from typing import Any

import events
import zmq
from events import Event
from jupyter_client import AsyncKernelClient

# Linux's largest pipe, so that one read empties any pipe.
PIPE_BYTES_MAX = 1 << 20

# How soon the server notices that a starting kernel has died.
START_POLL_S = 0.2


class Pipe:
    """Text that a kernel and its subprocesses write. Both ends stay open here, so there is no end of file."""

    def __init__(self, resources: ExitStack) -> None:
        self._reader, self.writer = os.pipe()
        os.set_blocking(self._reader, False)
        self._decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")
        self._loop = asyncio.get_running_loop()
        resources.callback(os.close, self._reader)
        resources.callback(os.close, self.writer)
        resources.callback(self._loop.remove_reader, self._reader)

    def read(self) -> str:
        """Returns what has been written so far, without waiting."""
        try:
            return self._decoder.decode(os.read(self._reader, PIPE_BYTES_MAX))
        except BlockingIOError:
            return ""

    async def wait(self, timeout_s: float) -> None:
        readable = asyncio.Event()
        self._loop.add_reader(self._reader, readable.set)
        with suppress(TimeoutError):
            await asyncio.wait_for(readable.wait(), timeout_s)
        self._loop.remove_reader(self._reader)

    def start_discarding(self) -> None:
        """Keeps background processes from blocking on a full pipe between calls."""
        self._loop.add_reader(self._reader, self.read)

    def stop_discarding(self) -> None:
        self._loop.remove_reader(self._reader)
        self.read()
        self._decoder.reset()


class Kernel(ABC):
    """Only `signal` may be called while another method is running."""

    def __init__(self) -> None:
        self._resources = ExitStack()
        self._directory = Path(self._resources.enter_context(TemporaryDirectory(prefix=".kernel-")))
        self._process: subprocess.Popen[bytes] | None = None
        self.streams = {name: Pipe(self._resources) for name in ("stdout", "stderr")}
        self.is_busy = False

    @abstractmethod
    async def start(self, cwd: str) -> None:
        """Returns when the kernel accepts code, or raises OSError. The caller must call `close` in either case."""

    @abstractmethod
    def submit(self, code: str, variables: dict[str, str]) -> None:
        """Starts the code, and sets `is_busy`. The environment variables apply to this code only."""

    @abstractmethod
    async def poll(self, timeout_s: float) -> Event | None:
        """Waits for a result or an error. Clears `is_busy` once the code has ended and its output is in `streams`."""

    def exit_event(self, code: int) -> Event | None:
        """Explains to the client that the process ended during a call."""
        cause = f"exited with code {code}" if code >= 0 else f"was killed by signal {-code}"
        if code == -signal.SIGKILL:
            cause += ", because it ran out of memory or was stopped"
        return events.error("KernelDied", f"The kernel {cause}. The context's variables are lost.")

    def exit_code(self) -> int | None:
        return self._process.poll() if self._process else None

    def signal(self, number: int) -> None:
        """Signals the kernel and its subprocesses, as a terminal would."""
        if self._process and self.exit_code() is None:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, number)

    async def close(self) -> None:
        if self._process and self.exit_code() is None:
            self.signal(signal.SIGKILL)
            await asyncio.to_thread(self._process.wait)
        self._resources.close()

    def _spawn(self, argv: list[str], **options: Any) -> subprocess.Popen[bytes]:
        self._process = subprocess.Popen(argv, stdout=self.streams["stdout"].writer, start_new_session=True, **options)
        # When memory runs out, Linux should kill a kernel and not the server.
        with suppress(OSError):
            Path(f"/proc/{self._process.pid}/oom_score_adj").write_text("1000")
        return self._process


class PythonKernel(Kernel):
    """Speaks Jupyter's protocol with ipython_kernel.py."""

    async def start(self, cwd: str) -> None:
        connection_file = str(self._directory / "connection.json")
        sockets = str(self._directory / "socket")
        self._client = AsyncKernelClient(connection_file=connection_file, transport="ipc", ip=sockets)
        self._client.write_connection_file()
        # A bounded queue would drop messages for a slow client, even the message that ends a call.
        self._client.context.setsockopt(zmq.RCVHWM, 0)
        self._client.start_channels(stdin=False, hb=False, control=False)
        self._resources.callback(self._client.context.destroy, linger=0)

        program = str(Path(__file__).with_name("ipython_kernel.py"))
        argv = [sys.executable, "-Xfrozen_modules=off", program, "-f", connection_file]
        self._spawn(argv, cwd=cwd, stdin=subprocess.DEVNULL, stderr=self.streams["stderr"].writer)
        # Published messages are lost until the subscription is in place, so ask until a status arrives.
        while self.exit_code() is None:
            self._client.kernel_info()
            with suppress(Empty):
                if (await self._client.get_iopub_msg(timeout=START_POLL_S))["msg_type"] == "status":
                    return
        raise ChildProcessError(f"IPython exited with code {self.exit_code()}: {self.streams['stderr'].read()}")

    def submit(self, code: str, variables: dict[str, str]) -> None:
        content = {"code": code, "silent": False, "allow_stdin": False, "stop_on_error": False}
        request = self._client.session.msg("execute_request", content, metadata={"variables": variables})
        self._client.shell_channel.send(request)
        self._request_id = request["msg_id"]
        self.is_busy = True

    async def poll(self, timeout_s: float) -> Event | None:
        try:
            message = await self._client.get_iopub_msg(timeout=timeout_s)
        except Empty:
            return None
        if message["parent_header"].get("msg_id") != self._request_id:
            return None
        content = message["content"]
        match message["msg_type"]:
            case "execute_result":
                return events.result(content["data"], is_main=True)
            case "display_data" | "update_display_data":
                return events.result(content["data"], is_main=False)
            case "error":
                return events.error(content["ename"], content["evalue"], "\n".join(content["traceback"]))
            case "status" if content["execution_state"] == "idle":
                self.is_busy = False
                # Replies only repeat what was published, but would pile up unread.
                while await self._client.shell_channel.msg_ready():
                    await self._client.get_shell_msg()
        return None


class BashKernel(Kernel):
    """One shell that sources each call's code. Unlike Jupyter's bash kernel, it keeps stdout and stderr apart."""

    async def start(self, cwd: str) -> None:
        self._statuses = Pipe(self._resources)
        # Only an interactive shell survives SIGINT. It writes prompts to its stderr, so the code gets another one.
        argv = ["bash", "--norc", "--noediting", "+o", "history", "+H", "-i"]
        inherited = [self._statuses.writer, self.streams["stderr"].writer]
        shell = self._spawn(argv, cwd=cwd, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, pass_fds=inherited)
        assert shell.stdin
        self._commands = self._resources.enter_context(shell.stdin).fileno()
        os.write(self._commands, b"unset HISTFILE\n")

    def submit(self, code: str, variables: dict[str, str]) -> None:
        # Earlier code may have emptied /tmp.
        self._directory.mkdir(exist_ok=True)
        script = self._directory / "code"
        script.write_text(code, encoding="utf-8", errors="replace")
        assignments = " ".join(f"{name}={shlex.quote(value)}" for name, value in variables.items())
        statuses = self._statuses.writer
        redirections = f"</dev/null 2>&{self.streams['stderr'].writer} {statuses}>&-"
        # SIGINT abandons the rest of a line, so the status is reported by a second line.
        lines = f"{assignments} source {shlex.quote(str(script))} {redirections}\nbuiltin echo $? >&{statuses}\n"
        os.write(self._commands, os.fsencode(lines))
        self.is_busy = True

    async def poll(self, timeout_s: float) -> Event | None:
        await self._statuses.wait(timeout_s)
        if status := self._statuses.read():
            self.is_busy = False
            return self.exit_event(int(status))
        return None

    def exit_event(self, code: int) -> Event | None:
        if code < 0:
            return super().exit_event(code)
        return events.error("ExitCode", str(code)) if code else None


KERNELS: dict[str, type[Kernel]] = {"python": PythonKernel, "bash": BashKernel}
