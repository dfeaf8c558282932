//! Promise 8: although steps use and print a secret, it does not appear in any stored data.
//!
//! As a control, the steps also emit ordinary words by the same routes as the secret. For each storage location, the
//! test lists the control words that it must find there. So the test fails if it cannot actually read a location.

use std::path::{Path, PathBuf};

use longshore_core::view::RunOutcome;
use longshore_protocol::{Outcome, RunId};
use longshore_tests::api::body_of;
use longshore_tests::fan_out::BUSYBOX;
use longshore_tests::gate::GATE;
use longshore_tests::host::{processes_of, processes_with};
use longshore_tests::{Fleet, services};
use uuid::Uuid;

use crate::engines;
use crate::scenario::{HOSTS, Scenario, hosts};
use crate::search::Search;

/// `first` is committed, and its layer is transferred to the other host. The shell assembles the control words at run
/// time, so that only `WORD-in-job` and `WORD-in-service` appear in the pipeline itself. The output of `seq` ensures
/// that they get compressed.
const PIPELINE: &str = r#"
name: secret
env: {W: WORD, CONTROL: WORD-in-job}
defaults:
  secrets: [TOKEN, {name: KEY, file: /run/secrets/key}]
steps:
  - name: first
    image: BUSYBOX
    cache: true
    run: |
      echo "$TOKEN"; cat /run/secrets/key >&2; echo; echo "user:$TOKEN" | base64
      for n in $(seq 50); do echo "$W-in-log"; done
      echo "user:$W-in-base64" | base64 -w 0; echo
      for n in $(seq 50); do echo "$W-in-layer"; done > /file
      echo "$W-in-output" > /output
      echo "value=$W-in-value" >> "$LONGSHORE_OUTPUT"
    outputs: [/output]
  - name: second
    from: first
    pool: other
    inputs: [{from: first, target: /inputs}]
    services:
      - {name: helper, image: "BUSYBOX", env: {CONTROL: WORD-in-service}, command: [sleep, "600"]}
    run: |
      echo "$TOKEN waits"
      GATE
  - name: careless
    from: second
    pool: other
    run: echo "token=$TOKEN" >> "$LONGSHORE_OUTPUT"
"#;

pub(super) async fn nowhere() -> String {
    let [token, key, word] = [(); 3].map(|()| Uuid::new_v4().simple().to_string());
    let fleet = hosts(&["default", "other"], &[]).with_secrets().env("LONGSHORE_LOG", "debug,longshore=trace");
    let mut scenario = Scenario::start(fleet.prepare(), &HOSTS[..2]).await;
    scenario.fleet.set_secret("TOKEN", &token).await;
    scenario.fleet.set_secret("KEY", &key).await;
    let pipeline = PIPELINE.replace("WORD", &word).replace("BUSYBOX", BUSYBOX).replace("GATE", GATE);
    let run = scenario.submit_file(&pipeline, &[]).await;
    let mut hunt = Hunt { secrets: [token, key], word, run, places: 0, bytes: 0 };

    scenario.fleet.run(run).prints("second", "*** waits").await;
    hunt.while_a_step_runs();
    hunt.everywhere(&mut scenario.fleet).await;

    let view = scenario.fleet.run(run);
    view.open_gate("second").await;
    view.settles(RunOutcome::Failed).await;
    let refused = view.step("careless").await.outcome;
    assert!(matches!(&refused, Some(Outcome::Error { reason }) if reason.contains("secret")), "{refused:?}");
    hunt.everywhere(&mut scenario.fleet).await;

    let places = hunt.places;
    let mb = hunt.bytes / 1_000_000;
    scenario.finish(format!("in none of {places} searches through {mb} MB; each found its control words")).await
}

struct Hunt {
    secrets: [String; 2],
    /// The text that replaces `WORD` in the pipeline's control words.
    word: String,
    run: RunId,
    places: usize,
    bytes: usize,
}

