//! What is stored about a sandbox.

use std::collections::BTreeMap;
use std::fmt;

use longshore_core::journal::Millis;
use longshore_protocol::capacity::millicpus;
use longshore_protocol::event::AttemptId;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::link::Reach;
use longshore_protocol::{RunId, WorkerId};
use longshore_storage::store::documents::{Collection, Kind, StringKeyed};
use longshore_storage::store::{Store, StoreError};
use longshore_supervisor::calls::Settings;
use serde::{Deserialize, Serialize};

use crate::equipment::Equipment;

/// How long an ended sandbox is remembered, so that calls can report why it ended.
const ENDED_MS: Millis = 15 * 60 * 1000;

/// How long a paused sandbox is kept, unless its owner has asked for another time.
const PAUSED_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// The records of all sandboxes, by sandbox id.
pub struct SandboxRecords;

impl StringKeyed for SandboxRecords {
    const KIND: Kind = Kind::Sandbox;
    type Value = Record;
}

/// Everything that is stored about one sandbox.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "RecordJson", into = "RecordJson")]
pub struct Record {
    /// The sandbox's id, in hex digits so that it fits into a host name. Newer ids sort later.
    pub id: String,
    /// The tenant that owns the sandbox.
    pub tenant: String,
    /// The template's name, as the client wrote it.
    pub template: String,
    /// The image, files and limits of the sandbox's container.
    pub container: Container,
    /// The default environment, user and working directory of commands.
    pub settings: Settings,
    /// The command that runs in the background when the sandbox starts.
    pub service: Option<StartCommand>,
    /// The network destinations that the sandbox may connect to.
    pub reach: Reach,
    /// Who may connect to servers in the sandbox.
    pub ports: Ports,
    /// Labels by which the owner can search for the sandbox.
    pub metadata: BTreeMap<String, String>,
    /// The sandbox's access token, which gives access to its processes, files and ports.
    pub token: String,
    /// When the client asked for the sandbox.
    pub created_at_ms: Millis,
    /// The timeout that was most recently set. When a call resumes the paused sandbox automatically, the sandbox gets
    /// this timeout again.
    pub timeout_ms: Millis,
    /// What happens when the sandbox times out.
    pub on_timeout: OnTimeout,
    /// How long the sandbox is kept after a pause. `None` means the default of 7 days.
    pub retention_ms: Option<Millis>,
    /// Whether the most recent pause kept only the sandbox's files.
    pub lost_processes: bool,
    /// Whether the programs of a new sandbox are still being started, so that no client has its id yet.
    pub is_starting: bool,
    /// Identifies the request that created the sandbox, if it had an idempotency key. Added in format 12.
    pub request_id: Option<String>,
    /// The runs of the sandbox's former containers, oldest first.
    pub former_runs: Vec<RunId>,
    /// Whether the sandbox is running, paused or ended.
    pub state: SandboxState,
}

/// What a sandbox's container is made of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Container {
    /// The Docker image that the container is based on.
    pub image: String,
    /// A snapshot with the files that were added to the image.
    pub files: Option<KeptFiles>,
    /// The memory limit.
    pub memory_bytes: u64,
    /// The CPU limit, as a number of CPUs.
    pub cpus: Option<f64>,
    /// Everything else that steps can have.
    #[serde(default, skip_serializing_if = "Equipment::is_empty")]
    pub equipment: Box<Equipment>,
}

/// Limits that a client requests to override the limits of a template or a paused sandbox.
#[derive(Clone, Copy, Default)]
pub struct Sizes {
    /// The memory limit.
    pub memory_bytes: Option<u64>,
    /// The CPU limit, as a number of CPUs.
    pub cpus: Option<f64>,
}

impl Container {
    /// Returns a copy of the container in which each limit given in `sizes` replaces the current limit.
    #[must_use]
    pub fn resized(&self, sizes: Sizes) -> Self {
        let memory_bytes = sizes.memory_bytes.unwrap_or(self.memory_bytes);
        Self { memory_bytes, cpus: sizes.cpus.or(self.cpus), ..self.clone() }
    }

    /// The CPU limit, rounded up to whole CPUs.
    pub fn processors(&self) -> Option<u64> {
        self.cpus.map(whole_cpus)
    }
}

