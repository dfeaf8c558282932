//! Tests reading a command's output files and values from its container.

use std::io::Read as _;

use longshore_engine::{ContainerName, ContainerSpec, Engine, ExecMode, Extract, Extracted, Provided, StepFile};
use longshore_protocol::features::ROW_BYTES_MAX;
use longshore_protocol::output::Offsets;

use crate::contract::bench::{Bench, create, read};

/// Returns the response, and each entry of the tar as `name=content`, `name/` or `name->target`, sorted.
pub async fn extract<E: Engine>(engine: &E, container: &ContainerName, patterns: &[&str]) -> (Extracted, Vec<String>) {
    let patterns = patterns.iter().map(ToString::to_string).collect();
    let request = Extract { workdir: Some("/w".to_owned()), patterns, bytes_max: 1 << 20, ..Extract::default() };
    let mut tar = Vec::new();
    let extracted = engine.extract(container, &request, &mut tar).await.unwrap();
    let mut entries = Vec::new();
    for entry in tar::Archive::new(&tar[..]).entries().unwrap() {
        let mut entry = entry.unwrap();
        let mut content = String::new();
        entry.read_to_string(&mut content).unwrap();
        let name = entry.path().unwrap().display().to_string();
        entries.push(match entry.link_name().unwrap() {
            Some(to) => format!("{name}->{}", to.display()),
            None if entry.header().entry_type().is_dir() => format!("{name}/"),
            None => format!("{name}={}", content.trim_end()),
        });
    }
    entries.sort();
    (extracted, entries)
}

pub async fn the_selected_files_of_a_failed_command_are_extracted<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec(
        "mkdir -p /w/dist/empty /w/r/deep; echo 1 > /w/dist/a; echo 2 > /w/r/t.xml; echo 3 > /w/r/t.log; \
         echo 4 > /w/r/deep/u.xml; echo 5 > /tmp/abs; exit 3",
    );
    assert_eq!(bench.run(&spec).await.code(), 3);
    let patterns = ["dist/", "r/*.xml", "dist/a", "/tmp/abs", "none", "dist/a/below", "r/*.none"];
    let (extracted, entries) = extract(&bench.engine, &spec.name, &patterns).await;
    let missing = ["none", "dist/a/below", "r/*.none"].map(str::to_owned).to_vec();
    assert_eq!(extracted, Extracted::Packed { files: 3, missing });
    assert_eq!(entries, ["dist/", "dist/a=1", "dist/empty/", "r/t.xml=2", "tmp/abs=5"]);
    assert_eq!(extract(&bench.engine, &spec.name, &["**/*.xml"]).await.1, ["r/deep/u.xml=4", "r/t.xml=2"]);
    bench.clean().await;
}

pub async fn too_many_bytes_are_refused_with_a_name<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("head -c 3000000 /dev/zero > /big");
    bench.run(&spec).await;
    let mut request =
        Extract { workdir: None, patterns: vec!["big".into()], bytes_max: 2_000_000, ..Extract::default() };
    let mut tar = Vec::new();
    let extracted = bench.engine.extract(&spec.name, &request, &mut tar).await.unwrap();
    assert_eq!(extracted, Extracted::TooLarge("big".to_owned()));

    request.bytes_max = 4_000_000;
    tar = Vec::new();
    let extracted = bench.engine.extract(&spec.name, &request, &mut tar).await.unwrap();
    assert_eq!(extracted, Extracted::Packed { files: 1, missing: Vec::new() });
    assert_eq!(tar.len(), 3_000_000_usize.next_multiple_of(512) + 3 * 512);
    bench.clean().await;
}

pub async fn values_are_read_and_not_inherited<E: Engine>(bench: Bench<E>) {
    let path = StepFile::Values.path(bench.begun().await.exec_mode().await.unwrap() == ExecMode::Supervised);
    let with_values = |mut spec: ContainerSpec| {
        spec.command.provided.values = true;
        spec
    };
    let parent = with_values(bench.spec(&format!("test -f {path}; echo a=1 >> {path}")));
    assert_eq!(bench.run(&parent).await.code(), 0);
    assert_eq!(bench.engine.read_file(&parent.name, StepFile::Values, 4).await.unwrap().unwrap(), b"a=1\n");
    assert_eq!(bench.engine.read_file(&parent.name, StepFile::Values, 3).await.unwrap(), None);

    let snapshot = bench.snapshot();
    bench.engine.commit(&parent.name, &snapshot).await.unwrap();
    let child = with_values(bench.spec_on(snapshot.as_str(), &format!("cat {path}; rm {path}")));
    let ran = bench.run(&child).await;
    assert_eq!((ran.text().as_str(), ran.code()), ("", 0));
    assert_eq!(bench.engine.read_file(&child.name, StepFile::Values, 4).await.unwrap().unwrap(), b"");
    bench.clean().await;
}

pub async fn p10_files_are_extracted_after_a_restart<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("mkdir /w; echo 1 > /w/a");
    let first = spec.clone();
    let life = bench.before_its_death(async move |engine| {
        create(&engine, &first).await;
        read(engine.start(&first.name, &first.command).await.unwrap()).await;
        extract(&engine, &first.name, &["a"]).await.1
    });
    assert_eq!(life.await, ["a=1"]);
    read(bench.adopt_command(&spec.name, &spec.command.attempt, Offsets::default()).await.1).await;
    assert_eq!(extract(&bench.engine, &spec.name, &["a"]).await.1, ["a=1"]);
    bench.clean().await;
}

pub async fn the_largest_row_is_read_by_any_user<E: Engine>(bench: Bench<E>) {
    let is_supervised = bench.begun().await.exec_mode().await.unwrap() == ExecMode::Supervised;
    let path = Provided::row_path(is_supervised);
    // Use a row of quotes, because escaping doubles their size in the message to the supervisor.
    let row = "\"".repeat(ROW_BYTES_MAX) + "\n";
    let mut spec = bench.spec(&format!("cat {path}"));
    spec.command.provided.row = Some(row.clone());
    spec.command.user = Some("1234".to_owned());
    let ran = bench.run(&spec).await;
    assert!(ran.code() == 0 && ran.text() == row, "exit {}, {} bytes", ran.code(), ran.text().len());

    let snapshot = bench.snapshot();
    bench.engine.commit(&spec.name, &snapshot).await.unwrap();
    let child = bench.run(&bench.spec_on(snapshot.as_str(), &format!("test -e {path}"))).await;
    assert_eq!(child.code(), u8::from(is_supervised), "only without a supervisor it is among the files");
    bench.clean().await;
}
