//! Packs everything that one pipeline names: source directories, build contexts and data files.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use longshore_pipeline::{Parent, Pipeline, PlannedStep, SourceDir};
use longshore_protocol::BlobHash;
use longshore_protocol::dockerfile::Dockerfile;
use longshore_protocol::features::Build;

use super::directory::{Directory, PARSED_BYTE_COST};
use super::error::{SourceError, in_scratch};
use super::index::Indexes;
use super::pack::{self, Packed};
use super::tar_file::TAR_HEADER_BYTES;
use super::tree::{Options, Tree};
use super::{builds, cache_files, content, row_files};

/// The most source deltas (tars of changed files) that a pipeline's steps list in total. Each step lists all deltas of
/// its sources, and the limit keeps those lists below a megabyte even with a large matrix.
const NAMED_DELTAS_MAX: usize = 4096;

/// A pipeline's source directories and build contexts, each packed once, however many steps name it.
#[derive(Debug, Default)]
pub struct Sources {
    /// The packed source directories, by directory, and by the patterns of `cache.only_files`.
    trees: BTreeMap<(PathBuf, Option<Vec<String>>), Tree>,
    /// The packed build contexts with their content hashes, by directory and Dockerfile.
    contexts: BTreeMap<(PathBuf, String), (Packed, BlobHash)>,
    /// The blobs with the pipeline's data rows.
    rows: Vec<Packed>,
    indexes: Option<Indexes>,
}

impl Sources {
    /// Packs every directory of the pipeline whole, reads its files of rows, and fills in the blobs. Does blocking disk
    /// I/O.
    pub fn pack(pipeline: &mut Pipeline, base: &Directory) -> Result<Self, SourceError> {
        Self::pack_changes(pipeline, base, None)
    }

    /// Like [`pack`](Self::pack), but packs only the changes of a source directory that has an index. The caller must
    /// check that the [`reused`](Self::reused) blobs are still stored, and that the fleet can apply deltas. If either
    /// check fails, the caller must call [`pack_whole`](Self::pack_whole).
    pub fn pack_changes(
        pipeline: &mut Pipeline,
        base: &Directory,
        indexes: Option<Indexes>,
    ) -> Result<Self, SourceError> {
        cache_files::hash_all(pipeline, base)?;
        let mut sources = Self { rows: row_files::read_all(pipeline, base)?, indexes, ..Self::default() };
        let uses: usize = pipeline.steps.iter().map(|step| step.sources.len()).sum();
        sources.add_trees(pipeline, base, SourceDir::DELTAS_MAX.min(NAMED_DELTAS_MAX / uses.max(1)))?;
        // Find each build's base images only once, because the instances of a matrix can have the same build.
        let mut bases: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for build in pipeline.builds_mut() {
            let (packed, content) = sources.add_context(base, build)?;
            build.blob = Some(packed.blob());
            build.content = Some(content.clone());
            build.file = packed.dockerfile.clone().unwrap_or_default();
            build.bases = match bases.entry(build.reference("")) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => new.insert(bases_of(base, packed, build)?).clone(),
            };
        }
        builds::link(pipeline)?;
        // Check that the files did not change during packing. Otherwise the result of new files could be cached under
        // the hash of the old ones.
        cache_files::hash_all(pipeline, base)?;
        Ok(sources)
    }

    /// The blobs that the pipeline refers to but that were packed on an earlier occasion.
    /// [`into_packs`](Self::into_packs) does not return them.
    pub fn reused(&self) -> Vec<BlobHash> {
        self.trees.values().flat_map(Tree::reused).cloned().collect()
    }

    /// Packs in full each source directory that relied on earlier tars. Does blocking disk I/O.
    pub fn pack_whole(&mut self, pipeline: &mut Pipeline, base: &Directory) -> Result<(), SourceError> {
        self.trees.retain(|_, tree| tree.reused().next().is_none());
        self.add_trees(pipeline, base, 0)?;
        cache_files::hash_all(pipeline, base)
    }

    /// Packs the source directories that are not packed yet.
    fn add_trees(&mut self, pipeline: &mut Pipeline, base: &Directory, deltas_max: usize) -> Result<(), SourceError> {
        let options = Options {
            with_content: pipeline.steps.iter().any(PlannedStep::is_cached),
            with_manifest: may_need_updates(pipeline),
            indexes: self.indexes.as_ref(),
            deltas_max,
        };
        for step in &mut pipeline.steps {
            let patterns = step.only_files().map(<[String]>::to_vec);
            for source in &mut step.sources {
                let dir = real_path(base, &base.path().join(&source.path))?;
                let tree = match self.trees.entry((dir.clone(), patterns.clone())) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => {
                        let only = patterns.as_ref().map(|patterns| cache_files::paths(&step.name, patterns, base));
                        new.insert(Tree::pack(base, &dir, only.transpose()?.as_ref(), options)?)
                    }
                };
                *source = SourceDir { path: source.path.clone(), target: source.target.clone(), ..tree.source.clone() };
            }
        }
        Ok(())
    }

    /// Packs a build context, unless that was done.
    fn add_context(&mut self, base: &Directory, build: &Build) -> Result<&(Packed, BlobHash), SourceError> {
        Ok(match self.contexts.entry((real_path(base, &base.path().join(&build.path))?, build.file.clone())) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let packed = pack::pack(base, &new.key().0, Some(&build.file))?;
                let content = content::of_context(&packed.file).map_err(|error| in_scratch(base, error))?;
                new.insert((packed, content))
            }
        })
    }

    /// Iterates over the source directories and build contexts, each with its packed tar.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, &Packed)> {
        let trees = self.trees.iter().map(|((path, _), tree)| (path.as_path(), &tree.packed));
        trees.chain(self.contexts.iter().map(|((path, _), (packed, _))| (path.as_path(), packed)))
    }

    /// Returns the blobs that must be uploaded.
    pub fn into_packs(self) -> impl Iterator<Item = Packed> {
        let mut packs: Vec<_> = self.trees.into_values().flat_map(Tree::into_packs).collect();
        packs.extend(self.contexts.into_values().map(|(packed, _)| packed));
        packs.into_iter().chain(self.rows)
    }
}

/// Whether a step may start from a snapshot that was cached with other sources (P36).
fn may_need_updates(pipeline: &Pipeline) -> bool {
    let cached = pipeline.steps.iter().filter(|step| step.is_cached_across_sources() && step.only_files().is_none());
    let cached: BTreeSet<_> = cached.map(|step| &step.name).collect();
    pipeline.steps.iter().any(|step| matches!(&step.parent, Parent::Step(parent) if cached.contains(parent)))
}

fn bases_of(base: &Directory, packed: &Packed, build: &Build) -> Result<Vec<String>, SourceError> {
    let file = Dockerfile::in_tar(&packed.file, &build.file).map_err(|error| in_scratch(base, error))?;
    let Some(file) = file else { return Ok(Vec::new()) };
    let path = base.path().join(&build.path);
    let paid = base.spend(file.0.len() as u64 * PARSED_BYTE_COST + packed.entries * TAR_HEADER_BYTES);
    paid.map_err(|error| SourceError::Unreadable { path: path.clone(), source_dir: path, error })?;
    Ok(file.bases(&build.args))
}

/// Resolves the symbolic links in a source directory's path. Links inside the directory are never followed.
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
        // A pipe can be read only once.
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