/// Rounds a CPU limit up.
pub fn whole_cpus(cpus: f64) -> u64 {
    millicpus(cpus).div_ceil(1000).max(1)
}

/// A template's background command. Snapshots do not contain processes, so each sandbox starts the command again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartCommand {
    /// The shell command that starts the service.
    pub start: String,
    /// A shell command that succeeds once the service is ready.
    pub ready: Option<String>,
}

/// Who may connect to the servers in a sandbox.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ports {
    /// Whether anybody who knows the sandbox's id may connect without a token.
    pub are_public: bool,
    /// The `Host` header that the servers receive. `${PORT}` is replaced by the port number.
    pub host: Option<String>,
    /// Whether a server that listens only on the loopback is unreachable from outside.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_localhost: bool,
}

/// What happens to a sandbox when it times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnTimeout {
    /// The sandbox ends.
    End,
    /// The sandbox is paused and keeps its processes.
    Pause,
    /// The sandbox is paused, and the next call resumes it automatically.
    Doze,
    /// The sandbox is paused and keeps only its files.
    Store,
}

/// Where a sandbox is in its life. `coordinator/sandboxes/src/lifecycle.rs` has all transitions between these states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SandboxState {
    /// The sandbox runs commands until its timeout.
    Running {
        /// Where the container is.
        place: Place,
        /// When the supervisor pauses or ends the sandbox.
        times_out_at_ms: Millis,
    },
    /// The sandbox is paused, and still has its container and its processes.
    Stopped {
        /// Where the container is.
        place: Place,
        /// When the pause began.
        paused_at_ms: Millis,
    },
    /// The sandbox is paused, and only its files are kept.
    Stored {
        /// The snapshot from which the sandbox can resume.
        files: KeptFiles,
        /// When the pause began. The files may have been stored later.
        paused_at_ms: Millis,
    },
    /// The sandbox is gone for good.
    Ended {
        /// Why the sandbox ended.
        ending: Ending,
        /// When the end was recorded.
        ended_at_ms: Millis,
    },
}

/// Where a sandbox's container is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The attempt of the step that runs the sandbox.
    pub claim: AttemptId,
    /// The worker that owns the attempt.
    pub worker: WorkerId,
}

/// Why a sandbox ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Ending {
    /// A client killed the sandbox, or its run was cancelled.
    Killed,
    /// The sandbox reached its timeout, or stayed paused for too long.
    TimedOut,
    /// The sandbox failed for the given reason, for example because it exceeded a limit.
    Failed(String),
    /// An infrastructure failure, such as a lost worker, destroyed the sandbox.
    Lost(String),
}

/// The simplified [`SandboxState`] that users see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The sandbox accepts commands.
    Running,
    /// The sandbox can be resumed.
    Paused,
    /// The sandbox is gone for good.
    Ended,
}

impl Record {
    /// The sandbox's phase at the time `now`. A sandbox can time out before the stored [`state`](Self::state) is
    /// updated, because the supervisor enforces the timeout on its own.
    pub fn phase(&self, now: Millis) -> Phase {
        match self.state {
            SandboxState::Running { times_out_at_ms, .. } if now < times_out_at_ms => Phase::Running,
            SandboxState::Running { .. } if self.on_timeout == OnTimeout::End => Phase::Ended,
            SandboxState::Running { .. } | SandboxState::Stopped { .. } | SandboxState::Stored { .. } => Phase::Paused,
            SandboxState::Ended { .. } => Phase::Ended,
        }
    }

    /// Where the sandbox's container is, if it has one.
    pub fn place(&self) -> Option<&Place> {
        match &self.state {
            SandboxState::Running { place, .. } | SandboxState::Stopped { place, .. } => Some(place),
            SandboxState::Stored { .. } | SandboxState::Ended { .. } => None,
        }
    }

    /// Why the sandbox ended. `None` until the end has been recorded.
    pub fn ending(&self) -> Option<&Ending> {
        if let SandboxState::Ended { ending, .. } = &self.state { Some(ending) } else { None }
    }

