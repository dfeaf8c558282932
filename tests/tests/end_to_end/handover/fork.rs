//! Random pipelines in which one parent step has several children. Each child prints all that it sees, then does things
//! that its siblings must not see.

use longshore_core::view::RunOutcome;
use longshore_tests::actor::{self, Flavour};
use longshore_tests::engine::is_podman;
use longshore_tests::{Fleet, Rng};
use serde_json::{Value, json};

use super::chain::{ACTIONS, path, settings};
use super::{containers, first_difference};

/// How many random pipelines are tried.
const FORKS: usize = 4;
const CHILDREN: usize = 12;

/// Only children set these attributes, so no step may find them.
const LOOK: &str = "actor look; for at in / /w /tmp /volume; do actor attribute $at user.left; actor has-acl $at; done";

/// Extra actions for sibling steps, besides those that chains use. They only add files, or only change a directory.
const OF_CHILDREN: &[fn(&mut Rng) -> String] = &[
    |rng| format!("actor write {}/added text 644", path(rng)),
    |rng| format!("actor tree {}.added in-it", path(rng)),
    |rng| format!("actor symlink /w/added-link {}", path(rng)),
    |rng| format!("actor names {}", directory(rng)),
    |rng| format!("actor socket-in {} 1", directory(rng)),
    |rng| format!("actor write {}/.wh.a text 644", directory(rng)),
    |rng| format!("actor set-attribute {} user.left behind", directory(rng)),
    |rng| format!("actor acl {}", directory(rng)),
];

fn directory(rng: &mut Rng) -> &'static str {
    rng.pick::<&str>(&["/", "/w", "/tmp", "/volume"])
}

#[tokio::test]
#[ignore = "long: hundreds of containers"]
async fn random_forks_have_the_same_files_and_output_in_shared_and_in_new_containers() {
    let sharing = Fleet::new().worker("one", 1).start().await;
    let separate = Fleet::new().worker("one", 1).args(&["--parked", "0"]).start().await;
    let mut reused = 0;
    for seed in Rng::seeds(FORKS) {
        let mut rng = Rng::new(seed);
        let image = actor::image(sharing.engine_of("one"), *rng.pick(&[Flavour::Plain, Flavour::Volume]));
        let pipeline = pipeline(&image, &mut rng);
        let shared = sharing.submit(&pipeline).await;
        let new = separate.submit(&pipeline).await;
        let used = containers(&shared.settles(RunOutcome::Passed).await).len();
        assert_eq!(containers(&new.settles(RunOutcome::Passed).await).len(), CHILDREN + 2);
        for step in (0..CHILDREN).map(|n| format!("c{n}")) {
            if let Some(difference) = first_difference(&sharing, &shared.log(&step).await, &new.log(&step).await) {
                panic!("SEED={seed}, step {step}: {difference}\n{pipeline}");
            }
        }
        println!("fork {seed}: {CHILDREN} children in {used} containers");
        reused += CHILDREN.saturating_sub(used);
    }
    assert!(reused > 0 || is_podman(sharing.engine_of("one")), "no sibling reused a container");
    sharing.check_and_stop().await;
    separate.check_and_stop().await;
}

/// A pipeline with a grandparent, a parent and its children. The children run in order, so that a seed reproduces the
/// test.
fn pipeline(image: &str, rng: &mut Rng) -> String {
    let mut steps = Vec::new();
    for keys in [json!({"name": "grandparent", "image": image}), json!({"name": "parent", "from": "grandparent"})] {
        let mut lines = vec!["mkdir -p /w /links".to_owned()];
        lines.extend((0..20).map(|_| rng.pick(ACTIONS)(rng)));
        // Give the directories old times. Otherwise they would be printed as "recent" whether or not their times were
        // restored.
        lines.push("find /w /links /tmp /home -type d -exec touch -d @1000000000 {} +".to_owned());
        steps.push(step(keys, &lines));
    }
    for n in 0..CHILDREN {
        let mut keys = Value::Object(settings(1, rng));
        keys["name"] = json!(format!("c{n}"));
        keys["from"] = json!("parent");
        if n > 0 {
            keys["needs"] = json!([format!("c{}", n - 1)]);
        }
        // Run only a few actions per step, because one action that prevents the container's reset would leave the
        // others untested.
        steps.push(step(keys, &[LOOK.to_owned(), rng.pick(OF_CHILDREN)(rng), rng.pick(ACTIONS)(rng)]));
    }
    serde_json::to_string_pretty(&json!({ "name": "fork", "steps": steps })).expect("JSON")
}

/// As in a chain: one stream, and a refused action only prints its error.
fn step(mut keys: Value, lines: &[String]) -> Value {
    keys["shell"] = json!(["/bin/sh"]);
    keys["run"] = json!(format!("exec 2>&1\n{}\ntrue", lines.join("\n")));
    keys
}
