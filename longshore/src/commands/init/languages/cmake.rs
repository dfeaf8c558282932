//! `CMake` projects. They have no prefetch, because `CMake` has no cache of packages that it checks.

use std::collections::BTreeSet;

use super::{Project, Recipe};
use crate::render::format::in_shell;

const JUNIT_FILE: &str = "/tmp/junit.xml";

/// The official `gcc` image has no `CMake`.
const INSTALL_CMAKE: &str = "command -v cmake || { apt-get update && apt-get install --yes cmake; }";

pub(super) fn recipe(project: &Project) -> Recipe {
    let lists = project.dirs_with("CMakeLists.txt").into_iter().map(|dir| format!("{dir}CMakeLists.txt"));
    let modules = project.files_with_extension("cmake").into_iter().map(str::to_owned);
    let texts: Vec<String> = lists.chain(modules).map(|path| project.text_for_guess(&path).to_lowercase()).collect();
    let mention = |word: &str| texts.iter().any(|text| text.contains(word));

    let mut configure = r#"cmake -S . -B "$build""#.to_owned();
    for option in test_options(&project.text_for_guess("CMakeLists.txt")) {
        configure = format!("{configure} {}", in_shell(&format!("-D{option}=ON")));
    }
    let libraries = format!("the system libraries that {} looks for", project.in_repository("CMakeLists.txt"));
    Recipe {
        image: "gcc:14".to_owned(),
        setup: vec![INSTALL_CMAKE.to_owned()],
        test: vec![
            // A new name, because the sources may have a `build` of their own.
            "build=$(mktemp -d build.XXXXXX)".to_owned(),
            configure,
            r#"cmake --build "$build" --parallel "$(nproc)""#.to_owned(),
            format!(r#"ctest --test-dir "$build" --output-on-failure --no-tests=error --output-junit {JUNIT_FILE}"#),
        ],
        junit_files: Some(JUNIT_FILE),
        no_tests: (!mention("enable_testing") && !mention("ctest")).then_some("no CMake file enables CTest"),
        left_out: (mention("find_package") || mention("pkg_check_modules")).then_some(libraries).into_iter().collect(),
        covers_subdirs: true,
        ..Recipe::default()
    }
}

/// The options that switch the project's tests on, such as `FMT_TEST` and `JSON_BuildTests`.
fn test_options(lists: &str) -> BTreeSet<&str> {
    let calls = lists.lines().filter_map(|line| line.split_once('('));
    let options = calls.filter(|(command, _)| command.trim().eq_ignore_ascii_case("option"));
    let names = options.filter_map(|(_, arguments)| arguments.split_whitespace().next());
    names.filter(|name| is_for_tests(&name.to_uppercase())).collect()
}

/// Only the project's name may stand beside the usual words, unlike in `FMT_CUDA_TEST` and `SKIP_TESTS`.
fn is_for_tests(name: &str) -> bool {
    let Some(start) = ["TESTS", "TESTING", "TEST"].iter().find_map(|end| name.strip_suffix(end)) else { return false };
    let is_usual = |word: &&str| matches!(*word, "" | "BUILD" | "ENABLE" | "WITH" | "UNIT");
    match start.split('_').filter(|word| !is_usual(word)).collect::<Vec<_>>()[..] {
        [] => true,
        [word] => !matches!(word, "NO" | "SKIP" | "DISABLE" | "WITHOUT") && !word.contains('$'),
        _ => false,
    }
}
