//! The command line.

use crate::rows::Name;

/// With five runs, the median is right even if two were disturbed.
pub(crate) const RUNS_MIN: usize = 5;

pub(crate) const USAGE: &str = "\
usage: longshore-bench [--rows NAME,... [--containerd] [--user] | --rows rest] [--runs N] [--list]

  --rows NAME,...  only these rows; does not update the benchmark pages in docs/
  --containerd     measures them on the containerd image store
  --user           runs their workers, and `longshore run`, as an ordinary user
  --rows rest      continues the last run of all rows, with those that it has not finished
  --runs N         runs of each row and of its baseline, at least 5 [default: 5]
  --list           lists the rows and what they measure";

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
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("{arg} needs a value"));
            match arg.as_str() {
                "--list" => return Ok(Self::List),
                "--containerd" => setting.on_containerd = true,
                "--user" => setting.as_user = true,
                "--rows" => rows = Rows::parse(&value()?)?,
                "--runs" => {
                    let text = value()?;
                    runs = text.parse().map_err(|_| format!("{text} is not a number"))?;
                    if runs < RUNS_MIN {
                        return Err(format!("--runs {runs}: a median needs at least {RUNS_MIN} runs"));
                    }
                }
                _ => return Err(format!("unknown argument {arg}")),
            }
        }
        if setting != Setting::default() && !matches!(rows, Rows::Named(_)) {
            return Err("--containerd and --user need named rows: a full run overwrites the pages in docs/".to_owned());
        }
        Ok(Self::Run { rows, runs, setting })
    }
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
        for wrong in ["--rows nothing", "--rows", "--runs 4", "--runs many", "idle", "--containerd"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
