"""Stands in for a Kubernetes node: starts the pods of a rendering with runc.

A pod gets its rendered command, variables, volumes, user, capabilities, pid namespace and read-only root. It gets no
resource limits and no seccomp profile. It shares the machine's network, so `0.0.0.0` in an argument becomes a loopback
address of its own, and /etc/hosts stands in for the Services.
"""

import json
import re
import secrets
import shutil
import subprocess
import uuid
from pathlib import Path

import requests

from tests.harness import AS_ROOT, BINARY, TIMEOUT_S, as_root, check, services, until

from .chart import Rendering, container_of, named, pod_of, selects, texts_of


def make_image(root: Path) -> None:
    """The binary's libraries, and the link that Debian has. The binary itself is mounted."""
    for library in ["/etc/ld.so.cache", *re.findall(r"/\S+", subprocess.check_output(["ldd", BINARY], text=True))]:
        (root / library[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, root / library[1:])
    for directory in ["run", "var"]:
        (root / directory).mkdir()
    (root / "var/run").symlink_to("/run")
    (root / "etc/nsswitch.conf").write_text("hosts: files\n")
    (root / "etc/host.conf").write_text("multi on\n")


def bind(source: Path | str, destination: str, *options: str) -> dict:
    return {"type": "bind", "source": str(source), "destination": destination, "options": ["rbind", *options]}


class Node:
    def __init__(self, home: Path, rendering: Rendering, namespace: str, existing_secrets: dict[str, dict]) -> None:
        self.home, self.rendering, self.namespace = home, rendering, namespace
        self.secrets = existing_secrets | {it["metadata"]["name"]: texts_of(it) for it in rendering.all("Secret")}
        self.pods: list[Pod] = []
        self.network = f"127.{1 + secrets.randbelow(254)}.{secrets.randbelow(256)}"
        self.coordinators = rendering.one("StatefulSet")
        self.hosts = home / "hosts"
        self.hosts.write_text("")

    def start_coordinators(self) -> list[Pod]:
        pods = [self.add(self.coordinators, str(n)) for n in range(self.coordinators["spec"]["replicas"])]
        self.hosts.write_text("".join(f"{pod.address} {name}\n" for pod in pods for name in self.dns_names(pod)))
        return [pod.start() for pod in pods]

    def start_worker(self, pool: str = "default") -> Pod:
        [workload] = [it for it in self.rendering.with_pods() if selects({"longshore/pool": pool}, it)]
        return self.add(workload, str(len(self.pods))).start()

    def helm_test(self) -> Pod:
        return self.add(self.rendering.one("Pod"), str(len(self.pods))).start()

    def add(self, workload: dict, suffix: str) -> Pod:
        name = f"{workload['metadata']['name']}-{suffix}"
        self.pods.append(Pod(self, workload, name, f"{self.network}.{len(self.pods) + 1}"))
        return self.pods[-1]

    def dns_names(self, pod: Pod) -> list[str]:
        services = [it for it in self.rendering.all("Service") if selects(it["spec"]["selector"], pod.workload)]
        names = [it["metadata"]["name"] for it in services if it["spec"].get("clusterIP") != "None"]
        headless = {it["metadata"]["name"] for it in services} - set(names)
        governing = headless & {pod.workload["spec"]["serviceName"]}
        return names + [f"{pod.name}.{service}.{self.namespace}.svc" for service in governing]

    def close(self) -> None:
        running = [pod for pod in self.pods if pod.workload is self.coordinators and pod.is_running()]
        try:
            if running:
                running[0].as_coordinator().check_runs()
        finally:
            # Stop the workers first, because they report their shutdown to a coordinator.
            for pod in reversed(self.pods):
                pod.remove()
                print(f"--- {pod.name}\n{pod.log()}")
            as_root("rm", "-rf", "--one-file-system", self.home)


class Pod:
    def __init__(self, node: Node, workload: dict, name: str, address: str) -> None:
        self.node, self.workload, self.name, self.address = node, workload, name, address
        self.spec, self.container = pod_of(workload)["spec"], container_of(workload)
        self.security = self.spec.get("securityContext", {}) | self.container["securityContext"]
        self.home, self.id, self.process = node.home / name, uuid.uuid4().hex, None
        self.runc = ["runc", "--root", self.home / "runc"]

    def start(self) -> Pod:
        make_image(self.home / "root")
        (self.home / "config.json").write_text(json.dumps(self.runtime_config()))
        with (self.home / "log").open("w") as log:
            command = [*AS_ROOT, *self.runc, "run", "--bundle", self.home, self.id]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def log(self) -> str:
        return (self.home / "log").read_text()

    def url(self, port_name: str) -> str:
        return f"http://{self.address}:{named(self.container['ports'], port_name)['containerPort']}"

    def probe(self, kind: str) -> bool:
        assert self.process.poll() is None, self.log()
        request = self.container[f"{kind}Probe"]["httpGet"]
        try:
            return requests.get(self.url(request["port"]) + request["path"], timeout=TIMEOUT_S).ok
        except requests.ConnectionError:
            return False

    def ready(self) -> Pod:
        until("the pod has started", lambda: self.probe("startup"))
        until("the pod is ready", lambda: self.probe("readiness"))
        assert self.probe("liveness")
        return self

    def terminate(self) -> None:
        as_root(*self.runc, "kill", self.id, "TERM")

    def exit_code(self) -> int:
        return self.process.wait(TIMEOUT_S)

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def as_coordinator(self) -> check.Coordinator:
        variables = self.environment()
        if url := variables.get("LONGSHORE_DATABASE"):
            client = check.psql(url)
        else:
            [state] = [it for it in self.mounts() if it["destination"] == "/var/lib/longshore"]
            client = check.sqlite(f"{state['source']}/coordinator.db")
        scheme = "https" if any(it.startswith("--tls-cert") for it in self.container["args"]) else "http"
        address = self.url("http").replace("http", scheme, 1)
        return check.Coordinator(address, variables["LONGSHORE_TOKEN"], lambda it: as_root(*client, it).splitlines())

    def remove(self) -> None:
        if not self.is_running():
            return
        try:
            self.terminate()
            self.exit_code()
        except subprocess.SubprocessError:
            as_root(*self.runc, "delete", "--force", self.id)
            self.exit_code()

    def runtime_config(self) -> dict:
        assert self.security["capabilities"]["drop"] == ["ALL"]
        capabilities = [f"CAP_{name}" for name in self.security["capabilities"].get("add", [])]
        args = [arg.replace("=0.0.0.0:", f"={self.address}:") for arg in self.container["args"]]
        groups = [self.security["fsGroup"]] if "fsGroup" in self.security else []
        namespaces = ["mount", "uts", "ipc"] + ([] if self.spec.get("hostPID") else ["pid"])
        return {
            "ociVersion": "1.0.2",
            "hostname": self.name,
            "root": {"path": "root", "readonly": self.security["readOnlyRootFilesystem"]},
            "mounts": self.mounts(),
            "process": {
                "args": self.container["command"] + args,
                "env": [f"{name}={value}" for name, value in self.environment().items()],
                "cwd": "/",
                "user": {"uid": self.security["runAsUser"], "gid": 0, "additionalGids": groups},
                "capabilities": dict.fromkeys(["bounding", "effective", "permitted"], capabilities),
                "noNewPrivileges": not self.security["allowPrivilegeEscalation"],
            },
            "linux": {
                "namespaces": [{"type": kind} for kind in namespaces],
                "rootfsPropagation": "rslave",
                # Put the pod under the Docker Engine's cgroup, so that services.sh ends the pod even if these tests are
                # killed.
                "cgroupsPath": f"/longshore-{services.mark()}-1/pod-{self.id}",
            },
        }

    def environment(self) -> dict[str, str]:
        variables = {"PATH": "/usr/local/bin"}
        for variable in self.container["env"]:
            source = variable.get("valueFrom", {})
            if reference := source.get("secretKeyRef"):
                value = self.node.secrets[reference["name"]][reference["key"]]
            elif reference := source.get("fieldRef"):
                value = self.field(reference)
            else:
                value = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], variable["value"])
            variables[variable["name"]] = value
        return variables

    def field(self, reference: dict) -> str:
        annotations = pod_of(self.workload)["metadata"]["annotations"]
        fields = {f"metadata.annotations['{key}']": value for key, value in annotations.items()}
        return (fields | {"metadata.name": self.name})[reference["fieldPath"]]

    def mounts(self) -> list[dict]:
        mounts = [
            {"type": "proc", "source": "proc", "destination": "/proc"},
            {"type": "sysfs", "source": "sysfs", "destination": "/sys", "options": ["ro"]},
            {"type": "tmpfs", "source": "tmpfs", "destination": "/dev", "options": ["mode=755"]},
            bind(Path(BINARY).resolve(), "/usr/local/bin/longshore", "ro"),
            bind(self.node.hosts, "/etc/hosts", "ro"),
        ]
        # Mount outer directories first, as container runtimes do.
        for mount in sorted(self.container["volumeMounts"], key=lambda mount: mount["mountPath"].count("/")):
            propagation = {None: "rprivate", "HostToContainer": "rslave"}[mount.get("mountPropagation")]
            access = "ro" if mount.get("readOnly") else "rw"
            mounts.append(bind(self.volume(mount["name"]), mount["mountPath"], access, propagation))
        return mounts

    def volume(self, name: str) -> Path:
        """Makes the volume's directory, or renews its files."""
        claims = [claim["metadata"] for claim in self.workload["spec"].get("volumeClaimTemplates", [])]
        volume = named(self.spec["volumes"] + claims, name)
        if host := volume.get("hostPath"):
            if host["type"] == "DirectoryOrCreate":
                as_root("mkdir", "-p", host["path"])
            return Path(host["path"])
        shared = volume.get("persistentVolumeClaim")
        path = self.node.home / shared["claimName"] if shared else self.home / "volumes" / name
        owner = ["--owner=0", f"--group={self.security.get('fsGroup', 0)}"]
        as_root("install", "--directory", *owner, "--mode=777" if "emptyDir" in volume else "--mode=775", path)
        source = volume.get("secret") or volume.get("downwardAPI") or {}
        for item in source.get("items", []):
            secret = source.get("secretName")
            text = self.node.secrets[secret][item["key"]] if secret else self.field(item["fieldRef"])
            mode = f"--mode={source.get('defaultMode', 0o644):o}"
            as_root("install", *owner, mode, "/dev/stdin", path / item["path"], stdin=text)
        return path
