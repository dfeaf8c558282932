//! Random choices that can be reproduced from a seed.

/// `SplitMix64` (Steele, Lea, Flood 2014): small, and the same on every machine.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// The same seed gives the same choices.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The seed in `SEED`, else a new one. Prints it, so that a failure can be repeated.
    pub fn seed() -> u64 {
        let given = std::env::var("SEED").ok().map(|text| text.parse().expect("SEED is a number"));
        let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
        let seed = given.unwrap_or(high ^ low);
        println!("SEED={seed}");
        seed
    }

    /// The seeds of a test's cases: the one in `SEED`, else `count` new ones for each unit of `SCALE`.
    pub fn seeds(count: usize) -> impl Iterator<Item = u64> {
        (Self::seed()..).take(if std::env::var_os("SEED").is_some() { 1 } else { count * Self::scale() })
    }

    /// The factor in `SCALE`, by which a test multiplies its cases.
    pub fn scale() -> usize {
        std::env::var("SCALE").map_or(1, |text| text.parse().expect("SCALE is a number"))
    }

    /// Any number.
    #[allow(clippy::should_implement_trait)] // it never ends
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number from 0 to `end`, exclusive.
    pub fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next() % end as u64).expect("it is below a usize")
    }

    /// True with this chance, in percent.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.next() % 100 < chance
    }

    /// Picks a random element of the slice.
    pub fn pick<'a, T>(&mut self, of: &'a [T]) -> &'a T {
        &of[self.below(of.len())]
    }

    /// Puts the items into a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }
}
