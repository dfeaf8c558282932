//! A harness for end-to-end tests on a fleet of real processes. Tests read like sentences:
//!
//! ```text
//! let fleet = Fleet::new().worker("one", 1).worker("two", 2).start().await;
//! let run = fleet.submit(PIPELINE).await;
//! run.settles(RunOutcome::Passed).await;
//! fleet.check_and_stop().await;
//! ```
//!
//! In the order of such a test:
//! * [`builder`] describes a fleet, [`fleet`] starts and kills its processes ([`process`], [`binary`]);
//! * [`api`] and [`logs`] ask its coordinator, [`run`] follows one run;
//! * [`check`] is the checker that every test ends with: settled once, no line missing, no container and no process
//!   left.
//!
//! What tests use besides:
//! * [`services`] finds or starts RabbitMQ, Postgres and Docker, [`private_services`] starts some that a test may kill;
//! * [`engine`] asks Docker what Longshore did there, [`journal`] reads the coordinator's journal, [`host`] the
//!   processes of this machine;
//! * [`actor`] makes images whose steps can do and see everything;
//! * [`pair`] runs two coordinators on one [`postgres`] database behind one address ([`leader_proxy`]), [`pgbouncer`] a
//!   pooler in front of such a database;
//! * [`proxy`] breaks HTTP requests, [`disk`] fills disks, [`gate`] holds a step until a test is ready;
//! * [`fan_out`] is a pipeline whose children check the files of their parent;
//! * [`examples`] has the files in `examples/` and their images;
//! * [`rows`] is what the suites that print a table share;
//! * [`store_contract`] is the test suite of every store;
//! * [`wait`] waits with a limit, [`Rng`] draws random choices that a seed repeats, [`ports`] finds free ports.

pub mod actor;
pub mod api;
pub mod binary;
pub mod builder;
pub mod check;
pub mod disk;
pub mod engine;
pub mod examples;
pub mod fan_out;
pub mod fleet;
pub mod gate;
pub mod host;
pub mod journal;
pub mod leader_proxy;
pub mod logs;
pub mod pair;
pub mod pgbouncer;
pub mod ports;
pub mod postgres;
pub mod private_services;
pub mod process;
pub mod proxy;
pub mod rows;
pub mod run;
pub mod s3;
pub mod store_contract;

pub use builder::FleetBuilder;
pub use fleet::Fleet;
pub use longshore_test_kit::rng::Rng;
pub use longshore_test_kit::{services, wait};
pub use run::Run;
