"""Installs that fail, evictions, and an upgrade under load."""

from tests.harness import releases, until

from .fleet import WORKERS, is_stopping, pool_on, restarts_of


def test_waiting_fails_while_a_worker_crashes(fleet, values):
    no_engine = {"worker": {"docker": {"socket": "/run/none.sock"}}}
    assert "DaemonSet" in fleet.helm("install", values, no_engine, flags="--wait --timeout=30s", code=1)
    fleet.worker_on(fleet.cluster.nodes["node-1"], restarts_of)
    fleet.admin.until(f"kubectl logs {WORKERS}", prints="none.sock")
    fleet.admin.run(f"kubectl rollout status {WORKERS} --timeout=1s", code=1)


def test_an_evicted_worker_finishes_its_step_and_takes_no_other(fleet, install):
    scaled = {"pools": [pool_on("node-1", slots=2, autoscaling={"enabled": True})]}
    old = install(scaled, {"autoscaling": {"prometheus": {"url": "http://prometheus:9090"}}})
    node, before = fleet.start_waiting_step(), fleet.workers()
    running = fleet.admin.json("longshore --output json show last")[0]["run"]
    evicting = fleet.admin.spawn(f"kubectl drain {node.name} --delete-emptydir-data", "/root/drain.log")
    fleet.admin.until(f"kubectl logs {old['metadata']['name']}", prints='"seconds":1800')
    waiting = fleet.submit({"run": "true"})
    node.end_waiting_step()
    assert fleet.admin.wait(evicting) == 0
    assert len(fleet.admin.json(f"longshore --output json watch {running}")[-1]["steps"][0]["attempts"]) == 1
    assert fleet.admin.json(f"longshore --output json show {waiting}")[0]["steps_settled"] == 0

    fleet.admin.run(f"kubectl uncordon {node.name}")
    fleet.longshore("watch", waiting)
    assert [it["worker"] for it in fleet.admin.json("longshore --output json workers")] == [before[node.name]["worker"]]


def test_an_upgrade_from_0_4_0_keeps_a_step_and_a_sandbox(fleet, values):
    admin = fleet.admin
    old_chart = releases.chart_of("0.4.0", fleet.cluster.home)
    # 0.4.0 refuses the slash at the end of the operator's address.
    broker = {"broker": {"existingSecret": "", "url": fleet.broker.removesuffix("/")}}
    # Its chart refuses the guide's newer value.
    admin.run("sed --in-place=.whole /^checkNodes:/d values.yaml")
    fleet.helm("install", values, broker, {"image": {"tag": "0.4.0"}}, chart=str(old_chart), flags="--wait")
    admin.run("mv values.yaml.whole values.yaml")
    fleet.use_service()
    assert [it["version"][:5] for it in fleet.workers().values()] == ["0.4.0"]

    box = fleet.longshore("sandbox", "create", "busybox:latest", "--network", "none", "--timeout", "30m")
    fleet.longshore("sandbox", "exec", box, "sh", "-c", "sleep 86400 >/dev/null 2>&1 & echo $! >/tmp/pid")
    call = f'longshore sandbox exec {box} sh -c "echo $n >>/tmp/calls"'
    loop = f"n=0; until [ -e stop ]; do n=$((n + 1)); if {call} 2>>refused; then echo $n; fi; sleep 0.2; done"
    calling = admin.spawn(loop, "/root/answered")
    node = fleet.start_waiting_step()
    old = fleet.worker_on(node)

    fleet.helm("upgrade", values, broker)
    fleet.worker_on(node, is_stopping)
    node.end_waiting_step()
    fleet.until_replaced(node, old)
    admin.run("kubectl rollout status statefulset/longshore-coordinator")
    until("the new worker is listed", lambda: list(fleet.workers()) == [node.name])
    admin.check_waiting_step_passed_at_once()

    before = len(admin.run("cat answered").split())
    until("the sandbox answers again", lambda: len(admin.run("cat answered").split()) > before)
    admin.run("touch stop")
    assert admin.wait(calling) == 0
    ran = fleet.longshore("sandbox", "exec", box, "sh", "-c", "kill -0 $(cat /tmp/pid) && cat /tmp/calls").split()
    assert len(ran) == len(set(ran)) and set(admin.run("cat answered").split()) <= set(ran)
    print(f"{len(ran)} calls ran; the others got:\n{admin.run('sort refused | uniq --count')}")
    fleet.longshore("sandbox", "rm", box)
