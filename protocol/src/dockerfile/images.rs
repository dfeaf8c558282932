//! Finds the words of a Dockerfile that name an image.

use std::collections::BTreeSet;
use std::ops::Range;

use super::declarations::declare;
use super::dialects::Expansion;
use super::expand::expand;
use super::instructions::{Edit, Instruction, directives};
use super::platform::{PlatformBase, on_platform};
use super::value::Problem;
use super::variables::{Args, Variables};
use super::words::{self, Mount};

/// The maximum number of images that are collected from a Dockerfile. It is more than a pipeline is allowed to have.
const IMAGES_MAX: usize = 10_000;

/// The architectures that Docker runs on, under Docker's names for them.
const ARCHITECTURES: [&str; 6] = ["amd64", "arm64", "arm", "ppc64le", "s390x", "riscv64"];

/// The images of a Dockerfile, as one version of `BuildKit` reads them.
pub(super) struct Reading<'a> {
    pub(super) images: Vec<NamedImage<'a>>,
    /// Whether the value of a name or of a platform is unknown.
    pub(super) has_unknown: bool,
}

pub(super) struct NamedImage<'a> {
    /// The image's name with its variables expanded.
    pub(super) image: String,
    /// The name of the [`PlatformBase`], if the instruction has a fixed `--platform`.
    pub(super) for_platform: Option<String>,
    pub(super) place: Place<'a>,
}

/// The word or flag of an instruction that names an image or a stage.
pub(super) struct Place<'a> {
    instruction: &'a Instruction,
    range: Range<usize>,
    kind: Kind,
    /// The name as it is written. That of a flag has lost its quotes and escapes.
    written: String,
}

enum Kind {
    From,
    Copy,
    Mount(Mount),
}

/// The image after `# syntax=`. In doubt, a comment counts as that directive.
pub(super) fn frontend(text: &str) -> Option<&str> {
    let text = if text.starts_with("#!") { text.split_once('\n')?.1 } else { text };
    directives(text).find(|(key, _)| key == "syntax")?.1.split(' ').next()
}

/// The places where a `COPY` or a `RUN` names an image or a stage.
pub(super) fn sources_of(instruction: &Instruction) -> Vec<Place<'_>> {
    let copies = instruction.flags_with("--from=").map(|(flag, from)| (flag, Kind::Copy, from.to_owned()));
    let mounts = instruction.flags_with("--mount=").filter_map(|(flag, options)| {
        let mount = Mount::parse(options);
        let from = mount.get(&["from"])?.to_owned();
        Some((flag, Kind::Mount(mount), from))
    });
    let all = copies.chain(mounts);
    let mut places: Vec<_> =
        all.map(|(flag, kind, written)| Place { instruction, range: flag.range.clone(), kind, written }).collect();
    places.sort_by_key(|place| place.range.start);
    places
}

fn stage_name(from: &Instruction) -> Option<String> {
    words::plain(from.arguments()).nth(2).map(str::to_ascii_lowercase)
}

impl<'a> Reading<'a> {
    /// Reads as the newest `BuildKit` does, and leaves the platform variables for a worker to fill in.
    pub(super) fn newest(instructions: &'a [Instruction], args: &Args) -> Self {
        Self::of(instructions, args, None, Expansion::Newest)
    }

    pub(super) fn of(
        instructions: &'a [Instruction],
        args: &Args,
        architecture: Option<&str>,
        rules: Expansion,
    ) -> Self {
        let is_from = |instruction: &&Instruction| instruction.name == "FROM";
        // Only the `ARG`s before the first stage apply to a `FROM`.
        let mut variables = Variables::predefined(args, architecture, rules);
        for global in instructions.iter().take_while(|it| !is_from(it)).filter(|it| it.name == "ARG") {
            declare(&mut variables, global, args);
        }
        // A `FROM` sees the stages before it, and other instructions see all stages.
        let all_stages: BTreeSet<_> = instructions.iter().filter(is_from).filter_map(stage_name).collect();
        let mut earlier_stages = BTreeSet::new();
        let mut reading = Self { images: Vec::new(), has_unknown: false };
        for instruction in instructions {
            if is_from(&instruction) {
                let Some(word) = words::plain(instruction.arguments()).next() else { continue };
                let range = instruction.range_of(word);
                let place = Place { instruction, range, kind: Kind::From, written: word.to_owned() };
                reading.add(place, &variables, &earlier_stages);
                earlier_stages.extend(stage_name(instruction));
            } else {
                for place in sources_of(instruction) {
                    // `BuildKit` expands no variables here. They still work in the name of another built image.
                    reading.has_unknown |= place.written.contains('$');
                    reading.add(place, &variables, &all_stages);
                }
            }
        }
        reading
    }

    /// Adds the image that a place names, unless it names a stage.
    fn add(&mut self, place: Place<'a>, variables: &Variables, stages: &BTreeSet<String>) {
        let instruction = place.instruction;
        let mut value_of = |word: &str| {
            let value = expand(word, instruction.escape, variables);
            self.has_unknown |= value == Err(Problem::Unknown);
            value.ok()
        };
        let platform = instruction.flags_with("--platform=").next().and_then(|(_, platform)| value_of(platform));
        let Some(image) = value_of(&place.written) else { return };
        // A stage's name may depend on the platform, as in `FROM build-${TARGETARCH}`.
        let is_stage = |architecture| stages.contains(&on_platform(&image, architecture).to_ascii_lowercase());
        let is_index = matches!(place.kind, Kind::Copy) && image.parse::<i64>().is_ok();
        if image.is_empty() || image == "scratch" || is_index || ARCHITECTURES.into_iter().any(is_stage) {
            return;
        }
        if self.images.len() == IMAGES_MAX {
            self.has_unknown = true;
            return;
        }
        let is_clear = |it: &str| it.contains('$') || it == "linux" || PlatformBase::new("", it).is_some();
        self.has_unknown |= !platform.as_deref().is_none_or(is_clear);
        let for_platform = platform.and_then(|platform| Some(PlatformBase::new(&image, &platform)?.to_string()));
        self.images.push(NamedImage { image, for_platform, place });
    }
}

impl Place<'_> {
    /// The edits that put another image's name in this place.
    pub(super) fn replace(&self, image: &str) -> Vec<Edit> {
        let new = match &self.kind {
            Kind::From => image.to_owned(),
            Kind::Copy => format!("--from={image}"),
            Kind::Mount(mount) => words::quote(&mount.flag_with(&["from"], image), self.instruction.escape),
        };
        self.instruction.replace(&self.range, new)
    }
}
