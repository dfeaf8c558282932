"""A release of the chart in a namespace of its own, as the admin of that namespace handles it."""

import json
import os
import subprocess
import uuid
from pathlib import Path

from tests.charts import guide
from tests.charts.chart import CHART, Refused, container_of, merged

from .control_plane import ControlPlane

NAME = "longshore"  # as in the guide, whose commands name its objects
OWN_CLAIM, SHARED_CLAIM = "state-longshore-coordinator-0", "longshore-coordinators"


class Release:
    def __init__(self, cluster: ControlPlane) -> None:
        self.cluster, self.namespace = cluster, f"test-{uuid.uuid4().hex[:8]}"
        cluster.create("/api/v1/namespaces", self.namespace)
        role = {"kind": "ClusterRole", "name": "admin"}
        bindings = self.path("rolebindings", "apis/rbac.authorization.k8s.io/v1")
        cluster.create(bindings, "tenant", roleRef=role, subjects=[{"kind": "User", "name": "tenant"}])
        # Use none of the caller's environment variables, which could point to a real cluster.
        kubeconfig = cluster.kubeconfig("tenant", self.namespace)
        self.env = {"PATH": os.environ["PATH"], "HOME": str(cluster.home), "KUBECONFIG": str(kubeconfig)}

    def run(self, *command: str | Path, stdin: str = "") -> str:
        done = subprocess.run(command, env=self.env, input=stdin, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Refused(done.stdout + done.stderr)
        return done.stdout

    def helm(self, verb: str, *layers: dict, chart: Path = CHART, flags: tuple[str, ...] = ()) -> str:
        return self.run("helm", verb, NAME, chart, *flags, "--values", "-", stdin=json.dumps(merged(*layers)))

    def apply(self, *layers: dict, chart: Path = CHART) -> None:
        """Renders the chart and applies the result, as Argo CD does. The templates cannot query the cluster."""
        self.run(
            "kubectl", "apply", "-f", "-", stdin=self.helm("template", *layers, chart=chart, flags=("--no-hooks",))
        )

    def as_in_the_guide(self, start: str) -> None:
        [command] = guide.commands(start)
        self.run(*command)

    def uninstall(self) -> None:
        """Returns when the garbage collector has removed what the workloads owned."""
        self.as_in_the_guide("helm uninstall")
        self.cluster.wait(self.path("pods"), lambda pods: not pods)
        self.cluster.wait(self.path("controllerrevisions", "apis/apps/v1"), lambda revisions: not revisions)

    def path(self, kind: str, api: str = "api/v1") -> str:
        return f"/{api}/namespaces/{self.namespace}/{kind}"

    def objects(self, kind: str, api: str = "api/v1") -> dict[str, dict]:
        return self.cluster.wait(self.path(kind, api))

    def claims(self) -> dict[str, str]:
        """The ids of the volume claims that are not about to be deleted."""
        claims = {name: claim["metadata"] for name, claim in self.objects("persistentvolumeclaims").items()}
        return {
            name: it["uid"] for name, it in claims.items() if not {"deletionTimestamp", "ownerReferences"} & set(it)
        }

    def coordinators(self) -> dict:
        return self.objects("statefulsets", "apis/apps/v1")[f"{NAME}-coordinator"]

    def roll_out(self, *, ready: bool = True) -> list[dict]:
        """Waits until each coordinator's pod is of the newest template. Reports it as ready, as its kubelet would."""
        name = f"{NAME}-coordinator"

        def observed(sets: dict) -> bool:
            return sets[name]["status"].get("observedGeneration") == sets[name]["metadata"]["generation"]

        workload = self.cluster.wait(self.path("statefulsets", "apis/apps/v1"), observed)[name]
        # A rolling update starts with the last pod.
        names = [f"{name}-{n}" for n in reversed(range(workload["spec"]["replicas"]))]
        pods = []
        for pod in names:
            pods.append(self.pod(pod, workload["status"]["updateRevision"]))
            if ready:
                status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
                self.cluster.request("PATCH", self.path(f"pods/{pod}/status"), json={"status": status})
        return pods

    def pod(self, name: str, revision: str) -> dict:
        def is_there(pods: dict) -> bool:
            return name in pods and pods[name]["metadata"]["labels"]["controller-revision-hash"] == revision

        return self.cluster.wait(self.path("pods"), is_there)[name]


def images(pods: list[dict]) -> set[str]:
    return {container_of(pod)["image"] for pod in pods}


def mounted_claims(pods: list[dict]) -> set[str]:
    volumes = [volume for pod in pods for volume in pod["spec"]["volumes"]]
    return {volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume}
