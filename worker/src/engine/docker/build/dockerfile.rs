//! Finds the images that a Dockerfile names. What is missed here, `BuildKit` may still pull without a login.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek};
use std::path::{Component, Path};

/// `BuildKit` takes no larger one.
const DOCKERFILE_BYTES_MAX: u64 = 16 << 20;

/// A file of a tar. Empty if there is none: the build will say so.
pub(super) fn read(tar: impl Read + Seek, file: &str) -> io::Result<String> {
    let is_name = |part: &Component<'_>| *part != Component::CurDir;
    let mut text = Vec::new();
    for entry in tar::Archive::new(tar).entries_with_seek()? {
        let entry = entry?;
        if entry.path()?.components().filter(is_name).eq(Path::new(file).components().filter(is_name)) {
            entry.take(DOCKERFILE_BYTES_MAX).read_to_end(&mut text)?;
            break;
        }
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// The images behind `# syntax=`, `FROM` and `--from=`, each once.
pub(super) fn images(dockerfile: &str, args: &BTreeMap<String, String>) -> Vec<String> {
    let directives = dockerfile.lines().map_while(|line| line.strip_prefix('#')?.split_once('='));
    let syntax = directives.filter(|(name, _)| name.trim() == "syntax");
    let mut images: Vec<String> = syntax.map(|(_, image)| image.trim().to_owned()).collect();
    // Only the `ARG`s before the first stage count in a `FROM`.
    let (mut variables, mut stages, mut is_global) = (BTreeMap::new(), vec!["scratch".to_owned()], true);
    for line in dockerfile.replace("\r\n", "\n").replace("\\\n", "").lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some((instruction, words)) = words.split_first() else { continue };
        let (flags, words) = words.split_at(words.iter().take_while(|word| word.starts_with("--")).count());
        let (image, stage) = match instruction.to_ascii_uppercase().as_str() {
            "ARG" if is_global => {
                for (name, default) in words.iter().map(|word| word.split_once('=').unwrap_or((word, ""))) {
                    let default = expand(default.trim_matches(['"', '\'']), &variables);
                    variables.insert(name.to_owned(), args.get(name).cloned().unwrap_or(default));
                }
                continue;
            }
            "FROM" => {
                is_global = false;
                (words.first().copied(), words.get(2))
            }
            "COPY" => (flags.iter().find_map(|flag| flag.strip_prefix("--from=")), None),
            _ => continue,
        };
        let image = expand(image.unwrap_or_default(), &variables);
        let is_stage = stages.contains(&image.to_ascii_lowercase()) || image.bytes().all(|byte| byte.is_ascii_digit());
        if !is_stage && !images.contains(&image) {
            images.push(image);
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
}
