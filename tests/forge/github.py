"""Stands in for GitHub's Enterprise Server. It checks each request by GitHub's published description of its API, and
answers with that description's examples. git reaches the repository through `git http-backend`."""

import base64
import functools
import hashlib
import hmac
import json
import os
import re
import subprocess
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

import jsonschema
import requests

from tests.harness import CACHE

from .github_limits import RateLimits

PUBLISHED = CACHE / "github"
API = json.loads((PUBLISHED / "api.github.com.json").read_text())
EXAMPLES = json.loads((PUBLISHED / "examples.json").read_text())
TOKEN, APP_ID = "a-token", "1234"
# Try paths with fewer parameters first, so that a literal path segment wins over a parameter.
TEMPLATES = sorted(API["paths"], key=lambda it: it.count("{"))


def followed(node):
    while "$ref" in node:
        path, node = node["$ref"].split("/")[1:], API
        for key in path:
            node = node[key]
    return node


@functools.cache
def pattern_of(template):
    return re.compile(re.sub(r"\\\{[\w\\-]+\\\}", "([^/]+)", re.escape(template)))


def operation_of(method, path):
    for template in TEMPLATES:
        found = pattern_of(template).fullmatch(path)
        if found and method in API["paths"][template]:
            return API["paths"][template][method], found.groups()
    raise AssertionError(f"GitHub has no {method} {path}")


def check(operation, query, body):
    """Validates a request against GitHub's API description. Also rejects anything that the description does not
    list."""
    parameters = {
        it["name"]: it["schema"] for it in map(followed, operation.get("parameters", [])) if it["in"] == "query"
    }
    for name, text in query.items():
        validate(int(text) if parameters[name].get("type") == "integer" else text, parameters[name])
    if body is not None or operation.get("requestBody", {}).get("required"):
        schema = followed(operation["requestBody"]["content"]["application/json"]["schema"])
        validate(body, schema)
        assert set(body) <= set(schema["properties"]), body


def validate(value, schema):
    jsonschema.Draft4Validator(schema | {"components": API["components"]}).validate(value)


def example(operation, status):
    content = followed(operation["responses"][str(status)]).get("content")
    return content and followed(next(iter(content["application/json"]["examples"].values())))["value"]


