//! The coordinator accepts pipelines, dispatches jobs to workers, and records the results of their steps.
//!
//! This crate only assembles the process: a [`Coordinator`] opens the store that its [`Config`] names, serves HTTP, and
//! runs the driver while it is the leader. Everything else is in the crates below `coordinator/`.
//!
//! # The crates
//!
//! A crate imports only crates that are further down in this table. The API, the web UI, sandboxes (with `e2b`) and CI
//! do not import each other, and nothing below `http` handles HTTP requests.
//!
//! | Layer | Crate | Purpose |
//! |---|---|---|
//! | Front ends | `api` | The JSON API and its OpenAPI document. |
//! | | `web` | The web UI. |
//! | | `e2b` | E2B's protocol for sandboxes. Another sandbox protocol would be a crate beside this one. |
//! | | `http` | What front ends share: the server, TLS, authentication and forwarding to the leader. |
//! | Products | `sandboxes` | The life cycle of sandboxes and their templates. |
//! | | `ci` | Turns repository events into runs, and the outcomes of runs into commit statuses. |
//! | Services | `repositories` | Connected repositories, Git mirrors, and the clients for Git hosts. |
//! | | `service` | The operations that front ends call, such as submit and cancel, with their permission checks. |
//! | Writer | `driver` | The leader's single writer, its background tasks, and the cleanup of old data. |
//! | Data | `documents` | The typed state outside the journal: accounts, repositories, sandboxes and webhooks. |
//! | | `inputs` | Packs source directories and data files into blobs. |
//! | | `storage` | The database (P3, P21), logs (P14), blobs and backups. |
//! | Model | `wire` | The API's request and response types, which the client shares. |
//! | | `core` | Decides what to dispatch, retry and settle. It does no I/O and reads no clock. |
//! | | `pipeline` | Parses and checks pipeline files. |
//!
//! # The path of a run
//!
//! 1. A front end receives a pipeline and submits it to `service`, which checks it and sends it to `driver`.
//! 2. `driver` passes a batch of inputs to `core`, which returns journal entries and effects.
//! 3. `driver` saves both to `storage` in one transaction. Only then does it publish jobs and acknowledge the inputs.
//! 4. The workers' reports arrive as further inputs. Front ends read the results from `storage`, through `service`.

mod config;
mod coordinator;
mod error;
mod kept_answers;
mod past;
mod shared_dir;

pub use self::config::{BLOB_BYTES_MAX, Config, StateLocation};
pub use self::coordinator::Coordinator;
pub use self::error::CoordinatorError;
pub use self::kept_answers::kept_answers;
pub use self::past::{PastRun, past, past_lineage, reader};
