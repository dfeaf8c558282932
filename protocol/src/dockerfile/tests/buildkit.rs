//! Compares with the answers of `BuildKit` itself, which `scripts/test-dockerfiles.sh` records.

use serde::Deserialize;

use super::*;
use crate::dockerfile::platform::on_platform;
use crate::pull::{DEFAULT_REGISTRY, split_registry};

#[derive(Debug, Deserialize)]
struct Case {
    text: String,
    args: Args,
    /// By version and by the host's architecture. `None` if the build fails.
    images: BTreeMap<String, BTreeMap<String, Option<BTreeSet<String>>>>,
}

fn cases() -> Vec<Case> {
    let given = std::env::var("DOCKERFILE_CASES").map(|path| std::fs::read_to_string(path).unwrap());
    let lines = given.as_deref().unwrap_or(include_str!("buildkit.jsonl")).lines();
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The images of a Dockerfile in the form of the recorded answers.
fn described(reading: &Reading<'_>, host: &str) -> BTreeSet<String> {
    let describe = |named: &images::NamedImage<'_>| {
        let image = on_platform(&named.image, host);
        let (registry, path) = split_registry(&image);
        let library = if registry == DEFAULT_REGISTRY && !path.contains('/') { "library/" } else { "" };
        let tag = if path.contains(':') { "" } else { ":latest" };
        let fixed = named.for_platform.as_deref().and_then(PlatformBase::parse).map(|base| base.architecture);
        format!("{registry}/{library}{path}{tag} {}", fixed.unwrap_or(host))
    };
    reading.images.iter().map(describe).collect()
}

#[test]
fn no_version_uses_an_image_that_is_not_watched() {
    let mut built = 0;
    let mut certain = 0;
    for case in cases() {
        let file = Dockerfile(case.text.clone());
        let is_built = case.images["newest"]["amd64"].is_some();
        built += usize::from(is_built);
        if file.bases(&case.args).iter().any(|name| PlatformBase::is_unknown_name(name)) {
            continue;
        }
        certain += usize::from(is_built);
        for (version, hosts) in &case.images {
            for (host, used) in hosts.iter().filter_map(|(host, used)| Some((host, used.as_ref()?))) {
                let found = described(&Reading::newest(&file.instructions(), &case.args), host);
                let is_right = if version == "newest" { *used == found } else { used.is_subset(&found) };
                assert!(is_right, "{version} on {host}: {used:?}, not {found:?}, with {:?}\n{}", case.args, case.text);
            }
        }
    }
    println!("the newest BuildKit accepts {built} Dockerfiles, and the images of {certain} of them are certain");
    assert!(certain * 2 > built, "too few are certain to show anything");
}

/// This also covers the Dockerfiles about which the versions disagree.
#[test]
fn names_are_expanded_as_the_newest_version_does() {
    let mut compared = 0;
    for case in cases().iter().filter(|case| !case.text.contains("ONBUILD COPY")) {
        let instructions = split(&case.text, Grammar::Newest);
        let reading = Reading::of(&instructions, &case.args, Some("amd64"), Expansion::Newest);
        let Some(used) = case.images["newest"]["amd64"].as_ref().filter(|_| !reading.has_unknown) else { continue };
        assert_eq!(*used, described(&reading, "amd64"), "with {:?}\n{}", case.args, case.text);
        compared += 1;
    }
    println!("{compared} Dockerfiles were compared");
    assert!(compared > 0);
}

#[test]
fn each_image_can_be_replaced_in_place() {
    for case in cases().iter().filter(|case| case.images["newest"]["amd64"].is_some()) {
        let file = Dockerfile(case.text.clone());
        let old = file.images(&case.args);
        let new: Vec<_> = (0..old.len()).map(|index| format!("new:{index}")).collect();
        let renamed = file.with_images(&case.args, &old.into_iter().zip(new.clone()).collect());
        assert_eq!(renamed.images(&case.args), new, "{}\n\n{}", file.0, renamed.0);
        assert_eq!(renamed.0.lines().count(), file.0.lines().count());
        assert_eq!(renamed.instruction_starts().len(), file.instruction_starts().len());
    }
}
