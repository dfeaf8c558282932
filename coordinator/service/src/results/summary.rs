//! Summarizes a step's results in one pass.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use longshore_core::view::{RowView, Verdict};
use longshore_storage::blobs::Blobs;
use longshore_wire::results::record::{Record, text_of};
use longshore_wire::results::summary::{Group, HostRows, PassRate, Summary};

use super::error::ResultsError;
use super::member::Member;
use super::records::{Records, Row};
use super::tally::Tally;

/// How many slow rows and how many flaky rows a summary names: few enough to take in at a glance.
const NAMED_MAX: usize = 10;

/// Limits the groups, so that grouping by a field that differs in every row cannot exhaust memory.
const GROUPS_MAX: usize = 1000;

/// A longer value is an answer, and not the name of a group.
const GROUP_BYTES_MAX: usize = 200;

/// The values of k for which papers usually report pass@k.
const USUAL_K: [u32; 6] = [1, 2, 5, 10, 50, 100];

/// A host is flagged as possibly faulty only after this many infrastructure failures, because one or two can happen on
/// any host.
const SUSPECT_INFRA_MIN: u64 = 3;

/// A host is flagged as possibly faulty only if it fails this many times as often as the other hosts. Statistical
/// significance alone is not enough, because with many attempts even a tiny difference is significant.
const SUSPECT_FACTOR: f64 = 3.0;

/// The optional parts of a summary.
#[derive(Clone, Debug, Default)]
pub struct SummaryOptions {
    /// The field by which rows are grouped, or `values.NAME` for one of their values.
    pub by: Option<String>,
    /// The values of k for pass@k, each at least 1. If the list is empty, the summary uses customary values, up to and
    /// including the largest k for which every row or task has enough results.
    pub k: Vec<u32>,
}

/// Reads all results of a step, and returns their summary.
pub async fn summarize(member: &Member, blobs: &Blobs, options: &SummaryOptions) -> Result<Summary, ResultsError> {
    let mut sums = Sums::new(member, options);
    let mut records = Records::new(member.clone(), blobs.clone());
    while let Some(rows) = records.next_rows().await? {
        for row in rows {
            if let Row::Begun { view, .. } = &row {
                sums.add_hosts(view);
            }
            sums.add(row.into_record());
        }
    }
    sums.finish(member)
}

#[derive(Default)]
struct Sums<'a> {
    by: Option<&'a str>,
    ks: Vec<u32>,
    has_samples: bool,
    all: Tally,
    groups: IndexMap<Option<String>, Tally>,
    ungrouped: u64,
    /// Whether any row has the field or the value by which the rows are grouped.
    has_seen_by: bool,
    first_fields: Option<Vec<String>>,
    slowest: Vec<Record>,
    flaky: Vec<Record>,
    flaky_count: u64,
    tried_again: u64,
    out_of_memory: u64,
    hosts: BTreeMap<String, HostRows>,
}

impl<'a> Sums<'a> {
    fn new(member: &Member, options: &'a SummaryOptions) -> Self {
        let samples = member.samples();
        let fewest = samples.map_or(1, |samples| samples.fewest).saturating_mul(member.rows.repeat);
        let most = samples.map_or(1, |samples| samples.most).saturating_mul(member.rows.repeat);
        let mut ks = match options.k.as_slice() {
            // By default, report pass@k only up to `fewest`, the smallest number of results for any task. A larger k
            // would have to exclude the tasks with too few results.
            [] if most > 1 => USUAL_K.into_iter().filter(|k| *k < fewest).chain([fewest]).collect(),
            ks => ks.to_vec(),
        };
        ks.retain(|k| (1..=most).contains(k));
        ks.sort_unstable();
        ks.dedup();
        Self {
            by: options.by.as_deref(),
            all: Tally::new(&ks, samples.is_some()),
            has_samples: samples.is_some(),
            ks,
            ..Self::default()
        }
    }

