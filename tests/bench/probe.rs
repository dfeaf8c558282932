//! Measures how soon the coordinator answers a heartbeat. The probe plays a worker with one exclusive step: the
//! coordinator answers the heartbeats of such a worker (P18).

use std::time::{Duration, Instant};

use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker, Consumer, Outgoing};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::{AttemptId, AttemptRecord, AttemptResult, Event, EventMessage, Finished, Hello, Phase};
use longshore_protocol::heartbeat::{Heartbeat, HeartbeatMessage};
use longshore_protocol::job::Job;
use longshore_protocol::topology::Topology;
use longshore_protocol::{EngineId, Incarnation, Outcome, PoolName, RunId, Shard, WorkerId, wire};
use longshore_tests::Fleet;

use crate::client;
use crate::failure::{Failure, Result};

/// The probe never runs its step.
const STEP: &str =
    "name: probe\nsteps:\n  - {name: held, image: none, pool: probe, exclusive: true, command: [none]}\n";

/// Ten heartbeats a second: a hundred samples in ten seconds, and hardly a load.
const EVERY: Duration = Duration::from_millis(100);

/// A response that takes longer than this counts as lost.
const PATIENCE: Duration = Duration::from_secs(30);

/// A fake worker that times the coordinator's responses to heartbeats. See the [module](self).
pub(crate) struct Probe {
    broker: AmqpBroker,
    topology: Topology,
    worker: WorkerId,
    incarnation: Incarnation,
    control: Consumer,
    numbered: u64,
    run: RunId,
    claim: AttemptId,
}

impl Probe {
    /// Joins the fleet for the `start`th time and claims the probe's step. The probe owns the step until one lease
    /// period after its last heartbeat.
    pub(crate) async fn join(fleet: &Fleet, lease: Duration, start: u64) -> Result<Self> {
        let broker = AmqpBroker::new(fleet.amqp(), "probe")?;
        let topology = Topology::new(fleet.prefix(), lease);
        let worker: WorkerId = "probe".parse()?;
        let pool: PoolName = "probe".parse()?;
        broker.declare(&topology.of_worker(&worker, &pool)).await?;
        let control = broker.consume(&topology.control(&worker), 16).await?;
        let mut jobs = broker.consume(&topology.pool_jobs(Shard(0), &pool), 1).await?;
        let run = client::submit(fleet, STEP).await?;
        let incarnation = Incarnation { start, nonce: 1 };
        let claim = AttemptId {
            run,
            execution: longshore_protocol::ExecutionId::of_step(run, &"held".into()),
            attempt: longshore_protocol::Attempt::FIRST,
        };
        let mut probe = Self { broker, topology, worker, incarnation, control, numbered: 0, run, claim };
        let hello = Hello {
            key: None,
            transfers: false,
            capabilities: Capabilities::NONE,
            capacity: Capacity::default(),
            engine: EngineId::from("none"),
            pool,
            slots: 1,
            version: "0".to_owned(),
            host: "probe".to_owned(),
            orphan_secs: None,
            datasets: [].into(),
            pull: None,
            records: Vec::new(),
        };
        probe.report(Event::Hello(hello)).await?;
        let delivery = answered(jobs.next()).await?.ok_or_else(|| Failure::new("the broker was closed"))?;
        let job: Job = wire::decode(&delivery.body)?;
        probe.claim.attempt = job.attempt;
        probe.report(Event::Accepted(probe.claim.clone())).await?;
        delivery.ack().await?;
        jobs.cancel().await;
        probe.until_command(|control| matches!(control, Control::Go { .. })).await?;
        Ok(probe)
    }

    /// Sends heartbeats until this time. Returns how long each answer took, in ms.
    pub(crate) async fn measure(&mut self, until: Instant) -> Result<Vec<f64>> {
        let epoch = Instant::now();
        let mut rounds = Vec::new();
        let mut ticks = tokio::time::interval(EVERY);
        while Instant::now() < until {
            ticks.tick().await;
            let sent = Instant::now();
            let stamp_ms = u64::try_from(epoch.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.beat(stamp_ms).await?;
            self.until_command(|control| matches!(control, Control::Heard { stamp_ms: of, .. } if *of == stamp_ms))
                .await?;
            rounds.push(sent.elapsed().as_secs_f64() * 1e3);
        }
        Ok(rounds)
    }

    /// Reports that its step has passed, and disconnects.
    pub(crate) async fn leave(mut self, fleet: &Fleet) -> Result<()> {
        let finished = Finished { claim: self.claim.clone(), result: AttemptResult::bare(Outcome::Passed) };
        self.report(Event::Finished(finished)).await?;
        client::passes(fleet, self.run, Instant::now()).await?;
        self.broker.close().await;
        Ok(())
    }

    async fn report(&mut self, event: Event) -> Result<()> {
        self.numbered += 1;
        let worker = self.worker.clone();
        let incarnation = self.incarnation;
        let number = self.numbered;
        let body = wire::encode(&EventMessage { worker, incarnation, number, event });
        Ok(self.broker.publish(vec![Outgoing::new(self.topology.events(Shard(0)).address(), body)]).await?)
    }

    async fn beat(&self, stamp_ms: u64) -> Result<()> {
        let heartbeat = Heartbeat {
            key: None,
            needs_room: Vec::new(),
            datasets: [].into(),
            images: Vec::new(),
            needs_secrets: Vec::new(),
            inventory: None,
            pull: None,
            disk_full: false,
            token_refused: false,
            left: false,
            draining: false,
            evictable: Vec::new(),
            transfers: false,
            capabilities: Capabilities::NONE,
            capacity: Capacity::default(),
            worker: self.worker.clone(),
            incarnation: self.incarnation,
            engine: EngineId::from("none"),
            pool: "probe".parse()?,
            slots: 1,
            slots_free: 0,
            attempts: vec![AttemptRecord { claim: self.claim.clone(), phase: Phase::Running }],
            snapshots: Vec::new(),
            parked: Vec::new(),
            full: Vec::new(),
            stamp_ms,
            last_event: self.numbered,
            spares: None,
            disk_free_bytes: None,
        };
        let body = wire::encode(&HeartbeatMessage::Heartbeat(heartbeat));
        Ok(self.broker.publish(vec![Outgoing::new(self.topology.heartbeats(Shard(0)).address(), body)]).await?)
    }

    /// Waits for a command that satisfies the condition.
    async fn until_command(&mut self, matches: impl Fn(&Control) -> bool) -> Result<()> {
        loop {
            let delivery = answered(self.control.next()).await?.ok_or_else(|| Failure::new("the broker was closed"))?;
            let messages: Vec<ControlMessage> = wire::decode_all(&delivery.body)?;
            delivery.ack().await?;
            if messages.iter().any(|message| matches(&message.control)) {
                return Ok(());
            }
        }
    }
}

async fn answered<T>(future: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(PATIENCE, future).await.map_err(|_| Failure::new("the coordinator does not answer the probe"))
}
