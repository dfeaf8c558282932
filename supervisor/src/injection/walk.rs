//! Resolves the path of a directory as a process in the container would. Symbolic links are followed, but none may lead
//! out of the image.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Component, Path, PathBuf};

/// As many symbolic links as the kernel follows in one path.
const LINKS_MAX: u32 = 40;

/// Yields the components of a path one by one. A `..` component can come only from a link's target.
#[derive(Debug)]
pub struct Walk {
    /// The remaining components, in reverse order.
    ahead: Vec<OsString>,
    links: u32,
    /// The link that was followed last. It is blamed if a `..` leads above the root.
    link: PathBuf,
}

/// Why a path does not lead to a directory.
#[derive(Debug, thiserror::Error)]
pub enum WalkError {
    /// A component of the path is not a directory.
    #[error("{} is not a directory", absolute(.0))]
    NoDirectory(PathBuf),
    /// This link has more `..` than there are directories above it.
    #[error("the link {} leads out of the image", absolute(.0))]
    LeadsOut(PathBuf),
    /// The path has a loop, or more links than the kernel would follow.
    #[error("the link {} leads in a circle", absolute(.0))]
    Circle(PathBuf),
    /// The path leads through a symbolic link that the same tar created. Such links are never followed.
    #[error("{} is a symbolic link of the same tar", absolute(.0))]
    OwnLink(PathBuf),
    /// A name could not be looked up.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl Walk {
    /// Starts resolving this path.
    pub fn new(path: &Path) -> Self {
        Self { ahead: names(path), links: 0, link: path.to_owned() }
    }

    /// Continues with `to`, the target of the symbolic link at `link`. An absolute target starts again at the root.
    pub fn follow(&mut self, link: PathBuf, to: &Path) -> Result<(), WalkError> {
        self.links += 1;
        if self.links > LINKS_MAX {
            return Err(WalkError::Circle(link));
        }
        self.ahead.extend(names(to));
        self.link = link;
        Ok(())
    }

    /// Returns the error for a `..` that leads above the root.
    pub fn leads_out(&self) -> WalkError {
        WalkError::LeadsOut(self.link.clone())
    }
}

impl Iterator for Walk {
    type Item = OsString;

    fn next(&mut self) -> Option<OsString> {
        self.ahead.pop()
    }
}

/// Splits a path into its components, in reverse order.
fn names(path: &Path) -> Vec<OsString> {
    let name = |component| match component {
        Component::Normal(name) => Some(OsStr::to_owned(name)),
        Component::ParentDir => Some(OsString::from("..")),
        Component::RootDir | Component::CurDir | Component::Prefix(_) => None,
    };
    path.components().rev().filter_map(name).collect()
}

/// Formats a path for messages, with the leading `/` that some callers omit.
pub(super) fn absolute(path: &Path) -> String {
    format!("/{}", path.strip_prefix("/").unwrap_or(path).display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_followed_where_it_stands() {
        let mut walk = Walk::new(Path::new("a/link/b"));
        assert_eq!(walk.by_ref().take(2).collect::<Vec<_>>(), ["a", "link"]);
        walk.follow("a/link".into(), Path::new("../c/./d")).unwrap();
        assert_eq!(walk.by_ref().collect::<Vec<_>>(), ["..", "c", "d", "b"]);
        assert_eq!(walk.leads_out().to_string(), "the link /a/link leads out of the image");
    }

    #[test]
    fn links_without_end_are_given_up() {
        let mut walk = Walk::new(Path::new("round"));
        let mut follow = || walk.follow("/round".into(), Path::new("round"));
        assert!((0..LINKS_MAX).all(|_| follow().is_ok()));
        assert_eq!(follow().unwrap_err().to_string(), "the link /round leads in a circle");
    }
}
