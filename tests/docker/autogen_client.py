"""Runs code with AutoGen's Docker executor in the directory given, and prints what an agent would see."""

import asyncio
import json
import sys

from autogen_core import CancellationToken
from autogen_core.code_executor import CodeBlock
from autogen_ext.code_executors.docker import DockerCommandLineCodeExecutor

BLOCKS = [
    ("sh", "cat given.txt; echo made >made.txt"),
    ("sh", "# filename: lib/greet.sh\necho hello"),
    ("sh", "sh lib/greet.sh; cat made.txt; rm given.txt; exit 3"),
    ("python", "open('from_python.txt', 'w').write(open('made.txt').read().upper()); print('written')"),
]


async def main(image, directory):
    async with DockerCommandLineCodeExecutor(image, work_dir=directory) as executor:
        for language, code in BLOCKS:
            result = await executor.execute_code_blocks([CodeBlock(code, language)], CancellationToken())
            print(json.dumps([result.exit_code, result.output]))


asyncio.run(main(*sys.argv[1:]))
