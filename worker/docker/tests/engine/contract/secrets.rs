//! Tests that a command gets its secrets, that its output masks them, and that they are not left behind.

use longshore_engine::{Cleaned, Engine, EngineError, Secret};

use crate::contract::bench::Bench;
use crate::contract::outputs::extract;

pub const VALUE: &str = "correct-horse-battery";

/// The variable `TOKEN`, and the file `/run/secrets/key`.
pub fn secrets() -> Vec<Secret> {
    let secret = |name: &str, value: String, file| Secret { name: name.to_owned(), value, file };
    let key = secret("KEY", format!("first line\n{VALUE} again\n"), Some("/run/secrets/key".to_owned()));
    vec![secret("TOKEN", VALUE.to_owned(), None), key]
}

pub async fn a_secret_is_given_masked_and_left_nowhere<E: Engine>(bench: Bench<E>) {
    let script =
        r#"echo "a $TOKEN b$KEY"; cat /run/secrets/key >&2; printf correct-ho; printf rse-battery; printf " corr""#;
    let mut spec = bench.spec(script);
    spec.command.provided.secrets = secrets();
    let ran = bench.run(&spec).await;
    assert_eq!((ran.text().as_str(), &ran.stderr[..], ran.code()), ("a *** b\n*** corr", &b"***\n"[..], 0));

    // A snapshot has no secret even if it is committed before the container is cleaned.
    let snapshot = bench.snapshot();
    let look = r#"test ! -e /run/secrets/key; echo "[$TOKEN]""#;
    bench.engine.commit(&spec.name, &snapshot).await.unwrap();
    assert_eq!(bench.run(&bench.spec_on(snapshot.as_str(), look)).await.text(), "[]\n");
    assert_eq!(bench.engine.clean(&spec.name).await.unwrap(), Cleaned::Ready);
    assert_eq!(bench.run_in(&spec.name, look).await.text(), "[]\n");
    bench.clean().await;
}

pub async fn a_changed_copy_of_a_secrets_file_is_removed<E: Engine>(bench: Bench<E>) {
    let mut spec = bench.spec("rm /run/secrets/key; echo $TOKEN > /run/secrets/key; echo > /run/secrets/other");
    spec.command.provided.secrets = secrets();
    assert_eq!(bench.run(&spec).await.code(), 0);
    assert_eq!(extract(&bench.engine, &spec.name, &["/run/secrets/*"]).await.1, ["run/secrets/other="]);
    bench.clean().await;
}

pub async fn without_a_supervisor_there_are_no_secrets<E: Engine>(bench: Bench<E>) {
    let mut spec = bench.spec("true");
    spec.command.provided.secrets = secrets();
    bench.create(&spec).await;
    let refused = bench.engine.start(&spec.name, &spec.command).await;
    assert!(matches!(refused, Err(EngineError::CannotStart { exit: None, .. })), "{refused:?}");
    bench.clean().await;
}
