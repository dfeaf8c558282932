//! The resources that a step needs and that a host has. The core uses them to place steps, and the worker to admit
//! steps (`docs/internals/decisions/capacity.md`).

use std::fmt;
use std::iter::Sum;
use std::ops::Add;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The resources that steps need while they run. A resource without a limit counts as zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Size {
    /// Memory, in bytes.
    pub memory_bytes: u64,
    /// CPU in thousandths of a core, so that sums are exact.
    pub millicpus: u64,
    /// The number of GPUs.
    pub gpus: u64,
}

/// The resources that a worker has for all its steps together. Workers before 0.3.0 do not report a capacity, so they
/// get this type's default value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Capacity {
    /// Memory, in bytes. `None` if the amount is unknown, in which case memory is not counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// CPU in thousandths of a core. `None` if the amount is unknown, in which case CPU is not counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub millicpus: Option<u64>,
    /// The number of GPUs.
    pub gpus: u32,
}

/// Converts cores to thousandths of a core.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
pub fn millicpus(cores: f64) -> u64 {
    (cores * 1000.0).round() as u64
}

impl Size {
    /// The size of a step without limits.
    pub const NONE: Self = Self { memory_bytes: 0, millicpus: 0, gpus: 0 };

    /// The resources that are [reserved](Capacity::charge) for a step that runs alone: the whole host. Every sum that
    /// includes such a step has this value too.
    pub const ALL: Self = Self { memory_bytes: u64::MAX, millicpus: u64::MAX, gpus: u64::MAX };

    /// The total size of `count` steps of this size.
    #[must_use]
    pub fn times(self, count: usize) -> Self {
        self.map(|amount| amount.saturating_mul(count as u64))
    }

    /// The size rounded up to powers of two, so that steps of many sizes form few groups.
    #[must_use]
    pub fn class(self) -> Self {
        self.map(|amount| if amount == 0 { 0 } else { amount.checked_next_power_of_two().unwrap_or(u64::MAX) })
    }

    fn map(self, change: impl Fn(u64) -> u64) -> Self {
        self.zip(self, |amount, _| change(amount))
    }

    fn zip(self, other: Self, join: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            memory_bytes: join(self.memory_bytes, other.memory_bytes),
            millicpus: join(self.millicpus, other.millicpus),
            gpus: join(self.gpus, other.gpus),
        }
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::NONE, Add::add)
    }
}

impl Capacity {
    /// Whether the worker has reported nothing.
    pub fn is_unknown(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a step fits on the host when nothing else is running there.
    pub fn holds(self, size: Size) -> bool {
        self.exceeded_by(size).0 == Size::NONE
    }

    /// The resources that a step reserves. A step that is larger than the host reserves the whole host.
    pub fn charge(self, size: Size) -> Size {
        if self.holds(size) { size } else { Size::ALL }
    }

    /// Whether a step fits in addition to `taken`, the resources reserved by running steps and by steps waiting ahead
    /// of it. Only the kinds of resource that the step needs are checked. For example, a step that needs only memory
    /// can overtake a step that is waiting only for a GPU, which does not delay that step.
    pub fn admits(self, taken: Size, size: Size) -> bool {
        if !self.holds(size) {
            return taken == Size::NONE;
        }
        self.holds(size.zip(taken, |own, taken| if own == 0 { 0 } else { own.saturating_add(taken) }))
    }

    /// How many steps of this size can run at once. The result is at least one.
    pub fn places_for(self, size: Size) -> usize {
        let each = self.limits().zip(size, |has, needs| has.checked_div(needs).unwrap_or(u64::MAX));
        usize::try_from(each.memory_bytes.min(each.millicpus).min(each.gpus)).unwrap_or(usize::MAX).max(1)
    }

    /// For the resources in which `size` exceeds the host, returns the amounts needed and the amounts that the host
    /// has.
    pub fn exceeded_by(self, size: Size) -> (Size, Size) {
        let needs = size.zip(self.limits(), |needs, has| if needs > has { needs } else { 0 });
        (needs, needs.zip(self.limits(), |needs, has| if needs > 0 { has } else { 0 }))
    }

    fn limits(self) -> Size {
        let [memory_bytes, millicpus] = [self.memory_bytes, self.millicpus].map(|known| known.unwrap_or(u64::MAX));
        Size { memory_bytes, millicpus, gpus: self.gpus.into() }
    }
}

/// Formats the size, for example as `1.5 GiB of memory, 2 CPUs and 1 GPU`.
impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, bytes) = if self.memory_bytes >= 1 << 30 { ("GiB", 1 << 30) } else { ("MiB", 1 << 20) };
        // Round down, so that a host with just under 16 GiB is not shown as having enough for a step that needs 16 GiB.
        let memory = (self.memory_bytes as f64 / f64::from(bytes) * 100.0).floor() / 100.0;
        let plural = |is_one| if is_one { "" } else { "s" };
        let parts = [
            (self.memory_bytes, format!("{memory} {unit} of memory")),
            (self.millicpus, format!("{} CPU{}", self.millicpus as f64 / 1000.0, plural(self.millicpus == 1000))),
            (self.gpus, format!("{} GPU{}", self.gpus, plural(self.gpus == 1))),
        ];
        let parts: Vec<String> = parts.into_iter().filter(|(amount, _)| *amount > 0).map(|(_, text)| text).collect();
        match parts.as_slice() {
            [] => f.write_str("a slot"),
            [only] => f.write_str(only),
            [first @ .., last] => write!(f, "{} and {last}", first.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: Capacity = Capacity { memory_bytes: Some(16 << 30), millicpus: Some(4000), gpus: 1 };

    fn size(gibibytes: u64, cpus: u64, gpus: u64) -> Size {
        Size { memory_bytes: gibibytes << 30, millicpus: cpus * 1000, gpus }
    }

    #[test]
    fn a_step_fits_if_there_is_enough_of_all_that_it_needs_itself() {
        assert!(HOST.admits(size(12, 1, 0), size(4, 3, 1)));
        assert!(!HOST.admits(size(12, 1, 0), size(5, 0, 0)));
        assert!(!HOST.admits(size(0, 0, 1), size(1, 0, 1)));
        assert!(HOST.admits(size(8, 0, 2), size(8, 0, 0)), "another step waits for the device");
        assert!(Capacity::default().admits(size(99, 99, 0), size(99, 99, 0)));
        assert_eq!(
            [size(5, 1, 0), size(1, 0, 1), size(17, 0, 0), Size::NONE].map(|size| HOST.places_for(size)),
            [3, 1, 1, usize::MAX]
        );
    }

    #[test]
    fn a_larger_step_takes_the_whole_host() {
        let large = size(1, 5, 0);
        assert!(HOST.admits(Size::NONE, large));
        assert!(!HOST.admits(size(1, 0, 0), large) && !HOST.admits(HOST.charge(large), size(1, 0, 0)));
        assert_eq!(HOST.exceeded_by(large), (size(0, 5, 0), size(0, 4, 0)));
    }

    #[test]
    fn a_size_is_written_for_people() {
        assert_eq!(size(2, 1, 2).to_string(), "2 GiB of memory, 1 CPU and 2 GPUs");
        assert_eq!(Size { memory_bytes: (16 << 30) - 1, ..Size::NONE }.to_string(), "15.99 GiB of memory");
        let small = Size { memory_bytes: 64 << 20, millicpus: 500, gpus: 0 };
        assert_eq!(small.to_string(), "64 MiB of memory and 0.5 CPUs");
    }
}
