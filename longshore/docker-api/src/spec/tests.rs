use std::collections::BTreeMap;

use longshore_supervisor::calls::{Program, Size, Start, UNSET};
use serde_json::{Value, json};

use super::{Spec, signal};
use crate::error::Result;
use crate::networks::{Network, Networks};

fn spec(body: &Value) -> Spec {
    Spec::read(body, &[]).unwrap()
}

fn refusal_of(body: &Value) -> Option<String> {
    Spec::read(body, &["cap_net_admin".to_owned()]).err().map(|error| error.to_string())
}

/// The compose service of the container `box`, on an Engine with the networks `own` and `closed`.
fn service(body: &Value) -> Value {
    let networks = Networks::default();
    let mut closed = Network::new("closed");
    closed.is_internal = true;
    networks.add(closed).unwrap();
    networks.add(Network::new("own")).unwrap();
    let spec = spec(body);
    spec.service("box", "", &networks.endpoints(&spec, false).unwrap())
}

fn completed(body: &Value, image: &Value) -> Result<Spec> {
    let mut spec = spec(body);
    spec.complete(&Program::default(), &serde_json::from_value(json!({ "Config": image })).unwrap())?;
    Ok(spec)
}

fn ports(spec: &Spec) -> Vec<(u16, u16)> {
    spec.ports.iter().map(|port| (port.inside, port.outside)).collect()
}

#[test]
fn a_setting_that_cannot_be_served_is_refused_by_its_name() {
    for (host, name) in [
        (json!({ "Privileged": true }), "Privileged"),
        (json!({ "RestartPolicy": { "Name": "always" } }), "RestartPolicy"),
        (json!({ "RestartPolicy": { "Name": "no", "MaximumRetryCount": 3 } }), "MaximumRetryCount"),
        (json!({ "IpcMode": "host" }), "IpcMode"),
        (json!({ "Isolation": "hyperv" }), "Isolation"),
        (json!({ "LogConfig": { "Type": "syslog" } }), "LogConfig"),
        (json!({ "MaskedPaths": [] }), "MaskedPaths"),
        (json!({ "ReadonlyPaths": [] }), "ReadonlyPaths"),
    ] {
        assert_eq!(refusal_of(&json!({ "HostConfig": host })), Some(format!("Longshore does not serve `{name}`")));
    }
    assert_eq!(refusal_of(&json!({ "Domainname": "a" })).unwrap(), "Longshore does not serve `Domainname`");
    let address = json!({ "NetworkingConfig": { "EndpointsConfig": { "own": { "MacAddress": "a" } } } });
    assert_eq!(refusal_of(&address).unwrap(), "Longshore does not serve `MacAddress`");
    let links = refusal_of(&json!({ "HostConfig": { "Links": ["db"] } })).unwrap();
    assert!(links.starts_with("Longshore does not serve `Links`; containers reach each other with"), "{links}");
}

#[test]
fn a_setting_that_asks_for_what_every_container_has_is_accepted() {
    let host = json!({
        "Privileged": false, "RestartPolicy": { "Name": "no" }, "IpcMode": "private", "Isolation": "default",
        "LogConfig": { "Type": "local" }, "CpuShares": 2, "Memory": 1, "AutoRemove": true,
    });
    assert_eq!(refusal_of(&json!({ "Image": "a", "HostConfig": host })), None);
}

#[test]
fn a_capability_must_be_granted_or_ignored() {
    assert_eq!(refusal_of(&json!({ "HostConfig": { "CapAdd": ["cap_chown", "NET_ADMIN"] } })), None);
    assert_eq!(
        refusal_of(&json!({ "HostConfig": { "CapAdd": ["sys_ptrace"] } })).unwrap(),
        "Longshore adds no capability; to run without SYS_PTRACE, use `longshore docker --ignore-cap SYS_PTRACE`"
    );
}