    fn add(&mut self, record: Record) {
        self.all.add(&record);
        if let Some(by) = self.by {
            self.first_fields.get_or_insert_with(|| record.fields.keys().map(|name| format!("`{name}`")).collect());
            let field = record.fields.get(by).map(text_of);
            let written = by.strip_prefix("values.").and_then(|name| record.written(name));
            self.has_seen_by |= field.is_some() || written.is_some();
            let value = field.or(written.filter(|it| it.len() <= GROUP_BYTES_MAX)).map(String::from);
            if self.groups.len() < GROUPS_MAX || self.groups.contains_key(&value) {
                self.groups.entry(value).or_insert_with(|| Tally::new(&self.ks, self.has_samples)).add(&record);
            } else {
                self.ungrouped += 1;
            }
        }
        self.tried_again += u64::from(record.tried_again);
        self.out_of_memory += u64::from(record.out_of_memory);
        self.flaky_count += u64::from(record.flaky);
        if record.flaky && self.flaky.len() < NAMED_MAX {
            self.flaky.push(record.clone());
        }
        let place = self.slowest.partition_point(|other| other.seconds >= record.seconds);
        if record.seconds.is_some() && place < NAMED_MAX {
            self.slowest.insert(place, record);
            self.slowest.truncate(NAMED_MAX);
        }
    }

    fn add_hosts(&mut self, row: &RowView) {
        let is_made =
            !row.view.cached && matches!(row.verdict, Some(Verdict::Passed | Verdict::Failed | Verdict::Unscored));
        let made = row.host.iter().filter(|_| is_made).map(|host| (host, 0));
        for (host, infra) in made.chain(row.infra_hosts.iter().map(|host| (host, 1))) {
            let of_host = self.hosts.entry(host.clone()).or_default();
            of_host.attempts += 1;
            of_host.infra += infra;
        }
    }

    fn finish(self, member: &Member) -> Result<Summary, ResultsError> {
        let step = member.step.clone();
        let scores = self.all.finish();
        let pending = member.rows.total.unwrap_or(0).saturating_sub(scores.counts.total());
        if let (Some(field), Some(known)) = (self.by, self.first_fields)
            && pending == 0
            && !self.has_seen_by
        {
            return Err(ResultsError::UnknownField { step, field: field.to_owned(), known });
        }
        Ok(Summary {
            step,
            outcome: member.outcome.clone(),
            total: member.rows.total,
            repeat: member.rows.repeat,
            samples: member.samples(),
            assumptions: member.rows.data.iter().flat_map(|data| data.assumptions.clone()).collect(),
            pending,
            scores,
            groups: self.groups.into_iter().map(|(value, tally)| Group { value, scores: tally.finish() }).collect(),
            ungrouped: self.ungrouped,
            slowest: self.slowest,
            flaky: self.flaky,
            flaky_count: self.flaky_count,
            tried_again: self.tried_again,
            restarted: member.rows.counts.restarted,
            out_of_memory: self.out_of_memory,
            cached: member.rows.counts.cached,
            containers: member.rows.counts.containers.clone(),
            hosts: with_suspects(self.hosts),
        })
    }
}

/// Marks the suspect hosts. A host is suspect if its rate of infrastructure failures is several times the other hosts'
/// rate, and the two confidence intervals do not overlap.
fn with_suspects(hosts: BTreeMap<String, HostRows>) -> Vec<HostRows> {
    let (attempts, infra) =
        hosts.values().fold((0, 0), |(attempts, infra), it| (attempts + it.attempts, infra + it.infra));
    let judged = hosts.into_iter().map(|(host, it)| {
        let shares = PassRate::of(it.infra, it.attempts).zip(PassRate::of(infra - it.infra, attempts - it.attempts));
        let stands_out =
            shares.is_some_and(|(own, rest)| own.low > rest.high && own.rate >= SUSPECT_FACTOR * rest.rate);
        HostRows { host, suspect: stands_out && it.infra >= SUSPECT_INFRA_MIN, ..it }
    });
    judged.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_suspect_only_if_it_stands_out() {
        let suspects = |hosts: &[(u64, u64)]| {
            let host =
                |(infra, attempts): &(u64, u64)| HostRows { infra: *infra, attempts: *attempts, ..HostRows::default() };
            let hosts = hosts.iter().enumerate().map(|(n, it)| (n.to_string(), host(it))).collect();
            with_suspects(hosts).iter().filter(|it| it.suspect).map(|it| it.host.clone()).collect::<Vec<_>>()
        };
        assert_eq!(suspects(&[(1, 80), (12, 40), (0, 80)]), ["1"]);
        assert!(suspects(&[(40, 40)]).is_empty(), "there are no others");
        assert!(suspects(&[(2, 2), (0, 500)]).is_empty(), "too few");
        assert!(suspects(&[(4, 80), (1, 80)]).is_empty(), "chance");
        assert!(suspects(&[(1500, 100_000), (1000, 100_000)]).is_empty(), "certain, but small");
    }
}
