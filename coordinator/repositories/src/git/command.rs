//! Runs `git` without any user's configuration and without prompts. The process is killed if its caller is dropped.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use longshore_protocol::http::is_loopback;
use longshore_protocol::process::blocking;
use longshore_protocol::secret::SecretValue;
use reqwest::Url;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use super::address::Address;
use super::certificates;

/// The timeout for a local command, which is far longer than a checkout of the largest commit takes.
const LOCAL_MAX: Duration = Duration::from_mins(5);

/// The timeout for a remote command. It allows the first fetch of the largest repository at a megabyte per second.
pub(super) const REMOTE_MAX: Duration = Duration::from_mins(90);

/// The default output limit, which is enough to list the files of the largest commit.
const OUTPUT_BYTES_MAX: u64 = 128 << 20;

/// How much of git's standard error is kept. The first lines contain the cause.
const STDERR_BYTES_MAX: u64 = 1_000;

/// Starts git with the resource limits from `MEMORY_KIB` and `FILE_BLOCKS`. The umask is fixed, so that file modes do
/// not depend on how the coordinator was started.
const START_GIT: &str = r#"umask 022; ulimit -c 0
[ -z "$MEMORY_KIB" ] || ulimit -d "$MEMORY_KIB"
[ -z "$FILE_BLOCKS" ] || ulimit -f "$FILE_BLOCKS"
exec git "$@""#;

/// Starts ssh as git would. The script exits with [`SSH_FAILED`] if ssh itself fails, and with 1 after any other
/// failure.
const START_SSH: &str = r#"eval "$GIT_SSH_COMMAND" '"$@"' || exit $(($? == 255 ? 255 : 1))"#;
const SSH_FAILED: i32 = 255;

/// The environment variables that git inherits, to find programs and to reach remotes.
const PASSED_ON: [&str; 9] = [
    "PATH",
    "SSH_AUTH_SOCK",
    "http_proxy",
    "https_proxy",
    "HTTPS_PROXY",
    "all_proxy",
    "ALL_PROXY",
    "no_proxy",
    "NO_PROXY",
];

/// The messages that mean denied access rather than an outage. Git uses the same exit code for both.
const REFUSALS: [&str; 8] = [
    "Authentication failed",
    "could not read Username",
    "returned error: 403",
    "returned error: 30",
    "' not found",
    "Permission denied (",
    "does not appear to be a git repository",
    "not our ref",
];

/// The messages that mean a problem with the coordinator's disk rather than with the commit.
const DISK_FAULTS: [&str; 5] =
    ["No space left", "Disk quota", "Input/output error", "Read-only file", "unable to write"];

/// A remote repository with its credentials.
#[derive(Clone, Debug)]
pub struct Remote {
    /// Where the repository is.
    pub address: Address,
    /// The value of the `Authorization` header, or `None` to send no such header.
    pub authorization: Option<SecretValue>,
}

/// Why git has failed.
#[derive(Debug, thiserror::Error)]
pub enum GitError {
    /// A retry may succeed. For example, the remote is unreachable or the disk is full.
    #[error("{0}")]
    Unavailable(String),
    /// The remote refuses our credentials.
    #[error("the remote refuses access; is the token revoked, or the repository renamed? {0}")]
    Denied(String),
    /// The repository or the commit exceeds a limit.
    #[error("{0}")]
    TooLarge(String),
    /// The failure is permanent for this commit.
    #[error("{0}")]
    Failed(String),
}

impl From<io::Error> for GitError {
    fn from(error: io::Error) -> Self {
        Self::Unavailable(format!("the coordinator's copy of the repository cannot be written: {error}"))
    }
}

/// A builder for one git command.
pub(super) struct Git {
    command: Command,
    peer: Peer,
    bytes_max: u64,
    input: Vec<u8>,
    /// The mirror that is checked for damage if the call fails.
    pub(super) mirror: Option<PathBuf>,
}

/// What a command connects to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Peer {
    Nobody,
    Remote {
        has_tls: bool,
    },
    /// The command uses SSH to run a program other than git on the remote's host.
    SshCommand,
}

/// Kills git's process group when dropped. Killing only git would leave its child processes running.
struct Group(Option<Pid>);

