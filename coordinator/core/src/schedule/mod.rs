//! Decides which ready step is dispatched next. This data is derived from the state and never journalled, so a new
//! leader rebuilds it.
//!
//! A ready step first needs a place in its concurrency group ([`Groups`]). Then it waits in a *lane*, a waiting line
//! for steps that can go to the same workers ([`Ready`]). It stays there until a queue has room ([`Slots`]) and its
//! tenant and run have received the least slot-time ([`FairShare`]). A step with resource requirements also waits until
//! it fits beside a worker's [`Loads`] and [`Reservations`].
//!
//! [`Demands`] groups the same steps by the snapshot that they start from, and [`EqualSteps`] by their cache key.

mod abilities;
mod by_room;
mod demand;
mod equal;
mod fair_share;
mod groups;
mod least_first;
mod loads;
mod ready;
mod run_groups;
mod slots;

pub(crate) use self::abilities::{Abilities, DatasetMatch, OfferedDatasets, WantedDatasets};
pub(crate) use self::demand::{Demand, DemandKey, Demands, Requirements, Search};
pub(crate) use self::equal::EqualSteps;
pub use self::fair_share::WEIGHT_MAX;
pub(crate) use self::fair_share::{FairShare, is_behind};
pub(crate) use self::groups::{GroupMember, GroupName, Groups};
pub(crate) use self::loads::{Loads, Reservation, Reservations};
pub(crate) use self::ready::{Lane, Ready, ReadyStep};
pub(crate) use self::run_groups::RunGroups;
pub(crate) use self::slots::{Needs, SAMPLE, Slots, WorkerSlots};
