//! Finds the images that a Dockerfile names, and the places where it copies the whole build context. The images are
//! part of cache keys, and are pulled with the worker's registry credentials.

mod instructions;
mod platform;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek};
use std::path::{Component, Path};

use self::instructions::{directive, split};
pub use self::platform::PlatformBase;
use self::variables::{ARCHITECTURES, Variables, declare, expand, of_platform, on_platform};
pub use self::variables::{on_this_platform, this_architecture};
use crate::encoding::decode_lines;

/// The largest Dockerfile that `BuildKit` accepts.
const DOCKERFILE_BYTES_MAX: u64 = 16 << 20;

/// The maximum number of images that are collected from a Dockerfile. It is more than a pipeline is allowed to have.
const IMAGES_MAX: usize = 10_000;

/// The text of a Dockerfile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dockerfile(pub String);

/// A word of a Dockerfile that names an image.
struct ImageWord<'a> {
    written: &'a str,
    /// The image's name with its variables expanded.
    image: String,
    /// The name of the [`PlatformBase`], if the instruction has a fixed `--platform`.
    for_platform: Option<String>,
}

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
    pub fn images(&self, args: &Variables) -> Vec<String> {
        let mut seen = BTreeSet::new();
        self.image_words(args).into_iter().map(|word| word.image).filter(|image| seen.insert(image.clone())).collect()
    }

    /// The names that a run must pin for this build: the [`images`](Self::images), and a [`PlatformBase`] for each
    /// `FROM` with a fixed `--platform`.
    pub fn bases(&self, args: &Variables) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let names =
            self.image_words(args).into_iter().flat_map(|word| [word.image].into_iter().chain(word.for_platform));
        names.filter(|name| seen.insert(name.clone())).collect()
    }

    /// Removes a trailing `:latest` from an image name, so that it can be compared with the names of the images that
    /// the pipeline builds.
    pub fn as_built(image: &str) -> &str {
        image.strip_suffix(":latest").unwrap_or(image)
    }

    /// Returns a copy of the Dockerfile in which image names are replaced according to `names`. This is used for images
    /// that the pipeline itself builds. A name also matches [without `:latest`](Self::as_built).
    #[must_use]
    pub fn with_images(&self, args: &Variables, names: &BTreeMap<String, String>) -> Self {
        let renamed = self.image_words(args).into_iter().filter_map(|word| {
            let mut keys = word.for_platform.as_deref().into_iter().chain([&*word.image, Self::as_built(&word.image)]);
            Some((word.written, keys.find_map(|key| names.get(key))?.clone()))
        });
        self.replacing(renamed.collect())
    }

    /// Rewrites the `COPY` and `ADD` sources that could match any top-level entry of the build context, so that they
    /// read from `dir` instead. This affects `.` and `*`, but not `src`.
    #[must_use]
    pub fn with_top_in(&self, args: &Variables, dir: &str) -> Self {
        let mut variables = Variables::new();
        let mut changes = Vec::new();
        for instruction in split(&self.0) {
            let moved = |path| moved(path, &variables, dir);
            match &*instruction.name {
                "ARG" => declare(&instruction, args, &mut variables),
                "ENV" => declare(&instruction, &Variables::new(), &mut variables),
                "COPY" | "ADD" if instruction.from().is_none() && !instruction.flags.contains(&"--parents") => {
                    changes.extend(instruction.sources().into_iter().filter_map(moved));
                }
                "RUN" => {
                    for options in instruction.mounts() {
                        let value = |key| options.iter().find_map(|option| option.strip_prefix(key));
                        match value("source=").or_else(|| value("src=")) {
                            _ if value("from=").is_some() || value("type=").is_some_and(|kind| kind != "bind") => {}
                            Some(source) => changes.extend(moved(source)),
                            None => changes.push((options[0], format!("source={dir},{}", options[0]))),
                        }
                    }
                }
                _ => {}
            }
        }
        self.replacing(changes)
    }

    /// Finds all words of the Dockerfile that name an image.
    fn image_words(&self, args: &Variables) -> Vec<ImageWord<'_>> {
        let frontend = directive(&self.0, "syntax").map(|written| ImageWord {
            written,
            image: written.to_owned(),
            for_platform: None,
        });
        let mut images = Vec::from_iter(frontend);
        // Only the `ARG`s before the first stage apply to a `FROM`.
        let mut variables = of_platform(args);
        let mut stages = BTreeSet::from(["scratch".to_owned()]);
        let mut is_global = true;
        for instruction in split(&self.0) {
            let (named, stage): (Vec<&str>, _) = match &*instruction.name {
                "ARG" if is_global => {
                    declare(&instruction, args, &mut variables);
                    continue;
                }
                "FROM" => {
                    is_global = false;
                    (instruction.words.first().copied().into_iter().collect(), instruction.words.get(2))
                }
                "COPY" => (instruction.from().into_iter().collect(), None),
                "RUN" => {
                    (instruction.mounts().flatten().filter_map(|option| option.strip_prefix("from=")).collect(), None)
                }
                _ => continue,
            };
            let platform = instruction.flags.iter().find_map(|flag| flag.strip_prefix("--platform="));
            let platform = platform.map(|platform| expand(platform.trim_matches(['"', '\'']), &variables));
            for word in named {
                let image = expand(word.trim_matches(['"', '\'']), &variables);
                // A stage's name may depend on the platform, as in `FROM build-${TARGETARCH}`.
                let is_stage = |arch| stages.contains(&on_platform(&image, arch).to_ascii_lowercase());
                if images.len() < IMAGES_MAX
                    && !ARCHITECTURES.into_iter().any(is_stage)
                    && !image.bytes().all(|byte| byte.is_ascii_digit())
                {
                    let base = platform.as_ref().and_then(|platform| PlatformBase::new(&image, platform));
                    images.push(ImageWord { written: word, for_platform: base.map(|base| base.to_string()), image });
                }
            }
            stages.extend(stage.map(|stage| stage.to_ascii_lowercase()));
        }
        images
    }

    /// Replaces slices of the Dockerfile. `changes` must be in text order. Line numbers are preserved.
    fn replacing(&self, changes: Vec<(&str, String)>) -> Self {
        let mut text = String::new();
        let mut done = 0;
        for (old, new) in changes {
            let at = old.as_ptr().addr() - self.0.as_ptr().addr();
            text.extend([&self.0[done..at], &new]);
            done = at + old.len();
        }
        Self(text + &self.0[done..])
    }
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

