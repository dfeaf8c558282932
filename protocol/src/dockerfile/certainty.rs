//! Decides whether the images that were found in a Dockerfile are all that a build can use. The lists in this module
//! name what is understood, so anything new counts as uncertain.

use std::collections::BTreeSet;

use super::Dockerfile;
use super::dialects::{Expansion, Grammar};
use super::images::{Reading, frontend};
use super::instructions::{Instruction, split};
use super::platform::{PlatformBase, on_platform};
use super::variables::Args;

/// The size of the largest Dockerfile that is checked, because the check reads a Dockerfile many times.
const CHECKED_BYTES_MAX: usize = 256 << 10;

/// The architectures of workers.
const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

/// The repositories of `BuildKit`'s own frontend. Another frontend can read the text in any way.
const FRONTENDS: [&str; 2] = ["docker/dockerfile", "docker/dockerfile-upstream"];

const INSTRUCTIONS: &str = "ADD ARG CMD COPY ENTRYPOINT ENV EXPOSE FROM HEALTHCHECK LABEL MAINTAINER ONBUILD RUN \
    SHELL STOPSIGNAL USER VOLUME WORKDIR";

const FLAGS: &str = "checksum chmod chown device exclude from interval keep-git-dir link mount network parents \
    platform reset retries security start-interval start-period timeout unpack unset";

/// Whether each version of `BuildKit`, on each architecture, uses only the images of `reading` or else fails.
pub(super) fn is_certain(text: &str, instructions: &[Instruction], args: &Args, reading: &Reading<'_>) -> bool {
    let has_own_frontend = !args.contains_key("BUILDKIT_SYNTAX") && frontend(text).is_none_or(is_own_frontend);
    has_own_frontend
        && text.len() <= CHECKED_BYTES_MAX
        && !reading.has_unknown
        && instructions.iter().all(is_understood)
        && Grammar::ALL.into_iter().all(|grammar| agrees(text, grammar, args, reading))
}

fn is_own_frontend(image: &str) -> bool {
    let repository = image.split([':', '@']).next().unwrap_or_default();
    // A colon before a slash starts the port of a registry.
    let has_port = image[repository.len()..].contains('/');
    !has_port && FRONTENDS.contains(&repository.strip_prefix("docker.io/").unwrap_or(repository))
}

fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

fn is_understood(instruction: &Instruction) -> bool {
    let mut flags = instruction.flags.iter().map(|flag| flag.text[2..].split('=').next().unwrap_or_default());
    // What a trigger's source names depends on the stages of the Dockerfile in which the trigger runs.
    let has_trigger_source = instruction.name == "ONBUILD" && Dockerfile::trigger_has_source(instruction.arguments());
    is_listed(INSTRUCTIONS, &instruction.name) && flags.all(|flag| is_listed(FLAGS, flag)) && !has_trigger_source
}

/// Whether `expected` has all images of `text`, however it is expanded. The newest version must also use each of them: a
/// condition on a variable that is derived from the platform can give a name that exists only while the platform is open.
fn agrees(text: &str, grammar: Grammar, args: &Args, expected: &Reading<'_>) -> bool {
    let instructions = split(text, grammar);
    // An older version fails at a here-document, because it takes the terminator for an instruction.
    if !instructions.iter().all(|instruction| is_listed(INSTRUCTIONS, &instruction.name)) {
        return true;
    }
    ARCHITECTURES.into_iter().all(|architecture| {
        let expected = images_on(expected, architecture);
        Expansion::ALL.into_iter().all(|rules| {
            let actual = Reading::of(&instructions, args, Some(architecture), rules);
            let used = images_on(&actual, architecture);
            let is_newest = grammar == Grammar::Newest && rules == Expansion::Newest;
            !actual.has_unknown && if is_newest { used == expected } else { used.is_subset(&expected) }
        })
    })
}

/// The images that a host would pull, each with its architecture.
fn images_on(reading: &Reading<'_>, architecture: &str) -> BTreeSet<(String, String)> {
    let all = reading.images.iter().map(|named| {
        let fixed = named.for_platform.as_deref().and_then(PlatformBase::parse).map(|base| base.architecture);
        (on_platform(&named.image, architecture), fixed.unwrap_or(architecture).to_owned())
    });
    all.filter(|(image, _)| may_be_valid(image)).collect()
}

/// Returns `false` for the names that an empty variable leaves behind, such as `python:-slim` or `/debian`.
fn may_be_valid(image: &str) -> bool {
    image.split(['/', ':', '@']).all(|part| !part.starts_with(['-', '.']) && !part.is_empty()) || image.contains('[')
}
