//! The pipeline key `datasets`: directories that the operator offers on some hosts, and that a step mounts by name.

use std::path::Path;

use longshore_protocol::DatasetName;
use longshore_protocol::features::{DatasetMount, Shape};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{Check, count, mount_point};
use crate::matrix::Values;
use crate::reader::{Reader, all};
use crate::syntax::scalars::Either;
use crate::syntax::tree::Node;

/// A shared data set at a path of your choice.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = ["imagenet", {"name": "llama", "path": "/models/llama"}]))]
pub(crate) struct RawDataset {
    /// The name that the operator has given to the data set.
    #[schemars(extend("examples" = ["imagenet"]))]
    name: String,
    /// The absolute path at which the step reads the data set. The default is `/data/NAME`.
    #[schemars(extend("examples" = ["/models/llama"]))]
    path: Option<String>,
}

pub(crate) fn read(
    reader: &mut impl Reader,
    written: &[Either<String, RawDataset>],
    list: Option<&Node>,
    values: &Values,
) -> Option<Vec<DatasetMount>> {
    let places = reader.list("datasets", list)?;
    all(written.iter().zip(places).map(|(dataset, place)| {
        let (name, path) = match dataset {
            Either::Short(name) => (name, None),
            Either::Long(long) => (&long.name, long.path.as_ref()),
        };
        let of_name = place.get("name").or(Some(place));
        let name = reader.render(name, of_name, values)?;
        let name = reader.check(parse_name(&name), of_name)?;
        let path = reader.optional(path, place.get("path"), values, |path| mount_point("the data set", path))?;
        Some(DatasetMount::new(name, path))
    }))
}

fn parse_name(text: &str) -> Result<DatasetName, String> {
    if text.contains('/') {
        return Err("write the name that the operator has given to the data set, and not a host's path".to_owned());
    }
    text.parse::<DatasetName>().map_err(|error| error.to_string())
}

pub(crate) fn check(shape: &Shape) -> Check {
    count("datasets", shape.datasets.len())?;
    for dataset in &shape.datasets {
        if dataset.version.is_some() || dataset.source.is_some() {
            return Err("a data set has only a `name` and a `path`: the fleet fills in the rest".to_owned());
        }
        mount_point("the data set", &dataset.path)?;
    }
    for path in shape.mount_points() {
        let is_around = |outer: &&String| *outer != path && Path::new(path).starts_with(outer);
        let is_dataset = shape.datasets.iter().any(|dataset| dataset.path == *path);
        if let Some(cache) = shape.caches.iter().map(|cache| &cache.path).find(is_around).filter(|_| is_dataset) {
            return Err(format!("the data set `{path}` must not be in the cache `{cache}`"));
        }
        if let Some(dataset) = shape.datasets.iter().map(|dataset| &dataset.path).find(is_around) {
            return Err(format!("`{path}` must not be in the data set `{dataset}`, which is read-only"));
        }
    }
    Ok(())
}

/// Checks that no path to which Longshore writes is in a data set.
pub(crate) fn check_writable<'a>(shape: &Shape, what: &str, mut paths: impl Iterator<Item = &'a str>) -> Check {
    paths.try_for_each(|path| match shape.datasets.iter().find(|it| Path::new(path).starts_with(&it.path)) {
        Some(dataset) => {
            Err(format!("{what} `{path}` must not be in the data set `{}`, which is read-only", dataset.path))
        }
        None => Ok(()),
    })
}