/// If the `COPY` or `ADD` source `written` covers the top level of the build context, as `.` and `*` do, returns it
/// together with a replacement path under `dir`.
fn moved<'a>(written: &'a str, variables: &Variables, dir: &str) -> Option<(&'a str, String)> {
    let path = expand(written, variables);
    let parts = parts_of(&path);
    let reads_top =
        !path.is_empty() && parts.first().is_none_or(|it| it.contains(['*', '?', '[']) && !it.contains(':'));
    let below = if path.contains("..") { parts.join("/") } else { written.to_owned() };
    reads_top.then(|| (written, format!("{dir}/{below}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_found_and_stages_are_not_taken_for_them() {
        let dockerfile = "# syntax=docker/dockerfile:1\nARG BASE=rust V=\"1\"\nARG SLIM\n\
            from --platform=linux/amd64 \\\n  $BASE:${V}-${SLIM:-full} as Build\nARG BASE=late\nFROM build\n\
            # FROM comment\nFROM scratch\nCOPY --from=build /a /a\nCOPY --from=0 /a /a\nCOPY a b\n\
            COPY --link --from=tools:2 /t /t\nFROM ${BASE}\nFROM tools:2\n";
        let args = BTreeMap::from([("V".to_owned(), "2".to_owned())]);
        assert_eq!(
            Dockerfile(dockerfile.to_owned()).images(&args),
            ["docker/dockerfile:1", "rust:2-full", "tools:2", "rust"]
        );
    }

    #[test]
    fn mounts_and_platforms_are_found_in_a_file_that_windows_saved() {
        let text = "\u{feff}ARG TARGETARCH\r\nFROM x:${TARGETARCH} AS build-amd64\r\nFROM build-$TARGETARCH\r\n\
            RUN --mount=type=cache,target=/c \\ \r\n# why\r\n  --mount=from=tools:2,target=/t --mount=from=build-amd64 make";
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        tar.append_data(&mut header, "ci/File", text.as_bytes()).unwrap();
        let file = Dockerfile::in_tar(io::Cursor::new(tar.into_inner().unwrap()), "./ci/File").unwrap().unwrap();
        let found = file.images(&BTreeMap::new());
        assert_eq!(found, ["x:${TARGETARCH}", "tools:2"]);
        assert!(["x:amd64", "x:arm64"].contains(&&*on_this_platform(&found[0])));
    }

    #[test]
    fn a_base_for_a_fixed_platform_is_pinned_under_its_own_name() {
        let text = "ARG P=linux/aarch64/v8\nFROM --platform=$BUILDPLATFORM x AS a\nFROM --platform=$P x\n\
            FROM --platform=$P a\nFROM --platform=$TARGETOS/s390x y\nFROM --platform=linux/$TARGETARCH z";
        let file = Dockerfile(text.to_owned());
        assert_eq!(file.bases(&BTreeMap::new()), ["x", "x#arm64", "y", "y#s390x", "z"]);
        let names = BTreeMap::from([("x#arm64".to_owned(), "x@new".to_owned())]);
        assert_eq!(file.with_images(&BTreeMap::new(), &names).0, text.replace("$P x", "$P x@new"));
    }

    #[test]
    fn a_comment_may_be_in_an_old_code_page() {
        let file = Dockerfile::decode(b"# caf\xe9\r\nFROM \\\r\n x\r\n");
        assert_eq!(file.0, "# caf\u{fffd}\nFROM \\\n x\n");
    }

    #[test]
    fn a_here_document_has_no_instructions() {
        let text =
            "# escape=`\nFROM `\n x\nRUN python3 <<-'END'\n\tfrom os import path\n\tEND\nRUN echo $((1 <<2))\nFROM y";
        assert_eq!(Dockerfile(text.to_owned()).images(&BTreeMap::new()), ["x", "y"]);
    }

    #[test]
    fn images_get_other_names_in_place() {
        let text = "ARG B=tools\nFROM $B AS a\nCOPY --from=tools tools tools\nRUN --mount=from=tools,target=/t tools\n";
        let names = BTreeMap::from([("tools".to_owned(), "new".to_owned())]);
        assert_eq!(
            Dockerfile(text.to_owned()).with_images(&BTreeMap::new(), &names).0,
            "ARG B=tools\nFROM new AS a\nCOPY --from=new tools tools\nRUN --mount=from=new,target=/t tools\n"
        );
    }

    #[test]
    fn only_what_reads_the_top_of_the_context_is_moved() {
        for (before, after) in [
            ("COPY --chown=1 . \\\n src ./* .", "COPY --chown=1 D/. \\\n src D/./* ."),
            ("ARG A=./\nARG A\nADD $A /a", "ARG A=./\nARG A\nADD D/$A /a"),
            ("COPY .. src/../* a/../b /x", "COPY D/ D/* a/../b /x"),
            (r#"COPY ["a b", ".", "."]"#, r#"COPY ["a b", "D/.", "."]"#),
            ("RUN --mount=target=/s --mount=src=.,dst=/t x", "RUN --mount=source=D,target=/s --mount=src=D/.,dst=/t x"),
            (
                "COPY --from=a . .\nADD https://a/?b $URL /\nRUN --mount=type=cache,target=/c --mount=from=a,target=/a x",
                "",
            ),
        ] {
            let moved = Dockerfile(before.to_owned()).with_top_in(&BTreeMap::new(), "D");
            assert_eq!(moved.0, if after.is_empty() { before } else { after });
        }
    }

    #[test]
    fn names_are_expanded_as_buildkit_does() {
        let doubling = format!("ARG A=xxxxxxxx\n{}FROM x", "ARG A=$A$A\n".repeat(60));
        for (text, expected) in [
            ("ARG V=1\nFROM base${V:+-slim}${W:+-no}", "base-slim"),
            ("ARG R=reg.example\nFROM ${R:+$R/}debian", "reg.example/debian"),
            ("ARG A=b\nFROM ${B:-${A}}:${A:?needed}", "b:b"),
            ("ARG R\nARG E=\nFROM ${R-docker.io}/debian${E-no}${E+:1}", "docker.io/debian:1"),
            ("FROM x AS node-deps\nFROM node${TARGETVARIANT:+-v}:22", "x node:22"),
            ("FROM x\nRUN echo \"a <<EOF b\"\nFROM tools\nRUN <<EOF\nfrom y\nEOF", "x tools"),
            (&doubling, "x"),
        ] {
            let images = Dockerfile(text.to_owned()).images(&BTreeMap::new());
            assert_eq!(images.iter().map(|image| on_this_platform(image)).collect::<Vec<_>>().join(" "), expected);
        }
    }
}
