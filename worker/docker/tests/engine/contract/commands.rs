//! Tests running one command in one container: its output, its exit status, and stopping it.

use std::time::{Duration, SystemTime};

use longshore_engine::BootTime;
use longshore_engine::{CommandLease, ContainerName, Engine, EngineError, ErrorClass, ExecMode, ExitStatus};
use longshore_protocol::output::Offsets;

use crate::contract::bench::{Bench, FOR_EVER, read, read_until};

pub async fn output_is_complete_and_separated<E: Engine>(bench: Bench<E>) {
    let ran = bench.run_script("echo out; echo err >&2; printf 'no newline'; printf '\\0\\377' >&2").await;
    assert_eq!(ran.stdout, b"out\nno newline");
    assert_eq!(ran.stderr, b"err\n\0\xff");
    let supervised = !bench.duty.direct;
    let exit = ran.exit.unwrap();
    assert_eq!((exit.status, exit.oom_killed), (ExitStatus::Code(0), false));
    // With a supervisor, the exit includes the command's duration and resource usage.
    assert!(exit.ran.is_some() || !supervised, "{exit:?}");
    assert_eq!(exit.usage.is_some(), supervised, "{exit:?}");
    bench.clean().await;
}

pub async fn exit_codes_are_reported<E: Engine>(bench: Bench<E>) {
    for (script, code) in [
        ("true", 0),
        ("false\necho not reached", 1),
        ("exit 2", 2),
        ("nosuchprogram", 127),
        ("exit 126", 126),
        ("exit 137", 137),
        ("exit 255", 255),
    ] {
        let ran = bench.run_script(script).await;
        assert_eq!(ran.code(), code, "{script}: {ran:?}");
        assert_eq!(ran.stdout, b"", "{script}");
        assert!(!ran.exit.unwrap().oom_killed);
    }
    // A command that runs without a shell works too.
    let mut spec = bench.spec("");
    spec.command.argv = ["echo", "an", "argv"].map(str::to_owned).to_vec();
    assert_eq!(bench.run(&spec).await.text(), "an argv\n");
    bench.clean().await;
}

pub async fn a_missing_program_cannot_be_started<E: Engine>(bench: Bench<E>) {
    for (program, code) in [("nosuchprogram", 127), ("/no/such/program", 127), ("/etc", 126)] {
        let mut spec = bench.spec("");
        spec.command.argv = vec![program.to_owned()];
        bench.create(&spec).await;
        let error = bench.engine.start(&spec.name, &spec.command).await.unwrap_err();
        assert!(matches!(error, EngineError::CannotStart { exit: Some(exit), .. } if exit == code), "{error:?}");
        assert_eq!(error.class(), ErrorClass::Request);
    }
    bench.clean().await;
}

pub async fn megabytes_of_output_arrive<E: Engine>(bench: Bench<E>) {
    let bytes = 50_000_003;
    let ran = bench.run_script(&format!("head -c {bytes} /dev/zero; echo end >&2")).await;
    assert_eq!((ran.stdout.len(), ran.stderr.as_slice()), (bytes, &b"end\n"[..]));
    assert_eq!(ran.code(), 0);
    bench.clean().await;
}

pub async fn environment_and_workdir_are_set<E: Engine>(bench: Bench<E>) {
    let mut spec = bench.spec("pwd; echo \"[$A] [$PATH] [$HOME]\"; echo here > file; cat /made/for/it/file");
    spec.command.env = vec![("A".to_owned(), "one = two  three".to_owned())];
    spec.command.workdir = Some("/made/for/it".to_owned());
    assert_eq!(bench.run(&spec).await.text(), "/made/for/it\n[one = two  three] [/usr/bin:/bin] [/root]\nhere\n");
    bench.clean().await;
}

pub async fn standard_input_is_empty<E: Engine>(bench: Bench<E>) {
    let mut spec = bench.spec("");
    spec.command.argv = vec!["/bin/sh".to_owned()]; // reads commands from its standard input, to its end
    let ran = bench.run(&spec).await;
    assert_eq!((ran.stdout.as_slice(), ran.code()), (&b""[..], 0));
    bench.clean().await;
}

pub async fn stop_lets_the_command_end_itself<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("trap 'echo bye; exit 5' TERM\necho up\nsleep 3600 & wait\necho not reached");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    bench.engine.stop(&spec.name, FOR_EVER).await.unwrap();
    let ran = read(running).await;
    assert_eq!((ran.text().as_str(), ran.code()), ("bye\n", 5));
    bench.clean().await;
}

