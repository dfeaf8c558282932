"""The HTTP API that E2B's code interpreter clients call inside a sandbox. The coordinator checks their tokens.

A request goes from here to a context (contexts.py), which runs the code in its kernel (kernels.py). The response is a
stream of JSON lines (events.py).
"""

import json
import os
import re
from contextlib import suppress
from typing import Any

import events
from aiohttp import web
from contexts import Context
from kernels import KERNELS

PORT = 49999

# smolagents sends an agent's variables, including images, as code.
REQUEST_BYTES_MAX = 64 << 20

LANGUAGE_ALIASES = {"py": "python", "python3": "python", "sh": "bash", "shell": "bash"}


class Server:
    def __init__(self) -> None:
        self._cwd = os.getcwd()
        self._contexts: dict[str, Context] = {}
        self._default_ids: dict[str, str] = {}

    async def application(self) -> web.Application:
        # The port opens after this, so an open port means that the sandbox is ready for code.
        await self._default_context("python").restart()
        app = web.Application(client_max_size=REQUEST_BYTES_MAX)
        app.router.add_post("/execute", self.execute)
        app.router.add_get("/contexts", self.list_contexts)
        app.router.add_post("/contexts", self.create_context)
        app.router.add_post("/contexts/{id}/restart", self.restart_context)
        app.router.add_delete("/contexts/{id}", self.remove_context)
        return app

    async def execute(self, request: web.Request) -> web.StreamResponse:
        body = await read_body(request)
        code = text_field(body, "code")
        context_id = text_field(body, "context_id")
        variables = variables_of(body)
        if code is None:
            raise web.HTTPBadRequest(text="`code` is missing")
        if context_id and body.get("language"):
            raise web.HTTPBadRequest(text="give either `context_id` or `language`, not both")
        context = self._find(context_id) if context_id else self._default_context(language_of(body))
        stream = EventStream(request)
        try:
            await context.execute(code, variables, stream)
        except OSError as error:
            await stream.send(events.error("KernelDied", f"The kernel cannot run the code: {error}"))
        return stream.response

    async def list_contexts(self, _request: web.Request) -> web.Response:
        return web.json_response([describe(context) for context in self._contexts.values()])

    async def create_context(self, request: web.Request) -> web.Response:
        body = await read_body(request)
        cwd = os.path.normpath(os.path.join(self._cwd, os.path.expanduser(text_field(body, "cwd") or ".")))
        if not (os.path.isdir(cwd) and os.access(cwd, os.X_OK)):
            raise web.HTTPBadRequest(text=f"`{cwd}` is not a directory that the sandbox's user can enter")
        context = Context(language_of(body), cwd)
        await restart(context)
        self._contexts[context.id] = context
        return web.json_response(describe(context))

    async def restart_context(self, request: web.Request) -> web.Response:
        context = self._find(request.match_info["id"])
        await restart(context)
        return web.json_response(describe(context))

    async def remove_context(self, request: web.Request) -> web.Response:
        context = self._find(request.match_info["id"])
        del self._contexts[context.id]
        await context.close()
        return web.json_response(describe(context))

    def _find(self, context_id: str) -> Context:
        if context_id not in self._contexts:
            raise web.HTTPNotFound(text=f"the context `{context_id}` was not found")
        return self._contexts[context_id]

    def _default_context(self, language: str) -> Context:
        if self._default_ids.get(language) not in self._contexts:
            context = Context(language, self._cwd)
            self._contexts[context.id] = context
            self._default_ids[language] = context.id
        return self._contexts[self._default_ids[language]]


class EventStream:
    """Implements `contexts.Client` with an HTTP response."""

    def __init__(self, request: web.Request) -> None:
        self._request = request
        self.response = web.StreamResponse(headers={"Content-Type": "application/x-ndjson"})

    def is_connected(self) -> bool:
        transport = self._request.transport
        return transport is not None and not transport.is_closing()

    async def send(self, event: events.Event) -> None:
        if self.is_connected():
            with suppress(ConnectionError):
                await self.response.prepare(self._request)
                await self.response.write(json.dumps(event).encode() + b"\n")


async def restart(context: Context) -> None:
    try:
        await context.restart()
    except OSError as error:
        raise web.HTTPInternalServerError(text=f"the kernel cannot start: {error}") from error


def describe(context: Context) -> dict[str, str]:
    return {"id": context.id, "language": context.language, "cwd": context.cwd}


async def read_body(request: web.Request) -> dict[str, Any]:
    with suppress(ValueError):
        if isinstance(body := await request.json(), dict):
            return body
    raise web.HTTPBadRequest(text="the body must be a JSON object")


def text_field(body: dict[str, Any], name: str) -> str | None:
    value = body.get(name)
    if value is None or isinstance(value, str):
        return value
    raise web.HTTPBadRequest(text=f"`{name}` must be a string")


def language_of(body: dict[str, Any]) -> str:
    name = (text_field(body, "language") or "python").strip().lower()
    language = LANGUAGE_ALIASES.get(name, name)
    if language not in KERNELS:
        raise web.HTTPBadRequest(text=f"this template does not run `{name}`; its languages are {' and '.join(KERNELS)}")
    return language


def variables_of(body: dict[str, Any]) -> dict[str, str]:
    variables = body.get("env_vars") or {}
    if not isinstance(variables, dict):
        raise web.HTTPBadRequest(text="`env_vars` must be an object")
    for name, value in variables.items():
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
            raise web.HTTPBadRequest(text=f"`{name}` is not a valid name for an environment variable")
        if not isinstance(value, str) or "\0" in value:
            raise web.HTTPBadRequest(text=f"the value of `{name}` must be a string without NUL characters")
    return variables


if __name__ == "__main__":
    # The server has no authentication of its own, so only the sandbox and the coordinator may reach it.
    web.run_app(Server().application(), host="127.0.0.1", port=PORT, access_log=None)
