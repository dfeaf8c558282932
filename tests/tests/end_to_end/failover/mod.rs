//! Two coordinators on Postgres and RabbitMQ: the leader is killed or frozen, or loses its database (P21, P22).

mod commands;
mod takeover;

use longshore_core::view::RunOutcome;
use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_tests::pair::CoordinatorPair;
use longshore_tests::postgres::Database;
use longshore_tests::private_services::PrivateServices;
use longshore_tests::process::Process;
use longshore_tests::wait::within_patience;

use self::takeover::{Fault, HANDLED, TAKEOVER};

const ONE_STEP: &str = "name: one\nsteps:\n  - {name: a, image: 'longshore-test/busybox:latest', run: echo a}\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: waits for a new leader"]
async fn p21_p22_a_killed_or_frozen_leader_is_replaced_and_its_later_writes_and_commands_have_no_effect() {
    let takeovers = [takeover::measure(Fault::Kill).await, takeover::measure(Fault::Freeze).await];
    println!("{}", takeover::table(&takeovers));
    for takeover in takeovers {
        // The figures may be ten times the promised ones on a busy machine.
        assert!(takeover.took < TAKEOVER * 10 && takeover.handled < HANDLED * 10, "{takeover:?}");
        // A woken leader may send what it was about to write when it was frozen: the worker ignores that too.
        assert_eq!((takeover.entries, takeover.executed, takeover.fenced), (0, 0, takeover.sent + 1), "{takeover:?}");
    }
}

