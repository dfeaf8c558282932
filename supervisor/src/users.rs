//! Finds the user that a command runs as, in the container's own `/etc/passwd` and `/etc/group`.
//!
//! This module parses the files itself, because the C library's lookup would load the image's NSS modules into this
//! statically linked program. The rules are Docker's (moby `user.GetExecUser`).

use std::fs::{Metadata, OpenOptions};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};

/// The maximum number of bytes that are read from `/etc/passwd` or `/etc/group`. Ten thousand users take about 1 MiB.
const TABLE_BYTES_MAX: u64 = 8 << 20;

/// A user's numeric ids and home directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// All groups; `gid` comes first.
    pub(crate) groups: Vec<u32>,
    /// The home directory from `/etc/passwd`, or `/` for a user who is not listed there.
    pub(crate) home: String,
}

/// Resolves `name|uid[:group|gid]`. An empty string means root. A name needs an entry in the passwd or group file, but
/// a number does not.
pub(crate) fn find(user: &str) -> Result<Identity, String> {
    resolve(user, &read("/etc/passwd"), &read("/etc/group"))
}

/// The container's user and group tables, as they were when this value was created.
pub(crate) struct Names {
    passwd: String,
    group: String,
}

impl Names {
    pub(crate) fn read() -> Self {
        Self { passwd: read("/etc/passwd"), group: read("/etc/group") }
    }

    /// Returns the user's name, or the uid if it has no name.
    pub(crate) fn of_user(&self, uid: u32) -> String {
        name_in(&self.passwd, uid)
    }

    /// Returns the group's name, or the gid if it has no name.
    pub(crate) fn of_group(&self, gid: u32) -> String {
        name_in(&self.group, gid)
    }
}

fn name_in(text: &str, id: u32) -> String {
    let id = id.to_string();
    table(text).find(|fields| fields.get(2) == Some(&id.as_str())).map_or(id.clone(), |fields| fields[0].to_owned())
}

/// See [`Cleaned::blocking_table`](longshore_supervisor::wire::Cleaned::blocking_table).
pub(crate) fn blocking_table() -> Option<&'static str> {
    let null = libc::makedev(1, 3);
    let may_block = |about: Metadata| !about.is_file() && !about.is_dir() && about.rdev() != null;
    ["/etc/passwd", "/etc/group"].into_iter().find(|path| std::fs::metadata(path).is_ok_and(may_block))
}

/// Reads the passwd or group file. A missing file counts as empty. The file is opened without blocking, because an
/// earlier step may have replaced it with a pipe.
fn read(path: &str) -> String {
    let mut bytes = Vec::new();
    let opened = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY).open(path);
    if let Ok(file) = opened
        && file.metadata().is_ok_and(|about| about.is_file())
    {
        // Ignore a read error, and use the part of the user or group table that was read.
        let _ = file.take(TABLE_BYTES_MAX).read_to_end(&mut bytes);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn resolve(user: &str, passwd: &str, group: &str) -> Result<Identity, String> {
    let (name, group_name) = user.split_once(':').unwrap_or((user, ""));
    let name = if name.is_empty() { "0" } else { name };

    let entry = entry_of(passwd, name);
    let field = |at: usize| entry.as_ref().and_then(|fields| fields.get(at).copied());
    let uid = field(2).and_then(number).or(number(name));
    let uid = uid.ok_or_else(|| format!("no user {name} in the container's /etc/passwd"))?;
    let mut identity = Identity {
        uid,
        gid: field(3).and_then(number).unwrap_or(0),
        groups: Vec::new(),
        home: field(5).filter(|home| !home.is_empty()).unwrap_or("/").to_owned(),
    };
    if group_name.is_empty() {
        // Docker adds supplementary groups only if no primary group was specified.
        let known = field(0).unwrap_or_default();
        identity.groups = table(group)
            .filter(|fields| fields.get(3).is_some_and(|members| members.split(',').any(|member| member == known)))
            .filter_map(|fields| fields.get(2).copied().and_then(number))
            .filter(|_| !known.is_empty())
            .collect();
    } else {
        let gid = entry_of(group, group_name).and_then(|fields| number(fields[2])).or(number(group_name));
        identity.gid = gid.ok_or_else(|| format!("no group {group_name} in the container's /etc/group"))?;
    }
    identity.groups.retain(|gid| *gid != identity.gid);
    identity.groups.insert(0, identity.gid);
    identity.groups.dedup();
    Ok(identity)
}

/// Finds a user or a group by its name or its id.
fn entry_of<'a>(text: &'a str, name: &str) -> Option<Vec<&'a str>> {
    let is_id = |id: &str| number(name).is_some() && number(name) == number(id);
    table(text).find(|fields| matches!(fields[..], [known, _, id, ..] if known == name || is_id(id)))
}

fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id: &u32| i32::try_from(*id).is_ok())
}

fn table(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.trim().split(':').collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nme:x:1000:1001::/home/me:/bin/sh\n\n# nobody\n7:x:9:9:::\n";
    const GROUP: &str = "root:x:0:root\nwheel:x:10:me,you\nme:x:1001:\nvideo:x:44:you,me\n12:x:13:\n";

    fn who(user: &str) -> (u32, u32, Vec<u32>, String) {
        let identity = resolve(user, PASSWD, GROUP).unwrap();
        (identity.uid, identity.gid, identity.groups, identity.home)
    }

    #[test]
    fn users_are_found_as_docker_finds_them() {
        assert_eq!(who(""), (0, 0, vec![0], "/root".into()));
        assert_eq!(who("root"), (0, 0, vec![0], "/root".into()));
        assert_eq!(who("me"), (1000, 1001, vec![1001, 10, 44], "/home/me".into()));
        assert_eq!(who("1000"), (1000, 1001, vec![1001, 10, 44], "/home/me".into()));
        assert_eq!(who("4711"), (4711, 0, vec![0], "/".into()));
        assert_eq!(who("me:wheel"), (1000, 10, vec![10], "/home/me".into()));
        assert_eq!(who("me:44"), (1000, 44, vec![44], "/home/me".into()));
        assert_eq!(who("4711:4712"), (4711, 4712, vec![4712], "/".into()));
        assert_eq!(who(":wheel"), (0, 10, vec![10], "/root".into()));
        // As in Docker, a user whose name is a number takes precedence over the user with that uid.
        assert_eq!(who("7"), (9, 9, vec![9], "/".into()));
        assert_eq!(who("0:12"), (0, 13, vec![13], "/root".into()));
    }

    #[test]
    fn an_unknown_user_is_an_error() {
        for user in ["nosuch", "me:nosuch", "-1", "4294967295", "99999999999"] {
            assert!(resolve(user, PASSWD, GROUP).is_err(), "{user}");
        }
        assert!(resolve("root", "", "").is_err());
        assert_eq!(resolve("0", "", "").unwrap().home, "/");
    }
}
