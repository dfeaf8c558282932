//! Tests the Engine's support for debug sessions. The fake Engine can keep a stopped container for a session, but
//! cannot open a shell.

use futures_util::TryStreamExt as _;
use longshore_engine::Engine;
use tokio::io::AsyncWriteExt as _;

use crate::contract::bench::{Bench, read_until};

pub async fn a_retired_container_keeps_its_files_until_it_is_destroyed<E: Engine>(bench: Bench<E>) {
    let parent = bench.committed("echo one > /file").await;
    let failed = bench.spec_on(parent.as_str(), "echo two >> /file; exit 3");
    assert_eq!(bench.run(&failed).await.code(), 3);
    bench.engine.retire(&failed.name).await.unwrap();
    bench.engine.remove_snapshot(&parent).await.unwrap();
    let copy = bench.snapshot();
    bench.engine.commit(&failed.name, &copy).await.unwrap();
    assert_eq!(bench.run(&bench.spec_on(copy.as_str(), "cat /file")).await.text(), "one\ntwo\n");
    bench.clean().await;
}

pub async fn a_shell_has_the_files_of_its_container_its_input_and_an_exit_code<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("echo file > /f; echo ready; sleep 3600");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "ready").await;
    let mut shell = bench.engine.open_shell(&spec.name, &bench.command("cat /f -; exit 7"), None).await.unwrap();
    shell.stdin.write_all(b"typed\n").await.unwrap();
    shell.stdin.shutdown().await.unwrap();
    let output: Vec<_> = shell.output.map_ok(|(_, bytes)| bytes).try_collect().await.unwrap();
    assert_eq!(output.concat(), b"file\ntyped\n");
    assert_eq!(bench.engine.shell_exit(&shell.id).await.unwrap(), 7);
    bench.clean().await;
}
