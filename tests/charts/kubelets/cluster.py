"""A cluster whose nodes have a kubelet, kube-proxy and Docker. The control plane runs beside the test.

The suite's network namespace has only the bridge that joins them, and the cluster's DNS forwards nothing.
"""

import json
import resource
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

from tests.charts.cluster.control_plane import SERVICES, ControlPlane
from tests.harness import CACHE, ROOT

from .machine import Machine

CONTROL = "10.77.0.1"
PAUSE = "localhost/pause:1"
CONTAINERD = f"""
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}}
"""
# The limits for the disk are the defaults.
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "cgroupDriver": "cgroupfs",
    "clusterDNS": [CONTROL],
    "clusterDomain": "cluster.local",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "failSwapOn": False,
    # These leave alone what only the whole kernel can change.
    "protectKernelDefaults": True,
    "oomScoreAdj": 0,
    "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
}
# The zeros keep kube-proxy from changing the whole kernel's limits for connections.
PROXY = {
    "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
    "kind": "KubeProxyConfiguration",
    "clusterCIDR": "10.244.0.0/16",
    "oomScoreAdj": 0,
    "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
}


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


class Cluster(ControlPlane):
    def __init__(self, home: Path) -> None:
        super().__init__(home, [2379, 2380, 6443], CONTROL)
        self.nodes: dict[str, Machine] = {}
        self.dockerds: dict[str, int] = {}

    def start(self) -> None:
        ip("link add lan up type bridge")
        ip(f"address add {CONTROL}/24 dev lan")
        super().start()
        config = self.kubeconfig("root")
        self.spawn("kube-scheduler", f"--kubeconfig={config}", "--secure-port=0", "--leader-elect=false")
        corefile = self.home / "Corefile"
        corefile.write_text(f". {{\n kubernetes cluster.local {{\n  kubeconfig {config} test\n }}\n}}\n")
        self.spawn("coredns", "-conf", str(corefile))
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        self.create(
            "/apis/storage.k8s.io/v1/storageclasses",
            "local",
            metadata={"name": "local", "annotations": default},
            provisioner="kubernetes.io/no-provisioner",
            volumeBindingMode="WaitForFirstConsumer",
        )

    def stop(self) -> None:
        for node in self.nodes.values():
            node.close()
        super().stop()

    def add_nodes(self, stores: list[str]) -> None:
        """Starts node-0, node-1 and so on, each with one of these image stores for Docker."""
        count = len(stores)
        for number, store in enumerate(stores):
            node = self.nodes[f"node-{number}"] = Machine(self.home / f"node-{number}", [ROOT, CACHE, self.home])
            # A copy, because `kubectl config` changes it.
            node.run(f"install -Dt /root/.kube {self.certificate}; cp {self.kubeconfig('root')} /root/.kube/config")
            node.export(PATH=f"/usr/local/bin:/usr/sbin:/usr/bin:{CACHE}/kubelet/bin")
            self.connect(node, number, others=set(range(count)) - {number})
            self.start_engines(node, store)
            self.start_kubelet(node, number)
        self.wait("/api/v1/nodes", lambda nodes: sum(map(is_ready, nodes.values())) == count)

    def connect(self, node: Machine, number: int, others: set[int]) -> None:
        ip(f"link add {node.name} up master lan type veth peer name eth0 netns {node.process.pid}")
        ip(f"route add {pods_of(number)} via {address_of(number)}")
        node.run(f"ip address add {address_of(number)}/24 dev eth0; ip link set eth0 up")
        node.run(f"ip route add {SERVICES} dev eth0")
        for other in others:
            node.run(f"ip route add {pods_of(other)} via {address_of(other)}")
        # If Docker has to turn forwarding on, it also makes the firewall drop what is forwarded.
        node.run("sysctl net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1")
        node.write("/etc/resolv.conf", f"nameserver {CONTROL}")
        addresses = {"type": "host-local", "subnet": pods_of(number), "dataDir": "/run/cni"}
        bridge = {"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True, "ipam": addresses}
        node.write(
            "/etc/cni/net.d/00-pods.conflist", json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
        )

    def start_engines(self, node: Machine, store: str) -> None:
        """One containerd serves the kubelet and Docker."""
        node.write("/etc/containerd/config.toml", CONTAINERD)
        self.start_on(node, "containerd")
        node.until("ctr version")
        node.write(
            "/etc/docker/daemon.json", json.dumps({"features": {"containerd-snapshotter": store == "containerd"}})
        )
        self.start_docker(node)
        sleeps = """'ENTRYPOINT ["/busybox", "sleep", "inf"]'"""
        node.run(f"tar -cC /usr/bin busybox | docker import --change {sleeps} - {PAUSE}")
        node.run(f"docker save {PAUSE} | ctr --namespace k8s.io images import -")

    def start_docker(self, node: Machine) -> None:
        self.dockerds[node.name] = self.start_on(node, "dockerd --containerd=/run/containerd/containerd.sock")
        node.until("docker version")

    def start_kubelet(self, node: Machine, number: int) -> None:
        # Both would read JSON strictly, unless it is a document of YAML.
        node.write("/etc/kubelet.yaml", f"---\n{json.dumps(KUBELET)}")
        config = str(self.kubeconfig("root"))
        node.write("/etc/kube-proxy.yaml", f"---\n{json.dumps(PROXY | {'clientConnection': {'kubeconfig': config}})}")
        self.start_on(node, f"kubelet --config=/etc/kubelet.yaml --kubeconfig={config} --node-ip={address_of(number)}")
        self.start_on(node, "kube-proxy --config=/etc/kube-proxy.yaml")

    def start_on(self, node: Machine, command: str) -> int:
        return node.spawn(f"exec {command}", self.home / f"{node.name}-{command.split()[0]}.log")

    def add_volume(self, node: Machine, name: str) -> str:
        """Makes a volume for one claim, and returns its directory. Unlike a `hostPath`, it gets the pod's `fsGroup`."""
        path = f"/var/lib/volumes/{name}"
        node.run(f"mkdir -p {path}")
        here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}
        volume = {
            "storageClassName": "local",
            "capacity": {"storage": "20Gi"},
            "accessModes": ["ReadWriteOnce", "ReadWriteMany"],
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
        }
        self.create("/api/v1/persistentvolumes", name, spec=volume)
        return path

    def expose(self, url: str) -> str:
        """Lets the pods reach a service on the suite's loopback. Returns its address for them."""
        port = urlsplit(url).port
        Path("/proc/sys/net/ipv4/conf/lan/route_localnet").write_text("1")
        to_loopback = f"-d {CONTROL} -p tcp --dport {port} -j DNAT --to-destination 127.0.0.1"
        # The service also takes them for local clients.
        from_loopback = f"-p tcp --dport {port} -j SNAT --to-source 127.0.0.1"
        of_pods = {"PREROUTING": to_loopback, "INPUT": from_loopback}
        of_tests = {"OUTPUT": to_loopback, "POSTROUTING": from_loopback}
        for chain, rule in (of_pods | of_tests).items():
            subprocess.run(["iptables", "-t", "nat", "-A", chain, *rule.split()], check=True)
        return url.replace("127.0.0.1", CONTROL)


def address_of(number: int) -> str:
    return f"10.77.0.{10 + number}"


def pods_of(number: int) -> str:
    return f"10.244.{number}.0/24"


def has_condition(found: dict, kind: str) -> bool:
    return any(it["type"] == kind and it["status"] == "True" for it in found["status"].get("conditions", []))


def is_ready(node_or_pod: dict) -> bool:
    return has_condition(node_or_pod, "Ready")
