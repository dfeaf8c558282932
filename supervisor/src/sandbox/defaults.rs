//! The user, working directory and environment of a call. The call's own settings override the sandbox's, which
//! override the image's.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use longshore_supervisor::calls::{Cause, Failure, Settings, Start};
use longshore_supervisor::network::OWN_ADDRESS;
use longshore_supervisor::wire::StartCommand;

use crate::authorities::Authorities;
use crate::directory::Owner;
use crate::users::{self, Names};
use crate::{mounts, restart};

/// The script that bash reads after the login profile. It is in `/dev`, which snapshots do not include.
const AFTER_PROFILE: &str = "/dev/longshore-profile";

/// A bash script that repairs `PATH` in a login shell. Debian's profile overwrites `PATH`, which drops the image's
/// toolchain directories. The script restores the image's directories in their original order. Toolchains that the
/// profile has prepended stay in front, and the profile's other directories move to the end.
const RESTORE_PATH: &str = r#"unset BASH_ENV
longshore_restore_path() {
    local rest=$PATH: entry front= back= is_behind=
    while [ -n "$rest" ]; do
        entry=${rest%%:*} rest=${rest#*:}
        case :$LONGSHORE_PATH: in
            *:"$entry":*) is_behind=1 ;;
            *) case $is_behind$entry in
                1* | /usr/local/bin | /usr/local/sbin | /usr/bin | /usr/sbin | /bin | /sbin) back=$back:$entry ;;
                *) front=$front$entry: ;;
            esac ;;
        esac
    done
    PATH=$front$LONGSHORE_PATH$back
}
[ -z "${LONGSHORE_PATH-}" ] || longshore_restore_path
unset -f longshore_restore_path
unset LONGSHORE_PATH
"#;

pub(super) struct Defaults {
    image: StartCommand,
    settings: Settings,
    pub(super) authorities: Option<Rc<Authorities>>,
}

/// The context in which one user's paths are resolved: the user's ids, home directory and working directory.
pub(super) struct View {
    /// The user, as it was specified.
    user: String,
    pub(super) owner: Owner,
    pub(super) groups: Vec<u32>,
    home: PathBuf,
    workdir: PathBuf,
}

impl Defaults {
    pub(super) fn of(start: &StartCommand, authorities: Option<Rc<Authorities>>) -> Self {
        // If this write fails, a login shell keeps the profile's `PATH`.
        drop(fs::write(AFTER_PROFILE, RESTORE_PATH));
        write_names();
        Self { image: start.clone(), settings: Settings::default(), authorities }
    }

    pub(super) fn set(&mut self, settings: Settings) {
        let is_first = !std::mem::replace(&mut self.settings, settings).like_docker && self.settings.like_docker;
        if is_first && let Ok(View { owner, workdir, .. }) = self.view(None) {
            // Docker creates the directory as root. If that fails, so does the first command.
            drop(fs::create_dir_all(workdir));
            self.settings.project_files.iter().filter(|_| owner.uid != 0).for_each(|mount| give(mount.into(), owner));
        }
    }

    pub(super) fn is_like_docker(&self) -> bool {
        self.settings.like_docker
    }

    pub(super) fn view(&self, user: Option<&str>) -> Result<View, Failure> {
        let user = user.or(self.settings.user.as_deref()).or(self.image.user.as_deref()).unwrap_or_default();
        let identity = users::find(user).map_err(|reason| Cause::UnknownUser.because(reason))?;
        let home = PathBuf::from(identity.home);
        let owner = Owner { uid: identity.uid, gid: identity.gid };
        let workdir = self.settings.workdir.as_ref().or(self.image.workdir.as_ref());
        let workdir = workdir.map(String::as_str).or(self.settings.like_docker.then_some("/"));
        let workdir = workdir.map_or_else(|| home.clone(), |workdir| home.join(workdir));
        Ok(View { user: user.to_owned(), owner, groups: identity.groups, home, workdir })
    }

