//! Users of a fleet: `longshore submit --watch`, source directories, images from a registry.

use std::os::unix::fs::symlink;
use std::path::Path;

use bollard::Docker;
use bollard::query_parameters::{PushImageOptionsBuilder, RemoveImageOptions, TagImageOptionsBuilder};
use futures_util::TryStreamExt as _;
use longshore_core::view::RunOutcome;
use longshore_tests::{Fleet, services};

#[tokio::test]
async fn a_watching_client_prints_every_line_once_although_the_coordinator_is_killed() {
    let mut fleet = Fleet::new().worker("one", 1).start().await;
    let file = fleet.write_pipeline(
        "watched",
        r#"
name: watched
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: first
    run: |
      for i in $(seq 1 40); do echo "line $i"; sleep 0.1; done
  - name: second
    from: first
    run: |
      for i in $(seq 1 40); do echo "line $i"; done
"#,
    );
    let (run, mut client) = fleet.submit_and_watch(&file);
    client.prints("first | line 3").await;
    fleet.kill_coordinator().await;
    fleet.start_coordinator().await;

    let (code, output) = client.exits().await;
    assert_eq!(code, 0, "{output:#?}");
    let printed = |step: &str| -> Vec<String> {
        output.iter().filter_map(|line| line.strip_prefix(&format!("{step} | "))).map(str::to_owned).collect()
    };
    let expected: Vec<String> = (1..=40).map(|i| format!("line {i}")).collect();
    assert_eq!(printed("first"), expected);
    assert_eq!(printed("second"), expected);
    fleet.run(run).settles(RunOutcome::Passed).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn two_clients_at_once_each_see_only_their_own_run() {
    let fleet = Fleet::new().worker("one", 1).worker("two", 2).start().await;
    let clients = ["red", "blue"].map(|name| {
        let text = format!(
            r#"
name: {name}
defaults: {{image: "longshore-test/busybox:latest"}}
steps:
  - name: root
    run: |
      echo {name} > /whose
      echo "{name} root"
  - name: child
    from: root
    matrix: {{n: [1, 2, 3]}}
    run: echo "$(cat /whose) child"
"#
        );
        (name, fleet.submit_and_watch(&fleet.write_pipeline(name, &text)))
    });
    for (name, (run, client)) in clients {
        let (code, output) = client.exits().await;
        assert_eq!(code, 0, "{name}: {output:#?}");
        let mut lines: Vec<_> = output.iter().filter(|line| line.contains(" | ")).cloned().collect();
        lines.sort();
        let expected = [
            format!("child[n=1] | {name} child"),
            format!("child[n=2] | {name} child"),
            format!("child[n=3] | {name} child"),
            format!("root | {name} root"),
        ];
        assert_eq!(lines, expected);
        fleet.run(run).settles(RunOutcome::Passed).await;
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_source_directory_arrives_unchanged_in_the_step() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let file = fleet.write_pipeline(
        "sources",
        r#"
name: sources
steps:
  - name: compare
    image: "longshore-test/busybox:latest"
    sources:
      - path: tree
        target: /not/there/before
    workdir: /not/there/before
    run: |
      find . -type f | sort | xargs grep -H ""
      find . -type l | sort | while read -r link; do echo "$link -> $(readlink "$link")"; done
      echo "$(find . -mindepth 1 | wc -l) entries"
      ./bin/run
      if cat outside/secret 2>/dev/null; then exit 1; fi
"#,
    );
    let expected = tree_of_2000_files(fleet.dir());
    let (run, client) = fleet.submit_and_watch(&file);
    let (code, output) = client.exits().await;
    assert_eq!(code, 0, "{:#?}", output.iter().rev().take(20).collect::<Vec<_>>());
    let log = fleet.run(run).log("compare").await;
    let differs = log.lines().zip(expected.lines()).find(|(found, expected)| found != expected);
    assert_eq!(differs, None, "the first line that differs");
    assert_eq!(log.lines().count(), expected.lines().count());
    fleet.check_and_stop().await;
}

/// Makes the tree, and beside it a directory that one of its links points to. Returns what the step must print.
fn tree_of_2000_files(dir: &Path) -> String {
    use std::fmt::Write as _;
    let tree = dir.join("tree");
    let mut expected = String::new();
    let script = "#!/bin/sh\necho it runs\n";
    std::fs::create_dir_all(tree.join("bin")).expect("writable");
    std::fs::write(tree.join("bin/run"), script).expect("writable");
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(tree.join("bin/run"), executable).expect("our own file");
    script.lines().for_each(|line| writeln!(expected, "./bin/run:{line}").expect("memory"));
    for part in 0..40 {
        std::fs::create_dir(tree.join(format!("part-{part:02}"))).expect("writable");
        for n in 0..50 {
            let name = format!("part-{part:02}/file-{n:02}.txt");
            std::fs::write(tree.join(&name), format!("content {part} {n}\n")).expect("writable");
            writeln!(expected, "./{name}:content {part} {n}").expect("memory");
        }
    }
    std::fs::create_dir(dir.join("beside")).expect("writable");
    std::fs::write(dir.join("beside/secret"), "not to be seen").expect("writable");
    symlink("../beside", tree.join("outside")).expect("writable");
    symlink("part-00/file-00.txt", tree.join("within")).expect("writable");
    let entries = 1 + 1 + 40 + 2_000 + 2;
    write!(expected, "./outside -> ../beside\n./within -> part-00/file-00.txt\n{entries} entries\nit runs\n")
        .expect("memory");
    expected
}

#[tokio::test]
async fn a_step_pulls_its_image_from_the_registry() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let docker = engine(&fleet, "one").await;
    let repository = format!("{}/fleet/{}", services::env("LONGSHORE_TEST_REGISTRY"), uuid::Uuid::new_v4().simple());
    let image = format!("{repository}:v1");
    let tag = TagImageOptionsBuilder::new().repo(&repository).tag("v1").build();
    docker.tag_image("longshore-test/busybox:latest", Some(tag)).await.expect("the tests' base image is there");
    let push = PushImageOptionsBuilder::new().tag("v1").build();
    let pushed: Vec<_> = docker.push_image(&repository, Some(push), None).try_collect().await.expect("pushed");
    assert!(!pushed.is_empty(), "the Engine reports the push");
    docker.remove_image(&image, None::<RemoveImageOptions>, None).await.expect("it is tagged");

    let run = fleet.submit(&format!("{{name: pulls, steps: [{{name: s, image: '{image}', run: echo pulled}}]}}")).await;
    run.settles(RunOutcome::Passed).await;
    assert_eq!(run.log("s").await, "pulled\n");
    docker.remove_image(&image, None::<RemoveImageOptions>, None).await.expect("the step pulled it");
    fleet.check_and_stop().await;
}

/// A client of the Engine beside a worker.
async fn engine(fleet: &Fleet, worker: &str) -> Docker {
    let docker = Docker::connect_with_unix(fleet.engine_of(worker), 60, bollard::API_DEFAULT_VERSION);
    docker.expect("a unix socket's address").negotiate_version().await.expect("the Engine answers")
}
