//! Directories of the submitter that go into steps: [packed](pack) once, named by their hash, and uploaded if the
//! coordinator does not have them. [`ignore_file`] says what stays out, and of a build context [`docker_ignore`] too.

mod cache_files;
mod content;
mod docker_ignore;
mod error;
mod ignore_file;
mod pack;
mod tar_file;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::path::{Path, PathBuf};

use longshore_coordinator::pipeline::{Pipeline, PlannedStep};
use longshore_protocol::BlobHash;
use longshore_protocol::dockerfile::images_in;

pub(crate) use self::cache_files::hash as hash_files;
use self::docker_ignore::DockerIgnore;
pub(crate) use self::error::SourceError;
pub(crate) use self::pack::Packed;
use crate::client::Client;
use crate::failure::Failure;

/// A pipeline's source directories and build contexts, each packed once, however many steps name it.
#[derive(Debug)]
pub(crate) struct Sources {
    /// By directory and, for a build context, Dockerfile. With the hash of the content, if that is needed.
    packed: BTreeMap<(PathBuf, Option<String>), (Packed, Option<BlobHash>)>,
}

impl Sources {
    /// Packs every directory of the pipeline and fills in the blobs. Paths are relative to `base`. Blocks on the disk.
    pub(crate) fn pack(pipeline: &mut Pipeline, base: &Path) -> Result<Self, SourceError> {
        cache_files::hash_all(pipeline, base)?;
        let mut sources = Self { packed: BTreeMap::new() };
        let is_cached = pipeline.steps.iter().any(PlannedStep::is_cached);
        for source in pipeline.steps.iter_mut().flat_map(|step| &mut step.sources) {
            let (packed, content) = sources.add(&base.join(&source.path), None, is_cached)?;
            (source.blob, source.content) = (Some((packed.hash.clone(), packed.bytes)), content.clone());
        }
        // The instances of a matrix may have the same build.
        let mut bases: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for build in pipeline.builds_mut() {
            let (packed, content) = sources.add(&base.join(&build.path), Some(&build.file), true)?;
            (build.blob, build.content) = (Some((packed.hash.clone(), packed.bytes)), content.clone());
            build.bases = match bases.entry(build.reference("")) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => {
                    new.insert(images_in(&packed.file, &build.file, &build.args).map_err(in_temp)?).clone()
                }
            };
        }
        // Otherwise the result of new files could be cached under the hash of the old ones.
        cache_files::hash_all(pipeline, base)?;
        Ok(sources)
    }

    /// Packs a directory, unless that was done.
    fn add(
        &mut self,
        dir: &Path,
        dockerfile: Option<&str>,
        with_content: bool,
    ) -> Result<&(Packed, Option<BlobHash>), SourceError> {
        Ok(match self.packed.entry((real_path(dir)?, dockerfile.map(str::to_owned))) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let dir = &new.key().0;
                let packed = match dockerfile {
                    Some(dockerfile) => pack::pack_without(dir, &DockerIgnore::read(dir, dockerfile)?)?,
                    None => pack::pack(dir)?,
                };
                let content = with_content.then(|| content::hash(&packed.file)).transpose();
                new.insert((packed, content.map_err(in_temp)?))
            }
        })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Path, &Packed)> {
        self.packed.iter().map(|((path, _), (packed, _))| (path.as_path(), packed))
    }

    /// Uploads the packs that the coordinator does not have.
    pub(crate) async fn upload(self, client: &Client) -> Result<(), Failure> {
        for (packed, _) in self.packed.into_values() {
            if !client.has_blob(&packed.hash).await? {
                client.put_blob(&packed.hash, tokio::fs::File::from_std(packed.file), packed.bytes).await?;
            }
        }
        Ok(())
    }
}

fn in_temp(error: io::Error) -> SourceError {
    SourceError::Write { dir: std::env::temp_dir(), error }
}

/// Follows links to the directory itself. Links inside it are never followed.
fn real_path(path: &Path) -> Result<PathBuf, SourceError> {
    match path.canonicalize() {
        Ok(real) if real.is_dir() => Ok(real),
        Ok(_) => Err(SourceError::NotADirectory { path: path.to_owned() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(SourceError::Missing { path: path.to_owned() }),
        Err(error) => Err(SourceError::Unreadable { path: path.to_owned(), source_dir: path.to_owned(), error }),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use longshore_coordinator::pipeline;

    use super::*;

    #[test]
    fn a_directory_that_several_steps_name_is_packed_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("src")).unwrap();
        fs::write(dir.path().join("src/main.c"), "int main;").unwrap();
        let text = "{name: p, defaults: {image: i}, steps: [\
            {name: a, run: x, sources: [{path: ./src, target: /src}]}, \
            {name: b, run: x, sources: [{path: src/../src, target: /other}]}]}";
        let mut pipeline = pipeline::parse("p.yaml", text).unwrap();
        let sources = Sources::pack(&mut pipeline, dir.path()).unwrap();
        assert_eq!(sources.iter().count(), 1);
        assert!(pipeline.steps[0].sources[0].blob.is_some());
        assert_eq!(pipeline.steps[0].sources[0].blob, pipeline.steps[1].sources[0].blob);

        let mut elsewhere = pipeline::parse("p.yaml", text).unwrap();
        let error = Sources::pack(&mut elsewhere, &dir.path().join("src")).unwrap_err();
        assert!(matches!(error, SourceError::Missing { .. }), "{error}");
    }
}
