//! Workers move large blobs by signed addresses (P38), against an S3 server that checks signatures. Real workers do so
//! here, and [`uploads`] has what a faulty or dishonest worker would send.

mod uploads;

use longshore_core::view::RunOutcome;
use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_tests::fan_out::BUSYBOX;
use longshore_tests::proxy::{Direction, Fault, Proxy};
use longshore_tests::s3::S3Server;
use tokio::net::TcpListener;

/// Enough for the source to come from the bucket.
const SOURCE_BYTES: usize = 5_000_000;

/// Enough for the outputs and the layer to have two parts each.
const DATA_BYTES: u64 = 35_000_000;

const UNREACHABLE: &str = "longshore_worker_bucket_unreachable";

/// Two hosts in different pools, which reach the coordinator through a proxy. Each gets only what its work needs (P33).
struct Hosts {
    fleet: Fleet,
    coordinator: Proxy,
}

impl Hosts {
    async fn start(s3: &S3Server, for_workers: &str) -> Self {
        let fleet = Fleet::new().worker("one", 1).worker("two", 2).args(&["--pool", "other"]);
        let fleet = fleet.token("token-of-the-operator").coordinator_args(&["--strict-workers"]);
        // The proxy breaks only requests that have `/blobs/` in their path.
        let fleet = S3Server::serve(fleet, "blobs", s3.address()).env("LONGSHORE_S3_FOR_WORKERS", for_workers);
        let mut fleet = fleet.env("LONGSHORE_LOG", "debug").lease_secs(60).prepare();
        let coordinator = Proxy::start(fleet.address()).await;
        for worker in ["one", "two"] {
            fleet.route(worker, &coordinator);
        }
        fleet.start().await;
        Self { fleet, coordinator }
    }

    /// Moves a source to the first host, and a layer and outputs from there to the second.
    async fn move_everything(&self) -> RunId {
        let source = self.fleet.dir().join("source");
        std::fs::create_dir_all(&source).unwrap();
        std::fs::write(source.join("text"), "x".repeat(SOURCE_BYTES)).unwrap();
        let pipeline = format!(
            r"
name: large
defaults: {{image: '{BUSYBOX}', workdir: /work}}
steps:
  - name: produce
    sources: [{{path: source, target: /work}}]
    run: test -s text && head -c {DATA_BYTES} /dev/urandom > data && md5sum data > sum
    outputs: [data, sum]
  - {{name: child, from: produce, pool: other, run: md5sum -c sum}}
  - {{name: consume, pool: other, inputs: [{{from: produce, target: /work}}], run: md5sum -c sum}}
"
        );
        let (run, submit) = self.fleet.submit_file(&self.fleet.write_pipeline("large", &pipeline));
        let (code, output) = submit.exits().await;
        assert_eq!(code, 0, "{output:?}");
        let view = self.fleet.run(run).settles(RunOutcome::Passed).await;
        assert!(view.steps.iter().all(|step| step.attempts.len() == 1), "{view:#?}");
        run
    }

    async fn check_and_stop(mut self) {
        let mut logs = self.fleet.coordinator().output();
        for worker in ["one", "two"] {
            logs.extend(self.fleet.worker(worker).output());
        }
        assert_eq!(logs.iter().find(|line| line.contains("X-Amz-")), None, "a signed address is in a log");
        self.fleet.check_and_stop().await;
    }
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p38_sources_layers_and_outputs_go_around_the_coordinator_also_if_connections_break() {
    let s3 = S3Server::start().await;
    let way_to_s3 = Proxy::start(s3.address()).await;
    let hosts = Hosts::start(&s3, &format!("http://{}", way_to_s3.address())).await;
    way_to_s3.plan(Direction::Download, Fault::CutBody);
    way_to_s3.plan(Direction::Upload, Fault::CutBody);
    let run = hosts.move_everything().await;
    way_to_s3.faults_happen().await;
    assert!(way_to_s3.bytes() > 4 * DATA_BYTES, "{}", way_to_s3.bytes());
    assert!(hosts.coordinator.bytes() < DATA_BYTES / 100, "{:#?}", hosts.coordinator.requests());

    let outputs = hosts.fleet.download(run, "produce").await;
    assert_eq!(std::fs::metadata(outputs.join("data")).unwrap().len(), DATA_BYTES);
    assert_eq!(uploads::open_uploads(&s3).await, (0, 0));
    hosts.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p38_a_worker_that_cannot_reach_s3_tries_once_and_uses_the_coordinator() {
    let s3 = S3Server::start().await;
    // This server accepts no connection, so requests to it get no response.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let way_to_s3 = Proxy::start(&silent.local_addr().unwrap().to_string()).await;
    let hosts = Hosts::start(&s3, &format!("http://{}", way_to_s3.address())).await;
    hosts.move_everything().await;
    assert!(way_to_s3.requests().iter().all(|(line, _)| line.contains("/probe?")), "{:#?}", way_to_s3.requests());
    for worker in ["one", "two"] {
        hosts.fleet.until_metric(worker, UNREACHABLE, |value| value > 0.0).await;
    }
    hosts.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p38_an_operator_can_pass_all_blobs_through_the_coordinator() {
    let s3 = S3Server::start().await;
    let hosts = Hosts::start(&s3, "off").await;
    hosts.move_everything().await;
    assert!(hosts.coordinator.bytes() > 4 * DATA_BYTES);
    hosts.check_and_stop().await;
}
