//! The change of the pass rate between two steps, with its confidence interval.

use std::collections::HashMap;

use longshore_core::view::{RowView, Verdict};
use longshore_inputs::rows::task_of;
use longshore_storage::store::StoreError;
use longshore_storage::store::results::{RowCursor, Rows};
use longshore_wire::results::summary::{PassRate, Z};
use serde::Serialize;

use super::changes::{EXAMINED_MAX, twins};
use super::member::Member;

/// Pairing reads every result of both steps. Beyond this many, the unpaired interval is narrow enough.
const PAIRED_MAX: u64 = 20_000;

/// A change of the pass rate with its 95% interval, each from -1 to 1.
#[derive(Debug, Serialize)]
pub struct Difference {
    change: f64,
    low: f64,
    high: f64,
    /// How many results have a score in both steps. `None` if the steps were compared as wholes.
    pairs: Option<u32>,
}

/// The results of one row or task that both steps have scored, and how many more of them pass now.
#[derive(Clone, Copy, Default)]
struct Cluster {
    pairs: u32,
    gain: i32,
}

/// `None` while there is nothing to compare.
pub async fn difference(now: &Member, before: &Member) -> Result<Option<Difference>, StoreError> {
    if now.counts().total().min(before.counts().total()) > PAIRED_MAX {
        return Ok(cautious_rate(now).zip(cautious_rate(before)).map(|(now, before)| unpaired(now, before)));
    }
    let (smaller, larger, sign) =
        if now.counts().total() <= before.counts().total() { (now, before, 1) } else { (before, now, -1) };
    let mut clusters = HashMap::<String, Cluster>::new();
    let mut after = None;
    loop {
        let page = smaller.read(Rows::ByNumber(None), after.as_ref(), EXAMINED_MAX).await?;
        let Some(last) = page.last() else { return Ok(paired(&clusters.into_values().collect::<Vec<_>>())) };
        after = Some(RowCursor::at_id(last.id));
        let twins = twins(&page, larger).await?;
        for row in &page {
            let Some((own, other)) = score(row).zip(twins.get(&(row.key.clone(), row.id.repeat)).and_then(score))
            else {
                continue;
            };
            let task = if smaller.samples().is_some() { task_of(&row.key) } else { &row.key };
            let cluster = clusters.entry(task.to_owned()).or_default();
            cluster.pairs += 1;
            cluster.gain += sign * (own - other);
        }
    }
}

fn score(row: &RowView) -> Option<i32> {
    row.verdict.filter(|it| matches!(it, Verdict::Passed | Verdict::Failed)).map(|it| (it == Verdict::Passed).into())
}

/// Agresti and Min's interval for matched pairs, with the variance taken between clusters. It adds half a cluster of
/// each of the four kinds, so that a few rows without a change do not give a width of zero.
fn paired(clusters: &[Cluster]) -> Option<Difference> {
    let pairs = Some(clusters.iter().map(|it| it.pairs).sum::<u32>()).filter(|pairs| *pairs > 0)?;
    let gain = f64::from(clusters.iter().map(|it| it.gain).sum::<i32>());
    let size = f64::from(pairs) / clusters.len() as f64;
    let total = f64::from(pairs) + 2.0 * size;
    let middle = gain / total;
    let squares: f64 = clusters.iter().map(|it| (f64::from(it.gain) - middle * f64::from(it.pairs)).powi(2)).sum();
    let half = Z * (squares + size * size * (1.0 + 2.0 * middle * middle)).sqrt() / total;
    let change = gain / f64::from(pairs);
    Some(Difference {
        change,
        low: (middle - half).clamp(-1.0, change),
        high: (middle + half).clamp(change, 1.0),
        pairs: Some(pairs),
    })
}

/// Counts all repeats and samples of a task as one trial.
fn cautious_rate(member: &Member) -> Option<PassRate> {
    let counts = member.counts();
    let size = f64::from(member.rows.repeat) * f64::from(member.samples().map_or(1, |samples| samples.most));
    Some(PassRate::wilson(PassRate::of(counts.passed, counts.scored())?.rate, counts.scored() as f64 / size))
}

/// Newcombe's interval for two independent rates.
fn unpaired(now: PassRate, before: PassRate) -> Difference {
    let change = now.rate - before.rate;
    // With `f64::hypot`, the program would need glibc 2.35, which RHEL 9 and Amazon Linux 2023 lack.
    let hypot = |one: f64, other: f64| (one * one + other * other).sqrt();
    let low = change - hypot(now.rate - now.low, before.high - before.rate);
    Difference { change, low, high: change + hypot(now.high - now.rate, before.rate - before.low), pairs: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_that_always_agree_give_the_interval_of_single_pairs() {
        // The closed form for 100 pairs, of which 15 gain and 5 lose.
        let half = Z * (21.0_f64 - 100.0 / 102.0).sqrt() / 102.0;
        for size in [1_u8, 8] {
            let kinds = [(1, 15), (-1, 5), (0, 80)]
                .map(|(gain, count)| vec![Cluster { pairs: size.into(), gain: gain * i32::from(size) }; count]);
            let found = paired(&kinds.concat()).unwrap();
            assert!((found.low - (10.0 / 102.0 - half)).abs() < 1e-9 && (found.change - 0.1).abs() < 1e-9, "{found:?}");
        }
    }

    #[test]
    fn two_independent_rates_get_newcombes_interval() {
        let found = unpaired(PassRate::of(56, 70).unwrap(), PassRate::of(48, 80).unwrap());
        assert!((found.low - 0.0524).abs() < 1e-4 && (found.high - 0.3339).abs() < 1e-4, "{found:?}");
    }
}
