use std::collections::BTreeSet;

use proptest::prelude::*;

use crate::sources::test_project::{Project, leaves, set};

const BY_GIT: &str = "sources: [{path: ., target: /src, files: git}]";

fn packed(project: &Project) -> BTreeSet<String> {
    leaves(&project.pack(BY_GIT).unwrap().1)
}

#[test]
fn a_tracked_file_is_packed_whatever_gitignore_says() {
    let project = Project::after(
        "git init -q; put lib/a test/lib/b new junk.o local; mkdir empty; printf 'lib/\n*.o\n' >.gitignore
         echo local >>.git/info/exclude; git add -f test/lib/b",
    );
    assert_eq!(packed(&project), set(".gitignore new test/lib/b"));
    let (_, sources) = project.pack(BY_GIT).unwrap();
    assert!(sources.iter().next().unwrap().1.manifest().unwrap().0.contains_key(&b".git/HEAD"[..]));

    let (_, all) = project.pack("sources: [{path: ., target: /src}]").unwrap();
    assert_eq!(leaves(&all), set(".gitignore empty junk.o lib/a local new test/lib/b"));
    project.shell("echo /test >.longshoreignore");
    assert_eq!(packed(&project), set(".gitignore .longshoreignore new"));
}

#[test]
fn submodules_and_nested_repositories_have_their_own_rules() {
    let library = Project::after("git init -q; put kept.o; commit; echo '*.o' >.gitignore; commit");
    let project = Project::after(&format!(
        "git init -q; git submodule -q add {0} used; git submodule -q add {0} unused; commit
         git submodule -q deinit unused; git clone -q {0} nested; put used/junk.o used/new nested/junk.o",
        library.path().display()
    ));
    let expected = ".gitmodules nested/.gitignore nested/kept.o unused used/.gitignore used/kept.o used/new";
    assert_eq!(packed(&project), set(expected));
}

#[test]
fn the_rules_above_a_source_count_and_a_repository_is_not_needed() {
    let project = Project::after("put app/a app/a.o dist/b; printf '*.o\n/dist\n' >.gitignore");
    assert_eq!(packed(&project), set(".gitignore app/a"));
    project.shell("git init -q");
    assert_eq!(leaves(&project.pack("sources: [{path: app, target: /src, files: git}]").unwrap().1), set("a"));
    let error = project.pack("sources: [{path: dist, target: /src, files: git}]").unwrap_err().to_string();
    assert!(error.ends_with("dist has `files: git`, but Git ignores all that is in it"), "{error}");
}

#[test]
fn the_key_of_only_files_covers_what_the_step_gets_and_a_file_may_be_missing() {
    let project = Project::after("git init -q; put package.json a.js; echo node_modules >.gitignore");
    let keys = format!("{BY_GIT}, cache: {{files: ['**/package.json', ./yarn.lock], only_files: true}}");
    let key = || project.pack(&keys).unwrap().0.steps[0].cache.clone().unwrap().files_hash;
    let first = key();
    project.shell("put node_modules/m/package.json");
    assert_eq!(key(), first);
    project.shell("put yarn.lock");
    assert_ne!(key(), first);
    assert_eq!(leaves(&project.pack(&keys).unwrap().1), set("package.json yarn.lock"));

    for cache in ["{files: [typo]}", "{files: [../typo], only_files: true}", "{files: [/typo], only_files: true}"] {
        let text = format!("{{name: p, steps: [{{name: a, image: i, run: x, {BY_GIT}, cache: {cache}}}]}}");
        let is_refused_early = longshore_pipeline::parse("p.yaml", &text).is_err();
        assert!(is_refused_early || project.pack(&format!("{BY_GIT}, cache: {cache}")).is_err(), "{cache}");
    }
}

#[test]
fn p36_an_image_that_leaves_the_fleet_is_not_shared_with_another_clone() {
    let project = Project::after("git init -q; put a; commit");
    let content = |keys: &str| {
        let (pipeline, _) =
            project.pack(&format!("sources: [{{path: ., target: /src}}], cache: true, {keys}")).unwrap();
        pipeline.steps[0].sources[0].content.clone().unwrap()
    };
    let before = [content("snapshot: auto"), content("snapshot: always")];
    project.shell("echo secret | git hash-object -w --stdin");
    assert_eq!(content("snapshot: auto"), before[0]);
    assert_ne!(content("snapshot: always"), before[1]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_files_are_those_of_a_fresh_clone(
        files in prop::collection::vec(("(([ab]|lib|\\{a,b\\})/){0,3}(x|y\\.o|é)", any::<bool>()), 1..12),
        rules in prop::collection::vec("!?/?(a|lib|\\*|\\*\\*|\\{a,b\\}|\\*\\.o)(/(b|x|\\*\\*)?)?", 0..5),
    ) {
        let project = Project::after(&format!("git init -q; echo '{}' >.gitignore; git add -f .gitignore", rules.join("\n")));
        for (file, is_forced) in &files {
            project.shell(&format!("put '{file}'; ! {is_forced} || git add -f '{file}'"));
        }
        let packed = packed(&project);
        let cloned = project.shell("commit; git clone -q . .git/clone; cd .git/clone; rm -rf .git; find . -type f | cut -c3-");
        prop_assert_eq!(packed, set(&cloned));
    }
}
