//! Finds the overlay directories that make up a container's root file system, by parsing `/proc/PID/mountinfo`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// A mounted overlay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// The upper directory, which holds everything that the container has written.
    pub(super) upper: PathBuf,
    /// The layers of the container's image, topmost first.
    pub(super) lower: Vec<PathBuf>,
    /// Whether the overlay is mounted with `userxattr`.
    is_rootless: bool,
    /// The mount's option `redirect_dir`, if it differs from the kernel's default.
    redirects: Option<bool>,
}

impl Overlay {
    /// Finds the overlay that is a process's root. `upper` is its upper directory, if the Engine names it. This needs
    /// no privileges.
    pub fn of(pid: i32, upper: Option<&Path>) -> io::Result<Self> {
        let mounts = fs::read_to_string(format!("/proc/{pid}/mountinfo"))?;
        Self::parse(&mounts, upper).ok_or_else(|| io::Error::other("its root is not a plain overlay mount"))
    }

    /// Checks that steps behave on a root of our own as they do on this overlay.
    pub fn check_plain(&self) -> io::Result<()> {
        if self.is_rootless {
            return Err(io::Error::other("the Engine is rootless"));
        }
        let default = "/sys/module/overlay/parameters/redirect_dir";
        let by_default = || fs::read_to_string(default).map(|value| value.trim() != "N");
        if self.redirects.map_or_else(by_default, Ok)? {
            return Err(io::Error::other("overlayfs has `redirect_dir` turned on"));
        }
        Ok(())
    }

    /// Checks that this process finds the overlay's directories.
    pub fn check_seen(&self) -> io::Result<()> {
        fs::metadata(&self.upper)?;
        // Require only one layer to exist, which proves that the paths are right. Other layers may have been deleted
        // while the worker was not running.
        if !self.lower.iter().any(|layer| layer.exists()) {
            return Err(io::Error::other("its layers are not where the mount says"));
        }
        Ok(())
    }

    /// The directory that holds all of the Engine's layers.
    pub(super) fn home(&self) -> &Path {
        self.upper.ancestors().nth(2).unwrap_or(&self.upper)
    }

    /// Returns one of the overlay's directories that was deleted, if any. The container keeps running without those
    /// files.
    pub fn lost_layer(&self) -> Option<&PathBuf> {
        self.lower.iter().chain([&self.upper]).find(|layer| matches!(layer.try_exists(), Ok(false)))
    }

    /// Finds the root overlay in the text of `mountinfo`, whose lines have the form
    /// `id parent major:minor root at options optional* - kind source options`.
    fn parse(mounts: &str, upper: Option<&Path>) -> Option<Self> {
        let line = mounts.lines().rfind(|line| line.split(' ').skip(3).take(2).eq(["/", "/"]))?;
        let (_source, options) = line.split_once(" - overlay ")?.1.split_once(' ')?;
        let options = options.replace(r"\040", " ");
        if options.contains('\\') || options.contains("::") {
            return None; // an escaped separator, or layers without names
        }
        let values = |name: &'static str| options.split(',').filter_map(move |option| option.strip_prefix(name));
        let upper = upper.or_else(|| values("upperdir=").next().map(Path::new)).filter(|path| path.is_absolute())?;
        // Find the directory that contains all layers. For an image with many layers, Docker and containerd shorten the
        // layer paths by making them relative to that directory.
        let home = upper.parent()?.parent()?;
        let lower = values("lowerdir=").flat_map(|list| list.split(':')).chain(values("lowerdir+="));
        let lower: Vec<_> = lower.map(|layer| home.join(layer)).collect();
        let is_rootless = values("userxattr").next().is_some();
        let redirects = values("redirect_dir=").next().map(|value| value == "on");
        (!lower.is_empty()).then(|| Self { upper: upper.to_owned(), lower, is_rootless, redirects })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(system: &str, upper: Option<&str>) -> Option<Overlay> {
        let mounts = format!("2 1 0:4 / / rw master:1 - {system}\n3 2 0:5 / /proc rw - proc proc rw\n");
        Overlay::parse(&mounts, upper.map(Path::new))
    }

    #[test]
    fn layers_are_found_however_the_engine_wrote_them() {
        for (options, upper) in [
            (r"lowerdir=/a\040b/2/fs:/a\040b/1/fs,upperdir=/a\040b/3/fs", None),
            (r"lowerdir+=/a\040b/2/fs,lowerdir+=/a\040b/1/fs,upperdir=/a\040b/3/fs", None),
            (r"lowerdir=2/fs:1/fs,upperdir=/a\040b/3/fs", None),
            ("lowerdir=2/fs:1/fs,upperdir=3/fs", Some("/a b/3/fs")),
        ] {
            let lower = vec!["/a b/2/fs".into(), "/a b/1/fs".into()];
            let expected = Overlay { upper: "/a b/3/fs".into(), lower, is_rootless: false, redirects: None };
            assert_eq!(parse(&format!("overlay overlay rw,{options}"), upper), Some(expected), "{options}");
        }
    }

    #[test]
    fn an_overlay_that_behaves_unlike_ours_is_refused() {
        let check = |options: &str| {
            parse(&format!("overlay overlay lowerdir=/l,upperdir=/s/3/fs,{options}"), None).unwrap().check_plain()
        };
        check("redirect_dir=off").unwrap();
        assert!(check("redirect_dir=off,userxattr").is_err() && check("redirect_dir=on").is_err());
    }

    #[test]
    fn other_roots_are_refused() {
        for system in [
            "btrfs /dev/sda rw",
            "fuse.fuse-overlayfs fuse-overlayfs lowerdir=/l,upperdir=/s/3/fs",
            "overlay overlay lowerdir=1/fs,upperdir=3/fs",
            r"overlay overlay lowerdir=/a\054b,upperdir=/s/3/fs",
        ] {
            assert_eq!(parse(system, None), None, "{system}");
        }
    }
}