    /// Whether the sandbox ended so long ago that it is treated as unknown.
    pub fn is_forgotten(&self, now: Millis) -> bool {
        self.forgotten_at_ms().is_some_and(|at_ms| now >= at_ms)
    }

    /// When the record may be deleted. `None` until the sandbox has ended.
    pub fn forgotten_at_ms(&self) -> Option<Millis> {
        if let SandboxState::Ended { ended_at_ms, .. } = self.state { Some(ended_at_ms + ENDED_MS) } else { None }
    }

    /// The time until the sandbox times out. It is 0 unless the sandbox is running.
    pub fn remaining_ms(&self, now: Millis) -> Millis {
        if let SandboxState::Running { times_out_at_ms, .. } = self.state {
            times_out_at_ms.saturating_sub(now)
        } else {
            0
        }
    }

    /// How long the sandbox may stay paused before it is deleted.
    pub fn paused_ms_max(&self) -> Millis {
        self.retention_ms.unwrap_or(PAUSED_MS)
    }

    /// A token that gives access only to the sandbox's ports.
    pub fn port_token(&self) -> String {
        blake3::Hash::from(blake3::derive_key("longshore: the ports of a sandbox", self.token.as_bytes())).to_string()
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Killed | Self::TimedOut => {
                let cause = if *self == Self::Killed { "killed" } else { "timed out" };
                write!(f, "the sandbox was killed or reached its end of life ({cause})")
            }
            Self::Failed(reason) => write!(f, "it was ended: {reason}"),
            Self::Lost(reason) => write!(f, "it was lost, which is the fleet's fault and not its commands': {reason}"),
        }
    }
}

/// Reads the records of all sandboxes, oldest first.
pub async fn stored(store: &dyn Store) -> Result<Vec<Record>, StoreError> {
    read_pages::<SandboxRecords>(store, "", |record| record.id.clone()).await
}

const PAGE: u32 = 1000;

