//! Directories of a project that go into steps: [packed](pack) once, and named by their hash. The command line does that
//! with the user's own [`Directory`], the API with an uploaded [`archive`].
//!
//! [`ignore_file`] says what stays out, and of a build context [`docker_ignore`] too. [`content`], [`git`] and [`cache_files`]
//! are what counts in cache keys; [`builds`] links images that begin with each other. [`row_files`] reads the data files of `for_each`.

mod archive;
mod builds;
mod cache_files;
mod content;
mod directory;
mod docker_ignore;
mod error;
mod git;
mod ignore_file;
mod pack;
mod row_files;
mod tar_file;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::path::{Path, PathBuf};

use longshore_pipeline::{Pipeline, PlannedStep};
use longshore_protocol::BlobHash;
use longshore_protocol::dockerfile::Dockerfile;
use longshore_protocol::features::Build;

pub use self::archive::Archive;
pub(crate) use self::archive::{NotPacked, Uploaded};
pub use self::cache_files::hash as hash_files;
pub use self::directory::Directory;
use self::directory::PARSED_BYTE_COST;
pub use self::error::SourceError;
pub use self::pack::Packed;

const TAR_HEADER_BYTES: u64 = 512;

/// A pipeline's source directories and build contexts, each packed once, however many steps name it.
#[derive(Debug, Default)]
pub struct Sources {
    /// By directory and, for a build context, Dockerfile. With the hash of the content, if that is needed.
    packed: BTreeMap<(PathBuf, Option<String>), (Packed, Option<BlobHash>)>,
    /// The blobs of its rows.
    rows: Vec<Packed>,
}

impl Sources {
    /// Packs every directory of the pipeline, reads its files of rows, and fills in the blobs. Blocks on the disk.
    pub fn pack(pipeline: &mut Pipeline, base: &Directory) -> Result<Self, SourceError> {
        cache_files::hash_all(pipeline, base)?;
        let mut sources = Self { rows: row_files::read_all(pipeline, base)?, ..Self::default() };
        let is_cached = pipeline.steps.iter().any(PlannedStep::is_cached);
        for source in pipeline.steps.iter_mut().flat_map(|step| &mut step.sources) {
            let (packed, content) = sources.add(base, &source.path, None, is_cached)?;
            (source.blob, source.content) = (Some((packed.hash.clone(), packed.bytes)), content.clone());
        }
        // The instances of a matrix may have the same build.
        let mut bases: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for build in pipeline.builds_mut() {
            let (packed, content) = sources.add(base, &build.path, Some(&build.file), true)?;
            (build.blob, build.content) = (Some((packed.hash.clone(), packed.bytes)), content.clone());
            build.file = packed.dockerfile.clone().unwrap_or_default();
            build.bases = match bases.entry(build.reference("")) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => new.insert(bases_of(base, packed, build)?).clone(),
            };
        }
        builds::link(pipeline)?;
        // Otherwise the result of new files could be cached under the hash of the old ones.
        cache_files::hash_all(pipeline, base)?;
        Ok(sources)
    }

    /// Packs a directory, unless that was done.
    fn add(
        &mut self,
        base: &Directory,
        path: &str,
        dockerfile: Option<&str>,
        with_content: bool,
    ) -> Result<&(Packed, Option<BlobHash>), SourceError> {
        Ok(match self.packed.entry((real_path(base, &base.path().join(path))?, dockerfile.map(str::to_owned))) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let packed = pack::pack(base, &new.key().0, dockerfile)?;
                let content = with_content.then(|| content::hash(&packed.file, dockerfile.is_some())).transpose();
                new.insert((packed, content.map_err(|error| in_scratch(base, error))?))
            }
        })
    }

    /// Each directory with its pack.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, &Packed)> {
        self.packed.iter().map(|((path, _), (packed, _))| (path.as_path(), packed))
    }

    /// What is to be uploaded.
    pub fn into_packs(self) -> impl Iterator<Item = Packed> {
        self.packed.into_values().map(|(packed, _)| packed).chain(self.rows)
    }
}

fn bases_of(base: &Directory, packed: &Packed, build: &Build) -> Result<Vec<String>, SourceError> {
    let file = Dockerfile::in_tar(&packed.file, &build.file).map_err(|error| in_scratch(base, error))?;
    let Some(file) = file else { return Ok(Vec::new()) };
    let path = base.path().join(&build.path);
    let paid = base.spend(file.0.len() as u64 * PARSED_BYTE_COST + packed.entries * TAR_HEADER_BYTES);
    paid.map_err(|error| SourceError::Unreadable { path: path.clone(), source_dir: path, error })?;
    Ok(file.images(&build.args))
}

fn in_scratch(base: &Directory, error: io::Error) -> SourceError {
    SourceError::Write { dir: base.scratch().to_owned(), error }
}

/// Follows links to the directory itself. Links inside it are never followed.
fn real_path(base: &Directory, path: &Path) -> Result<PathBuf, SourceError> {
    match base.follow(path) {
        Ok(real) if real.is_dir() => Ok(real),
        Ok(_) => Err(SourceError::NotADirectory { path: path.to_owned() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(SourceError::Missing { path: path.to_owned() }),
        Err(error) => Err(SourceError::Unreadable { path: path.to_owned(), source_dir: path.to_owned(), error }),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use longshore_pipeline as pipeline;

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
        let sources = Sources::pack(&mut pipeline, &Directory::own(dir.path().into())).unwrap();
        assert_eq!(sources.iter().count(), 1);
        assert!(pipeline.steps[0].sources[0].blob.is_some());
        assert_eq!(pipeline.steps[0].sources[0].blob, pipeline.steps[1].sources[0].blob);

        let mut elsewhere = pipeline::parse("p.yaml", text).unwrap();
        let error = Sources::pack(&mut elsewhere, &Directory::own(dir.path().join("src"))).unwrap_err();
        assert!(matches!(error, SourceError::Missing { .. }), "{error}");
    }

    #[test]
    fn a_file_of_rows_is_read_once_for_all_instances() {
        // A pipe has nothing for a second reader.
        let (pipe, mut writer) = io::pipe().unwrap();
        io::Write::write_all(&mut writer, b"id,image\na,x\nb,y\nc,x\n").unwrap();
        drop(writer);
        let path = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&pipe));
        let keys = "matrix: {m: [1, 2]}, run: x, image: '${{ row.image }}'";
        let text = format!("{{name: p, steps: [{{name: a, {keys}, for_each: {path}}}]}}");
        let mut pipeline = pipeline::parse("p.yaml", &text).unwrap();
        let sources = Sources::pack(&mut pipeline, &Directory::own(PathBuf::new())).unwrap();
        let packs: Vec<_> = sources.into_packs().map(|packed| (packed.hash, packed.bytes)).collect();
        assert_eq!((packs.len(), pipeline.row_blobs().filter(|blob| packs.contains(blob)).count()), (2, 4));
    }
}
