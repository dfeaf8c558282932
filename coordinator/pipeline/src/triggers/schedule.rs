//! A cron expression with a time zone.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum length of a cron expression. Only an expression that lists every minute could be longer.
const CRON_BYTES_MAX: usize = 400;

/// When a pipeline runs automatically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Schedule {
    /// Minute, hour, day of the month, month and day of the week.
    pub cron: String,
    /// The IANA name of the time zone.
    pub timezone: String,
}

impl Schedule {
    /// The next due time after `ms`, both in milliseconds since the Unix epoch. A time of day that a clock change skips
    /// is due right after the change. A time of day that occurs twice is due the first time.
    pub fn next_after(&self, ms: u64) -> Option<u64> {
        let second = Timestamp::from_second(i64::try_from(ms / 1000).ok()?).ok()?;
        let next =
            self.parsed().ok()?.find_next_occurrence(&second.to_zoned_datetime(self.zone().ok()?), false).ok()?;
        u64::try_from(next.timestamp().as_millisecond()).ok()
    }

    pub(super) fn parsed(&self) -> Result<Cron, String> {
        let is_short = self.cron.len() <= CRON_BYTES_MAX;
        if !is_short || (self.cron.split_whitespace().count() != 5 && !self.cron.starts_with('@')) {
            return Err("`cron` has five fields: minute, hour, day of the month, month, day of the week".to_owned());
        }
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed);
        let parser = parser.sloppy_ranges(true).fixed_time_rule(FixedTimeRule::NoWildcard).build();
        parser.parse(&self.cron).map_err(|error| format!("`{}` is not a valid cron expression: {error}", self.cron))
    }

    pub(super) fn zone(&self) -> Result<TimeZone, String> {
        let found = TimeZoneDatabase::bundled().get(&self.timezone).ok().filter(|zone| !zone.is_unknown());
        found.ok_or_else(|| "there is no such time zone; write a name such as Europe/Berlin or UTC".to_owned())
    }
}
