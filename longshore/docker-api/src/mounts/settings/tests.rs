use serde_json::{Value, json};

use super::{Kind, Mount, read};
use crate::mounts::volumes::in_compose;

fn mounts(host: Value, volumes: &[&str]) -> Result<Vec<Mount>, String> {
    let config = bollard::models::ContainerConfig {
        volumes: Some(volumes.iter().map(ToString::to_string).collect()),
        ..Default::default()
    };
    read(&config, &serde_json::from_value(host).unwrap()).map_err(|error| error.to_string())
}

/// Each mount as `TARGET rw|ro KIND`.
fn outlined(host: Value, volumes: &[&str]) -> Vec<String> {
    let outline = |Mount { target, is_read_only, kind }| {
        let kind = match kind {
            Kind::Bind { source, creates } => {
                format!("{} {}", if creates { "creates" } else { "needs" }, source.display())
            }
            Kind::Volume => "volume".to_owned(),
            Kind::Tmpfs { bytes } => format!("tmpfs {bytes:?}"),
            Kind::InSpec => "in the spec".to_owned(),
        };
        format!("{} {} {kind}", target.display(), if is_read_only { "ro" } else { "rw" })
    };
    mounts(host, volumes).unwrap().into_iter().map(outline).collect()
}

#[test]
fn the_short_form_creates_its_source_and_the_sdk_may_repeat_its_target() {
    let host = json!({ "Binds": ["/s:/a", "/s:/b/./x/..:z,ro", "/c"], "Tmpfs": { "/d": "" } });
    let expected = ["/a rw creates /s", "/b ro creates /s", "/c rw volume", "/d rw in the spec", "/e rw volume"];
    assert_eq!(outlined(host, &["/a", "/e"]), expected);
}

#[test]
fn the_long_form_creates_its_source_only_if_asked() {
    let creating = json!({ "CreateMountpoint": true, "Propagation": "rprivate", "NonRecursive": false });
    let all = json!([
        { "Type": "bind", "Source": "/s", "Target": "/a", "ReadOnly": true },
        { "Type": "bind", "Source": "/s", "Target": "/b", "BindOptions": creating },
        { "Type": "volume", "Target": "/c", "VolumeOptions": { "Labels": { "a": "b" } } },
        { "Type": "tmpfs", "Target": "/d", "TmpfsOptions": { "SizeBytes": 5 } },
        { "Type": "tmpfs", "Target": "/e", "TmpfsOptions": { "SizeBytes": 0 } },
    ]);
    let expected = ["/a ro needs /s", "/b rw creates /s", "/c rw volume", "/d rw tmpfs Some(5)", "/e rw tmpfs None"];
    assert_eq!(outlined(json!({ "Mounts": all }), &[]), expected);
}

#[test]
fn a_short_form_that_cannot_be_served_is_refused() {
    for (binds, message) in [
        (json!([":/a"]), "invalid volume specification: ':/a'"),
        (json!([":/a:ro"]), "invalid volume specification: ':/a:ro'"),
        (json!(["/s:a"]), "invalid mount path: 'a' mount path must be absolute"),
        (json!(["/s:/a:ro,shared"]), "Longshore does not serve the option `shared` of `Binds`"),
        (json!(["/s:/a", "/t:/a/"]), "Duplicate mount point: /a"),
        (
            json!(["data:/a"]),
            "Longshore does not serve named volumes, such as `data`; mount a directory by its absolute path",
        ),
    ] {
        assert_eq!(mounts(json!({ "Binds": binds }), &[]).err().unwrap(), message);
    }
}

#[test]
fn a_long_form_that_cannot_be_served_is_refused() {
    for (mut mount, words) in [
        (json!({ "Type": "bind", "Source": "s" }), "'s' mount path must be absolute"),
        (json!({ "Type": "volume", "Source": "data" }), "named volumes, such as `data`"),
        (json!({ "Type": "tmpfs", "ReadOnly": true }), "`ReadOnly` for a tmpfs"),
        (json!({ "Type": "npipe" }), r#"`Mounts` of the type "npipe""#),
        (json!({ "Type": "volume", "VolumeOptions": { "NoCopy": true } }), "`NoCopy` of `Mounts`"),
        (json!({ "Type": "bind", "Source": "/s", "BindOptions": { "Propagation": "shared" } }), "`Propagation` of"),
    ] {
        mount["Target"] = "/a".into();
        let message = mounts(json!({ "Mounts": [mount] }), &[]).err().unwrap();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn mounts_are_described_to_the_client_and_to_the_fleet() {
    let all = json!([
        { "Type": "volume", "Target": "/b", "ReadOnly": true },
        { "Type": "tmpfs", "Target": "/c" },
        { "Type": "tmpfs", "Target": "/d", "TmpfsOptions": { "SizeBytes": 5 } },
    ]);
    let all = mounts(json!({ "Binds": ["/s:/a"], "Mounts": all, "Tmpfs": { "/e": "" } }), &[]).unwrap();
    let expected = json!([
        { "Type": "bind", "Source": "/s", "Destination": "/a", "RW": true, "Propagation": "rprivate" },
        { "Type": "volume", "Source": "", "Destination": "/b", "RW": false, "Propagation": "" },
        { "Type": "tmpfs", "Source": "", "Destination": "/c", "RW": true, "Propagation": "" },
        { "Type": "tmpfs", "Source": "", "Destination": "/d", "RW": true, "Propagation": "" },
        null,
    ]);
    assert_eq!(json!(all.iter().map(Mount::described).collect::<Vec<_>>()), expected);
    let expected = json!([
        { "type": "volume", "target": "/b", "read_only": true },
        { "type": "tmpfs", "target": "/c" },
        { "type": "tmpfs", "target": "/d", "tmpfs": { "size": 5 } },
    ]);
    assert_eq!(json!(in_compose(&all, &[])), expected);
}
