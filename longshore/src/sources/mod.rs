//! Directories of the submitter that go into steps: [packed](pack) once, named by their hash, and uploaded if the
//! coordinator does not have them. [`ignore_file`] says what stays out.

mod cache_files;
mod content;
mod error;
mod ignore_file;
mod pack;
mod tar_file;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use longshore_coordinator::pipeline::{Pipeline, PlannedStep};

pub(crate) use self::error::SourceError;
pub(crate) use self::pack::Packed;
use crate::client::Client;
use crate::failure::Failure;

/// A pipeline's source directories, each packed once, however many steps name it.
#[derive(Debug)]
pub(crate) struct Sources {
    packed: BTreeMap<PathBuf, Packed>,
}

impl Sources {
    /// Packs every source directory of the pipeline and fills in the blobs. Paths are relative to `base`. Blocks on the
    /// disk.
    pub(crate) fn pack(pipeline: &mut Pipeline, base: &Path) -> Result<Self, SourceError> {
        cache_files::hash_all(pipeline, base)?;
        let mut packed: BTreeMap<PathBuf, Packed> = BTreeMap::new();
        let (is_cached, mut contents) = (pipeline.steps.iter().any(PlannedStep::is_cached), BTreeMap::new());
        for source in pipeline.steps.iter_mut().flat_map(|step| &mut step.sources) {
            let path = real_path(&base.join(&source.path))?;
            if !packed.contains_key(&path) {
                let pack = pack::pack(&path)?;
                if is_cached {
                    let unreadable = |error| SourceError::Write { dir: std::env::temp_dir(), error };
                    contents.insert(path.clone(), content::hash(&pack.file).map_err(unreadable)?);
                }
                packed.insert(path.clone(), pack);
            }
            let found = &packed[&path];
            source.blob = Some((found.hash.clone(), found.bytes));
            source.content = contents.get(&path).cloned();
        }
        // Otherwise the result of new files could be cached under the hash of the old ones.
        cache_files::hash_all(pipeline, base)?;
        Ok(Self { packed })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Path, &Packed)> {
        self.packed.iter().map(|(path, packed)| (path.as_path(), packed))
    }

    /// Uploads the packs that the coordinator does not have.
    pub(crate) async fn upload(self, client: &Client) -> Result<(), Failure> {
        for packed in self.packed.into_values() {
            if !client.has_blob(&packed.hash).await? {
                client.put_blob(&packed.hash, tokio::fs::File::from_std(packed.file), packed.bytes).await?;
            }
        }
        Ok(())
    }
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
