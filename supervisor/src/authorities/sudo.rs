//! Installs a sudoers rule that makes `sudo` keep the CA certificate variables. `sudo` reads rules only from `/etc`, so
//! we keep a symbolic link to the rule there while the step's processes are running.

use std::cell::Cell;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use super::copies;

const RULE: &str = include_str!("sudoers");
const DIRECTORY: &str = "/etc/sudoers.d";
const LINK: &str = "/etc/sudoers.d/longshore-ca";

#[derive(Default)]
pub(crate) struct SudoRule {
    is_wanted: Cell<bool>,
    has_made_directory: Cell<bool>,
}

impl SudoRule {
    /// Installs the sudo rule. An image without sudo stays untouched, unless the command mentions sudo and so might
    /// install it.
    pub(super) fn install(&self, argv: &[String]) {
        if Path::new(DIRECTORY).is_dir() || argv.iter().any(|argument| argument.contains("sudo")) {
            self.is_wanted.set(true);
            self.restore();
        }
    }

    /// Reinstalls the sudoers rule after [`withdraw`](Self::withdraw) has removed it.
    pub(crate) fn restore(&self) {
        if self.is_wanted.get() && !Path::new(LINK).exists() {
            let _ = self.link(); // on a full disk, the command that frees space must still start
        }
    }

    fn link(&self) -> io::Result<()> {
        let rule = copies::write("sudoers", RULE.as_bytes())?;
        fs::set_permissions(&rule, Permissions::from_mode(0o440))?; // `visudo -c` accepts no other mode
        if fs::create_dir(DIRECTORY).is_ok() {
            self.has_made_directory.set(true);
        }
        symlink(rule, LINK)
    }

    /// Removes the sudo rule from `/etc`. This must be called before a snapshot is taken.
    pub(crate) fn withdraw(&self) {
        if self.is_wanted.get() {
            let _ = fs::remove_file(LINK); // the command may have removed it
        }
        // Remove the rules directory that we created only if sudo is not installed. Once sudo is installed, the
        // directory belongs to its package.
        if self.has_made_directory.take() && !Path::new("/etc/sudoers").exists() {
            let _ = fs::remove_dir(DIRECTORY); // the command may have put rules there
        }
    }
}

impl Drop for SudoRule {
    fn drop(&mut self) {
        self.withdraw();
    }
}
