//! Finds the uid and gid of a container's user, who must own injected files.
//!
//! The ids are read from the container's own `/etc/passwd` and `/etc/group`, which the runtime also uses when it starts
//! the container.

use std::io::Read;

use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use futures_util::stream::StreamExt;
use longshore_engine::{ContainerName, EngineError};

use super::rewrite::Owner;
use crate::api::{Api, QUESTION, errors};

/// How much of `/etc/passwd` is read. With ten thousand users it has about 1 MiB.
const TABLE_BYTES_MAX: usize = 8 << 20;

/// Looks up the uid and gid of `user`, which is the step's user, or else the image's. An empty `user` means root.
pub(super) async fn find(api: &Api, container: &ContainerName, user: &str) -> Result<Owner, EngineError> {
    if user.is_empty() {
        return Ok(Owner { uid: 0, gid: 0 });
    }
    let passwd = read(api, container, "/etc/passwd").await?;
    let needs_groups = user.split_once(':').is_some_and(|(_, group)| group.parse::<u32>().is_err());
    let group = if needs_groups { read(api, container, "/etc/group").await? } else { String::new() };
    resolve(user, &passwd, &group).map_err(|reason| EngineError::CannotStart { reason, exit: None })
}

/// Resolves `name`, `uid`, `name:group` or `uid:gid`. A name needs an entry in the passwd or group file, but a number
/// does not.
fn resolve(user: &str, passwd: &str, groups: &str) -> Result<Owner, String> {
    let (name, group) = user.split_once(':').map_or((user, None), |(name, group)| (name, Some(group)));
    let numeric = name.parse::<u32>().ok();
    let entry = table(passwd).find(|fields| match (fields.first(), fields.get(2)) {
        (Some(known), Some(uid)) => *known == name || numeric.is_some() && uid.parse().ok() == numeric,
        _ => false,
    });
    let of_entry = |index: usize| entry.as_ref().and_then(|fields| fields.get(index)?.parse::<u32>().ok());
    let uid = of_entry(2).or(numeric).ok_or_else(|| format!("no user {name} in the image's /etc/passwd"))?;
    let gid = match group.filter(|group| !group.is_empty()) {
        None => of_entry(3).unwrap_or(0),
        Some(group) => match group.parse::<u32>() {
            Ok(gid) => gid,
            Err(_) => table(groups)
                .find(|fields| fields.first() == Some(&group))
                .and_then(|fields| fields.get(2)?.parse().ok())
                .ok_or_else(|| format!("no group {group} in the image's /etc/group"))?,
        },
    };
    Ok(Owner { uid: uid.into(), gid: gid.into() })
}

fn table(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.trim().split(':').collect())
}

/// Reads a small file. A missing one counts as empty.
async fn read(api: &Api, container: &ContainerName, path: &str) -> Result<String, EngineError> {
    // If the passwd or group file is a symbolic link, it is not followed, and the file counts as empty.
    let options = DownloadFromContainerOptionsBuilder::new().path(path).build();
    let mut chunks = api.client().download_from_container(container.as_str(), Some(options));
    let call = async {
        let mut tar = Vec::new();
        while let Some(chunk) = chunks.next().await {
            tar.extend_from_slice(&chunk?);
            if tar.len() > TABLE_BYTES_MAX {
                break; // users after this point are not found, and the start would fail too
            }
        }
        Ok(tar)
    };
    match api.limited("read file", QUESTION, call).await {
        Ok(tar) => Ok(first_file(&tar)),
        Err(EngineError::Refused { status: 404, reason, .. }) if !reason.contains("No such container") => {
            Ok(String::new())
        }
        // Podman looks up the container's user before it reads any file.
        Err(EngineError::Refused { reason, .. }) if reason.contains("determining run uid") => {
            Err(EngineError::CannotStart { reason, exit: None })
        }
        Err(error) => Err(errors::gone(error, container.as_str())),
    }
}

fn first_file(tar: &[u8]) -> String {
    let mut archive = tar::Archive::new(tar);
    let first = archive.entries().ok().and_then(|mut entries| entries.next()?.ok());
    let mut bytes = Vec::new();
    if let Some(mut entry) = first {
        // Ignore a read error, and use what there is of a truncated user or group table.
        let _ = entry.read_to_end(&mut bytes);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nme:x:1000:1001::/home/me:/bin/sh\n\n# nobody\n";
    const GROUP: &str = "root:x:0:\nwheel:x:10:me\n";

    fn owner(user: &str) -> Option<(u64, u64)> {
        resolve(user, PASSWD, GROUP).ok().map(|owner| (owner.uid, owner.gid))
    }

    #[test]
    fn users_are_found_as_the_runtime_finds_them() {
        assert_eq!(owner("root"), Some((0, 0)));
        assert_eq!(owner("me"), Some((1000, 1001)));
        assert_eq!(owner("1000"), Some((1000, 1001)));
        assert_eq!(owner("4711"), Some((4711, 0)));
        assert_eq!(owner("me:wheel"), Some((1000, 10)));
        assert_eq!(owner("4711:4712"), Some((4711, 4712)));
        assert_eq!(owner("nosuch"), None);
        assert_eq!(owner("me:nosuch"), None);
    }
}
