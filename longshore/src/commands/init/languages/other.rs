//! A pipeline to fill in, for a project whose tools `init` does not know.

use super::{Project, Recipe};

/// Has make, a C compiler, Git and curl.
const IMAGE: &str = "buildpack-deps:stable";

/// Fails, because a pipeline that tests nothing must not pass.
const PLACEHOLDER: &str = "\
echo 'Replace this line and the next with the commands that build and test your project.' >&2
exit 1";

pub(in super::super) fn recipe(project: &Project) -> Recipe {
    let makefile = ["GNUmakefile", "makefile", "Makefile"].map(|name| project.text_for_guess(name)).join("\n");
    let rules = makefile.lines().filter(|line| !line.starts_with(['\t', '#']) && !line.contains('='));
    let targets: Vec<&str> = rules.filter_map(|line| line.split_once(':')).flat_map(|it| it.0.split(' ')).collect();
    let target = ["test", "check"].into_iter().find(|name| targets.contains(name));
    Recipe {
        name: "other",
        image: IMAGE.to_owned(),
        test: vec![target.map_or_else(|| PLACEHOLDER.to_owned(), |target| format!("make\nmake {target}"))],
        no_tests: target.is_none().then_some("`init` knows none of the project's build tools"),
        ..Recipe::default()
    }
}
