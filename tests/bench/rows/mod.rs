//! The benchmarks, called rows, one per file. The `FIGURES` of each say what it measures and what it is compared with.

mod actions;
mod batch;
mod bucket;
mod chain;
mod commit;
mod commits;
pub(crate) mod core_scale;
mod data_files;
mod download;
mod fan;
mod fleet;
mod followers;
mod github_limits;
mod handover;
mod history;
mod idle;
mod inject;
mod logs;
mod many_images;
mod million;
mod moves;
mod noisy;
mod noop;
mod output;
mod outputs;
mod page;
mod project;
mod push;
mod reports;
mod rerun;
mod run;
mod sandboxes;
mod scale;
mod snapshot;
mod start;
mod submits;
mod switches;

use crate::failure::Result;
use crate::figure::Figure;
use crate::measure::{Measurement, Row, measure};
use crate::options::Side;
use crate::testbed::Testbed;

/// The name of a benchmark on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Name {
    Chain10,
    Chain10Keys,
    Run,
    Handover,
    Start,
    Fan64,
    Move300,
    Move1,
    Outputs,
    Rerun,
    Commits,
    Noop,
    Output,
    Logs,
    Noisy,
    Inject,
    InjectMemory,
    Commit100,
    Idle,
    Core,
    Scale,
    Million,
    RowOutputs,
    Page,
    Followers,
    Submits,
    Batch,
    Download,
    Sandboxes,
    IdleSandboxes,
    Instance,
    ManyImages,
    Push,
    Actions,
    Reports,
    DataFiles,
    Project,
    ProjectContainerd,
    Snapshot,
    SnapshotContainerd,
    MovePackages,
    MovePackagesContainerd,
    SnapshotGvisor,
    Switches,
    Bucket,
    GithubLimits,
    History,
    // These come last, because the queues of their workers stay in RabbitMQ and would slow the other benchmarks.
    FleetSteps,
    FleetCreates,
    FleetFailover,
    FleetOutput,
    FleetSoak,
}

/// What `scripts/bench.sh` prepares besides RabbitMQ, if a selected benchmark needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Need {
    /// Four Docker Engines, the Python packages of the baselines, and the tools.
    Docker,
    /// What `setup.sh bench` installs.
    Tools,
    Postgres,
    /// The optimised program of version 0.4.0.
    Release,
}

