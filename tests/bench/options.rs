//! The command line.

use crate::rows::Name;

/// With five runs, the median is right even if two were disturbed.
pub(crate) const RUNS_MIN: usize = 5;

pub(crate) const USAGE: &str = "\
usage: longshore-bench [--rows NAME,... [OPTIONS] | --rows rest] [--runs N] [--list]

  --rows NAME,...  only these rows; does not update the benchmark pages in docs/
  --rows rest      continues the last run of all rows, with those that it has not finished
  --runs N         runs of each row and of its baseline, at least 5 [default: 5]
  --list           lists the rows and what they measure

OPTIONS:
  --containerd     measures on the containerd image store
  --user           runs the workers, and `longshore run`, as an ordinary user
  --only SIDE      runs only `ours` or the `baseline`, once, and judges no goal
  --small          tries the benchmarks of a large fleet at a small size, once, and judges no goal
  --workers N      the number of simulated workers; their load grows with it [default: 1000]
  --seconds N      how long `fleet-output` and `fleet-soak` last [default: 300 and 3600]
  --debug          makes scripts/bench.sh use the unoptimised build";

/// The parsed arguments.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Options {
    Run { rows: Rows, runs: usize, setting: Setting },
    List,
}

/// How a run differs from the one that the pages publish, which is root's on overlay2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) on_containerd: bool,
    pub(crate) as_user: bool,
    /// The one side to run.
    pub(crate) only: Option<Side>,
    pub(crate) is_small: bool,
    /// The number of simulated workers.
    pub(crate) workers: Option<usize>,
    /// How long a benchmark with a steady load lasts.
    pub(crate) seconds: Option<usize>,
}

impl Setting {
    /// Whether this run only tries the benchmarks. Each then runs once, and no goal is judged.
    pub(crate) fn is_trial(self) -> bool {
        self.is_small || self.only.is_some() || self.workers.is_some() || self.seconds.is_some()
    }
}

/// One of the two things that a benchmark compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Side {
    Ours,
    Baseline,
}

/// What to measure.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Rows {
    All,
    /// The benchmarks that the last full run did not finish.
    Rest,
    Named(Vec<Name>),
}

impl Rows {
    pub(crate) fn names(&self) -> &[Name] {
        match self {
            Self::All | Self::Rest => Name::ALL,
            Self::Named(names) => names,
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        if text == "rest" {
            return Ok(Self::Rest);
        }
        text.split(',').map(Name::parse).collect::<Result<_, _>>().map(Self::Named)
    }
}

impl Options {
    pub(crate) fn parse(args: impl IntoIterator<Item = String>) -> Result<Self, String> {
        let mut rows = Rows::All;
        let mut runs = RUNS_MIN;
        let mut setting = Setting::default();
        let mut is_debug = false;
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("{arg} needs a value"));
            match arg.as_str() {
                "--list" => return Ok(Self::List),
                "--containerd" => setting.on_containerd = true,
                "--user" => setting.as_user = true,
                "--only" => setting.only = Some(value()?.parse().map_err(|_| "--only takes `ours` or `baseline`")?),
                "--small" => setting.is_small = true,
                "--workers" => setting.workers = Some(count(&value()?)?),
                "--seconds" => setting.seconds = Some(count(&value()?)?),
                "--debug" => is_debug = true,
                "--rows" => rows = Rows::parse(&value()?)?,
                "--runs" => {
                    runs = count(&value()?)?;
                    if runs < RUNS_MIN {
                        return Err(format!("--runs {runs}: a median needs at least {RUNS_MIN} runs"));
                    }
                }
                _ => return Err(format!("unknown argument {arg}")),
            }
        }
        if (is_debug || setting != Setting::default()) && !matches!(rows, Rows::Named(_)) {
            return Err("OPTIONS need named rows: a full run overwrites the pages in docs/".to_owned());
        }
        Ok(Self::Run { rows, runs, setting })
    }
}

fn count(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|count| *count > 0).ok_or_else(|| format!("{text} is not a positive number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Options, String> {
        Options::parse(text.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn rows_are_selected_by_name_and_unknown_words_are_refused() {
        let setting = Setting::default();
        assert_eq!(parse(""), Ok(Options::Run { rows: Rows::All, runs: 5, setting }));
        assert_eq!(parse("--rows rest"), Ok(Options::Run { rows: Rows::Rest, runs: 5, setting }));
        assert_eq!(parse("--rows idle,chain10 --runs 7 --user"), {
            Ok(Options::Run {
                rows: Rows::Named(vec![Name::Idle, Name::Chain10]),
                runs: 7,
                setting: Setting { as_user: true, ..setting },
            })
        });
        assert_eq!(parse("--list"), Ok(Options::List));
        for wrong in [
            "--rows nothing",
            "--rows",
            "--runs 4",
            "--runs many",
            "idle",
            "--containerd",
            "--debug",
            "--rows idle --only both",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
