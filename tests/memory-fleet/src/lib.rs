//! A fleet in a test's own process. The coordinator and the workers are real. The broker is in memory, and each worker
//! has a [`FakeEngine`], whose small shell interprets the commands. The fleet needs no service.
//!
//! ```text
//! let fleet = Fleet::builder().start().await;
//! let run = fleet.submit("name: p\nsteps: [{name: a, image: i, run: echo hello}]").await;
//! fleet.settled(run).await;
//! assert_eq!(fleet.log(run, "a").await, "hello\n");
//! fleet.check_and_stop().await;
//! ```
//!
//! 1. `builder` holds the settings, and the hooks that change them.
//! 2. `fleet` starts, stops and restarts the coordinator and the workers.
//! 3. `api` sends requests, `wait` waits for their effects, and `database` reads what no route shows.
//! 4. `e2b` is a client of sandboxes, and `templates` lets the fake Engine build theirs.
//! 5. `check` is how every test ends.

mod api;
mod builder;
mod check;
mod database;
mod e2b;
mod fleet;
mod templates;
mod wait;

pub use longshore_coordinator::Config as CoordinatorConfig;
pub use longshore_fake_engine::{FakeEngine, Frame, ReceivedCall, Scripted};
pub use longshore_wire::tokens::Scope;
pub use longshore_worker::Config as WorkerConfig;
pub use reqwest::{Method, RequestBuilder, StatusCode};

pub use self::api::Answer;
pub use self::builder::{ADMIN_TOKEN, BASE_IMAGE, Builder, Site, sandbox_config};
pub use self::database::Document;
pub use self::e2b::{E2b, Sandbox, frames, output_of};
pub use self::fleet::Fleet;
pub use self::wait::{eventually, until, within};
