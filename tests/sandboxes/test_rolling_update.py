"""An agent calls its sandbox in a loop while the worker restarts again and again."""

import os
import signal
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from e2b import Sandbox

from tests.harness import TIMEOUT_S, until

from .fleet import out

RESTARTS = 20
# More than a coordinator keeps of an upload.
LARGE = os.urandom(9 << 20)


def test_no_call_fails_and_none_runs_twice(new_fleet):
    fleet = new_fleet().start_worker()
    box = Sandbox.create(timeout=3600)
    reader = box.commands.run("cat >input", background=True, stdin=True, timeout=0)
    box.files.write("moved-0", "")
    rounds, is_over = Counter(), threading.Event()

    def command(number):
        assert out(box, f"echo {number} | tee -a commands") == str(number)

    def send_input(number):
        box.commands.send_stdin(reader.pid, f"{number}\n")

    def change_names(number):
        # Repeated, the first call would find its directory, and the second would miss its file.
        assert box.files.make_dir(f"made/{number}")
        box.files.rename(f"moved-{number}", f"moved-{number + 1}")
        assert len(box.files.list("made")) == number + 1

    def transfer(number):
        content = str(number).encode() + (LARGE if number % 2 else LARGE[:500_000])
        box.files.write("file", content)
        is_same = box.files.read("file", format="bytes") == content
        assert is_same

    def repeat(call):
        while not is_over.is_set():
            call(rounds[call.__name__])
            rounds[call.__name__] += 1

    with ThreadPoolExecutor() as pool:
        calls = [command, send_input, change_names, transfer]
        loops = [pool.submit(repeat, call) for call in calls]

        def wait_for_a_round():
            before = rounds.copy()
            until("each loop has gone on", lambda: len(rounds - before) == len(calls) or any(it.done() for it in loops))

        try:
            for restart in range(RESTARTS):
                wait_for_a_round()
                fleet.workers["w"].send_signal(signal.SIGKILL if restart % 2 else signal.SIGTERM)
                fleet.workers["w"].wait(TIMEOUT_S)
                fleet.start_worker()
            wait_for_a_round()
        finally:
            is_over.set()
        for loop in loops:
            loop.result()

    box.commands.close_stdin(reader.pid)
    reader.wait()
    print(f"{RESTARTS} restarts; rounds of calls: {dict(rounds)}")
    for file, call in [("commands", "command"), ("input", "send_input")]:
        assert box.files.read(file).split() == [str(number) for number in range(rounds[call])]
    assert box.kill()
