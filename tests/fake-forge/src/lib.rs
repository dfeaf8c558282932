//! A Git host for tests. It runs in the test's process, and listens on a free port of 127.0.0.1.
//!
//! ```text
//! let forge = FakeForge::start(Dialect::Gitea).await;
//! let app = forge.create("acme/app");
//! app.git.commit("main", &[("README", "hello")]);
//! forge.answer("GET /repos/acme/app/teams", Reply::status(403));
//! ```
//!
//! * [`server`] records each [`message`], and gives it to the newest route that a test has added for it.
//! * Without such a route, [`api`] answers from the state of a [`hosted`] repository, and [`smart_http`] serves git.
//! * [`git`] writes commits into a bare repository, which is also useful without a server.
//! * [`limits`] enforces GitHub's rate limits, and [`workflows`] runs many jobs of GitHub Actions by itself.
//! * [`scripts`] plays the scripts that put a runner program into an image.
//! * [`credentials`] signs webhook deliveries, and makes the key of a GitHub App.
//!
//! The fake accepts every token. Whether we agree with the real hosts is tested in `tests/forge`.

mod api;
mod credentials;
mod git;
mod hosted;
mod limits;
mod message;
mod scripts;
mod server;
mod smart_http;
mod workflows;

pub use self::credentials::{INSTALLATION_TOKEN, app_key, sha256, signature};
pub use self::git::{Change, GitRepository};
pub use self::hosted::{Hosted, HostedState};
pub use self::limits::{RateLimits, Usage};
pub use self::message::{Reply, Request};
pub use self::scripts::{Scripts, ScriptsState};
pub use self::server::{Dialect, FakeForge};
pub use self::workflows::{Progress, Workflows};