class GitHub(ThreadingHTTPServer):
    """The mock server. All its repositories are private. Webhooks, pull requests, statuses and checks belong to the
    first repository."""

    request_queue_size = 256

    def __init__(self, folder, host="127.0.0.1"):
        super().__init__((host, 0), Handler)
        self.folder, self.url = folder, f"http://{host}:{self.server_port}"
        # The ids of repositories by their names, and by the names that redirect to them.
        self.ids, self.redirects = {}, {}
        # The ids of the repositories that each token of the App covers; `None` for all.
        self.issued = {}
        # Permissions by login. Users who are not listed have write access.
        self.permissions = {}
        self.app_hook, self.limits = None, RateLimits()
        self.bare, self.key = self.create("octo/app"), folder / "app.pem"
        subprocess.run(["openssl", "genrsa", "-traditional", "-out", self.key, "2048"], check=True, capture_output=True)
        self.hooks, self.pulls, self.statuses, self.checks = {}, {}, [], []
        self.used, self.invalid, self.refusals, self.quiet_until = set(), [], [], 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def create(self, name):
        bare = self.folder / f"{name}.git"
        subprocess.run(["git", "init", "--quiet", "--bare", "--initial-branch", "main", bare], check=True)
        self.redirects.pop(name, None)
        self.ids[name] = len(self.ids) + 1
        return bare

    def rename(self, old, new):
        self.bare = (self.folder / f"{old}.git").rename(self.folder / f"{new}.git")
        self.ids[new] = self.redirects[old] = self.ids.pop(old)

    def name_of(self, number):
        return next(name for name, it in self.ids.items() if it == number)

    def covers(self, token, name):
        only = self.issued.get(token)
        return name in self.ids and (only is None or self.ids[name] in only)

    def deliver(self, event, payload):
        """Only an App's own webhook gets the requests to run checks again."""
        is_for_app = self.app_hook and payload.get("action") == "rerequested"
        [config] = [self.app_hook] if is_for_app else self.hooks.values()
        body = json.dumps(payload).encode()
        signature = hmac.new(config["secret"].encode(), body, hashlib.sha256).hexdigest()
        headers = {"X-GitHub-Event": event, "X-Hub-Signature-256": f"sha256={signature}"}
        return requests.post(config["url"], data=body, headers=headers, timeout=60).status_code

    def has(self, commit):
        return subprocess.run(["git", "-C", self.bare, "cat-file", "-e", commit], capture_output=True).returncode == 0

    def check_app(self, token):
        signed, _, signature = token.rpartition(".")
        # Requests arrive concurrently, so each needs its own file.
        file = self.folder / f"signature-{threading.get_ident()}"
        file.write_bytes(base64.urlsafe_b64decode(signature + "=="))
        verify = ["openssl", "dgst", "-sha256", "-prverify", self.key, "-signature", file]
        subprocess.run(verify, input=signed.encode(), check=True, capture_output=True)
        header, claims = (json.loads(base64.urlsafe_b64decode(part + "==")) for part in signed.split("."))
        assert (header["alg"], claims["iss"]) == ("RS256", APP_ID)
        assert claims["iat"] <= time.time() < claims["exp"] <= time.time() + 600

    def answer(self, operation, parts, query, body, token):
        """Returns the HTTP status, and the fields that differ from the API description's example for that status."""
        name = operation["operationId"]
        if name.startswith("apps/"):
            self.check_app(token)
        else:
            assert token in self.issued or (token == TOKEN and not name.startswith("checks/"))
        repository = "/".join(parts[:2])
        if len(parts) >= 2 and not self.covers(token, repository):
            return 404, None
        match name:
            case "meta/get" | "apps/get-repo-installation" | "users/get-authenticated":
                return 200, {}
            case "apps/create-installation-access-token":
                named = [self.ids[f"octo/{it}"] for it in body.get("repositories", [])]
                token = uuid.uuid4().hex
                self.issued[token] = named + body.get("repository_ids", []) or None
                return 201, {"token": token}
            case "apps/get-webhook-config-for-app":
                return (200, {"url": self.app_hook["url"]}) if self.app_hook else (404, None)
            case "apps/update-webhook-config-for-app":
                self.app_hook = body
                return 200, {}
            case "repos/get":
                own = {"id": self.ids[repository], "full_name": repository, "default_branch": "main"}
                # The worst case for conditional requests: no two responses are equal.
                return 200, own | {"temp_clone_token": uuid.uuid4().hex}
            case "repos/get-collaborator-permission-level":
                return 200, {"permission": self.permissions.get(unquote(parts[-1]), "write")}
            case "repos/list-webhooks":
                return 200, [example(operation, 200)[0] | {"id": n, "config": it} for n, it in self.hooks.items()]
            case "repos/create-webhook":
                self.hooks[len(self.used)] = body["config"]
                return 201, {}
            case "repos/delete-webhook":
                del self.hooks[int(parts[-1])]
                return 204, None
            case "pulls/list":
                return 200, [example(operation, 200)[0] | it for it in self.pulls.values() if it["state"] == "open"]
            case "pulls/get":
                return (200, self.pulls[int(parts[-1])]) if int(parts[-1]) in self.pulls else (404, None)
            case "git/get-commit":
                return (200, {}) if self.has(parts[-1]) else (404, None)
            case "repos/create-commit-status" | "checks/create" if not self.has(body.get("head_sha", parts[-1])):
                return 422, None
            case "repos/create-commit-status":
                assert len(body["description"]) <= 140
                self.statuses.append(body | {"commit": parts[-1]})
                return 201, {}
            case "checks/create":
                self.checks.append(body | {"id": len(self.checks)})
                return 201, self.checks[-1]
            case "checks/update":
                self.checks[int(parts[-1])] |= body
                return 200, {}
            case "checks/list-for-ref":
                found = [it for it in self.checks if (it["head_sha"], it["name"]) == (parts[-1], query["check_name"])]
                return 200, {"check_runs": [example(operation, 200)["check_runs"][0] | it for it in found]}
        raise AssertionError(name)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        try:
            if url.path.startswith("/api/v3/"):
                self.api(url.path.removeprefix("/api/v3"), dict(parse_qsl(url.query)), json.loads(body or "null"))
            elif url.path.startswith("/octo/"):
                self.git(url, body)
            # The API description does not cover the two OAuth endpoints, so they follow GitHub's manual.
            elif url.path == "/login/oauth/authorize":
                query = dict(parse_qsl(url.query))
                self.reply(302, b"", {"Location": f"{query['redirect_uri']}?code=a-code&state={query['state']}"})
            elif url.path == "/login/oauth/access_token":
                is_good = json.loads(body).items() >= {"code": "a-code", "client_secret": "a-secret"}.items()
                self.reply(200, json.dumps({"access_token": TOKEN} if is_good else {"error": "bad"}).encode())
            else:
                self.reply(404, b"")
        except (AssertionError, KeyError, jsonschema.ValidationError, subprocess.CalledProcessError) as error:
            self.server.invalid.append(f"{self.command} {self.path}: {error!r}")
            self.reply(400, b"")

    do_POST = do_PATCH = do_DELETE = do_GET

    def api(self, path, query, body):
        github = self.server
        # The API description omits the URLs with a repository id, to which GitHub redirects after a rename.
        path = re.sub(r"^/repositories/(\d+)", lambda found: f"/repos/{github.name_of(int(found[1]))}", path)
        operation, parts = operation_of(self.command.lower(), path)
        check(operation, query, body)
        assert self.headers["User-Agent"]
        assert time.monotonic() >= github.quiet_until, "the rate limit is ignored"
        github.used.add(operation["operationId"])
        if github.refusals and operation["operationId"] == "repos/create-commit-status":
            status, headers = github.refusals.pop(0)
            github.quiet_until = time.monotonic() + (0.9 if headers else 0)
            return self.reply(status, b'{"message": "not now"}', headers() if headers else {})
        token = self.headers["Authorization"].removeprefix("Bearer ")
        with github.limits.request(self.command):
            status, content, headers = self.respond(operation, parts, query, body, token)
        return self.reply(status, content, headers | github.limits.count(operation["operationId"], path, status))

    def respond(self, operation, parts, query, body, token):
        github, name = self.server, "/".join(parts[:2])
        if name in github.redirects:
            target = self.path.replace(f"/repos/{name}", f"/repositories/{github.redirects[name]}")
            return 301 if self.command == "GET" else 307, b"", {"Location": github.url + target}
        status, own = github.answer(operation, parts, query, body, token)
        own = example(operation, status) | own if isinstance(own, dict) else own
        content = b"" if own is None else json.dumps(own).encode()
        if (self.command, status) != ("GET", 200):
            return status, content, {}
        etag = f'W/"{hashlib.sha256(token.encode() + content).hexdigest()}"'
        return (304, b"", {"ETag": etag}) if self.headers["If-None-Match"] == etag else (200, content, {"ETag": etag})

    def git(self, url, body):
        github = self.server
        login = base64.b64decode(self.headers.get("Authorization", " ").split(" ")[1]).decode()
        token = login.removeprefix("x-access-token:")
        if token != TOKEN and token not in github.issued:
            return self.reply(401, b"")
        name, _, rest = url.path[1:].partition(".git/")
        name = github.name_of(github.redirects[name]) if name in github.redirects else name
        if not github.covers(token, name):
            return self.reply(404, b"")
        env = {"GIT_PROJECT_ROOT": str(self.server.folder), "GIT_HTTP_EXPORT_ALL": "1", "PATH": os.environ["PATH"]}
        env |= {"PATH_INFO": f"/{name}.git/{rest}", "QUERY_STRING": url.query, "REQUEST_METHOD": self.command}
        env |= {name.upper().replace("-", "_"): self.headers.get(name, "") for name in ("Content-Type", "Git-Protocol")}
        env["HTTP_CONTENT_ENCODING"] = self.headers.get("Content-Encoding", "")
        done = subprocess.run(["git", "http-backend"], env=env, input=body, capture_output=True, check=False)
        head, _, content = done.stdout.partition(b"\r\n\r\n")
        return self.reply(200, content, dict(line.split(": ", 1) for line in head.decode().split("\r\n")))

    def reply(self, status, body, headers=None):
        self.send_response(status)
        for name, value in ({"Content-Length": len(body)} | (headers or {})).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
