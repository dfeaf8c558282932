//! Each exchanged layer has a record in an attribute of its directory. That is how a worker finds the layer again,
//! because the containerd store has no API that names a layer's directory.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::XattrFlags;
use serde::{Deserialize, Serialize};

use crate::wire::MARKER;

/// No step can see or set this attribute.
const ATTRIBUTE: &str = "trusted.longshore.layer";

/// The size limit of a record, which is what ext4 stores. A hundred layers of overlay2 take 3,400 bytes.
const BYTES_MAX: usize = 4096;

/// The names that overlay2 and containerd give the directory with a layer's files.
const FILES: [&str; 2] = ["diff", "fs"];

/// Identifies an exchanged layer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LayerIds {
    /// The diff id of the layer's placeholder, by which this Engine knows it. No other directory ever has that id.
    pub diff_id: String,
    /// The diff id of the layer below.
    pub parent: String,
    /// The layer's diff id on the Engine where a step wrote it. All copies of a layer have the same origin.
    pub origin: String,
}

/// Where a layer's files are.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Located {
    /// The layer's directory.
    pub directory: PathBuf,
    /// The [origin](LayerIds::origin) of an exchanged layer.
    pub origin: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) ids: LayerIds,
    /// The layers below, lowest first, relative to the directory of all layers. Only a container's mount shows them, so
    /// this is empty for a layer from another host.
    pub(super) below: Vec<PathBuf>,
}

impl Record {
    pub(super) fn write(&self, layer: &Path) -> io::Result<()> {
        Ok(rustix::fs::lsetxattr(layer, ATTRIBUTE, &serde_json::to_vec(self)?, XattrFlags::empty())?)
    }
}

/// Finds the layers of an image, as far as the records of its exchanged layers name them.
pub(super) fn locate(home: &Path, diff_ids: &[String]) -> io::Result<Vec<Option<Located>>> {
    let mut layers = vec![None; diff_ids.len()];
    for (directory, Record { ids, below }) in records_in(home)? {
        let Some(index) = diff_ids.iter().position(|id| *id == ids.diff_id) else { continue };
        layers[index] = Some(Located { directory, origin: Some(ids.origin) });
        for (layer, path) in layers[..index].iter_mut().zip(below) {
            layer.get_or_insert_with(|| Located { directory: home.join(path), origin: None });
        }
    }
    Ok(layers)
}

/// The diff ids of the highest stack of layers that are copies of the first `origins`, lowest first.
pub(super) fn find_copies(home: &Path, origins: &[String]) -> io::Result<Vec<String>> {
    let wanted = records_in(home)?.map(|(_, record)| record.ids).filter(|ids| origins.contains(&ids.origin));
    let copies: HashMap<_, _> = wanted.map(|ids| (ids.diff_id.clone(), ids)).collect();
    let stacks = copies.values().filter_map(|top| {
        let down = std::iter::successors(Some(top), |layer| copies.get(&layer.parent));
        let mut stack: Vec<_> = down.take(origins.len()).collect();
        stack.reverse();
        stack.iter().zip(origins).all(|(layer, origin)| layer.origin == *origin).then_some(stack)
    });
    Ok(stacks.max_by_key(Vec::len).into_iter().flatten().map(|layer| layer.diff_id.clone()).collect())
}

/// All filled layers with their records.
fn records_in(home: &Path) -> io::Result<impl Iterator<Item = (PathBuf, Record)>> {
    let mut json = [0; BYTES_MAX];
    Ok(layers_in(home)?.filter_map(move |layer| {
        let length = rustix::fs::lgetxattr(&layer, ATTRIBUTE, &mut json).ok()?;
        let record = serde_json::from_slice(&json[..length]).ok()?;
        fs::symlink_metadata(layer.join(MARKER)).is_err().then_some((layer, record))
    }))
}

/// All paths at which the Engine could have a layer's files.
pub(super) fn layers_in(home: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    Ok(fs::read_dir(home)?.flatten().flat_map(|entry| FILES.map(|files| entry.path().join(files))))
}
