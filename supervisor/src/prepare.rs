//! Turns a [`StartCommand`] into something that can be executed: finds its user, directory, environment and program.

use std::ffi::CString;
use std::path::Path;

use longshore_supervisor::calls::UNSET;
use longshore_supervisor::wire::{CannotStart, Fault, StartCommand};

use crate::directory::{Directory, Owner};
use crate::sys::{ExecPlan, SpawnError};
use crate::users;

/// Docker's default, for an image that sets no PATH.
const PATH_DEFAULT: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Resolves the command's user, environment and program, and creates its working directory. Does not start the command.
pub(crate) fn prepare(start: &StartCommand) -> Result<ExecPlan, CannotStart> {
    let refused = |exit, reason: String| CannotStart { id: start.id.clone(), exit, reason, fault: Fault::Request };
    if u8::try_from(start.id.len()).is_err() {
        return Err(refused(None, "the id is longer than 255 bytes".to_owned()));
    }
    let program = start.argv.first().ok_or_else(|| refused(None, "an empty command".to_owned()))?;
    let identity = users::find(start.user.as_deref().unwrap_or_default()).map_err(|reason| refused(None, reason))?;
    let workdir = start.workdir.as_deref().filter(|dir| !dir.is_empty()).unwrap_or("/");
    let owner = Owner { uid: identity.uid, gid: identity.gid };
    make_workdir(workdir, owner).map_err(|reason| refused(None, format!("working directory {workdir:?}: {reason}")))?;

    let secrets = start.secrets.iter().filter(|secret| secret.file.is_none());
    let secrets = secrets.map(|secret| (secret.name.clone(), secret.value.clone()));
    let mut env = environment(&start.env.iter().cloned().chain(secrets).collect::<Vec<_>>(), &identity.home);
    env.retain(|(_, value)| !(start.guards.sandbox && value == UNSET));
    let path = env.iter().find_map(|(name, value)| (name == "PATH").then_some(value.as_str())).unwrap_or_default();
    let searched = !program.contains('/');
    let programs = if searched { candidates(program, path) } else { vec![program.clone()] };
    let strings = |strings: Vec<String>| -> Result<Vec<CString>, CannotStart> {
        let strings = strings.into_iter().map(CString::new).collect::<Result<_, _>>();
        strings.map_err(|_| refused(Some(126), "a zero byte in an argument or in the environment".to_owned()))
    };
    Ok(ExecPlan {
        programs: strings(programs)?,
        searched,
        argv: strings(start.argv.clone())?,
        env: strings(env.into_iter().map(|(name, value)| format!("{name}={value}")).collect())?,
        workdir: strings(vec![workdir.to_owned()])?.remove(0),
        uid: identity.uid,
        gid: identity.gid,
        groups: identity.groups,
        capabilities: start.guards.capabilities,
        has_terminal: false,
        keeps_orphans: false,
        only_starts: start.guards.only_starts,
    })
}

/// Creates the working directory and any missing parents. New directories belong to the command's user, so that the
/// command can write there.
fn make_workdir(workdir: &str, owner: Owner) -> Result<(), String> {
    if !workdir.starts_with('/') {
        return Err("is not absolute".to_owned());
    }
    if !Path::new(workdir).is_dir() {
        let root = Directory::root().map_err(|error| error.to_string())?;
        root.enter(Path::new(workdir), Some(owner), |_| false).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Completes the environment as Docker does. If two variables have the same name, the last value wins and takes the
/// first one's position.
fn environment(given: &[(String, String)], home: &str) -> Vec<(String, String)> {
    let mut env: Vec<(String, String)> = Vec::with_capacity(given.len() + 3);
    for (name, value) in given {
        match env.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => known.clone_from(value),
            None => env.push((name.clone(), value.clone())),
        }
    }
    let mut add = |name: &str, value: String, empty_counts: bool| match env.iter_mut().find(|(known, _)| known == name)
    {
        None => env.push((name.to_owned(), value)),
        Some((_, known)) if known.is_empty() && !empty_counts => *known = value,
        Some(_) => {}
    };
    add("PATH", PATH_DEFAULT.to_owned(), true);
    add("HOSTNAME", rustix::system::uname().nodename().to_string_lossy().into_owned(), true);
    add("HOME", home.to_owned(), false); // to a container runtime, an empty HOME is not set
    env
}

/// Returns the program's possible path in each directory of `PATH`. An empty entry means the current directory, as in a
/// shell.
fn candidates(program: &str, path: &str) -> Vec<String> {
    if program.is_empty() {
        return Vec::new();
    }
    let within = |directory: &str| match directory {
        "" => format!("./{program}"),
        directory => format!("{directory}/{program}"),
    };
    path.split(':').map(within).collect()
}

/// Why a command did not start, for the step's author.
pub(crate) fn explain(start: &StartCommand, error: &SpawnError) -> CannotStart {
    let program = start.argv.first().map_or_default(String::as_str);
    let (exit, fault, reason) = match error {
        SpawnError::Fork(error) => (None, Fault::Container, format!("no process could be made: {error}")),
        SpawnError::Setup(error) => (None, Fault::Container, format!("the process could not be set up: {error}")),
        SpawnError::Workdir(error) => {
            let workdir = start.workdir.as_deref().unwrap_or("/");
            (None, Fault::Request, format!("working directory {workdir:?}: {error}"))
        }
        SpawnError::Exec(error) => match error.raw_os_error() {
            Some(libc::ENOENT) if program.contains('/') => (
                Some(127),
                Fault::Request,
                format!("{program}: no such file or directory, or its interpreter is missing"),
            ),
            Some(libc::ENOENT) => (Some(127), Fault::Request, format!("{program}: not found in PATH")),
            Some(libc::ENOMEM | libc::EAGAIN | libc::ENFILE | libc::EIO) => {
                (None, Fault::Container, format!("{program}: {error}"))
            }
            _ => (Some(126), Fault::Request, format!("{program}: {error}")),
        },
    };
    CannotStart { id: start.id.clone(), exit, reason, fault }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    #[test]
    fn the_environment_is_completed_as_docker_does() {
        let env = environment(&[pair("A", "1"), pair("PATH", ""), pair("A", "2"), pair("HOME", "")], "/home/me");
        assert_eq!(env[..3], [pair("A", "2"), pair("PATH", ""), pair("HOME", "/home/me")]);
        assert_eq!((env[3].0.as_str(), env.len()), ("HOSTNAME", 4));
        let env = environment(&[pair("HOME", "/h"), pair("HOSTNAME", "n")], "/");
        assert_eq!(env, [pair("HOME", "/h"), pair("HOSTNAME", "n"), pair("PATH", PATH_DEFAULT)]);
    }

    #[test]
    fn a_path_is_searched_in_order() {
        assert_eq!(candidates("x", "/a:/b"), ["/a/x", "/b/x"]);
        assert_eq!(candidates("x", ":/b"), ["./x", "/b/x"]);
        assert!(candidates("", "/a").is_empty());
    }
}