#[test]
fn only_single_tcp_ports_are_published() {
    let publish = |inside: &str, outside: &str| json!({ "HostConfig": { "PortBindings": { inside: [{ "HostPort": outside }] } } });
    assert_eq!(ports(&spec(&publish("80/tcp", "8080"))), [(80, 8080)]);
    assert_eq!(ports(&spec(&publish("80", ""))), [(80, 0)]);
    for (inside, outside, named) in [("53/udp", "", "53/udp"), ("80", "81-82", "81-82")] {
        let expected = format!("Longshore does not serve `PortBindings` for {named}, but only for single TCP ports");
        assert_eq!(refusal_of(&publish(inside, outside)), Some(expected));
    }
}

#[test]
fn the_program_is_process_one_without_input_or_terminal_unless_the_client_asks() {
    let plain = Start { tag: Some("entrypoint".to_owned()), as_init: true, ..Start::default() };
    assert_eq!(spec(&json!({})).start, plain);

    let host = json!({ "Init": true, "ConsoleSize": [24, 80] });
    let start = spec(&json!({ "OpenStdin": true, "Tty": true, "Env": ["A=b=c"], "HostConfig": host })).start;
    assert_eq!((start.input, start.as_init), (true, false));
    assert_eq!(start.terminal, Some(Size { rows: 24, columns: 80 }));
    assert_eq!(json!(start.env), json!({ "A": "b=c", "TERM": "xterm" }));
}

#[test]
fn limits_become_the_keys_of_a_compose_service() {
    let host = json!({
        "Memory": 1000, "PidsLimit": 7, "ReadonlyRootfs": true, "Tmpfs": { "/run": "size=1m" },
        "Ulimits": [{ "Name": "nofile", "Soft": 1, "Hard": 2 }], "ExtraHosts": ["db:127.0.0.2"],
    });
    let body = json!({ "Image": "a", "Hostname": "h", "User": "u", "WorkingDir": "/w", "HostConfig": host });
    let expected = json!({
        "image": "a", "hostname": "h", "user": "u", "working_dir": "/w", "network_mode": "bridge",
        "mem_limit": 1000, "pids_limit": 7, "read_only": true, "tmpfs": ["/run:size=1m"],
        "ulimits": { "nofile": { "soft": 1, "hard": 2 } }, "extra_hosts": ["db:127.0.0.2"],
    });
    assert_eq!(service(&body), expected);
    let unlimited = json!({ "HostConfig": { "Memory": 0, "PidsLimit": -1 } });
    assert_eq!(service(&unlimited), json!({ "network_mode": "bridge", "ulimits": {} }));
}

#[test]
fn the_limit_on_cpus_comes_from_a_quota_or_from_nano_cpus() {
    for (host, cpus) in [
        (json!({ "CpuQuota": 50_000 }), 0.5),
        (json!({ "CpuQuota": 50_000, "CpuPeriod": 0 }), 0.5),
        (json!({ "CpuQuota": 50_000, "CpuPeriod": 25_000 }), 2.0),
        (json!({ "NanoCpus": 1_500_000_000 }), 1.5),
    ] {
        assert_eq!(service(&json!({ "HostConfig": host }))["cpus"], json!(cpus));
    }
}

#[test]
fn an_added_capability_is_only_an_exception_from_the_dropped_ones() {
    let kept = |dropped: &[&str]| service(&json!({ "HostConfig": { "CapAdd": ["KILL"], "CapDrop": dropped } }));
    assert_eq!(kept(&["ALL"])["cap_add"], json!(["KILL"]));
    assert_eq!(kept(&[])["cap_add"], Value::Null);
}

#[test]
fn a_container_is_offline_without_a_network_that_leads_outside() {
    let mode = |body: Value| service(&body)["network_mode"].clone();
    assert_eq!(mode(json!({ "NetworkDisabled": true })), "none");
    for (network, expected) in [("none", "none"), ("closed", "none"), ("own", "bridge"), ("default", "bridge")] {
        assert_eq!(mode(json!({ "HostConfig": { "NetworkMode": network } })), expected, "{network}");
    }
    assert_eq!(mode(json!({ "NetworkingConfig": { "EndpointsConfig": { "closed": {}, "own": {} } } })), "bridge");
}

