//! The flags that set which memory, CPUs, GPUs and shared data sets a host offers to steps.

use clap::Args;
use longshore_engine::parse_devices;
use longshore_pipeline::size_bytes;
use longshore_protocol::DatasetName;
use longshore_protocol::capacity::millicpus;
use longshore_worker::Config;

use super::datasets::{self, Offer};
use super::guards::GuardArgs;
use super::images::ImageArgs;
use crate::failure::Failure;

#[derive(Args, Clone, Debug)]
pub(crate) struct CapacityArgs {
    /// Limit on the total `memory` of running steps [default: all memory of the Docker host]
    #[arg(long, env = "LONGSHORE_HOST_MEMORY", value_name = "SIZE", value_parser = memory)]
    host_memory: Option<u64>,

    /// Limit on the total `cpus` of running steps [default: all cores of the Docker host]
    #[arg(long, env = "LONGSHORE_HOST_CPUS", value_name = "CORES", value_parser = cores)]
    host_cpus: Option<u64>,

    /// Devices for steps with `gpus`, separated by commas: CDI names such as nvidia.com/gpu=0, or indices or UUIDs
    /// [default: none]
    #[arg(long, env = "LONGSHORE_GPUS", value_name = "DEVICES", value_parser = parse_devices)]
    host_gpus: Option<Devices>,

    /// Offer this directory to steps with `datasets`, read-only; may be repeated
    #[arg(long, env = "LONGSHORE_DATASETS", value_name = "NAME=DIR", value_delimiter = ',', value_parser = datasets::offer)]
    host_dataset: Vec<Offer>,

    #[command(flatten)]
    guards: GuardArgs,

    #[command(flatten)]
    images: ImageArgs,
}

/// This alias hides the `Vec` from clap, which would otherwise treat the field as a repeatable flag.
type Devices = Vec<String>;

impl CapacityArgs {
    pub(crate) fn gpus(&self) -> usize {
        self.host_gpus.as_ref().map_or(0, Vec::len)
    }

    pub(crate) fn offers(&self, dataset: &DatasetName) -> bool {
        self.host_dataset.iter().any(|(name, _)| name == dataset)
    }

    /// Applies these capacity, limit and image flags to a worker's configuration. `config.slots` must already be set.
    pub(crate) fn apply(self, config: Config) -> Result<Config, Failure> {
        let Self { host_memory, host_cpus, host_gpus, host_dataset, guards, images } = self;
        let config = images.apply(config)?;
        guards.apply(Config {
            memory_bytes: host_memory,
            millicpus: host_cpus,
            gpus: host_gpus.unwrap_or_default(),
            datasets: datasets::checked(host_dataset)?,
            ..config
        })
    }
}

fn memory(text: &str) -> Result<u64, String> {
    Some(size_bytes(text)?).filter(|bytes| *bytes > 0).ok_or_else(|| "write a size above 0, such as 60GiB".to_owned())
}

fn cores(text: &str) -> Result<u64, &'static str> {
    let cores = text.parse::<f64>().ok().filter(|cores| cores.is_finite());
    cores.map(millicpus).filter(|thousandths| *thousandths > 0).ok_or("write a number above 0, such as 8 or 7.5")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_more_than_nothing() {
        assert_eq!((cores("7.5"), memory("2GiB")), (Ok(7500), Ok(2 << 30)));
        assert!(["0", "-1", "inf", "NaN", "many"].iter().all(|text| cores(text).is_err()));
        assert!(memory("0GiB").is_err());
    }
}