impl Name {
    /// All benchmarks, in the table's order.
    pub(crate) const ALL: &[Self] = <Self as strum::VariantArray>::VARIANTS;

    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }

    pub(crate) fn parse(word: &str) -> std::result::Result<Self, String> {
        let found = Self::ALL.iter().copied().find(|name| name.as_str() == word);
        found.ok_or_else(|| format!("there is no row {word}; --list lists them"))
    }

    /// What the benchmark needs, if the `only` side or both sides run.
    pub(crate) fn needs(self, only: Option<Side>) -> &'static [Need] {
        let has_baseline = only != Some(Side::Ours);
        match self {
            Self::FleetSteps | Self::FleetCreates | Self::FleetFailover | Self::FleetOutput | Self::FleetSoak => {
                if has_baseline {
                    &[Need::Postgres, Need::Release]
                } else {
                    &[Need::Postgres]
                }
            }
            Self::Bucket => &[Need::Docker, Need::Release],
            Self::GithubLimits if has_baseline => &[Need::Tools, Need::Release],
            Self::GithubLimits => &[Need::Tools],
            Self::History => &[Need::Postgres, Need::Release],
            _ => &[Need::Docker],
        }
    }

    pub(crate) fn figures(self) -> &'static [Figure] {
        match self {
            Self::Chain10 => chain::Chain::<chain::Plain>::FIGURES,
            Self::Chain10Keys => chain::Chain::<chain::Keyed>::FIGURES,
            Self::Run => run::Run::FIGURES,
            Self::Handover => handover::Handover::FIGURES,
            Self::Start => start::Start::FIGURES,
            Self::Fan64 => fan::Fan::FIGURES,
            Self::Move300 => moves::Move::<moves::Random<300>>::FIGURES,
            Self::Move1 => moves::Move::<moves::Random<1>>::FIGURES,
            Self::Outputs => outputs::Outputs::FIGURES,
            Self::Rerun => rerun::Rerun::FIGURES,
            Self::Commits => commits::Commits::FIGURES,
            Self::Noop => noop::Noop::FIGURES,
            Self::Output => output::Output::FIGURES,
            Self::Logs => logs::Logs::FIGURES,
            Self::Noisy => noisy::Noisy::FIGURES,
            Self::Inject => inject::Inject::FIGURES,
            Self::InjectMemory => inject::Memory::FIGURES,
            Self::Commit100 => commit::Commit::FIGURES,
            Self::Idle => idle::Idle::FIGURES,
            Self::Core => core_scale::Core::FIGURES,
            Self::Scale => scale::Scale::FIGURES,
            Self::Million => million::Million::FIGURES,
            Self::RowOutputs => million::RowOutputs::FIGURES,
            Self::Page => page::Page::FIGURES,
            Self::Followers => followers::Followers::FIGURES,
            Self::Submits => submits::Submits::FIGURES,
            Self::Batch => batch::Batch::FIGURES,
            Self::Download => download::Download::FIGURES,
            Self::Sandboxes => sandboxes::Sandboxes::FIGURES,
            Self::IdleSandboxes => sandboxes::IdleSandboxes::FIGURES,
            Self::Instance => sandboxes::Instance::FIGURES,
            Self::ManyImages => many_images::ManyImages::FIGURES,
            Self::Push => push::Push::FIGURES,
            Self::Actions => actions::Actions::FIGURES,
            Self::Reports => reports::Reports::FIGURES,
            Self::DataFiles => data_files::DataFiles::FIGURES,
            Self::Project => project::Project::<false>::FIGURES,
            Self::ProjectContainerd => project::Project::<true>::FIGURES,
            Self::Snapshot => snapshot::Snapshot::<false>::FIGURES,
            Self::SnapshotContainerd => snapshot::Snapshot::<true>::FIGURES,
            Self::MovePackages => moves::Move::<moves::Packages<false>>::FIGURES,
            Self::MovePackagesContainerd => moves::Move::<moves::Packages<true>>::FIGURES,
            Self::SnapshotGvisor => snapshot::UnderGvisor::FIGURES,
            Self::Switches => switches::Switches::FIGURES,
            Self::Bucket => bucket::ThroughBucket::FIGURES,
            Self::GithubLimits => github_limits::GithubLimits::FIGURES,
            Self::History => history::LongHistory::FIGURES,
            Self::FleetSteps => fleet::OnFleet::<fleet::Steps>::FIGURES,
            Self::FleetCreates => fleet::OnFleet::<fleet::Creates>::FIGURES,
            Self::FleetFailover => fleet::OnFleet::<fleet::Failover>::FIGURES,
            Self::FleetOutput => fleet::OnFleet::<fleet::Output>::FIGURES,
            Self::FleetSoak => fleet::OnFleet::<fleet::Soak>::FIGURES,
        }
    }

    pub(crate) async fn measure(self, testbed: &Testbed, runs: usize) -> Result<Measurement> {
        match self {
            Self::Chain10 => measure::<chain::Chain<chain::Plain>>(testbed, runs).await,
            Self::Chain10Keys => measure::<chain::Chain<chain::Keyed>>(testbed, runs).await,
            Self::Run => measure::<run::Run>(testbed, runs).await,
            Self::Handover => measure::<handover::Handover>(testbed, runs).await,
            Self::Start => measure::<start::Start>(testbed, runs).await,
            Self::Fan64 => measure::<fan::Fan>(testbed, runs).await,
            Self::Move300 => measure::<moves::Move<moves::Random<300>>>(testbed, runs).await,
            Self::Move1 => measure::<moves::Move<moves::Random<1>>>(testbed, runs).await,
            Self::Outputs => measure::<outputs::Outputs>(testbed, runs).await,
            Self::Rerun => measure::<rerun::Rerun>(testbed, runs).await,
            Self::Commits => measure::<commits::Commits>(testbed, runs).await,
            Self::Noop => measure::<noop::Noop>(testbed, runs).await,
            Self::Output => measure::<output::Output>(testbed, runs).await,
            Self::Logs => measure::<logs::Logs>(testbed, runs).await,
            Self::Noisy => measure::<noisy::Noisy>(testbed, runs).await,
            Self::Inject => measure::<inject::Inject>(testbed, runs).await,
            Self::InjectMemory => measure::<inject::Memory>(testbed, runs).await,
            Self::Commit100 => measure::<commit::Commit>(testbed, runs).await,
            Self::Idle => measure::<idle::Idle>(testbed, runs).await,
            Self::Core => measure::<core_scale::Core>(testbed, runs).await,
            Self::Scale => measure::<scale::Scale>(testbed, runs).await,
            Self::Million => measure::<million::Million>(testbed, runs).await,
            Self::RowOutputs => measure::<million::RowOutputs>(testbed, runs).await,
            Self::Page => measure::<page::Page>(testbed, runs).await,
            Self::Followers => measure::<followers::Followers>(testbed, runs).await,
            Self::Submits => measure::<submits::Submits>(testbed, runs).await,
            Self::Batch => measure::<batch::Batch>(testbed, runs).await,
            Self::Download => measure::<download::Download>(testbed, runs).await,
            Self::Sandboxes => measure::<sandboxes::Sandboxes>(testbed, runs).await,
            Self::IdleSandboxes => measure::<sandboxes::IdleSandboxes>(testbed, runs).await,
            Self::Instance => measure::<sandboxes::Instance>(testbed, runs).await,
            Self::ManyImages => measure::<many_images::ManyImages>(testbed, runs).await,
            Self::Push => measure::<push::Push>(testbed, runs).await,
            Self::Actions => measure::<actions::Actions>(testbed, runs).await,
            Self::Reports => measure::<reports::Reports>(testbed, runs).await,
            Self::DataFiles => measure::<data_files::DataFiles>(testbed, runs).await,
            Self::Project => measure::<project::Project<false>>(testbed, runs).await,
            Self::ProjectContainerd => measure::<project::Project<true>>(testbed, runs).await,
            Self::Snapshot => measure::<snapshot::Snapshot<false>>(testbed, runs).await,
            Self::SnapshotContainerd => measure::<snapshot::Snapshot<true>>(testbed, runs).await,
            Self::MovePackages => measure::<moves::Move<moves::Packages<false>>>(testbed, runs).await,
            Self::MovePackagesContainerd => measure::<moves::Move<moves::Packages<true>>>(testbed, runs).await,
            Self::SnapshotGvisor => measure::<snapshot::UnderGvisor>(testbed, runs).await,
            Self::Switches => measure::<switches::Switches>(testbed, runs).await,
            Self::Bucket => measure::<bucket::ThroughBucket>(testbed, runs).await,
            Self::GithubLimits => measure::<github_limits::GithubLimits>(testbed, runs).await,
            Self::History => measure::<history::LongHistory>(testbed, runs).await,
            Self::FleetSteps => measure::<fleet::OnFleet<fleet::Steps>>(testbed, runs).await,
            Self::FleetCreates => measure::<fleet::OnFleet<fleet::Creates>>(testbed, runs).await,
            Self::FleetFailover => measure::<fleet::OnFleet<fleet::Failover>>(testbed, runs).await,
            Self::FleetOutput => measure::<fleet::OnFleet<fleet::Output>>(testbed, runs).await,
            Self::FleetSoak => measure::<fleet::OnFleet<fleet::Soak>>(testbed, runs).await,
        }
    }
}
