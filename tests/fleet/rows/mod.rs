//! The fleet tests. Each is one row of the table below.

mod ci;
mod disks;
mod docker;
mod equal;
mod human_eval;
mod killed;
mod registry;
mod removed;
mod retention;
mod s3;
mod secret;
mod travel;

use futures_util::future::BoxFuture;
use longshore_tests::rows::Selectable;

pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    /// Whether the test is part of the `short` selection, which CI runs.
    pub(crate) short: bool,
    /// Runs the test, and returns one line that describes what it observed.
    pub(crate) run: fn() -> BoxFuture<'static, String>,
}

/// All tests, in the order in which they run.
pub(crate) const ROWS: &[Row] = &[
    // This test runs first, because it reads all of the broker's files, and they grow with each test.
    row("secret", "a secret is in nothing that is stored", || Box::pin(secret::nowhere())).short(),
    row("ci-local", "examples/ci.yaml under `longshore run`", || Box::pin(ci::locally())),
    row("ci", "examples/ci.yaml on two hosts", || Box::pin(ci::on_a_fleet())),
    row("docker", "examples/docker.yaml on two hosts", || Box::pin(docker::in_a_step())),
    row("human-eval", "examples/batch on two hosts", || Box::pin(human_eval::scores())),
    row("human-eval-kills", "the same; worker, coordinator, broker, Engine die", || Box::pin(human_eval::kills())),
    row("share", "164 children of 1 s on two hosts of 2 slots", || Box::pin(travel::share())),
    row("fan-out", "1 → 30 on three hosts, through the blob store", || Box::pin(travel::fan_out())).short(),
    row("fan-out-registry", "1 → 30 through a registry with a login", || Box::pin(registry::fan_out())),
    row("fan-out-s3", "1 → 30 and a long log through S3, then gc", || Box::pin(s3::fan_out())),
    row("base-of-children", "children of an image that one host has", || Box::pin(travel::base_of_children())),
    row("base-of-roots", "root steps of an image that one host has", || Box::pin(travel::base_of_roots())),
    row("equal-runs", "two equal runs at once", || Box::pin(equal::at_once())).short(),
    row("cancel-follower", "the run that follows is cancelled", || Box::pin(equal::cancel_follower())),
    row("cancel-leader", "the run that executes is cancelled", || Box::pin(equal::cancel_leader())),
    row("cache-elsewhere", "a cache hit when only other hosts are left", || Box::pin(equal::cache_elsewhere())),
    row("registry-401", "the registry refuses the workers throughout", || Box::pin(registry::unauthorized())),
    row("registry-429", "the registry answers 429 with Retry-After", || Box::pin(registry::rate_limit())),
    row("registry-500", "the registry answers 500", || Box::pin(registry::server_error())),
    row("registry-cut", "the registry cuts the stream of a layer", || Box::pin(registry::cut())).short(),
    row("store-cut", "the upload of a large layer is cut", || Box::pin(travel::cut_stream())),
    row("kill-holder", "the only host with the files dies", || Box::pin(killed::holder())).short(),
    row("kill-sender", "a host dies in the middle of a push", || Box::pin(killed::sender())),
    row("kill-receiver", "a host dies in the middle of a fetch", || Box::pin(killed::receiver())),
    row("full-sender", "the disks of the only holder are full", || Box::pin(disks::sender())),
    row("full-pusher", "the same with a registry", || Box::pin(disks::sender_to_registry())),
    row("full-receiver", "an Engine's disk fills during a fetch", || Box::pin(disks::receiver())),
    row("full-store", "the disk of the blob store is full", || Box::pin(disks::store())),
    row("eviction", "an Engine's disk passes its high mark", || Box::pin(disks::eviction())),
    row("remove-layer", "a layer's directory is removed before a start", || Box::pin(removed::layer())),
    row("remove-sent-layer", "a layer's directory is removed before a push", || Box::pin(removed::sent_layer())),
    row("remove-used-layer", "a layer's directory is removed under commands", || Box::pin(removed::layer_in_use())),
    row("remove-fetched-layer", "a copy loses its layer under a long command", || Box::pin(removed::fetched_layer())),
    row("remove-base-layer", "one host's base image loses its files", || Box::pin(removed::base_layer())),
    row("remove-blob", "a layer's blob is removed before a fetch", || Box::pin(removed::blob())),
    row("remove-source", "a source's blob is removed before its step", || Box::pin(removed::source())),
    row("remove-s3-source", "a source is removed from S3 before its step", || Box::pin(s3::removed_source())).short(),
    row("remove-image", "the only copy of a snapshot is removed", || Box::pin(removed::image())),
    row("remove-in-use", "a host loses all images while children run", || Box::pin(removed::images_in_use())),
    row("lost-queues", "a worker never returns", || Box::pin(killed::queues())),
    row("retention", "disk use after 20 and after 200 runs", || Box::pin(retention::disk_use())),
];

const fn row(name: &'static str, what: &'static str, run: fn() -> BoxFuture<'static, String>) -> Row {
    Row { name, what, short: false, run }
}

impl Row {
    const fn short(mut self) -> Self {
        self.short = true;
        self
    }
}

impl Selectable for Row {
    fn is_selected_by(&self, word: &str) -> bool {
        word == self.name || (word == "short" && self.short)
    }

    fn line(&self) -> String {
        format!("{:<20} {}{}", self.name, self.what, if self.short { " (short)" } else { "" })
    }
}