impl Git {
    pub(super) fn new() -> Self {
        // Disable the commit graph, which would be one more file that can be damaged. Enable fsync for loose objects
        // and refs, which git does not sync by default.
        let settings = [
            "gc.autoDetach=false",
            "core.commitGraph=false",
            "gc.writeCommitGraph=false",
            "core.fsync=objects,reference",
        ];
        Self::script(START_GIT).args(settings.into_iter().flat_map(|setting| ["-c", setting]))
    }

    /// A command that runs ssh directly, configured as git would run it.
    pub(super) fn ssh() -> Self {
        Self { peer: Peer::SshCommand, ..Self::script(START_SSH) }
    }

    fn script(script: &str) -> Self {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script, "git"]).env_clear();
        command.envs(PASSED_ON.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        let ssh = "ssh -o BatchMode=yes -o ConnectTimeout=20 -o ServerAliveInterval=40";
        command.env("GIT_SSH_COMMAND", std::env::var_os("GIT_SSH_COMMAND").unwrap_or_else(|| ssh.into()));
        command.envs([
            ("HOME", "/nonexistent"), // otherwise git would log in with `.netrc`
            ("GIT_CONFIG_NOSYSTEM", "1"),
            ("GIT_ATTR_NOSYSTEM", "1"),
            ("GIT_TERMINAL_PROMPT", "0"),
            ("GIT_NO_REPLACE_OBJECTS", "1"),
            ("GIT_ALLOW_PROTOCOL", "http:https:ssh:git:file"),
            ("GIT_HTTP_LOW_SPEED_LIMIT", "1"),
            ("GIT_HTTP_LOW_SPEED_TIME", "120"),
        ]);
        command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        Self { command, peer: Peer::Nobody, bytes_max: OUTPUT_BYTES_MAX, input: Vec::new(), mirror: None }
    }

    /// A command for the repository in `git_dir`.
    pub(super) fn of(git_dir: &Path) -> Self {
        Self::new().env("GIT_DIR", git_dir)
    }

    pub(super) fn args(mut self, args: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.command.args(args);
        self
    }

    pub(super) fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Marks the call as one that reads this mirror. If it fails because the mirror is damaged, the mirror is removed,
    /// and the error is [`GitError::Unavailable`]: the commit is not to blame.
    pub(super) fn reading(self, mirror: &Path) -> Self {
        Self { mirror: Some(mirror.to_owned()), ..self }
    }

    /// Sends records to the standard input, each followed by `terminator`.
    pub(super) fn input(mut self, records: &[impl AsRef<OsStr>], terminator: u8) -> Self {
        self.command.stdin(Stdio::piped());
        for record in records {
            self.input.extend_from_slice(record.as_ref().as_bytes());
            self.input.push(terminator);
        }
        self
    }

    /// Adds the remote as the next argument. The token is passed in the environment, because every user can read
    /// arguments. Redirects are disabled if there is a token.
    pub(super) fn remote(mut self, Remote { address, authorization }: &Remote) -> Self {
        let url = address.url();
        let mut settings = Vec::new();
        if let Some(SecretValue(header)) = authorization {
            settings.push(("http.extraHeader", format!("Authorization: {header}")));
            settings.push(("http.followRedirects", "false".to_owned()));
        }
        if Url::parse(&url).is_ok_and(|url| is_loopback(&url)) {
            settings.push(("http.proxy", String::new()));
        }
        self.command.env("GIT_CONFIG_COUNT", settings.len().to_string()).args(["--", &url]);
        for (n, (key, value)) in settings.into_iter().enumerate() {
            self.command.env(format!("GIT_CONFIG_KEY_{n}"), key).env(format!("GIT_CONFIG_VALUE_{n}"), value);
        }
        let may_redirect = authorization.is_none();
        Self {
            peer: Peer::Remote { has_tls: url.starts_with("https://") || (url.starts_with("http://") && may_redirect) },
            ..self
        }
    }

    /// Limits the command's memory to a gigabyte. Use this for commands that buffer their whole result.
    pub(super) fn in_bounded_memory(self) -> Self {
        self.with_extra_memory(0)
    }

    /// Limits the command's memory to a gigabyte plus `bytes`.
    pub(super) fn with_extra_memory(self, bytes: u64) -> Self {
        self.env("MEMORY_KIB", ((1 << 20) + bytes / 1024).to_string())
    }

    /// Makes the command fail with [`GitError::TooLarge`] if it writes a file larger than `bytes`.
    pub(super) fn with_files_of_at_most(self, bytes: u64) -> Self {
        self.env("FILE_BLOCKS", bytes.div_ceil(512).to_string())
    }

    /// Makes the command fail with [`GitError::TooLarge`] if it prints more than `bytes_max`.
    pub(super) fn at_most(self, bytes_max: u64) -> Self {
        Self { bytes_max, ..self }
    }

    /// Runs the command with its timeout. Unlike [`Git::output`], this never checks the mirror for damage.
    pub(super) async fn run_in_time(self) -> Result<Vec<u8>, GitError> {
        let limit = if matches!(self.peer, Peer::Remote { .. }) { REMOTE_MAX } else { LOCAL_MAX };
        let failed = if self.peer == Peer::Nobody { GitError::TooLarge } else { GitError::Unavailable };
        let done = tokio::time::timeout(limit, Box::pin(self.run())).await;
        done.map_err(|_| failed(format!("git has not ended within {} minutes", limit.as_secs() / 60)))?
    }

    async fn run(mut self) -> Result<Vec<u8>, GitError> {
        let missing = || GitError::Unavailable("the coordinator cannot start `git`; it needs 2.31 or newer".to_owned());
        let has_tls = self.peer == Peer::Remote { has_tls: true };
        let bundle = if has_tls { Some(blocking(certificates::bundle).await?) } else { None };
        self.command.envs(bundle.as_ref().map(|file| ("GIT_SSL_CAINFO", file.path())));
        let mut child = self.command.spawn().map_err(|_| missing())?;
        let mut group = Group(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
        let stdout = child.stdout.take().ok_or_else(missing)?;
        let stderr = child.stderr.take().ok_or_else(missing)?;
        let stdin = child.stdin.take();
        let send = async {
            if let Some(mut stdin) = stdin {
                // Ignore a write error. If git stops reading, its exit status says why.
                stdin.write_all(&self.input).await.ok();
            }
            Ok(())
        };
        let (output, said, ()) = tokio::try_join!(at_most(stdout, self.bytes_max), beginning(stderr), send)?;
        let status = child.wait().await?;
        group.0 = None;
        let is_remote = match self.peer {
            Peer::Nobody => false,
            Peer::Remote { .. } => true,
            Peer::SshCommand => status.code() == Some(SSH_FAILED),
        };
        let is_passing = is_remote || status.code().is_none() || DISK_FAULTS.iter().any(|words| said.contains(words));
        match status.code() {
            Some(0) => Ok(output),
            Some(127) => Err(missing()),
            None if status.signal() == Some(Signal::XFSZ.as_raw()) => {
                Err(GitError::TooLarge("a file of the commit is too large (--repository-bytes)".to_owned()))
            }
            _ if is_remote && REFUSALS.iter().any(|words| said.contains(words)) => Err(GitError::Denied(said)),
            _ if is_passing => Err(GitError::Unavailable(said)),
            _ => Err(GitError::Failed(said)),
        }
    }
}

async fn at_most(stream: impl AsyncRead + Unpin, bytes_max: u64) -> Result<Vec<u8>, GitError> {
    let mut all = Vec::new();
    if stream.take(bytes_max + 1).read_to_end(&mut all).await? as u64 > bytes_max {
        return Err(GitError::TooLarge(format!("git prints more than {bytes_max} bytes")));
    }
    Ok(all)
}

async fn beginning(mut stream: impl AsyncRead + Unpin) -> Result<String, GitError> {
    let mut first = Vec::new();
    (&mut stream).take(STDERR_BYTES_MAX).read_to_end(&mut first).await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    let text = String::from_utf8_lossy(&first);
    let words: Vec<_> = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|it| !it.is_empty()).collect();
    Ok(format!("git says `{}`", words.join(" ")))
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(group) = self.0
            && let Err(error) = kill_process_group(group, Signal::KILL)
        {
            tracing::debug!(%error, "cannot kill the process group of a git command");
        }
    }
}
