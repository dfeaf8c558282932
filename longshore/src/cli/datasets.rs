//! Parses the flags that offer a shared data set on a host, and those that mount one in a row or a sandbox.

use std::collections::BTreeMap;
use std::path::PathBuf;

use longshore_protocol::DatasetName;
use longshore_protocol::features::DatasetMount;

use crate::failure::Failure;

/// A data set's name and its directory on this host.
pub(crate) type Offer = (DatasetName, PathBuf);

/// Parses `NAME=DIR`.
pub(super) fn offer(text: &str) -> Result<Offer, String> {
    let (name, dir) = text.split_once('=').ok_or("write NAME=DIR, such as imagenet=/mnt/data/imagenet")?;
    let dir = std::path::absolute(dir).map_err(|error| format!("the directory: {error}"))?;
    Ok((name.parse::<DatasetName>().map_err(|error| error.to_string())?, dir))
}

/// Checks that each data set has one directory, which exists.
pub(super) fn checked(offers: Vec<Offer>) -> Result<BTreeMap<DatasetName, PathBuf>, Failure> {
    let mut all = BTreeMap::new();
    for (name, dir) in offers {
        dir.read_dir().map_err(|error| Failure::input(format!("the data set {name}: {}: {error}", dir.display())))?;
        if all.insert(name.clone(), dir).is_some() {
            return Err(Failure::input(format!("two data sets have the name {name}")));
        }
    }
    Ok(all)
}

/// Parses `NAME[:PATH]`.
pub(super) fn mount(text: &str) -> Result<DatasetMount, String> {
    if text.contains('=') {
        return Err("write NAME or NAME:PATH; a host offers a directory with `--host-dataset NAME=DIR`".to_owned());
    }
    let (name, path) = text.split_once(':').map_or((text, None), |(name, path)| (name, Some(path.to_owned())));
    Ok(DatasetMount::new(name.parse::<DatasetName>().map_err(|error| error.to_string())?, path))
}
