//! Finds the images that a Dockerfile names, and the places where it copies the whole build context. The images are
//! part of cache keys, and are pulled with the worker's registry credentials.
//!
//! 1. `instructions` and `words` split the text;
//! 2. `expand` gives a word its `value`, with its `patterns` and the `variables` that `declarations` have set;
//! 3. `images` finds the images, and `certainty` checks that `BuildKit` uses no others, in any of its `dialects`.

mod certainty;
mod declarations;
mod dialects;
mod expand;
mod images;
mod instructions;
mod patterns;
mod platform;
#[cfg(test)]
mod tests;
mod value;
mod variables;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek};
use std::path::{Component, Path};

use self::declarations::declare;
use self::dialects::{Expansion, Grammar};
use self::expand::expand;
use self::images::{Reading, frontend, sources_of};
use self::instructions::{Edit, Instruction, range_of, split};
pub use self::platform::{PlatformBase, on_this_platform, this_architecture};
use self::variables::{Args, Variables};
use self::words::Mount;
use crate::encoding::decode_lines;

/// The largest Dockerfile that `BuildKit` accepts.
const DOCKERFILE_BYTES_MAX: u64 = 16 << 20;

/// The keys of a mount's source.
const SOURCE: [&str; 2] = ["source", "src"];

/// The text of a Dockerfile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dockerfile(pub String);

impl Dockerfile {
    /// The path in a packed build context for a Dockerfile that is not one of the context's own files. The Docker
    /// Engine accepts only one tar, so the Dockerfile must be inside it.
    pub const ASIDE: &str = ".longshore-build/Dockerfile";

    /// Reads the Dockerfile from a packed context; `None` if it is missing. Rewinds the tar afterwards.
    pub fn in_tar(tar: impl Read + Seek, file: &str) -> io::Result<Option<Self>> {
        Ok(Self::bytes_in_tar(tar, file)?.map(|bytes| Self::decode(&bytes)))
    }

    /// Like [`in_tar`](Self::in_tar), but returns the raw bytes.
    pub fn bytes_in_tar(mut tar: impl Read + Seek, file: &str) -> io::Result<Option<Vec<u8>>> {
        let is_name = |part: &Component<'_>| *part != Component::CurDir;
        let mut found = None;
        tar.rewind()?;
        for entry in tar::Archive::new(&mut tar).entries_with_seek()? {
            let entry = entry?;
            if entry.path()?.components().filter(is_name).eq(Path::new(file).components().filter(is_name)) {
                entry.take(DOCKERFILE_BYTES_MAX).read_to_end(found.insert(Vec::new()))?;
                break;
            }
        }
        tar.rewind().map(|()| found)
    }

    /// Decodes a Dockerfile leniently, because `BuildKit` accepts comments in a legacy code page.
    pub fn decode(bytes: &[u8]) -> Self {
        Self(decode_lines(bytes.to_vec()).unwrap_or_else(|_| String::from_utf8_lossy(bytes).replace("\r\n", "\n")))
    }

    /// The images named after `# syntax=`, `FROM`, `--from=` and `--mount=from=`, each once. A name may still contain
    /// platform variables such as `${TARGETARCH}`, which [`on_this_platform`] fills in.
    pub fn images(&self, args: &Args) -> Vec<String> {
        let instructions = self.instructions();
        let named = Reading::newest(&instructions, args).images.into_iter().map(|named| named.image);
        each_once(frontend(&self.0).map(str::to_owned).into_iter().chain(named))
    }

    /// The names that a run must pin for this build: the [`images`](Self::images), and a [`PlatformBase`] for each
    /// `FROM` with a fixed `--platform`. If `BuildKit` might use any other image, the list ends with
    /// [`PlatformBase::unknown_images`].
    pub fn bases(&self, args: &Args) -> Vec<String> {
        let instructions = self.instructions();
        let reading = Reading::newest(&instructions, args);
        let is_certain = certainty::is_certain(&self.0, &instructions, args, &reading);
        let named = reading.images.into_iter().flat_map(|named| [named.image].into_iter().chain(named.for_platform));
        let unknown = (!is_certain).then(|| PlatformBase::unknown_images("").to_string());
        each_once(frontend(&self.0).map(str::to_owned).into_iter().chain(named).chain(unknown))
    }

    /// Whether an `ONBUILD` trigger reads from an image or a stage.
    pub fn trigger_has_source(trigger: &str) -> bool {
        split(trigger, Grammar::Newest).iter().any(|instruction| !sources_of(instruction).is_empty())
    }

