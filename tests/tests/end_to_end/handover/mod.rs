//! A child step sees its parent's files and nothing else of the parent. It runs either in the parent's kept ("parked")
//! container or in a container restored from a snapshot (`docs/containers.md`). These tests run both ways and compare
//! the results.

mod chain;
mod damage;
mod fork;

use std::collections::BTreeSet;
use std::sync::OnceLock;

use chain::Chain;
use longshore_core::view::{RunOutcome, RunView};
use longshore_tests::actor::{self, Flavour};
use longshore_tests::engine::{docker, is_podman};
use longshore_tests::{Fleet, Rng};
use serde_json::json;

/// How many random chains are tried. Each has about five steps, which take 0.7 s each when they are restored from
/// snapshots.
const CHAINS: usize = 4;

#[tokio::test]
#[ignore = "long: hundreds of containers"]
async fn random_chains_have_the_same_files_and_output_parked_and_restored() {
    // Use the second Docker Engine, because this test's many snapshots would keep other tests' workers on the first
    // Engine busy.
    let fleet = Fleet::new().worker("one", 2).start().await;
    let mut differ = Vec::new();
    for seed in Rng::seeds(CHAINS) {
        let chain = Chain::new(seed);
        let began = std::time::Instant::now();
        let image = actor::image(fleet.engine_of("one"), chain.flavour);
        let parked = fleet.submit(&chain.pipeline(&image, &json!({}))).await;
        let restored = fleet.submit(&chain.pipeline(&image, &json!({ "snapshot": "always" }))).await;
        let stacked = fleet.submit(&chain.pipeline(&image, &json!({ "fresh": true }))).await;
        stacked.settles(RunOutcome::Passed).await;
        let views = (parked.settles(RunOutcome::Passed).await, restored.settles(RunOutcome::Passed).await);

        for step in chain.steps() {
            let parked = parked.log(&step).await;
            let others = [restored.log(&step).await, stacked.log(&step).await];
            if let Some(difference) = others.iter().find_map(|other| first_difference(&fleet, &parked, other)) {
                differ.push(format!("SEED={seed}, step {step}: {difference}\n{chain:#?}"));
                break;
            }
        }
        // One run had a new container for each step, the other one container for all.
        assert_eq!(containers(&views.1).len(), chain.steps().len(), "SEED={seed}: {:#?}", views.1);
        // On a slow machine the steps may run long enough for a checkpoint.
        let ran_ms: u64 = views.0.steps.iter().filter_map(|step| step.attempts[0].phases).map(|it| it.exec_ms).sum();
        if chain.flavour != Flavour::FilledVolume && ran_ms < 6_800 {
            assert_eq!(containers(&views.0).len(), 1, "SEED={seed}: {:#?}", views.0);
        }
        restored.remove_snapshots().await;
        println!("chain {seed}: {} steps, parked and restored, in {:?}", chain.steps().len(), began.elapsed());
    }
    assert!(differ.is_empty(), "{} chains differ:\n{}", differ.len(), differ.join("\n"));
    fleet.check_and_stop().await;
}

/// A pipeline whose second step shows what it sees of the first one's files.
fn differences(image: &str, snapshot: &str) -> String {
    format!(
        r#"
name: differences
steps:
  - name: makes
    image: "{image}"
    snapshot: {snapshot}
    run: |
      mkdir /w /w/dir
      for file in plain attribute acl time; do echo made > /w/$file; done
      actor set-attribute /w/attribute user.colour blue
      actor acl /w/acl
      actor touch /w/time 1234567890 987654321
      actor capability /w/plain
      actor pair /w/one /w/other
  - name: looks
    from: makes
    snapshot: {snapshot}
    run: |
      actor attribute /w/attribute user.colour
      actor has-acl /w/acl
      actor nanos /w/time
      actor attribute /w/plain security.capability >/dev/null && echo "has its capability"
      actor same /w/one /w/other
      actor append /w/one more
      actor same /w/one /w/other
      actor cat /w/other
      actor rename-dir /w/dir /w/renamed
"#
    )
}

/// The allowed differences are listed in `docs/containers.md`.
#[tokio::test]
async fn parked_and_restored_files_differ_only_as_documented() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let parked = fleet.submit(&differences(&image, "auto")).await;
    let restored = fleet.submit(&differences(&image, "always")).await;
    let view = parked.settles(RunOutcome::Passed).await;
    assert_eq!(containers(&view).len(), 1, "{view:#?}");
    let made = parked.log("makes").await;
    assert!(made.lines().all(|line| line.ends_with(": done")), "the Engine's file system supports all of this: {made}");
    restored.settles(RunOutcome::Passed).await;

    let seen = parked.log("looks").await;
    let expected = "\
attribute /w/attribute user.colour: blue
has-acl /w/acl: 44 bytes
nanos /w/time: 1234567890.987654321
has its capability
same /w/one /w/other: one file
append /w/one more: done
same /w/one /w/other: one file
cat /w/other: one of two names
more
rename-dir /w/dir /w/renamed: done
";
    assert_eq!(seen, expected);
    let seen = restored.log("looks").await;
    let expected = "\
attribute /w/attribute user.colour: ENODATA
has-acl /w/acl: ENODATA
nanos /w/time: 1234567890.000000000
has its capability
same /w/one /w/other: one file
append /w/one more: done
same /w/one /w/other: two files
cat /w/other: one of two names
rename-dir /w/dir /w/renamed: done
";
    // Podman's commit keeps such attributes. Only a root of the worker's own can rename a directory of its image.
    let on_podman = expected.replace("colour: ENODATA", "colour: blue").replace("renamed: done", "renamed: EXDEV");
    assert_eq!(seen, if is_podman(fleet.engine_of("one")) { &on_podman } else { expected });
    restored.remove_snapshots().await;
    fleet.check_and_stop().await;
}

