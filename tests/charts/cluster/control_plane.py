"""etcd, Kubernetes' API server and its controllers. There is no scheduler and no kubelet."""

import json
import secrets
import subprocess
from collections.abc import Callable
from pathlib import Path

import requests

from tests.harness import TIMEOUT_S, until

SERVICES = "10.96.0.0/16"


class ControlPlane:
    """Its user `root` may do anything. `tenant` has only the rights that a namespace gives it."""

    def __init__(self, home: Path, ports: list[int], address: str = "127.0.0.1") -> None:
        self.home, self.address, self.processes = home, address, []
        self.etcd, self.peer = (f"http://127.0.0.1:{port}" for port in ports[:2])
        self.url = f"https://{address}:{ports[2]}"
        self.tokens = {user: secrets.token_hex(16) for user in ["root", "tenant"]}
        self.certificate = home / "apiserver.crt"

    def start(self) -> None:
        self.spawn(
            "etcd",
            f"--data-dir={self.home}/etcd",
            f"--listen-client-urls={self.etcd}",
            f"--advertise-client-urls={self.etcd}",
            f"--listen-peer-urls={self.peer}",
            f"--initial-advertise-peer-urls={self.peer}",
            f"--initial-cluster=default={self.peer}",
        )
        self.start_api_server()
        self.spawn(
            "kube-controller-manager",
            f"--kubeconfig={self.kubeconfig('root')}",
            f"--flex-volume-plugin-dir={self.home}/plugins",
            "--secure-port=0",
            "--leader-elect=false",
        )
        # Wait until a controller has aggregated the role's rules from other roles.
        self.wait("/apis/rbac.authorization.k8s.io/v1/clusterroles", lambda roles: may_deploy(roles["admin"]))

    def start_api_server(self) -> None:
        key, tokens = self.home / "accounts.key", self.home / "tokens.csv"
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        tokens.write_text(f"{self.tokens['root']},root,1,system:masters\n{self.tokens['tenant']},tenant,2\n")
        self.spawn(
            "kube-apiserver",
            f"--etcd-servers={self.etcd}",
            f"--bind-address={self.address}",
            f"--secure-port={self.url.rsplit(':')[-1]}",
            # No Service may lead to a loopback address, so the API server must not register its own.
            f"--advertise-address={self.address}",
            "--endpoint-reconciler-type=none",
            f"--service-cluster-ip-range={SERVICES}",
            "--kubelet-preferred-address-types=InternalIP",
            f"--cert-dir={self.home}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            f"--service-account-issuer={self.url}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
        )
        until("the API server is ready", self.is_ready)

    def is_ready(self) -> bool:
        for process in self.processes:
            assert process.poll() is None, (self.home / f"{process.args[0]}.log").read_text()
        try:
            return bool(self.request("GET", "/readyz"))
        except OSError:  # no certificate yet, no listener, or not ready
            return False

    def spawn(self, *command: str) -> None:
        with (self.home / f"{command[0]}.log").open("w") as log:
            self.processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def stop(self) -> None:
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def kubeconfig(self, user: str, namespace: str = "default") -> Path:
        config = {
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": "apiserver.crt"}}],
            "users": [{"name": user, "user": {"token": self.tokens[user]}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": user, "namespace": namespace}}],
            "current-context": "test",
        }
        path = self.home / f"{user}-{namespace}.kubeconfig"
        path.touch(0o600)
        path.write_text(json.dumps(config))
        return path

    def request(self, method: str, path: str, **options) -> requests.Response:
        headers = {"Authorization": f"Bearer {self.tokens['root']}"}
        if method == "PATCH":
            headers["Content-Type"] = "application/merge-patch+json"
        response = requests.request(
            method, self.url + path, headers=headers, verify=str(self.certificate), timeout=TIMEOUT_S, **options
        )
        if not response.ok:
            raise OSError(f"{method} {path}: {response.text}")
        return response

    def create(self, collection: str, name: str, **fields) -> None:
        self.request("POST", collection, json={"metadata": {"name": name}} | fields)

    def wait(self, collection: str, condition: Callable[[dict[str, dict]], object] = lambda _: True) -> dict[str, dict]:
        """Watches until the objects, by their names, meet the condition, and returns them."""
        listed = self.request("GET", collection).json()
        found = {item["metadata"]["name"]: item for item in listed["items"]}
        if condition(found):
            return found
        # The server ends the watch before the client's own limit.
        query = {"watch": 1, "resourceVersion": listed["metadata"]["resourceVersion"], "timeoutSeconds": TIMEOUT_S - 5}
        with self.request("GET", collection, params=query, stream=True) as events:
            for event in map(json.loads, events.iter_lines(chunk_size=None)):
                assert event["type"] != "ERROR", event
                name = event["object"]["metadata"]["name"]
                found[name] = event["object"]
                if event["type"] == "DELETED":
                    del found[name]
                if condition(found):
                    return found
        raise AssertionError(f"waited in vain for {collection}, which has {sorted(found)}")


def may_deploy(role: dict) -> bool:
    rules = [rule for rule in role.get("rules") or [] if "statefulsets" in rule.get("resources", [])]
    return {"create", "list"} <= {verb for rule in rules for verb in rule["verbs"]}
