//! Handles a data set that is split into several files (shards). Decides which files of a directory are shards, and
//! which extra columns come from paths such as `lang=c/`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::error::{RowsError, listed};

/// The most shards in a data set. There is a limit because all their names are held in memory.
pub(crate) const SHARDS_MAX: usize = 100_000;

/// The metadata files that Hugging Face's libraries write next to the data files.
const METADATA_FILES: [&str; 4] = ["dataset_info.json", "dataset_infos.json", "dataset_dict.json", "state.json"];

/// The usual names of the splits of a data set.
const SPLITS: [&str; 6] = ["train", "test", "validation", "valid", "val", "dev"];

/// The partition name that Hive, Spark and pyarrow use for a null value.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

/// One file of a data set.
pub(super) struct Shard {
    /// The shard's path, relative to the data set's directory.
    pub(super) path: PathBuf,
    /// The columns that directories such as `lang=c` stand for.
    pub(super) partition: Vec<(String, Value)>,
}

/// Whether the file at a relative path is known to have no rows. Any other file is read, so that no shard is dropped
/// silently.
pub(crate) fn is_beside_shards(path: &Path) -> bool {
    let is_hidden = |name: &[u8]| name.starts_with(b".") || (name.starts_with(b"_") && !name.contains(&b'='));
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let is_document = matches!(name.trim_end_matches(".txt"), "readme" | "license")
        || matches!(extension(path).as_str(), "md" | "py" | "yaml" | "yml");
    is_document || METADATA_FILES.contains(&&*name) || path.iter().any(|name| is_hidden(name.as_encoded_bytes()))
}

/// The file's extension in lower case, ignoring a final `.gz`.
pub(super) fn extension(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    name.trim_end_matches(".gz").rsplit_once('.').map_or("", |(_, extension)| extension).to_owned()
}

/// Refuses a directory whose files are probably not one data set. For example, a score that mixes training data and
/// test data would be wrong.
pub(crate) fn check_one_data_set(paths: &[PathBuf], hint: &str) -> Result<(), RowsError> {
    let formats: BTreeSet<String> = paths.iter().map(|path| extension(path)).collect();
    let split_of = |path: &PathBuf| {
        let path = path.to_string_lossy().to_lowercase();
        let mut words = path.split(|c: char| !c.is_alphabetic());
        words.find_map(|word| SPLITS.into_iter().find(|split| *split == word))
    };
    let splits: BTreeSet<&str> = paths.iter().filter_map(split_of).collect();
    let mixture = if formats.len() > 1 {
        format!("files of several kinds ({})", listed(formats.iter().map(String::as_str)))
    } else if splits.len() > 1 {
        format!("several splits ({})", listed(splits))
    } else {
        return Ok(());
    };
    Err(RowsError::of_file(format!("the directory has {mixture}; {hint}")))
}

/// Sorts the shards by the bytes of their paths, which is the order of pyarrow and `datasets`.
pub(super) fn in_order(mut paths: Vec<PathBuf>) -> Result<Vec<Shard>, RowsError> {
    match paths.len() {
        0 => return Err(RowsError::of_file("there are no data files")),
        1..=SHARDS_MAX => {}
        _ => return Err(RowsError::of_file(format!("there are more than {SHARDS_MAX} data files"))),
    }
    paths.sort_unstable_by(|one, other| one.as_os_str().cmp(other.as_os_str()));
    let integer = |text: &str| text.parse::<i64>().ok().filter(|number| number.to_string() == text);
    let is_text = |(_, value): &(String, String)| value != NULL_PARTITION && integer(value).is_none();
    let text_columns: BTreeSet<String> =
        paths.iter().flat_map(|path| partition_of(path)).filter(is_text).map(|(name, _)| name).collect();
    let typed = |(name, value): (String, String)| {
        let stays_text = text_columns.contains(&name) && value != NULL_PARTITION;
        (name, if stays_text { Value::from(value) } else { Value::from(integer(&value)) })
    };
    let shard = |path: PathBuf| {
        let partition = partition_of(&path).map(typed).collect();
        Shard { path, partition }
    };
    Ok(paths.into_iter().map(shard).collect())
}

fn partition_of(path: &Path) -> impl Iterator<Item = (String, String)> {
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let pairs = path.parent().into_iter().flatten().filter_map(|directory| directory.to_str()?.split_once('='));
    pairs.map(move |(name, value)| (decoded(name), decoded(value)))
}