pub async fn stop_kills_a_command_that_ignores_term<E: Engine>(bench: Bench<E>) {
    for grace in [Duration::ZERO, Duration::from_millis(50)] {
        let spec = bench.spec("trap '' TERM; echo up; sleep 3600; echo not reached");
        bench.create(&spec).await;
        let mut running = bench.start(&spec).await;
        read_until(&mut running, "up\n").await;
        bench.engine.stop(&spec.name, grace).await.unwrap();
        // When `stop` returns the command has ended, so a commit is possible.
        bench.engine.commit(&spec.name, &bench.snapshot()).await.unwrap();
        let ran = read(running).await;
        assert_eq!((ran.text().as_str(), ran.status()), ("", bench.killed()));
        assert!(!ran.exit.unwrap().oom_killed);
    }
    bench.clean().await;
}

pub async fn a_stop_without_grace_overtakes_a_patient_one<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("trap 'echo heard; sleep 3600' TERM; echo up; sleep 3600 & wait");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    // The first stop is cancelled before the second one comes.
    tokio::select! {
        ended = bench.engine.stop(&spec.name, FOR_EVER) => panic!("{ended:?}: it was to go on"),
        () = read_until(&mut running, "heard\n") => {}
    }
    bench.engine.stop(&spec.name, Duration::ZERO).await.unwrap();
    assert_eq!(read(running).await.status(), bench.killed());
    bench.clean().await;
}

pub async fn stopping_nothing_is_no_error<E: Engine>(bench: Bench<E>) {
    bench.begun().await.stop(&ContainerName::of(&bench.fence()), FOR_EVER).await.unwrap();
    let created = bench.spec("true");
    bench.create(&created).await;
    bench.engine.stop(&created.name, FOR_EVER).await.unwrap();
    let ended = bench.spec("true");
    bench.run(&ended).await;
    bench.engine.stop(&ended.name, FOR_EVER).await.unwrap();
    bench.clean().await;
}

pub async fn destroy_ends_a_running_command<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("echo up; sleep 3600");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    bench.engine.destroy(&spec.name).await.unwrap();
    assert_eq!(bench.containers().await, []);
    // The exit status might be lost with the container, but the caller must still learn that the command has ended.
    let exit = read(running).await.exit;
    match exit {
        Ok(exit) => assert_eq!(exit.status, bench.killed()),
        Err(error) => assert!(matches!(error, EngineError::Gone { .. }), "{error:?}"),
    }
    bench.clean().await;
}

pub async fn output_has_the_time_of_its_read<E: Engine>(bench: Bench<E>) {
    let now_ms = || SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis();
    let before = now_ms();
    let spec = bench.spec("echo one");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    let piece = running.output.recv().await.unwrap();
    assert!((before..=now_ms()).contains(&u128::from(piece.at_ms)), "{before} {piece:?}");
    bench.clean().await;
}

pub async fn a_command_goes_on_without_a_reader<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("echo up; echo more; echo done > /done");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    drop(running.output);
    assert_eq!(running.exit.await.unwrap().unwrap().status, ExitStatus::Code(0));
    let snapshot = bench.snapshot();
    bench.engine.commit(&spec.name, &snapshot).await.unwrap();
    let child = bench.spec_on(snapshot.as_str(), "cat /done");
    assert_eq!(bench.run(&child).await.text(), "done\n");
    bench.clean().await;
}

/// Without a supervisor, unread output is lost.
pub async fn direct_output_without_a_reader_does_not_block<E: Engine>(bench: Bench<E>) {
    // Far more than a pipe holds: the command ends only if the output is read or thrown away.
    let spec = bench.spec("echo up; head -c 5000000 /dev/zero; echo done > /done");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    drop(running.output);
    assert_eq!(running.exit.await.unwrap().unwrap().status, ExitStatus::Code(0));
    bench.clean().await;
}

/// Without a supervisor a container runs only the command that it was created for.
pub async fn direct_containers_run_one_command<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("echo mine");
    bench.create(&spec).await;
    assert!(matches!(bench.engine.exec_mode().await.unwrap(), ExecMode::Direct { .. }));
    let other = bench.command("echo other");
    let ran = read(bench.engine.start(&spec.name, &other).await.unwrap()).await;
    assert_eq!(ran.text(), "mine\n");
    bench.engine.start(&spec.name, &other).await.unwrap_err();
    bench.engine.clean(&spec.name).await.unwrap_err();
    bench.engine.adopt(&spec.name, Offsets::default()).await.unwrap_err();
    bench.clean().await;
}

/// P18: without a supervisor, nothing could stop the command before its lease expires.
pub async fn p18_direct_commands_have_no_lease<E: Engine>(bench: Bench<E>) {
    let mut spec = bench.spec("echo never");
    bench.create(&spec).await;
    spec.command.lease = Some(CommandLease { dead_by: BootTime::now().after(FOR_EVER), grace: FOR_EVER / 2 });
    assert!(bench.engine.start(&spec.name, &spec.command).await.is_err());
    bench.clean().await;
}