#[test]
fn a_container_knows_its_own_names_in_a_network_of_the_client() {
    let longest = "a".repeat(63);
    let aliases = json!({ "own": { "Aliases": ["db", longest, "b".repeat(64)] } });
    let body =
        json!({ "NetworkingConfig": { "EndpointsConfig": aliases }, "HostConfig": { "ExtraHosts": ["db=127.0.0.2"] } });
    assert_eq!(service(&body)["extra_hosts"], json!(["db=127.0.0.2", format!("{longest}:127.0.0.1"), "box:127.0.0.1"]));
}

#[test]
fn an_entrypoint_of_the_request_drops_the_command_of_the_image() {
    let image = json!({ "Entrypoint": ["enter"], "Cmd": ["serve"] });
    for (body, argv) in [
        (json!({}), "enter serve"),
        (json!({ "Cmd": [] }), "enter serve"),
        (json!({ "Cmd": ["own"] }), "enter own"),
        (json!({ "Entrypoint": [] }), "serve"),
        (json!({ "Entrypoint": ["own"] }), "own"),
    ] {
        assert_eq!(completed(&body, &image).unwrap().start.argv.join(" "), argv, "{body}");
    }
    assert_eq!(completed(&json!({}), &json!({})).err().unwrap().to_string(), "no command specified");
}

#[test]
fn the_image_fills_in_what_the_request_leaves_empty() {
    let image = json!({
        "Cmd": ["serve"], "User": "image", "WorkingDir": "/image", "StopSignal": "QUIT", "Shell": ["bash", "-c"],
        "Env": ["A=image", "B=image"], "Labels": { "a": "image", "b": "image" },
    });
    let body = json!({ "User": "", "WorkingDir": "/own", "Shell": [], "Env": ["A=own"], "Labels": { "a": "own" } });
    let expected = json!({
        "Cmd": ["serve"], "User": "image", "WorkingDir": "/own", "StopSignal": "QUIT", "Shell": ["bash", "-c"],
        "Env": ["A=own", "B=image"], "Labels": { "a": "own", "b": "image" }, "ExposedPorts": {},
    });
    assert_eq!(json!(completed(&body, &image).unwrap().config), expected);
}

#[test]
fn publishing_all_ports_adds_the_exposed_tcp_ports_that_have_no_binding() {
    let image = json!({ "Cmd": ["serve"], "ExposedPorts": { "80/tcp": {}, "81/tcp": {}, "53/udp": {} } });
    let published = |all: bool| {
        let host = json!({ "PublishAllPorts": all, "PortBindings": { "80/tcp": [{ "HostPort": "8080" }] } });
        ports(&completed(&json!({ "HostConfig": host }), &image).unwrap())
    };
    assert_eq!(published(true), [(80, 8080), (81, 0)]);
    assert_eq!(published(false), [(80, 8080)]);
}

#[test]
fn a_name_without_a_value_removes_a_variable_that_the_process_would_have() {
    let image = json!({ "Cmd": ["serve"], "Env": ["A=image"] });
    let env = |names: &[&str]| completed(&json!({ "Env": names }), &image).unwrap().start.env;
    let expected = BTreeMap::from([("A", UNSET), ("C", "own"), ("HOME", ""), ("PATH", UNSET)]);
    assert_eq!(json!(env(&["A", "B", "C=own", "HOME", "PATH"])), json!(expected));
    assert_eq!(env(&["HOME=/own"])["HOME"], "/own");
}

#[test]
fn the_log_driver_is_json_file_by_default() {
    for (asked, driver) in [("", "json-file"), ("none", "none")] {
        assert_eq!(spec(&json!({ "HostConfig": { "LogConfig": { "Type": asked } } })).log_driver(), driver);
    }
}

#[test]
fn a_signal_has_a_name_in_any_case_or_a_number() {
    for (text, number) in [("HUP", 1), ("sigkill", 9), ("SIGTERM", 15), ("10", 10), ("SYS", 31)] {
        assert_eq!(signal(text).unwrap(), number);
    }
    for text in ["0", "32", "LOUD"] {
        assert_eq!(signal(text).unwrap_err().to_string(), format!("invalid signal: {text}"));
    }
}
