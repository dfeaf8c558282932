//! Finds the overlay directories that make up a container's root file system, by parsing `/proc/PID/mountinfo`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The bit of `CAP_SYS_ADMIN` in a set of capabilities.
const CAP_SYS_ADMIN: u64 = 1 << 21;

/// With these features of overlayfs, an upper directory refers to files outside itself.
const INDIRECT: [&str; 3] = ["metacopy", "redirect_dir", "index"];

/// A mounted overlay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// The upper directory, which holds everything that the container has written.
    pub(super) upper: PathBuf,
    /// The layers of the container's image, topmost first.
    pub(super) lower: Vec<PathBuf>,
    /// Whether the overlay is mounted with `userxattr`.
    is_rootless: bool,
    /// The mount's options for the features in [`INDIRECT`], such as `index=off`.
    pub(super) features: Vec<String>,
}

impl Overlay {
    /// Finds the overlay that is a process's root. `upper` is its upper directory, if the Engine names it. This needs
    /// no privileges.
    pub fn of(pid: i32, upper: Option<&Path>) -> io::Result<Self> {
        let mounts = fs::read_to_string(format!("/proc/{pid}/mountinfo"))?;
        Self::parse(&mounts, upper).ok_or_else(|| io::Error::other("its root is not a plain overlay mount"))
    }

    /// Like [`of`](Self::of), for a runtime such as gVisor, whose process does not have the container's root. The
    /// process's parent, which is containerd's shim, sees where the Engine has mounted that root.
    pub fn of_sandboxed(pid: i32, container_id: &str, upper: Option<&Path>) -> io::Result<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let shim = status.lines().find_map(|line| line.strip_prefix("PPid:")).unwrap_or_default().trim();
        let mounts = fs::read_to_string(format!("/proc/{shim}/mountinfo"))?;
        // overlay2 mounts the root beside its upper directory, and the containerd store under the container's id.
        let own = upper.and_then(|upper| upper.parent()?.file_name()?.to_str()).unwrap_or(container_id);
        let is_own = |line: &&str| line.split(' ').nth(4).is_some_and(|at| at.split('/').any(|part| part == own));
        let found = mounts.lines().filter(is_own).find_map(|line| Self::parse_line(line, upper));
        found.ok_or_else(|| io::Error::other("its root is not a plain overlay mount"))
    }

    /// Checks that the upper directory is a complete layer, in which no step can have forged the overlay's attributes.
    pub fn check_plain(&self) -> io::Result<()> {
        if self.is_rootless {
            return Err(io::Error::other("the Engine is rootless"));
        }
        for feature in INDIRECT {
            // The kernel lists an option only if it differs from the default.
            let is_on = match self.features.iter().find(|option| option.starts_with(feature)) {
                Some(option) => option.ends_with("=on"),
                None => is_on_by_default(feature)?,
            };
            if is_on {
                return Err(io::Error::other(format!("overlayfs has `{feature}` turned on")));
            }
        }
        Ok(())
    }

    /// The directory that holds everything that the container has written.
    pub fn upper(&self) -> &Path {
        &self.upper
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
    pub fn home(&self) -> &Path {
        self.upper.ancestors().nth(2).unwrap_or(&self.upper)
    }

    /// Returns one of the overlay's directories that was deleted, if any. The container keeps running without those
    /// files.
    pub fn lost_layer(&self) -> Option<&PathBuf> {
        self.lower.iter().chain([&self.upper]).find(|layer| matches!(layer.try_exists(), Ok(false)))
    }

    /// Checks that this process can read and write the internal attributes of overlayfs, and that no step can.
    /// Without that permission the kernel silently omits them, and a directory that a step replaced would look merged.
    pub(super) fn check_rights(&self) -> io::Result<()> {
        if self.is_rootless {
            return Err(io::Error::other("the Engine is rootless"));
        }
        if !sees_trusted_attributes()? {
            return Err(io::Error::other("the overlay's attributes need CAP_SYS_ADMIN on the host"));
        }
        Ok(())
    }

    /// Finds the root overlay in the text of `mountinfo`, whose lines have the form
    /// `id parent major:minor root at options optional* - kind source options`.
    fn parse(mounts: &str, upper: Option<&Path>) -> Option<Self> {
        let line = mounts.lines().rfind(|line| line.split(' ').skip(3).take(2).eq(["/", "/"]))?;
        Self::parse_line(line, upper)
    }

    fn parse_line(line: &str, upper: Option<&Path>) -> Option<Self> {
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
        let features = options.split(',').filter(|option| INDIRECT.iter().any(|name| option.starts_with(name)));
        let features = features.map(str::to_owned).collect();
        (!lower.is_empty()).then(|| Self { upper: upper.to_owned(), lower, is_rootless, features })
    }
}

fn is_on_by_default(feature: &str) -> io::Result<bool> {
    let path = format!("/sys/module/overlay/parameters/{feature}");
    let default = fs::read_to_string(&path).map_err(|error| io::Error::other(format!("{path}: {error}")))?;
    Ok(default.trim() != "N")
}

/// Whether this process has `CAP_SYS_ADMIN` in the host's user namespace.
fn sees_trusted_attributes() -> io::Result<bool> {
    let status = fs::read_to_string("/proc/self/status")?;
    let effective = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    let of_host = match fs::read_to_string("/proc/self/uid_map") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => true, // a kernel without user namespaces
        map => map?.split_whitespace().eq(["0", "0", "4294967295"]),
    };
    Ok(of_host && effective.is_some_and(|set| set & CAP_SYS_ADMIN != 0))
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
            let expected = Overlay { upper: "/a b/3/fs".into(), lower, is_rootless: false, features: Vec::new() };
            assert_eq!(parse(&format!("overlay overlay rw,{options}"), upper), Some(expected), "{options}");
        }
    }

    #[test]
    fn an_upper_directory_that_refers_to_other_files_is_no_layer() {
        let check = |options: &str| {
            parse(&format!("overlay overlay lowerdir=/l,upperdir=/s/3/fs,{options}"), None).unwrap().check_plain()
        };
        let plain = "metacopy=off,redirect_dir=off,index=off";
        check(plain).unwrap();
        assert!(check(&format!("{plain},userxattr")).is_err());
        for feature in INDIRECT {
            let error = check(&plain.replace(&format!("{feature}=off"), &format!("{feature}=on"))).unwrap_err();
            assert!(error.to_string().contains(feature), "{error}");
        }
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
