"""A fleet that serves repositories."""

from tests.harness import ADMIN, BUSYBOX, Longshore, free_port, until

SOURCES = {"sources": [{"path": ".", "target": "/src"}], "workdir": "/src"}


def pipeline(on, *steps, **keys):
    """Builds a pipeline. By default, a step is named `s` and runs on busybox with the commit's files."""
    steps = [{"name": "s"} | (it if isinstance(it, dict) else {"run": it}) for it in steps]
    return {"name": "ci", "on": on, "defaults": {"image": BUSYBOX, "keep_going": True} | SOURCES, "steps": steps} | keys


class Coordinator:
    """A coordinator that can be killed, and started again at its address."""

    def __init__(self, fleet, *flags):
        self.fleet, self.address = fleet, f"127.0.0.1:{free_port()}"
        self.url, self.flags = f"http://{self.address}", ["--listen", self.address, *flags]
        self.start()

    def start(self):
        _, self.process = self.fleet.start("listens on", "coordinator", *self.flags, token=ADMIN)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Fleet(Longshore):
    def __init__(self, home):
        super().__init__(home)
        (home / "key").write_text("0123456789abcdef" * 2)
        self.env["LONGSHORE_SECRETS_KEY"] = str(home / "key")

    def serve(self, *flags):
        address = f"127.0.0.1:{free_port()}"
        self.coordinator("--public-url", f"http://{address}", *flags, listen=address)
        self.worker(ADMIN, "--slots", "6")
        self.env["LONGSHORE_TOKEN"] = ADMIN
        return self

    def add(self, url, token, *flags):
        """Connects a repository, and returns the API's view of it."""
        return self.json("repo", "add", url, *(["--forge-token", token] if token else []), *flags)[0]

    def connect(self, repository, *flags):
        repository.token = repository.gitea.token(repository.owner)
        repository.view = self.add(repository.url, repository.token["sha1"], *flags)
        return repository.view

    def get(self, path, **query):
        answer = self.api("GET", path, ADMIN, params={"tenant": "*"} | query)
        assert answer.ok, answer.text
        return answer

    def runs(self, view, commit=None):
        also = {"also": f"commit={commit}"} if commit else {}
        return self.get("/v1/runs", label=f"longshore.repository={view['name']}", limit=1000, **also).json()["runs"]

    def event(self, view, commit, state="done", kind=None):
        """Waits until the commit's event has this state, and returns the event."""

        def found():
            events = self.get(f"/v1/repositories/{view['id']}/events", limit=200).json()["events"]
            events = [it for it in events if kind in (None, it["event"])]
            return next((it for it in events if (it["commit"], it["state"]) == (commit, state)), None)

        return until(f"the event of {commit} is {state}", found)

    def settled(self, run):
        self.get(f"/v1/runs/{run}/events")  # ends with the run
        return self.get(f"/v1/runs/{run}").json()

    def log(self, run):
        """The log of a run, without step names. `run` is a run id or a commit status."""
        run = run if isinstance(run, str) else run["target_url"].split("/")[-1]
        self.settled(run)
        return [line.split("| ", 1)[-1] for line in self.get(f"/v1/runs/{run}/logs").text.splitlines()]

    def notes(self, view):
        return {it["topic"]: it["message"] for it in self.get(f"/v1/repositories/{view['id']}").json()["notes"]}

    def noted(self, view, topic, words=""):
        """Waits for a notice about the repository, and checks that the web UI and `doctor` also show it."""
        message = until(f"{topic} says {words}", lambda: words in (it := self.notes(view).get(topic, "")) and it)
        assert words in self.get(f"/repositories/{view['id']}").text
        assert any(view["name"] in line and words in line for line in self.call("doctor")[1].splitlines())
        return message