    /// Converts a caller's request for a process into a [`StartCommand`].
    pub(super) fn command(&self, start: &Start) -> Result<StartCommand, Failure> {
        let base = StartCommand { guards: self.image.guards, ..StartCommand::default() };
        if start.as_step {
            let StartCommand { mut env, workdir, user, .. } = self.image.clone();
            env.extend(start.env.clone());
            return Ok(StartCommand { argv: start.argv.clone(), env, workdir, user, ..base });
        }
        let view = self.view(start.user.as_deref())?;
        if self.settings.like_docker {
            check_accounts(&view.user)?;
        }
        let workdir = view.path(start.workdir.as_deref().unwrap_or_default());
        // Docker makes a missing directory again for the container's program, but not for a command.
        let must_exist = start.workdir.is_some() || (self.settings.like_docker && start.tag.is_none());
        if must_exist && !workdir.is_dir() {
            return Err(Cause::Invalid.because(format!("the working directory {} does not exist", workdir.display())));
        }
        let name = Names::read().of_user(view.owner.uid);
        let of_user = [("USER", name.clone()), ("LOGNAME", name), ("HOME", view.home.display().to_string())];
        // Keep the image's values for user-specific variables such as `HOME` only if the process runs as the image's
        // default user.
        let keeps_image = start.user.is_none() && self.settings.user.is_none();
        let is_new = |name: &str| !keeps_image || self.image.env.iter().all(|(known, _)| known != name);
        let mut env = self.image.env.clone();
        let of_user = of_user.into_iter().filter(|(name, _)| !self.settings.like_docker && is_new(name));
        env.extend(of_user.map(|(name, value)| (name.to_owned(), value)));
        env.extend(self.settings.env.clone().into_iter().chain(start.env.clone()));
        let value = |wanted: &str| env.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.clone());
        let is_login =
            matches!(&start.argv[..], [shell, l, c, ..] if shell.ends_with("bash") && l == "-l" && c == "-c");
        if let (true, Some(path), None) = (is_login, value("PATH"), value("BASH_ENV")) {
            env.extend([("LONGSHORE_PATH".to_owned(), path), ("BASH_ENV".to_owned(), AFTER_PROFILE.to_owned())]);
        }
        let argv = start.restart.into_iter().flat_map(restart::prefix).chain(start.argv.clone()).collect();
        let workdir = Some(workdir.display().to_string());
        Ok(StartCommand { argv, env, workdir, user: Some(view.user), ..base })
    }
}

/// An Engine starts nothing in a container that has a directory in place of its accounts. A loop of links matters only
/// if a user is named.
fn check_accounts(user: &str) -> Result<(), Failure> {
    let is_broken = |path: &&str| match fs::metadata(path) {
        Ok(found) => found.is_dir(),
        Err(error) => !user.is_empty() && error.raw_os_error() == Some(libc::ELOOP),
    };
    let broken = ["/etc/passwd", "/etc/group"].into_iter().find(is_broken);
    broken.map_or(Ok(()), |path| Err(Cause::Invalid.because(format!("{path} cannot be read"))))
}

/// Fills in the files that the Docker Engine leaves empty if it has set up no network. Errors are ignored, because they
/// only leave the host names missing.
fn write_names() {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let own = name.lines().next().map_or_default(|name| format!("127.0.0.1\t{name}\n"));
    let hosts = format!("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n{own}");
    let resolver = format!("nameserver {OWN_ADDRESS}\n");
    for (path, text) in [("/etc/hosts", hosts), ("/etc/resolv.conf", resolver), ("/etc/hostname", name)] {
        if !fs::metadata(path).is_ok_and(|file| file.len() > 0) {
            drop(fs::write(path, text));
        }
    }
}

/// Gives root's files in one mount to `owner`.
fn give(mount: PathBuf, owner: Owner) {
    let others = mounts::read();
    let mut paths = vec![mount];
    while let Some(path) = paths.pop() {
        let Some(found) = path.symlink_metadata().ok().filter(|found| found.uid() == 0) else { continue };
        if lchown(&path, Some(owner.uid), Some(owner.gid)).is_ok() && found.is_dir() {
            let inside = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
            paths.extend(inside.filter(|path| !mounts::is_mount_point(&others, path)));
        }
    }
}

impl View {
    /// Returns an absolute path without `.` components. `..` components are kept for the kernel to resolve, because
    /// their meaning depends on symbolic links.
    pub(super) fn path(&self, given: &str) -> PathBuf {
        let whole = match Path::new(given).strip_prefix("~") {
            Ok(rest) => self.home.join(rest),
            Err(_) => self.workdir.join(given),
        };
        whole.components().filter(|part| *part != Component::CurDir).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_begins_at_the_root_at_home_or_in_the_working_directory() {
        let home = "/home/me".into();
        let workdir = "/work".into();
        let view = View { user: String::new(), owner: Owner { uid: 0, gid: 0 }, groups: Vec::new(), home, workdir };
        for (given, path) in
            [("", "/work"), ("./a/", "/work/a"), ("/a", "/a"), ("~/a", "/home/me/a"), ("~a", "/work/~a")]
        {
            assert_eq!(view.path(given).to_str(), Some(path));
        }
    }
}