/// Reads all documents whose ids start with `prefix`, one page at a time. `rest_of_id` returns the part of a document's
/// id after the prefix.
pub async fn read_pages<C: Collection>(
    store: &dyn Store,
    prefix: &str,
    rest_of_id: impl Fn(&C::Value) -> String,
) -> Result<Vec<C::Value>, StoreError> {
    let mut all: Vec<C::Value> = Vec::new();
    loop {
        let after = all.last().map_or_default(&rest_of_id);
        let page = store.page::<C>(prefix, &after, PAGE).await?;
        let is_last = page.len() < PAGE as usize;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}

/// The storage format of a [`Record`], which older coordinators also read and write.
#[derive(Serialize, Deserialize)]
struct RecordJson {
    id: String,
    tenant: String,
    template: String,
    container: Container,
    settings: Settings,
    service: Option<StartCommand>,
    reach: Reach,
    ports: Ports,
    metadata: BTreeMap<String, String>,
    token: String,
    created_at_ms: Millis,
    /// The timestamp of `state`: when the sandbox times out, was paused, or ended.
    until_ms: Millis,
    timeout_ms: Millis,
    on_timeout: OnTimeout,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retention_ms: Option<Millis>,
    lost_processes: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_starting: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request_id: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former_runs: Vec<RunId>,
    state: StateJson,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StateJson {
    Running(Place),
    Stopped(Place),
    Stored(KeptFiles),
    Ended(Ending),
}

impl From<RecordJson> for Record {
    fn from(record: RecordJson) -> Self {
        let state = match record.state {
            StateJson::Running(place) => SandboxState::Running { place, times_out_at_ms: record.until_ms },
            StateJson::Stopped(place) => SandboxState::Stopped { place, paused_at_ms: record.until_ms },
            StateJson::Stored(files) => SandboxState::Stored { files, paused_at_ms: record.until_ms },
            StateJson::Ended(ending) => SandboxState::Ended { ending, ended_at_ms: record.until_ms },
        };
        Self {
            id: record.id,
            tenant: record.tenant,
            template: record.template,
            container: record.container,
            settings: record.settings,
            service: record.service,
            reach: record.reach,
            ports: record.ports,
            metadata: record.metadata,
            token: record.token,
            created_at_ms: record.created_at_ms,
            timeout_ms: record.timeout_ms,
            on_timeout: record.on_timeout,
            retention_ms: record.retention_ms,
            lost_processes: record.lost_processes,
            is_starting: record.is_starting,
            request_id: record.request_id,
            former_runs: record.former_runs,
            state,
        }
    }
}

impl From<Record> for RecordJson {
    fn from(record: Record) -> Self {
        let (state, until_ms) = match record.state {
            SandboxState::Running { place, times_out_at_ms } => (StateJson::Running(place), times_out_at_ms),
            SandboxState::Stopped { place, paused_at_ms } => (StateJson::Stopped(place), paused_at_ms),
            SandboxState::Stored { files, paused_at_ms } => (StateJson::Stored(files), paused_at_ms),
            SandboxState::Ended { ending, ended_at_ms } => (StateJson::Ended(ending), ended_at_ms),
        };
        Self {
            id: record.id,
            tenant: record.tenant,
            template: record.template,
            container: record.container,
            settings: record.settings,
            service: record.service,
            reach: record.reach,
            ports: record.ports,
            metadata: record.metadata,
            token: record.token,
            created_at_ms: record.created_at_ms,
            timeout_ms: record.timeout_ms,
            on_timeout: record.on_timeout,
            retention_ms: record.retention_ms,
            lost_processes: record.lost_processes,
            is_starting: record.is_starting,
            request_id: record.request_id,
            former_runs: record.former_runs,
            until_ms,
            state,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str = concat!(
        r#"{"id":"0a1b","tenant":"acme","template":"base","#,
        r#""container":{"image":"debian","files":null,"memory_bytes":512,"cpus":1.5},"#,
        r#""settings":{"env":{"A":"b"},"user":null,"workdir":null},"service":null,"#,
        r#""reach":{"egress":null,"revision":2},"ports":{"are_public":true,"host":null},"metadata":{"k":"v"},"#,
        r#""token":"secret","created_at_ms":10,"until_ms":70,"timeout_ms":60,"on_timeout":"doze",RETENTION"#,
        r#""lost_processes":true,"state":STATE}"#,
    );
    const ATTEMPT: &str = concat!(
        r#"{"run":"00000000-0000-0000-0000-000000000001","#,
        r#""execution":"00000000-0000-0000-0000-000000000002","attempt":1}"#,
    );

    #[test]
    fn every_state_is_read_and_written_in_the_released_format() {
        let attempt: AttemptId = serde_json::from_str(ATTEMPT).unwrap();
        let place = Place { claim: attempt.clone(), worker: "w".parse().unwrap() };
        let snapshot = longshore_protocol::SnapshotId("s".to_owned());
        let files = KeptFiles { snapshot, made_by: attempt, engine: "e".into(), image: None, bytes: 3 };
        let ended = |ending| SandboxState::Ended { ending, ended_at_ms: 70 };
        for (state_json, state) in [
            (
                r#"{"running":{"claim":ATTEMPT,"worker":"w"}}"#,
                SandboxState::Running { place: place.clone(), times_out_at_ms: 70 },
            ),
            (r#"{"stopped":{"claim":ATTEMPT,"worker":"w"}}"#, SandboxState::Stopped { place, paused_at_ms: 70 }),
            (
                r#"{"stored":{"snapshot":"s","made_by":ATTEMPT,"engine":"e","image":null,"bytes":3}}"#,
                SandboxState::Stored { files, paused_at_ms: 70 },
            ),
            (r#"{"ended":"killed"}"#, ended(Ending::Killed)),
            (r#"{"ended":"timed_out"}"#, ended(Ending::TimedOut)),
            (r#"{"ended":{"failed":"why"}}"#, ended(Ending::Failed("why".to_owned()))),
            (r#"{"ended":{"lost":"why"}}"#, ended(Ending::Lost("why".to_owned()))),
        ] {
            for retention in ["", r#""retention_ms":900,"#] {
                let json =
                    RECORD.replace("STATE", state_json).replace("ATTEMPT", ATTEMPT).replace("RETENTION", retention);
                let record: Record = serde_json::from_str(&json).unwrap();
                assert_eq!(record.state, state);
                assert_eq!(serde_json::to_string(&record).unwrap(), json);
            }
        }
    }
}
