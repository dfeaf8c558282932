//! The statistical formulas for summarizing results: confidence intervals for pass rates, and pass@k.

use longshore_wire::results::summary::PassRate;

/// The sums from which the pass rate's confidence interval is computed. Each row is a cluster of n scored repeats, of
/// which c passed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clusters {
    rows: u64,
    n: u64,
    c: u64,
    nn: u64,
    cc: u64,
    nc: u64,
}

impl Clusters {
    pub(super) fn add(&mut self, n: u64, c: u64) {
        self.rows += u64::from(n > 0);
        self.n += n;
        self.c += c;
        self.nn += n * n;
        self.cc += c * c;
        self.nc += n * c;
    }

    /// Computes the pass rate with its Wilson confidence interval. A row's repeats are correlated, so they carry less
    /// information than the same number of distinct rows. The interval therefore uses the effective sample size: the
    /// number of independent trials that would give the variance observed between rows.
    pub(super) fn pass_rate(&self) -> Option<PassRate> {
        if self.n == self.rows {
            return PassRate::of(self.c, self.n);
        }
        let rows = self.rows as f64;
        let n = self.n as f64;
        let rate = self.c as f64 / n;
        if self.rows == 1 || self.c == 0 || self.c == self.n {
            // The variance between rows cannot be estimated, so count each row as one trial.
            return Some(PassRate::wilson(rate, rows));
        }
        let squares = self.cc as f64 - 2.0 * rate * self.nc as f64 + rate * rate * self.nn as f64;
        let variance = rows / (rows - 1.0) * squares.max(0.0) / (n * n);
        Some(PassRate::wilson(rate, (rate * (1.0 - rate) / variance).clamp(1.0, n)))
    }
}

/// Estimates the chance that at least one of k repeats passes, given that c of n passed. The formula 1 − C(n − c, k) /
/// C(n, k) is computed as a product, which cannot overflow.
pub(super) fn pass_at_k(n: u32, c: u32, k: u32) -> f64 {
    if n - c < k {
        return 1.0;
    }
    1.0 - (n - c + 1..=n).map(|i| 1.0 - f64::from(k) / f64::from(i)).product::<f64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate_of(rows: impl IntoIterator<Item = (u64, u64)>) -> PassRate {
        let mut clusters = Clusters::default();
        rows.into_iter().for_each(|(n, c)| clusters.add(n, c));
        clusters.pass_rate().unwrap()
    }

    #[test]
    fn the_interval_is_wilsons() {
        for (passed, scored, low, high) in [(81, 263, 0.2553, 0.3662), (0, 20, 0.0, 0.1611), (20, 20, 0.8389, 1.0)] {
            let found = rate_of((0..scored).map(|row| (1, u64::from(row < passed))));
            assert!((found.low - low).abs() < 1e-4 && (found.high - high).abs() < 1e-4, "{found:?}");
        }
        assert_eq!(Clusters::default().pass_rate(), None);
    }

    #[test]
    fn repeats_narrow_the_interval_only_as_far_as_they_differ() {
        let width = |rate: PassRate| rate.high - rate.low;
        let once = PassRate::of(50, 100).unwrap();
        let independent = PassRate::of(500, 1000).unwrap();
        let alike = rate_of((0..100).map(|row| (10, row % 2 * 10)));
        assert!((width(once)..1.01 * width(once)).contains(&width(alike)), "{alike:?}");
        let mixed = rate_of((0..100).map(|row| (10, 2 + row % 2 * 6)));
        assert!((1.5 * width(independent)..0.7 * width(once)).contains(&width(mixed)), "{mixed:?}");
        assert_eq!(rate_of([(10, 5); 100]), independent);
        assert_eq!(Some(rate_of([(10, 10); 100])), PassRate::of(100, 100));
    }

    #[test]
    fn pass_at_k_is_the_share_of_the_draws_that_have_a_pass() {
        for (c, k) in (0..=8).flat_map(|c| (1..=8).map(move |k| (c, k))) {
            let draws: Vec<u8> = (0..=u8::MAX).filter(|draw| draw.count_ones() == k).collect();
            let with_pass = draws.iter().filter(|draw| draw.trailing_zeros() < c).count();
            assert!((pass_at_k(8, c, k) - with_pass as f64 / draws.len() as f64).abs() < 1e-12, "{c} {k}");
        }
    }
}
