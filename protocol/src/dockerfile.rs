//! Finds the images that a Dockerfile names: they count in cache keys, and are pulled with the worker's logins.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek};
use std::path::{Component, Path};

use crate::encoding::decode_lines;

/// The variables that `BuildKit` sets, unless `args` do.
const PLATFORM: [&str; 8] = [
    "TARGETPLATFORM",
    "TARGETOS",
    "TARGETARCH",
    "TARGETVARIANT",
    "BUILDPLATFORM",
    "BUILDOS",
    "BUILDARCH",
    "BUILDVARIANT",
];

/// `BuildKit` takes no larger one.
const DOCKERFILE_BYTES_MAX: u64 = 16 << 20;

/// The images of the Dockerfile in a tar, each once. None if it is missing: the build will say so. A name may still
/// depend on [the platform](on_this_platform). Leaves the tar at its start.
pub fn images_in(mut tar: impl Read + Seek, file: &str, args: &BTreeMap<String, String>) -> io::Result<Vec<String>> {
    tar.rewind()?;
    let text = read(&mut tar, file)?;
    tar.rewind().map(|()| images(&text, args))
}

/// Completes the name of an image on the host that needs it.
pub fn on_this_platform(image: &str) -> String {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    };
    let values = [&format!("linux/{arch}"), "linux", arch, ""];
    let variables = PLATFORM.into_iter().zip(values.into_iter().cycle());
    expand(image, &variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn read(tar: impl Read + Seek, file: &str) -> io::Result<String> {
    let is_name = |part: &Component<'_>| *part != Component::CurDir;
    let mut text = Vec::new();
    for entry in tar::Archive::new(tar).entries_with_seek()? {
        let entry = entry?;
        if entry.path()?.components().filter(is_name).eq(Path::new(file).components().filter(is_name)) {
            entry.take(DOCKERFILE_BYTES_MAX).read_to_end(&mut text)?;
            break;
        }
    }
    // `BuildKit` does not mind a comment in an old code page.
    Ok(decode_lines(text.clone()).unwrap_or_else(|_| String::from_utf8_lossy(&text).replace("\r\n", "\n")))
}

/// The images behind `# syntax=`, `FROM`, `--from=` and `--mount=from=`.
fn images(dockerfile: &str, args: &BTreeMap<String, String>) -> Vec<String> {
    let directives = dockerfile.lines().map_while(|line| line.strip_prefix('#')?.split_once('='));
    let syntax = directives.filter(|(name, _)| name.trim() == "syntax");
    let mut images: Vec<String> = syntax.map(|(_, image)| image.trim().to_owned()).collect();
    // Only the `ARG`s before the first stage count in a `FROM`.
    let of_platform = |name: &str| (name.to_owned(), args.get(name).cloned().unwrap_or_else(|| format!("${{{name}}}")));
    let mut variables = BTreeMap::from(PLATFORM.map(of_platform));
    let (mut stages, mut is_global) = (vec!["scratch".to_owned()], true);
    let lines =
        dockerfile.lines().map(str::trim_end).filter(|line| !line.is_empty() && !line.trim_start().starts_with('#'));
    for line in lines.collect::<Vec<_>>().join("\n").replace("\\\n", "").lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some((instruction, words)) = words.split_first() else { continue };
        let (flags, words) = words.split_at(words.iter().take_while(|word| word.starts_with("--")).count());
        let (named, stage): (Vec<&str>, _) = match instruction.to_ascii_uppercase().as_str() {
            "ARG" if is_global => {
                for (name, default) in words.iter().map(|word| word.split_once('=').unwrap_or((word, ""))) {
                    let default = expand(default.trim_matches(['"', '\'']), &variables);
                    if !(default.is_empty() && PLATFORM.contains(&name)) {
                        variables.insert(name.to_owned(), args.get(name).cloned().unwrap_or(default));
                    }
                }
                continue;
            }
            "FROM" => {
                is_global = false;
                (words.first().copied().into_iter().collect(), words.get(2))
            }
            "COPY" => (flags.iter().filter_map(|flag| flag.strip_prefix("--from=")).collect(), None),
            "RUN" => {
                let options =
                    flags.iter().filter_map(|flag| flag.strip_prefix("--mount=")).flat_map(|it| it.split(','));
                (options.filter_map(|option| option.strip_prefix("from=")).collect(), None)
            }
            _ => continue,
        };
        for image in named.into_iter().map(|image| expand(image.trim_matches(['"', '\'']), &variables)) {
            // As in `FROM build-${TARGETARCH}`.
            let fixed = image.split_once('$').map(|(fixed, _)| fixed.to_ascii_lowercase()).filter(|it| !it.is_empty());
            let is_it = |stage: &String| {
                fixed.as_ref().map_or_else(|| stage.eq_ignore_ascii_case(&image), |it| stage.starts_with(it))
            };
            let is_stage = stages.iter().any(is_it) || image.bytes().all(|byte| byte.is_ascii_digit());
            if !is_stage && !images.contains(&image) {
                images.push(image);
            }
        }
        stages.extend(stage.map(|stage| stage.to_ascii_lowercase()));
    }
    images
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-default}`.
fn expand(text: &str, variables: &BTreeMap<String, String>) -> String {
    let mut parts = text.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let bare = || part.split_at(part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len()));
        let (name, rest) = part.strip_prefix('{').and_then(|part| part.split_once('}')).unwrap_or_else(bare);
        let (name, default) = name.split_once(":-").unwrap_or((name, ""));
        expanded.push_str(variables.get(name).filter(|value| !value.is_empty()).map_or(default, String::as_str));
        expanded.push_str(rest);
    }
    expanded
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
        assert_eq!(images(dockerfile, &args), ["docker/dockerfile:1", "rust:2-full", "tools:2", "rust"]);
    }

    #[test]
    fn mounts_and_platforms_are_found_in_a_file_that_windows_saved() {
        let text = "\u{feff}ARG TARGETARCH\r\nFROM x:${TARGETARCH} AS build-amd64\r\nFROM build-$TARGETARCH\r\n\
            RUN --mount=type=cache,target=/c \\ \r\n# why\r\n  --mount=from=tools:2,target=/t --mount=from=build-amd64 make";
        let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(text.len() as u64);
        tar.append_data(&mut header, "ci/File", text.as_bytes()).unwrap();
        let found = images_in(io::Cursor::new(tar.into_inner().unwrap()), "./ci/File", &BTreeMap::new()).unwrap();
        assert_eq!(found, ["x:${TARGETARCH}", "tools:2"]);
        assert!(["x:amd64", "x:arm64"].contains(&&*on_this_platform(&found[0])));
    }
}