impl Hunt {
    fn while_a_step_runs(&mut self) {
        let of_processes = |search: &mut Search, pids: &[u32], file: &str| {
            for path in pids.iter().map(|pid| format!("/proc/{pid}/{file}")) {
                search.read(&path, &std::fs::read(&path).unwrap_or_default());
            }
        };
        let steps = processes_of(&[self.run]);
        let mut search = Search::new(&[&self.secrets[0]]);
        of_processes(&mut search, &steps, "environ");
        assert!(!search.hits(&self.secrets[0]).is_empty(), "the search misses the secret where it must be");

        let fleet = processes_with(&[format!("LONGSHORE_SERVICES={}", services::env("LONGSHORE_TEST_MARK"))]);
        let all = [steps, fleet].concat();
        self.place("command lines", &["$TOKEN waits", "--secrets-key"], |search| of_processes(search, &all, "cmdline"));
        let runtime = engines::shared()[0].trim_start_matches("unix://").to_owned();
        let runtime = Path::new(&runtime).parent().expect("a socket is in a directory");
        self.files("the containers' runtime files", &["WORD-in-service"], &[runtime.to_owned()]);
        self.files("the Engine's metadata", &["WORD-in-service"], &[data("docker-2/containers")]);
    }

    async fn everywhere(&mut self, fleet: &mut Fleet) {
        let sent = ["WORD-in-job", "WORD-in-log", "WORD-in-base64", "WORD-in-value"];
        // The search must also find the encrypted message that delivers secrets to a worker.
        self.files("the broker", &[&sent[..], &["{\"sealed\":"]].concat(), &[data("rabbitmq")]);
        let stored = [&sent[..], &["WORD-in-layer", "WORD-in-output"]].concat();
        self.files("journal, logs and blobs", &stored, &[fleet.coordinator_state()]);
        let workers = ["one", "two"].map(|host| fleet.worker_state(host).to_owned());
        self.files("the workers' disks", &["WORD-in-output"], &workers);
        for number in [1, 2] {
            let dirs = ["docker", "containerd"].map(|program| data(&format!("{program}-{number}")));
            self.files("an Engine's images and containers", &["WORD-in-layer"], &dirs);
        }
        self.files("the logs of broker and Engines", &["RabbitMQ", "containerd"], &[services::dir().join("log")]);

        for lines in [fleet.coordinator().output(), fleet.worker("one").output(), fleet.worker("two").output()] {
            self.place("log lines and spans", &["DEBUG"], |search| {
                search.read("a process", lines.join("\n").as_bytes());
            });
        }
        let metrics = ["one", "two"].map(|host| format!("http://{}/metrics", fleet.worker_metrics(host)));
        for url in [fleet.url("/metrics")].iter().chain(&metrics) {
            self.page(url, "longshore_").await;
        }
        self.page(&fleet.url(&format!("/v1/runs/{}", self.run)), "WORD-in-value").await;
        self.page(&fleet.url("/v1/secrets"), "TOKEN").await;
    }

    async fn page(&mut self, url: &str, control: &str) {
        let http = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
        let page = body_of(http.get(url)).await;
        self.place(url, &[control], |search| search.read(url, page.as_bytes()));
    }

    fn files(&mut self, place: &str, controls: &[&str], dirs: &[PathBuf]) {
        self.place(place, controls, |search| dirs.iter().for_each(|dir| search.files(dir)));
    }

    fn place(&mut self, place: &str, controls: &[&str], read: impl FnOnce(&mut Search)) {
        let controls: Vec<_> = controls.iter().map(|control| control.replace("WORD", &self.word)).collect();
        let words: Vec<_> = self.secrets.iter().chain(&controls).map(String::as_str).collect();
        let mut search = Search::new(&words);
        read(&mut search);
        for secret in &self.secrets {
            assert!(search.hits(secret).is_empty(), "a secret is in {place}: {:?}", search.hits(secret));
        }
        for control in &controls {
            assert!(!search.hits(control).is_empty(), "the search does not find {control} in {place}");
        }
        self.places += 1;
        self.bytes += search.bytes;
    }
}

/// The directory of one of the services.
fn data(name: &str) -> PathBuf {
    services::dir().join("data").join(name)
}
