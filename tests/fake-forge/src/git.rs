//! Writes commits straight into a bare repository. A commit costs one process, and needs no working tree.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

/// The time of the next commit. It advances, so that no two commits have the same id.
static CLOCK: AtomicU64 = AtomicU64::new(1_700_000_000);

/// A bare repository whose default branch is `main`. Its methods panic if git fails.
#[derive(Clone)]
pub struct GitRepository {
    /// The repository's directory.
    pub dir: PathBuf,
}

/// What a commit does to one path, which is the first field.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    /// Writes a file with this content.
    File(&'a str, &'a [u8]),
    /// Writes an executable file with this content.
    Executable(&'a str, &'a [u8]),
    /// Writes a symbolic link to this target.
    Link(&'a str, &'a str),
    /// Records a submodule at this commit.
    Submodule(&'a str, &'a str),
    /// Deletes a file or a directory.
    Delete(&'a str),
}

impl GitRepository {
    /// Creates an empty repository with SHA-1 ids.
    pub fn create(dir: &Path) -> Self {
        Self::with_format(dir, "sha1")
    }

    /// Creates an empty repository with the object format `sha1` or `sha256`.
    pub fn with_format(dir: &Path, format: &str) -> Self {
        std::fs::create_dir_all(dir).expect("the directory is writable");
        let repository = Self { dir: dir.to_owned() };
        repository.run(&["init", "--bare", "--template=", "--initial-branch=main", "--object-format", format]);
        repository
    }

    /// Adds a commit that writes text files to a branch or a full ref, and returns the commit's id.
    pub fn commit(&self, branch: &str, files: &[(&str, &str)]) -> String {
        let changes: Vec<_> = files.iter().map(|(path, text)| Change::File(path, text.as_bytes())).collect();
        self.commit_changes(branch, "Change files", &changes)
    }

    /// Adds a commit by the author `Ada` to a branch or a full ref, and returns the commit's id.
    pub fn commit_changes(&self, branch: &str, message: &str, changes: &[Change<'_>]) -> String {
        let name = full_name(branch);
        let time = CLOCK.fetch_add(1, Ordering::Relaxed);
        let mut script =
            format!("commit {name}\nmark :1\ncommitter Ada <ada@example.test> {time} +0000\n").into_bytes();
        script.extend(data(message.as_bytes()));
        if self.dir.join(&name).is_file() {
            script.extend(format!("from {name}^0\n").bytes());
        }
        for change in changes {
            let inline =
                |mode, path, content| [format!("M {mode} inline {path}\n").into_bytes(), data(content)].concat();
            script.extend(match *change {
                Change::File(path, content) => inline("100644", path, content),
                Change::Executable(path, content) => inline("100755", path, content),
                Change::Link(path, target) => inline("120000", path, target.as_bytes()),
                Change::Submodule(path, commit) => format!("M 160000 {commit} {path}\n").into_bytes(),
                Change::Delete(path) => format!("D {path}\n").into_bytes(),
            });
        }
        script.extend(b"\nget-mark :1\n");
        self.run_with_input(&["fast-import", "--quiet"], &script)
    }

    /// Creates or moves a branch or a full ref.
    pub fn set_ref(&self, branch: &str, commit: &str) {
        self.run(&["update-ref", &full_name(branch), commit]);
    }

    /// Deletes a branch or a full ref.
    pub fn delete_ref(&self, branch: &str) {
        self.run(&["update-ref", "-d", &full_name(branch)]);
    }

    /// Whether the repository has an object.
    pub fn has(&self, id: &str) -> bool {
        output_of(git().env("GIT_DIR", &self.dir).args(["cat-file", "-e", id]), b"").status.success()
    }

    /// Runs git in the repository, and returns its trimmed output.
    pub fn run(&self, args: &[&str]) -> String {
        self.run_with_input(args, b"")
    }

    /// Like [`run`](Self::run), with bytes for the standard input.
    pub fn run_with_input(&self, args: &[&str], input: &[u8]) -> String {
        let output = output_of(git().env("GIT_DIR", &self.dir).args(args), input);
        assert!(output.status.success(), "git {args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }
}

/// A git command that ignores the configuration of the machine and of the user.
pub(crate) fn git() -> Command {
    let mut command = Command::new("git");
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path))).env("GIT_CONFIG_NOSYSTEM", "1");
    command.args(["-c", "user.name=Ada", "-c", "user.email=ada@example.test", "-c", "core.fsync=none"]);
    command
}

/// Runs a command that reads its whole input before it prints much.
pub(crate) fn output_of(command: &mut Command, input: &[u8]) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("git is installed");
    // If git stops reading, its exit status says why.
    child.stdin.take().expect("the input is a pipe").write_all(input).ok();
    child.wait_with_output().expect("git was started")
}

fn full_name(branch: &str) -> String {
    if branch.starts_with("refs/") { branch.to_owned() } else { format!("refs/heads/{branch}") }
}

fn data(content: &[u8]) -> Vec<u8> {
    [format!("data {}\n", content.len()).as_bytes(), content, b"\n"].concat()
}
