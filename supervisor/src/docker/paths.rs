//! Where a step's Engine finds the step's paths.

use std::path::{Component, Path, PathBuf};

use longshore_supervisor::docker_api::DATA_DIR;
use longshore_supervisor::wire::PRIVATE_DIR;

use crate::provide::secret_links;

/// The step's root directory in the Engine's container.
pub(super) const STEP_ROOT: &str = "/.step";

/// With these paths a client means the Engine's machine. It gets paths below [`STEP_ROOT`] from `docker inspect`.
const OF_ENGINE: [&str; 5] = ["/dev", "/proc", "/sys", DATA_DIR, STEP_ROOT];

/// The exceptions from [`OF_ENGINE`].
const OF_STEP: [&str; 2] = ["/dev/shm", PRIVATE_DIR];

/// The kernel's limit on the links in one path.
const LINKS_MAX: usize = 40;

/// Translates an absolute path. The caller must have the step's root directory.
pub(super) fn for_engine(path: &str) -> String {
    if is_of_engine(Path::new(path)) {
        return path.to_owned();
    }
    let real = without_links(Path::new(path), &mut 0);
    format!("{}{}", if is_of_engine(&real) { "" } else { STEP_ROOT }, real.display())
}

/// The files of the secrets whose links are in a directory. The caller must have the step's root directory.
pub(super) fn secrets_below(directory: &str) -> Vec<String> {
    let directory = without_links(Path::new(directory), &mut 0);
    let is_below = |link: &Path| link.parent().is_some_and(|it| without_links(it, &mut 0).starts_with(&directory));
    secret_links().filter(|(link, _)| is_below(link)).map(|(_, file)| file.display().to_string()).collect()
}

fn is_of_engine(path: &Path) -> bool {
    let is_below = |dirs: &[&str]| dirs.iter().any(|dir| path.starts_with(dir));
    is_below(&OF_ENGINE) && !is_below(&OF_STEP)
}

/// Like `canonicalize`, but the path need not exist, because the Engine creates a missing directory.
fn without_links(path: &Path, links: &mut usize) -> PathBuf {
    let mut real = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            real.pop();
        } else if *links < LINKS_MAX
            && let Ok(target) = real.join(part).read_link()
        {
            *links += 1;
            real = without_links(&real.join(target), links);
        } else {
            real.push(part);
        }
    }
    real
}
