"""A context runs one call at a time, interrupts the calls whose clients have left, and replaces a dead kernel."""

import asyncio
import signal
import time
import uuid
from typing import Protocol

import events
from events import Event
from kernels import KERNELS, Kernel

# Output is collected for this long, so that consecutive lines reach the client as one message, as in Jupyter. The end
# of a call does not wait for the interval.
OUTPUT_INTERVAL_S = 0.05
# After this much output the pipe may have been full, so the next read comes sooner.
BULK_CHARACTERS = 4096
BULK_INTERVAL_S = 0.001

# The signals for code whose client has left, and the time that the code gets to clean up after each. Code that ignores
# interrupts would otherwise block its context for good.
STOP_SIGNALS = (signal.SIGINT, signal.SIGINT, signal.SIGINT, signal.SIGKILL)
STOP_INTERVAL_S = 5

STATE_LOST = "The context's kernel had ended, so this code runs in a new one, without the earlier variables.\n"


class Client(Protocol):
    def is_connected(self) -> bool: ...

    async def send(self, event: Event) -> None:
        """Waits while the client is slow. Drops the event if the client has left."""


class Context:
    def __init__(self, language: str, cwd: str) -> None:
        self.id = str(uuid.uuid4())
        self.language = language
        self.cwd = cwd
        # INVARIANT: only the holder of the lock uses or replaces the kernel. Anyone may signal the kernel.
        self._lock = asyncio.Lock()
        self._kernel: Kernel | None = None
        self._executions = 0
        # Counts restarts and removals, which cancel the calls that are waiting for the lock.
        self._epoch = 0

    async def execute(self, code: str, variables: dict[str, str], client: Client) -> None:
        """Raises OSError if the code could not be started."""
        epoch = self._epoch
        async with self._lock:
            if not client.is_connected():
                return
            if self._kernel and self._kernel.exit_code() is not None and epoch == self._epoch:
                await self._close_kernel()
                await client.send(events.output("stderr", STATE_LOST))
            kernel = self._kernel or await self._start_kernel()
            if epoch != self._epoch:
                await client.send(events.error("Cancelled", "The context was restarted or removed."))
                return
            if not client.is_connected():  # A kernel's start can outlast a short timeout.
                return
            self._executions += 1
            await client.send(events.execution_count(self._executions))
            for stream in kernel.streams.values():
                stream.stop_discarding()
            try:
                kernel.submit(code, variables)
                await forward(kernel, client)
                await interrupt(kernel)
            finally:
                for stream in kernel.streams.values():
                    stream.start_discarding()

    async def restart(self) -> None:
        """Also starts the first kernel. After an OSError, the next call tries to start a kernel again."""
        self._cancel_calls()
        async with self._lock:
            await self._close_kernel()
            await self._start_kernel()

    async def close(self) -> None:
        self._cancel_calls()
        async with self._lock:
            await self._close_kernel()

    def _cancel_calls(self) -> None:
        self._epoch += 1
        if self._kernel:
            self._kernel.signal(signal.SIGKILL)

    async def _start_kernel(self) -> Kernel:
        kernel = KERNELS[self.language]()
        try:
            await kernel.start(self.cwd)
        except BaseException:
            await kernel.close()
            raise
        self._kernel = kernel
        self._executions = 0
        return kernel

    async def _close_kernel(self) -> None:
        kernel, self._kernel = self._kernel, None
        if kernel:
            await kernel.close()


async def forward(kernel: Kernel, client: Client) -> None:
    """Sends output and results until the code ends, the kernel dies or the client leaves."""
    interval_s = OUTPUT_INTERVAL_S
    exit_code = None
    while kernel.is_busy and exit_code is None and client.is_connected():
        event = await kernel.poll(interval_s)
        # The exit is checked before the pipes are read, so that a dying kernel's last output is not lost.
        if event is None and (exit_code := kernel.exit_code()) is not None:
            event = kernel.exit_event(exit_code)
        interval_s = OUTPUT_INTERVAL_S
        for name, stream in kernel.streams.items():
            if text := stream.read():
                await client.send(events.output(name, text))
            if len(text) >= BULK_CHARACTERS:
                interval_s = BULK_INTERVAL_S
        if event:
            await client.send(event)


async def interrupt(kernel: Kernel) -> None:
    """Stops the code if it is still running, and drops its remaining output."""
    signals = iter(STOP_SIGNALS)
    next_signal_at = time.monotonic()
    while kernel.is_busy and kernel.exit_code() is None:
        if time.monotonic() >= next_signal_at:
            kernel.signal(next(signals, signal.SIGKILL))
            next_signal_at = time.monotonic() + STOP_INTERVAL_S
        await kernel.poll(OUTPUT_INTERVAL_S)
        for stream in kernel.streams.values():
            stream.read()
