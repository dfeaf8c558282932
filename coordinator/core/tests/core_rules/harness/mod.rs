//! What the tests share: a core under test, workers that talk to it, and short names for their messages.

mod batch;
mod decisions;
mod messages;
mod queue;
mod results;
mod rows;
mod sharing;
mod simulated_fleet;
mod steps;
mod test_core;
mod workers;

pub(crate) use self::batch::{Batch, ending};
pub(crate) use self::decisions::{NOTHING, ReadDecision, abandon, cancel, cancel_at_once, to};
pub(crate) use self::messages::{
    FAILED, claim, engine_failure, files_of, finished, finished_record, finished_with_output, hello, own_queue,
    pool_queue, preparing, rebuild, running, snapshot, worker_id,
};
pub(crate) use self::results::{claim_of, names, outputs, parsed};
pub(crate) use self::sharing::{image, location, orders};
pub(crate) use self::simulated_fleet::{SimulatedFleet, jain_index};
pub(crate) use self::steps::{
    after, cached, child, child_after, grouped, keep_going, on_chained_build, pipeline, step, with_cache_key,
    with_retries,
};
pub(crate) use self::test_core::{EPOCH, TestCore};
pub(crate) use self::workers::FIRST_START;
