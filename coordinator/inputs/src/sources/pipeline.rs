//! Packs everything that one pipeline names: source directories, build contexts and data files.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use longshore_pipeline::{Parent, Pipeline, PlannedStep, SourceDir};
use longshore_protocol::BlobHash;
use longshore_protocol::dockerfile::Dockerfile;
use longshore_protocol::features::Build;

use super::content::GitDirs;
use super::directory::{Directory, PARSED_BYTE_COST};
use super::error::{SourceError, in_scratch};
use super::index::Indexes;
use super::pack::{self, Packed};
use super::selection::{SelectionKey, Selections, real_directory};
use super::tar_file::TAR_HEADER_BYTES;
use super::tree::{Options, Tree};
use super::{builds, cache_files, content, row_files};

/// The most source deltas (tars of changed files) that a pipeline's steps list in total. Each step lists all deltas of
/// its sources, and the limit keeps those lists below a megabyte even with a large matrix.
const NAMED_DELTAS_MAX: usize = 4096;

/// A pipeline's source directories and build contexts, each packed once, however many steps name it.
#[derive(Debug, Default)]
pub struct Sources {
    trees: BTreeMap<TreeKey, Tree>,
    /// The packed build contexts with their content hashes, by directory and Dockerfile.
    contexts: BTreeMap<(PathBuf, String), (Packed, BlobHash)>,
    /// The blobs with the pipeline's data rows.
    rows: Vec<Packed>,
    indexes: Option<Indexes>,
    selections: Selections,
    /// The messages of [`warnings`](Self::warnings).
    warnings: BTreeSet<String>,
}

/// Equal for the sources that share one packed directory.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TreeKey {
    selection: SelectionKey,
    /// The patterns of `cache.only_files`.
    only: Option<Vec<String>>,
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
        let mut sources = Self { indexes, ..Self::default() };
        cache_files::hash_all(pipeline, base, &mut sources.selections)?;
        sources.rows = row_files::read_all(pipeline, base)?;
        let uses: usize = pipeline.steps.iter().map(|step| step.sources.len()).sum();
        sources.add_trees(pipeline, base, SourceDir::DELTAS_MAX.min(NAMED_DELTAS_MAX / uses.max(1)))?;
        // Find each build's base images only once, because the instances of a matrix can have the same build.
        let mut bases: BTreeMap<_, Vec<String>> = BTreeMap::new();
        let git_dirs = git_dirs_for(pipeline, |step| step.spec.features.build.is_some());
        for build in pipeline.builds_mut() {
            let (packed, content) = sources.add_context(base, build, git_dirs)?;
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
        cache_files::hash_all(pipeline, base, &mut sources.selections)?;
        Ok(sources)
    }

    /// Messages for the submitter, about tracked files that were left out and might be needed.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.warnings.iter().cloned()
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
        cache_files::hash_all(pipeline, base, &mut self.selections)
    }

    /// Packs the source directories that are not packed yet.
    fn add_trees(&mut self, pipeline: &mut Pipeline, base: &Directory, deltas_max: usize) -> Result<(), SourceError> {
        let options = Options {
            with_content: pipeline.steps.iter().any(PlannedStep::is_cached),
            git_dirs: git_dirs_for(pipeline, |step| !step.sources.is_empty()),
            with_manifest: may_need_updates(pipeline),
            indexes: self.indexes.as_ref(),
            deltas_max,
        };
        for step in &mut pipeline.steps {
            for index in 0..step.sources.len() {
                let selection = self.selections.of(base, &step.sources[index])?;
                let only = step.only_files().map(<[String]>::to_vec);
                let key = TreeKey { selection: selection.key(), only };
                let tree = match self.trees.entry(key) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => {
                        let only = step
                            .only_files()
                            .map(|patterns| cache_files::paths(&step.name, patterns, base, &selection));
                        let tree = new.insert(Tree::pack(base, &selection, only.transpose()?.as_ref(), options)?);
                        self.warnings.extend(tree.packed.warnings.iter().cloned());
                        tree
                    }
                };
                let SourceDir { path, target, files, .. } = std::mem::take(&mut step.sources[index]);
                step.sources[index] = SourceDir { path, target, files, ..tree.source.clone() };
            }
        }
        Ok(())
    }

    /// Packs a build context, unless that was done.
    fn add_context(
        &mut self,
        base: &Directory,
        build: &Build,
        git_dirs: GitDirs,
    ) -> Result<&(Packed, BlobHash), SourceError> {
        Ok(match self.contexts.entry((real_directory(base, &build.path)?, build.file.clone())) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let packed = pack::pack(base, &new.key().0, Some(&build.file))?;
                let content = content::of_context(&packed.file, git_dirs).map_err(|error| in_scratch(base, error))?;
                self.warnings.extend(packed.warnings.iter().cloned());
                new.insert((packed, content))
            }
        })
    }

    /// Iterates over the source directories and build contexts, each with its packed tar.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, &Packed)> {
        let trees = self.trees.iter().map(|(key, tree)| (key.selection.dir.as_path(), &tree.packed));
        trees.chain(self.contexts.iter().map(|((path, _), (packed, _))| (path.as_path(), packed)))
    }

    /// Returns the blobs that must be uploaded.
    pub fn into_packs(self) -> impl Iterator<Item = Packed> {
        let mut packs: Vec<_> = self.trees.into_values().flat_map(Tree::into_packs).collect();
        packs.extend(self.contexts.into_values().map(|(packed, _)| packed));
        packs.into_iter().chain(self.rows)
    }
}

/// How `.git` is hashed in the directories of the steps that `has_directory` selects.
fn git_dirs_for(pipeline: &Pipeline, has_directory: impl Fn(&PlannedStep) -> bool) -> GitDirs {
    let mut steps = pipeline.steps.iter().zip(pipeline.exported_steps());
    if steps.any(|(step, is_exported)| is_exported && has_directory(step)) {
        GitDirs::Whole
    } else {
        GitDirs::CheckedOut
    }
}

/// Whether a step may start from a snapshot that was cached with other sources, or with only some of them (P36).
fn may_need_updates(pipeline: &Pipeline) -> bool {
    let cached = pipeline.steps.iter().filter(|step| step.is_cached_across_sources());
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

#[cfg(test)]
mod tests {
    use std::{fs, io};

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
