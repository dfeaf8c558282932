//! A large snapshot moves to another host through S3, and the coordinator's traffic is counted.

use longshore_tests::Fleet;
use longshore_tests::proxy::Proxy;
use longshore_tests::s3::S3Server;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::options::Side;
use crate::testbed::{self, Testbed};

const CARRIED: Figure = Figure {
    name: "bucket-carried",
    title: "the coordinator's HTTP traffic while a 1 GB snapshot moves to another host through S3",
    unit: "% of the snapshot",
    baseline: "version 0.4.0",
    goal: Goal::AtMost(1.0),
    limit: None,
};

const TIME: Figure = Figure {
    name: "bucket-move",
    title: "moving a 1 GB snapshot through S3, from the parent step's end to the child's start",
    unit: "s",
    goal: Goal::Shown,
    ..CARRIED
};

pub(crate) struct ThroughBucket {
    sender: Testbed,
    receiver: Testbed,
    s3: S3Server,
    bytes: u64,
}

impl ThroughBucket {
    async fn run(&self, side: Side) -> Result<Vec<f64>> {
        let fleet = Counted::start(&self.sender, &self.receiver, &self.s3, side).await;
        let values = fleet.measure(self.sender.image, self.bytes).await;
        fleet.stop().await;
        values
    }
}

/// A fleet of two hosts whose coordinator has a counting proxy on each side.
struct Counted {
    fleet: Fleet,
    from_workers: Proxy,
    to_s3: Proxy,
}

impl Counted {
    async fn start(sender: &Testbed, receiver: &Testbed, s3: &S3Server, side: Side) -> Self {
        let to_s3 = Proxy::start(s3.address()).await;
        let fleet = sender.fleet(1).worker_at("two", &receiver.engine, 1).args(&["--pool", "other"]);
        let fleet = S3Server::serve(fleet.program(sender.program(side)), &side.to_string(), to_s3.address());
        // Version 0.4.0 ignores this variable.
        let mut fleet = fleet.env("LONGSHORE_S3_FOR_WORKERS", &format!("http://{}", s3.address())).prepare();
        let from_workers = Proxy::start(fleet.address()).await;
        for worker in ["one", "two"] {
            fleet.route(worker, &from_workers);
        }
        fleet.start().await;
        Self { fleet, from_workers, to_s3 }
    }

    fn carried(&self) -> u64 {
        self.from_workers.bytes() + self.to_s3.bytes()
    }

    async fn measure(&self, image: &str, bytes: u64) -> Result<Vec<f64>> {
        // `sync` keeps the parent's disk writes out of the measured transfer.
        let pipeline = format!(
            "name: move\nsteps:\n  \
             - {{name: parent, image: '{image}', run: 'head -c {bytes} /dev/urandom > /data; md5sum /data > /sum; sync'}}\n  \
             - {{name: child, from: parent, pool: other, run: md5sum -c /sum}}\n"
        );
        let before = self.carried();
        let view = client::run(&self.fleet, &pipeline).await?.view;
        let carried = self.carried() - before;
        let [parent, child] = &view.steps[..] else { return Err(Failure::new("the snapshot was rebuilt, not moved")) };
        let times = client::last_attempt(parent)?.ended_at_ms.zip(client::last_attempt(child)?.started_at_ms);
        let (ended_ms, started_ms) = times.ok_or_else(|| Failure::new("a step has no times"))?;
        Ok(vec![100.0 * carried as f64 / bytes as f64, started_ms.saturating_sub(ended_ms) as f64 / 1e3])
    }

    async fn stop(mut self) {
        self.fleet.terminate_worker("two").await;
        testbed::stop(self.fleet).await;
    }
}

impl Row for ThroughBucket {
    const FIGURES: &'static [Figure] = &[CARRIED, TIME];
    // The count of bytes has no noise, and each run leaves its gigabyte in the bucket.
    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let bytes = testbed.size(1_000_000_000, 40_000_000);
        Ok(Self { sender: testbed.clone(), receiver: testbed.second().await?, s3: S3Server::start().await, bytes })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.run(Side::Ours).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.run(Side::Baseline).await
    }

    fn settings(&self) -> String {
        format!(
            "The snapshot has {} MB of random bytes, and the child step checks them. The S3 server is SeaweedFS on the \
             same machine. Two proxies count every byte between the coordinator and the workers, and between the \
             coordinator and S3, in both directions. So a snapshot that passes through the coordinator counts four \
             times, and its time includes the work of the proxies.",
            self.bytes / 1_000_000
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}
