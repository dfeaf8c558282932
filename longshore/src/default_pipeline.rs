//! Finds the pipeline file if the command line names none.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use longshore_wire::repositories::PIPELINES_DIR;

use crate::failure::Failure;

/// Returns the project's only pipeline, or else the one named `ci`.
pub(crate) fn find() -> Result<PathBuf, Failure> {
    let files = pipeline_files()?;
    let named_ci: Vec<&PathBuf> =
        files.iter().filter(|file| file.file_stem().is_some_and(|stem| stem == "ci")).collect();
    match (&files[..], &named_ci[..]) {
        ([file], _) | (_, &[file]) => Ok(file.clone()),
        ([], _) => Err(Failure::input(format!("there is no pipeline in {PIPELINES_DIR}/"))
            .hint("name a file, or write one with `longshore init`")),
        _ => {
            let names: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
            Err(Failure::input("the project has several pipelines").hint(format!("name one: {}", names.join(", "))))
        }
    }
}

/// Lists the pipelines in the nearest `.longshore/`. The search goes up to the root of the Git repository. Outside a
/// repository it stays in the current directory, because a parent such as `/tmp` may have another user's files.
fn pipeline_files() -> Result<Vec<PathBuf>, Failure> {
    let here = std::env::current_dir();
    let here = here.map_err(|error| Failure::input(format!("the current directory cannot be read: {error}")))?;
    let levels = here.ancestors().position(|dir| dir.join(".git").exists()).unwrap_or(0);
    // The paths are relative, because messages show them.
    let mut dirs = (0..=levels).map(|level| Path::new(&"../".repeat(level)).join(PIPELINES_DIR));
    let Some(dir) = dirs.find(|dir| dir.is_dir()) else { return Ok(Vec::new()) };
    let entries =
        dir.read_dir().map_err(|error| Failure::input(format!("{} cannot be read: {error}", dir.display())))?;
    let mut files: Vec<PathBuf> =
        entries.flatten().map(|entry| entry.path()).filter(|path| is_pipeline(path)).collect();
    files.sort();
    Ok(files)
}

fn is_pipeline(path: &Path) -> bool {
    let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    let extension = path.extension().and_then(OsStr::to_str);
    !is_hidden && matches!(extension, Some("yaml" | "yml" | "json"))
}
