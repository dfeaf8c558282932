//! Describes mounts as the `volumes` of a compose file. There, a bind mount is a copy of a path in a project. So the
//! project has an empty directory or file for each bind mount, and the real files follow when the container starts.

use std::io::{self, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_protocol::BlobHash;
use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

use super::bind::Bind;
use super::settings::{Kind, Mount};
use crate::error::Result;
use crate::fleet::{Fleet, patiently};

pub(super) fn in_compose(all: &[Mount], binds: &[Arc<Bind>]) -> Vec<Value> {
    let mut volumes = Vec::new();
    for Mount { target, is_read_only, kind } in all {
        volumes.extend(match kind {
            Kind::Volume => Some(json!({ "type": "volume", "target": target, "read_only": is_read_only })),
            Kind::Tmpfs { bytes: None } => Some(json!({ "type": "tmpfs", "target": target })),
            Kind::Tmpfs { bytes } => Some(json!({ "type": "tmpfs", "target": target, "tmpfs": { "size": bytes } })),
            Kind::Bind { .. } | Kind::InSpec => None,
        });
    }
    for (number, bind) in binds.iter().enumerate() {
        let source = format!("./{number}");
        volumes.push(json!({ "type": "bind", "source": source, "target": bind.writable_at }));
        if bind.is_read_only {
            volumes.push(json!({ "type": "bind", "source": source, "target": bind.target, "read_only": true }));
        }
    }
    volumes
}

/// Returns the project's name, unless there are no bind mounts.
pub(super) async fn upload_project(fleet: &Fleet, all: &[Mount], binds: &[Arc<Bind>]) -> Result<Option<String>> {
    if binds.is_empty() {
        return Ok(None);
    }
    let tar = project(all, binds)?;
    let name = BlobHash::of(&tar).to_string();
    patiently(|| async {
        let mut file = tempfile::tempfile()?;
        file.write_all(&tar)?;
        file.rewind()?;
        Ok(fleet.client.upload_project(&name, file.into(), tar.len() as u64).await?)
    })
    .await?;
    Ok(Some(name))
}

fn project(all: &[Mount], binds: &[Arc<Bind>]) -> io::Result<Vec<u8>> {
    let is_file = |target: &Path| binds.iter().any(|bind| bind.target == target && bind.source().tree.is_file());
    let mut tar = Builder::new(Vec::new());
    for (number, bind) in binds.iter().enumerate() {
        // An Engine cannot create mount points in a read-only volume, so the project has them already.
        let inside = all.iter().filter_map(|it| Some((it.target.strip_prefix(&bind.target).ok()?, &it.target)));
        let mut inside: Vec<_> = inside.collect();
        inside.sort();
        for (relative, target) in inside {
            let mut header = Header::new_gnu();
            header.set_entry_type(if is_file(target) { EntryType::Regular } else { EntryType::Directory });
            header.set_mode(0o755);
            header.set_size(0);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(0);
            let path: PathBuf = Path::new(&number.to_string()).join(relative).components().collect();
            tar.append_data(&mut header, path, io::empty())?;
        }
    }
    tar.into_inner()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mounts::{Mounts, Sources};
    use crate::spec::Spec;

    #[test]
    fn the_project_has_an_empty_entry_for_each_bind_mount_and_for_each_mount_point_within_it() {
        let directory = tempfile::tempdir().unwrap();
        let source = directory.path().display();
        std::fs::write(directory.path().join("file"), "text").unwrap();
        let binds = [format!("{source}:/a:ro"), format!("{source}/file:/a/file"), "/a/volume".to_owned()];
        let spec = Spec::read(&json!({ "HostConfig": { "Binds": binds } }), &[]).unwrap();
        let Mounts { all, binds, .. } = Mounts::open(&spec, &Sources::new(&[]), "box").unwrap();

        let tar = project(&all, &binds).unwrap();
        let outline = |entry: tar::Entry<'_, _>| {
            format!("{} {:?} {}", entry.path().unwrap().display(), entry.header().entry_type(), entry.size())
        };
        let entries: Vec<_> = tar::Archive::new(&tar[..]).entries().unwrap().map(|it| outline(it.unwrap())).collect();
        assert_eq!(entries, ["0 Directory 0", "0/file Regular 0", "0/volume Directory 0", "1 Regular 0"]);
        let expected = json!([
            { "type": "volume", "target": "/a/volume", "read_only": false },
            { "type": "bind", "source": "./0", "target": "/.longshore-mount-0" },
            { "type": "bind", "source": "./0", "target": "/a", "read_only": true },
            { "type": "bind", "source": "./1", "target": "/a/file" },
        ]);
        assert_eq!(json!(in_compose(&all, &binds)), expected);
    }
}