    /// Where each instruction starts in the text.
    pub fn instruction_starts(&self) -> Vec<usize> {
        self.instructions().iter().map(Instruction::start).collect()
    }

    /// Removes a trailing `:latest` from an image name, so that it can be compared with the names of the images that
    /// the pipeline builds.
    pub fn as_built(image: &str) -> &str {
        image.strip_suffix(":latest").unwrap_or(image)
    }

    /// Returns a copy of the Dockerfile in which image names are replaced according to `names`. This is used for images
    /// that the pipeline itself builds. A name also matches [without `:latest`](Self::as_built).
    #[must_use]
    pub fn with_images(&self, args: &Args, names: &BTreeMap<String, String>) -> Self {
        let new_name = |image: &str| names.get(image).or_else(|| names.get(Self::as_built(image)));
        let of_frontend = frontend(&self.0).and_then(|old| Some((range_of(old, &self.0), new_name(old)?.clone())));
        let instructions = self.instructions();
        let others = Reading::newest(&instructions, args).images.into_iter().filter_map(|named| {
            let for_platform = named.for_platform.as_ref().and_then(|base| names.get(base));
            Some(named.place.replace(for_platform.or_else(|| new_name(&named.image))?))
        });
        self.edited(of_frontend.into_iter().chain(others.flatten()))
    }

    /// Rewrites the `COPY` and `ADD` sources that could match any top-level entry of the build context, so that they
    /// read from `dir` instead. This affects `.` and `*`, but not `src`.
    #[must_use]
    pub fn with_top_in(&self, args: &Args, dir: &str) -> Self {
        let mut variables = Variables::predefined(args, Some(this_architecture()), Expansion::Newest);
        let mut edits = Vec::new();
        for instruction in self.instructions() {
            let moved = |path: &str| moved(path, instruction.escape, &variables, dir);
            let has_flag = |prefix| instruction.flags_with(prefix).next().is_some();
            match &*instruction.name {
                "ARG" => declare(&mut variables, &instruction, args),
                "ENV" => declare(&mut variables, &instruction, &Args::new()),
                "COPY" | "ADD" if !has_flag("--from=") && instruction.flags.iter().all(|it| it.text != "--parents") => {
                    for source in instruction.sources() {
                        let range = instruction.range_of(source);
                        edits.extend(moved(source).into_iter().flat_map(|new| instruction.replace(&range, new)));
                    }
                }
                "RUN" => {
                    for (flag, options) in instruction.flags_with("--mount=") {
                        let mount = Mount::parse(options);
                        if mount.get(&["from"]).is_some() || mount.get(&["type"]).is_some_and(|kind| kind != "bind") {
                            continue;
                        }
                        let Some(source) = mount.get(&SOURCE).map_or(Some(dir.to_owned()), moved) else { continue };
                        let new = words::quote(&mount.flag_with(&SOURCE, &source), instruction.escape);
                        edits.extend(instruction.replace(&flag.range, new));
                    }
                }
                _ => {}
            }
        }
        self.edited(edits)
    }

    fn instructions(&self) -> Vec<Instruction> {
        split(&self.0, Grammar::Newest)
    }

    /// Applies edits, which must be in text order.
    fn edited(&self, edits: impl IntoIterator<Item = Edit>) -> Self {
        let mut text = String::new();
        let mut done = 0;
        for (range, new) in edits {
            text.extend([&self.0[done..range.start], &new]);
            done = range.end;
        }
        Self(text + &self.0[done..])
    }
}

fn each_once(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.filter(|name| seen.insert(name.clone())).collect()
}

/// The components of a source path, with `.` and `..` resolved.
fn parts_of(path: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts
}

/// If the `COPY` or `ADD` source `written` covers the top level of the build context, as `.` and `*` do, returns a
/// replacement path under `dir`.
fn moved(written: &str, escape: char, variables: &Variables, dir: &str) -> Option<String> {
    let path = expand(written, escape, variables).unwrap_or_else(|_| written.to_owned());
    let parts = parts_of(&path);
    let reads_top =
        !path.is_empty() && parts.first().is_none_or(|it| it.contains(['*', '?', '[']) && !it.contains(':'));
    let below = if path.contains("..") { parts.join("/") } else { written.to_owned() };
    reads_top.then(|| format!("{dir}/{below}"))
}