#[tokio::test]
async fn a_standby_serves_runs_and_forwards_what_only_the_leader_can_do() {
    let pair = CoordinatorPair::start().await;
    let fleet = Fleet::new().worker("one", 1).coordinated_by(&pair).start().await;
    let run = fleet.submit(ONE_STEP).await;
    run.settles(RunOutcome::Passed).await;
    let standby = 1 - pair.leader().await;
    pair.until_standby(standby).await;
    let http = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
    let url = |path: &str| format!("http://{}{path}", pair.address_of(standby));
    let send = async |request: reqwest::RequestBuilder| {
        let answer = request.send().await.expect("it answers");
        (answer.status().as_u16(), answer.text().await.expect("a body"))
    };
    // The standby answers these requests from the store.
    assert_eq!(send(http.get(url(&format!("/v1/runs/{}", run.id)))).await.0, 200);
    let (_, log) = send(http.get(url(&format!("/v1/runs/{}/logs?step=a", run.id)))).await;
    assert_eq!(log, "a\n");
    // The standby forwards these requests to the leader.
    let (status, workers) = send(http.get(url("/v1/workers"))).await;
    assert!(status == 200 && workers.contains("\"alive\":true"), "{status}: {workers}");
    let plan = longshore_pipeline::parse("test.yaml", ONE_STEP).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    let other = RunId::new();
    let submit = || http.post(url("/v1/runs")).json(&serde_json::json!({ "run": other, "pipeline": plan }));
    assert_eq!(send(submit()).await.0, 201);
    assert_eq!(send(submit()).await.0, 200, "the same run");
    let (status, refused) = send(http.post(url(&format!("/v1/runs/{}/cancel", RunId::new())))).await;
    assert!(status == 404 && refused.contains("not_found"), "{status}: {refused}");
    fleet.run(other).settles(RunOutcome::Passed).await;
    let (status, page) = send(http.get(url(&format!("/runs/{other}/steps/a")))).await;
    assert!(status == 200 && page.contains("Attempts"), "{status}: {page}");
    // `cat` ends only if the session's input gets through too.
    let debug = ["debug", "--coordinator", &url(""), &other.to_string(), "a", "--", "sh", "-c", "cat; echo in; exit 7"];
    let (code, printed) = Process::start("debug", &debug.map(str::to_owned)).exits().await;
    assert!(code == 7 && printed.contains(&"in".to_owned()), "{code}: {printed:?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_standby_does_not_wait_for_the_cleanup_of_a_frozen_leader() {
    let mut pair = CoordinatorPair::start().await;
    let leader = pair.leader().await;
    pair.until_standby(1 - leader).await;
    let http = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
    let url = format!("http://{}/v1/gc", pair.address_of(1 - leader));
    let gc = async || within_patience(http.post(&url).send()).await.expect("in time").expect("it answers").status();

    pair.signal(leader, "STOP").await;
    // The status is 200 if the standby has taken over before the request arrives.
    assert!(matches!(gc().await.as_u16(), 200 | 503));
    pair.successor_of(leader).await;
    assert_eq!(gc().await, 200);
    pair.kill(leader).await;
}

#[tokio::test]
async fn p21_a_leader_never_answers_with_a_policy_that_was_replaced() {
    let mut pair = CoordinatorPair::start().await;
    let first = pair.leader().await;
    let second = 1 - first;
    pair.until_standby(second).await;
    let http = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
    let urls = [0, 1].map(|index| format!("http://{}/v1/policy", pair.address_of(index)));
    let set_pool = async |at: usize, pool: &str| {
        let answer = http.put(&urls[at]).body(format!("pools: {{{pool}: {{}}}}")).send().await;
        assert_eq!(answer.expect("it answers").status(), 200);
    };
    let pools = async |at: usize| {
        let answer = http.get(&urls[at]).send().await.expect("it answers");
        let policy: serde_json::Value = answer.json().await.expect("JSON");
        policy["pools"].as_object().unwrap_or_else(|| panic!("{policy}")).keys().cloned().collect::<Vec<_>>()
    };

    for (at, pool) in [(first, "direct"), (second, "forwarded")] {
        set_pool(at, pool).await;
        assert_eq!([pools(first).await, pools(second).await], [[pool], [pool]]);
    }
    pair.signal(first, "STOP").await;
    pair.successor_of(first).await;
    set_pool(second, "successor").await;
    let (after_freeze, ()) = tokio::join!(pools(first), pair.signal(first, "CONT"));
    assert_eq!(after_freeze, ["successor"]);
    pair.kill(second).await;
    pair.successor_of(second).await;
    // The writer answers this request, so the new term's first transaction is saved.
    let queue = http.get(urls[first].replace("policy", "queue")).send().await;
    assert_eq!(queue.expect("it answers").status(), 200);
    assert_eq!(pools(first).await, ["successor"], "in its next term");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: waits for a new leader"]
async fn p21_a_coordinator_leads_again_after_the_database_was_killed_and_restarted() {
    // Use a private Postgres server, because other tests depend on the shared one.
    let server = PrivateServices::new("postgres");
    server.start("postgres");
    let database = Database::create_on(&server.env("LONGSHORE_TEST_POSTGRES")).await;
    let mut pair = CoordinatorPair::start_on(database).await;
    let fleet = Fleet::new().worker("one", 1).coordinated_by(&pair).start().await;
    fleet.submit(ONE_STEP).await.settles(RunOutcome::Passed).await;
    let long = "name: long\nsteps:\n  - name: a\n    image: longshore-test/busybox:latest\n    \
                run: echo on; sleep 15; echo off\n";
    let long = fleet.submit(long).await;
    long.prints("a", "on").await;
    let leader = pair.leader().await;
    let epoch = pair.epoch().await;

    server.kill("postgres");
    // The leader reports at once that it is not ready, but it stops leading only when its next write fails. Wait for
    // that, because it would keep leading if Postgres came back first.
    pair.process(leader).prints("no longer leading").await;
    pair.until_no_leader().await;
    server.restart("postgres");
    pair.leader().await;
    assert!(pair.epoch().await > epoch, "a new term");
    fleet.submit(ONE_STEP).await.settles(RunOutcome::Passed).await;
    let view = long.settles(RunOutcome::Passed).await;
    assert_eq!(view.steps[0].attempts.len(), 1, "its worker kept it");
    fleet.check_and_stop().await;
}
