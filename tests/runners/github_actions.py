"""Adds Actions to the mock of GitHub: the documented API for the coordinator, and what its runner calls."""

import base64
import hashlib
import io
import json
import tarfile
import threading
import uuid
from urllib.parse import urlsplit

from tests.forge.github import EXAMPLES, GitHub, Handler, example
from tests.harness import CACHE

from .workflows import ACTION, HOST

ACTION_COMMIT = "a" * 40
PROGRAM = CACHE / "github-runner.tar.gz"
DELIVERIES = next(event["examples"] for event in EXAMPLES if event["name"] == "workflow_job")


def encoded(value):
    return base64.b64encode(json.dumps(value).encode()).decode()


def context(**values):
    return {"t": 2, "d": [{"k": key, "v": value} for key, value in values.items()]}


def step(reference, **inputs):
    pairs = [{"key": key, "value": value} for key, value in inputs.items()]
    names = {"id": str(uuid.uuid4()), "name": "s" + uuid.uuid4().hex, "contextName": "s" + uuid.uuid4().hex}
    return names | {
        "type": "action",
        "reference": reference,
        "condition": "success()",
        "inputs": {"type": 2, "map": pairs},
    }


class GitHubActions(GitHub):
    def __init__(self, folder):
        super().__init__(folder, HOST)
        self.RequestHandlerClass = RunnerHandler
        self.jobs, self.runners, self.registered, self.downloads, self.on_main = {}, {}, 0, [], []
        self.changed = threading.Condition()

    def queue(self, script, is_on_main=True):
        """Queues a run with one job, which has the same number. No later change of the job is delivered."""
        number = len(self.jobs) + 1
        job = {"id": number, "run_id": number, "labels": ["small"], "status": "queued", "conclusion": None}
        self.on_main += [f"{number:040}"] * is_on_main
        job |= {"runner_id": None, "head_sha": f"{number:040}"}
        with self.changed:
            self.jobs[number] = job | {"script": script}
            self.changed.notify_all()
        published = next(it for it in DELIVERIES if it["action"] == "queued")
        delivery = published | {"workflow_job": published["workflow_job"] | job}
        assert self.deliver("workflow_job", delivery) in (200, 202)
        return self.jobs[number]

    def answer(self, operation, parts, query, body, token):
        def run_of(job):
            return {key: job[key] for key in ("id", "status", "head_sha")} | {"event": "push", "head_branch": "main"}

        def listed(key, entries):
            return 200, {key: [example(operation, 200)[key][0] | it for it in entries]}

        match operation["operationId"]:
            case "actions/list-workflow-runs-for-repo":
                jobs = [it for it in self.jobs.values() if query.get("status") in (None, it["status"])]
                return listed("workflow_runs", map(run_of, jobs))
            case "actions/get-workflow-run":
                return 200, run_of(self.jobs[int(parts[-1])])
            case "actions/get-job-for-workflow-run":
                return 200, self.jobs[int(parts[-1])]
            case "actions/list-jobs-for-workflow-run":
                return listed("jobs", [self.jobs[int(parts[-1])]])
            case "actions/list-self-hosted-runners-for-repo":
                return listed("runners", self.runners.values())
            case "actions/list-runner-applications-for-repo":
                own = {"download_url": f"{self.url}/runner/0/program"}
                own["sha256_checksum"] = hashlib.sha256(PROGRAM.read_bytes()).hexdigest()
                return 200, [it | own for it in example(operation, 200)]
            case "actions/generate-runner-jitconfig-for-repo":
                return 201, self.register(body["name"])
            case "actions/delete-self-hosted-runner-from-repo":
                return 204 if self.runners.pop(int(parts[-1]), None) else 404, None
            case "repos/list-commits":
                return 200, [{"sha": it} for it in self.on_main]
            case "repos/list-for-org":
                return 200, [{"name": "app"}, {"name": "old", "archived": True}]
            case "apps/get-org-installation":
                return 200, {}
            case "apps/list-repos-accessible-to-installation":
                return listed("repositories", [{"name": "app"}])
        return super().answer(operation, parts, query, body, token)

    def register(self, name):
        self.registered = number = self.registered + 1
        self.runners[number], url = {"id": number, "name": name}, f"{self.url}/runner/{number}/"
        runner = {"agentId": number, "agentName": name, "ephemeral": True, "useV2Flow": True, "workFolder": "_work"}
        files = {
            ".runner": encoded(runner | {"serverUrl": url, "serverUrlV2": url}),
            ".credentials": encoded({"scheme": "OAuthAccessToken", "data": {"token": "of-one-runner"}}),
        }
        return {"runner": self.runners[number], "encoded_jit_config": encoded(files)}

    def serve_runner(self, number, call, body):
        """Returns the response, or `None` if there is no message."""
        url = f"{self.url}/runner/{number}/"
        own = next((it for it in self.jobs.values() if it["runner_id"] == number), None)
        match call:
            case "session":
                return {"sessionId": str(uuid.uuid4())}
            case "message":
                return self.assign(number, url, is_busy=own is not None)
            case "acquirejob":
                return self.job_message(own, url)
            case "renewjob":
                return {"lockedUntil": "2099-01-01T00:00:00Z"}
            case "actions":
                found = {"name": "boss/action", "resolved_name": "boss/action", "resolved_sha": ACTION_COMMIT}
                found |= {"version": "main", "tar_url": f"{url}repos/boss/action/tarball/{ACTION_COMMIT}"}
                return {"actions": {"boss/action@main": found | {"authentication": {"token": "t0ken"}}}}
            case "completejob":
                print(body)
                own |= {
                    "status": "completed",
                    "conclusion": "success" if body["conclusion"] == "succeeded" else "failure",
                }
                del self.runners[number]
        return {}

    def assign(self, number, url, is_busy):
        def queued():
            return not is_busy and next((it for it in self.jobs.values() if it["status"] == "queued"), None)

        with self.changed:
            if not (job := self.changed.wait_for(queued, timeout=1)):
                return None
            job |= {"status": "in_progress", "runner_id": number}
        request = {"runner_request_id": str(uuid.uuid4()), "run_service_url": url}
        return {"messageId": 1, "messageType": "RunnerJobRequest", "body": json.dumps(request)}

    def job_message(self, job, url):
        token = ".".join(encoded(part).rstrip("=") for part in [{"typ": "JWT", "alg": "HS256"}, {"exp": 2**32}, ""])
        login = {"scheme": "OAuth", "parameters": {"AccessToken": token}}
        variables = {"system.github.launch_endpoint": url, "system.github.token": "t0ken", "system.github.job": "a"}
        github = context(repository="octo/app", server_url=self.url, sha=job["head_sha"], event=context())
        uses = {"type": "repository", "repositoryType": "GitHub", "name": "boss/action", "ref": "main"}
        return {
            "messageType": "RunnerJobRequest",
            "plan": {"planId": str(uuid.uuid4()), "planType": "actions", "version": 12},
            "timeline": {"id": str(uuid.uuid4())},
            "jobId": str(uuid.uuid4()),
            "jobName": "a",
            "jobDisplayName": "a",
            "requestId": job["id"],
            "resources": {"endpoints": [{"name": "SystemVssConnection", "url": url, "authorization": login}]},
            "variables": {name: {"value": value} for name, value in variables.items()},
            "contextData": {"github": github, "strategy": context(), "matrix": None},
            "steps": [step(uses, do="greet"), step({"type": "script"}, script=job["script"])],
        }


def action_archive():
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:gz") as tar:
        for name, value in ACTION.items():
            data = value if isinstance(value, bytes) else json.dumps(value).encode()
            entry = tarfile.TarInfo(f"boss-action/{name}")
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
    return content.getvalue()


class RunnerHandler(Handler):
    def do_GET(self):
        _, *parts = urlsplit(self.path).path.split("/")
        if parts[0] not in ("runner", "actions"):
            return super().do_GET()
        if parts[-1] in ("program", ACTION_COMMIT):
            self.server.downloads.append(parts[-1])
            return self.reply(200, PROGRAM.read_bytes() if parts[-1] == "program" else action_archive())
        number = int(parts[1]) if parts[0] == "runner" else 0
        answer = self.server.serve_runner(number, parts[-1], json.loads(self.read_body() or "null"))
        if answer is None:
            return self.reply(202, b"")
        return self.reply(200, json.dumps(answer).encode(), {"Content-Type": "application/json"})

    do_POST = do_PATCH = do_DELETE = do_GET

    def read_body(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        while self.headers["Transfer-Encoding"] and (piece := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]):
            body += piece
        return body