/// If the step did not fail, a child that reuses its container would see both files, and a child restored from a
/// snapshot would see neither.
#[tokio::test]
async fn a_step_fails_and_names_the_files_that_a_snapshot_would_lose() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let run = fleet
        .submit(&format!(
            r#"
name: reserved
steps:
  - {{name: makes, image: "{image}", run: "echo one > /trail; echo two > /.wh.trail"}}
  - {{name: first, from: makes, run: "cat /trail /.wh.trail"}}
  - {{name: second, from: makes, run: "cat /trail /.wh.trail"}}
"#
        ))
        .await;
    let view = run.settles(RunOutcome::Infra).await;
    let outcomes: Vec<_> = view.steps.iter().map(|step| step.outcome.as_ref().map(ToString::to_string)).collect();
    let named = outcomes[0]
        .as_ref()
        .is_some_and(|outcome| outcome.contains("reserved_names: ") && outcome.contains("/.wh.trail"));
    assert!(named, "{outcomes:?}");
    assert_eq!(outcomes[1..], vec![Some("skipped because of makes".to_owned()); 2]);
    assert_eq!(view.steps[0].attempts.len(), 1, "a retry would write the same files");
    assert!(run.log("makes").await.contains("/.wh.trail"));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_step_with_another_network_gets_its_parents_files_in_a_new_container() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let run = fleet
        .submit(&format!(
            r#"
name: networks
steps:
  - {{name: none, image: "{image}", run: "echo none > /trail; test ! -e /sys/class/net/eth0"}}
  - {{name: bridge, from: none, network: bridge, run: "echo bridge >> /trail; test -e /sys/class/net/eth0"}}
  - {{name: again, from: bridge, run: "cat /trail; test ! -e /sys/class/net/eth0"}}
"#
        ))
        .await;
    let view = run.settles(RunOutcome::Passed).await;
    assert_eq!(containers(&view).len(), 3, "{view:#?}");
    assert_eq!(run.log("again").await, "none\nbridge\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn injected_sources_are_the_same_in_a_parked_and_in_a_new_container() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let tree = fleet.dir().join("tree");
    std::fs::create_dir_all(tree.join("sub/deep")).expect("writable");
    std::fs::write(tree.join("sub/deep/file"), "of the submitter\n").expect("writable");
    std::fs::write(tree.join("taken"), "of the submitter\n").expect("writable");
    std::os::unix::fs::symlink("sub/deep/file", tree.join("link")).expect("writable");

    let mut logs = Vec::new();
    for snapshot in ["auto", "always"] {
        let pipeline = format!(
            r#"
name: sources
steps:
  - name: before
    image: "{image}"
    snapshot: {snapshot}
    run: |
      mkdir -p /elsewhere /into/sub
      chmod 775 /into
      ln -s /elsewhere /into/sub/deep
      mkdir /into/taken
      echo stale > /into/sub/stale
  - name: after
    from: before
    snapshot: {snapshot}
    user: tester
    sources: [{{path: tree, target: /into/made/there}}, {{path: tree/sub, target: /into/sub}}]
    run: actor look
"#
        );
        let (run, client) = fleet.submit_and_watch(&fleet.write_pipeline(snapshot, &pipeline));
        let (code, output) = client.exits().await;
        assert_eq!(code, 0, "{output:#?}");
        let run = fleet.run(run);
        run.settles(RunOutcome::Passed).await;
        logs.push(run.log("after").await);
        run.remove_snapshots().await;
    }
    assert!(logs[0].contains("/into/made/there/sub/deep/file"), "{}", logs[0]);
    assert_eq!(first_difference(&fleet, &logs[0], &logs[1]), None);
    fleet.check_and_stop().await;
}

/// The containers in which a run's attempts ran.
fn containers(view: &RunView) -> BTreeSet<String> {
    view.steps.iter().flat_map(|step| &step.attempts).filter_map(|attempt| attempt.container.clone()).collect()
}

/// The first lines that differ. Lines of the worker itself, which name the kind of container, do not count.
fn first_difference(fleet: &Fleet, parked: &str, restored: &str) -> Option<String> {
    // The containerd store does not commit a directory of which only the time has changed.
    let is_containerd = has_containerd_store(fleet);
    let promised = |line: &str| if is_containerd { without_directorys_time(line) } else { line.to_owned() };
    let of_step = |line: &&str| !line.starts_with("longshore: ");
    let lines = |text: &str| text.lines().filter(of_step).map(promised).collect::<Vec<_>>();
    let parked = lines(parked);
    let restored = lines(restored);
    let at = (0..parked.len().max(restored.len())).find(|at| parked.get(*at) != restored.get(*at))?;
    let around = |lines: &[String]| lines[at.min(lines.len())..(at + 4).min(lines.len())].join("\n  ");
    Some(format!("line {at}\nparked:\n  {}\nrestored:\n  {}", around(&parked), around(&restored)))
}

/// The result is cached, because all tests share the same Docker Engines.
fn has_containerd_store(fleet: &Fleet) -> bool {
    static DRIVER: OnceLock<String> = OnceLock::new();
    DRIVER.get_or_init(|| docker(fleet.engine_of("one"), &["info", "--format", "{{.Driver}}"])) == "overlayfs"
}

/// The actor describes a directory as `"PATH" directory MODE OWNER TIME …`.
fn without_directorys_time(line: &str) -> String {
    let Some((path, rest)) = line.split_once("\" directory ") else { return line.to_owned() };
    let words: Vec<&str> = rest.split(' ').enumerate().map(|(at, word)| if at == 2 { "-" } else { word }).collect();
    format!("{path}\" directory {}", words.join(" "))
}
