//! A run with rows: `prepare`, then `answer` for each row, then `check` on that row's files.

use serde_json::json;

use super::Image;
use crate::rng::Rng;

/// The exit code of the row that fails.
pub const ROW_EXIT: u8 = 3;

/// The rows of a run.
#[derive(Clone, Debug)]
pub struct RowsPlan {
    pub count: u64,
    pub repeat: u32,
    pub parallel: u64,
    /// The number of the row whose `answer` always fails. There may be no such row.
    pub fails: u64,
    pub runs_ms: u64,
    pub has_check: bool,
    pub is_cached: bool,
}

impl RowsPlan {
    pub(super) fn random(rng: &mut Rng) -> Self {
        Self {
            count: rng.between(2, 6),
            repeat: 1 + u32::from(rng.permille(300)),
            parallel: rng.between(1, 6),
            fails: rng.between(1, 8),
            runs_ms: rng.below(3_000),
            has_check: rng.permille(600),
            is_cached: rng.permille(400),
        }
    }

    /// The names of the steps that run once per row.
    pub fn members(&self) -> &'static [&'static str] {
        if self.has_check { &["answer", "check"] } else { &["answer"] }
    }

    /// The run's steps. Each per-row step outputs, as its values, the content of the file that `prepare` created. The
    /// values therefore show which files the step started from.
    pub(super) fn steps(&self, image: Image) -> Vec<serde_json::Value> {
        let seconds = self.runs_ms as f64 / 1_000.0;
        let fails = self.fails;
        let show = "cat /seen >> $LONGSHORE_OUTPUT";
        let answer = format!(
            "echo row$N=$LONGSHORE_REPEAT >> /seen\n{show}\necho row $N\nsleep {seconds}\n[ \"$N\" != {fails} ] || exit {ROW_EXIT}"
        );
        let for_each = json!({ "range": [1, self.count], "repeat": self.repeat, "parallel": self.parallel });
        let mut steps = vec![
            json!({ "name": "prepare", "image": image.reference(), "run": "echo prepared=1 > /seen" }),
            json!({
                "name": "answer", "from": "prepare", "for_each": for_each, "env": { "N": "${{ row.n }}" },
                "cache": self.is_cached, "run": answer,
            }),
        ];
        steps.extend(
            self.has_check.then(|| json!({ "name": "check", "from": "answer", "cache": self.is_cached, "run": show })),
        );
        steps
    }
}
