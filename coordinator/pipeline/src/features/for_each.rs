//! The pipeline key `for_each`, which runs a step once for each row of a data set. The resolver, not this module, finds
//! the step that produces the data set and the fields that templates use.

use longshore_protocol::StepName;
use schemars::JsonSchema;
use serde::Deserialize;

use super::outputs;
use crate::diagnostic::Diagnostic;
use crate::limits::{self, Check};
use crate::matrix::Values;
use crate::reader::{Reader, all};
use crate::rows::{Entries, FileLayout, ForEach, RANGE_FIELD, REPEAT_MAX, ROWS_MAX, RowData, RowSource, check_row_key};
use crate::syntax::scalars::{Either, Scalar, Templated};
use crate::syntax::tree::Node;

/// The maximum number of required fields. There is a limit because every row is searched for every field.
const FIELDS_MAX: usize = 1000;

/// The maximum number of row keys that a user can select to run. It is more than fits on a command line. A limit is
/// needed because the keys stay in memory with the run.
const ONLY_KEYS_MAX: usize = 10_000;

/// The value of `for_each`: a file name, or a mapping with all settings.
pub(crate) type RawForEach = Either<String, RawRows>;

/// The long form of `for_each`. The rows come from a `file`, from a `range`, or from a `file` in the outputs of another
/// `step`.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = ["tasks.jsonl", {"range": 100}]))]
pub(crate) struct RawRows {
    /// A Parquet, JSON, JSON lines, CSV or TSV file, or a directory of shards. The path is relative to the pipeline
    /// file, or names one of the outputs of `step`.
    file: Option<String>,
    /// The step that writes `file`. The step with `for_each` waits for it.
    pub(crate) step: Option<String>,
    /// A number N, which gives the rows `{"n": 1}` to `{"n": N}`, or a list with the first and the last number.
    #[schemars(extend("examples" = [100, [0, 99]]))]
    range: Option<Either<Templated<u64>, Vec<Templated<i64>>>>,
    /// The field that identifies a row; the row's number by default.
    key: Option<String>,
    /// Whether rows with the same key are samples of one task, over which the summary estimates pass@k.
    samples: Option<bool>,
    /// The names of the columns of a CSV or TSV file that has no header.
    columns: Option<Vec<Scalar>>,
    /// For a file that is a single JSON object: whether its entries are `rows` or `columns`. By default this is
    /// detected from the file.
    entries: Option<Entries>,
    /// How many times each row runs, 1 to 1000; 1 by default.
    #[schemars(range(min = 1, max = 1000))]
    repeat: Option<Templated<u32>>,
    /// How many rows may be in progress at once; as many as the pool takes by default.
    #[schemars(range(min = 1))]
    parallel: Option<Templated<u32>>,
    /// The share of the rows that must pass for the step to pass, such as `90%`; `100%` by default.
    min_passed: Option<Scalar>,
}

/// Reads `for_each`. `step` is the step instance that the key `for_each.step` refers to.
pub(crate) fn read(
    reader: &mut impl Reader,
    written: &RawForEach,
    step: Option<StepName>,
    node: &Node,
    values: &Values,
) -> Option<ForEach> {
    let raw = match written {
        Either::Short(file) => &RawRows { file: Some(file.clone()), ..RawRows::default() },
        Either::Long(raw) => raw,
    };
    let source = source(reader, raw, step, node, values);
    let key = reader.optional(raw.key.as_ref(), node.get("key"), values, |key| limits::plain("`key`", key));
    let [repeat, parallel] = [("repeat", &raw.repeat), ("parallel", &raw.parallel)].map(|(key, written)| {
        written.as_ref().map_or(Some(None), |it| reader.whole(key, &it.text, node.get(key), values).map(Some))
    });
    let place = node.get("min_passed");
    let min_passed_percent = raw.min_passed.as_ref().map_or(Some(100.0), |text| {
        let text = reader.render(&text.0, place, values)?;
        reader.check(percent(&text), place)
    });
    let for_each = ForEach {
        source: source?,
        key: key?,
        layout: FileLayout {
            samples: raw.samples.unwrap_or(false),
            columns: raw.columns.iter().flatten().map(|name| name.0.clone()).collect(),
            entries: raw.entries,
        },
        repeat: repeat?.unwrap_or(1),
        parallel: parallel?,
        min_passed_percent: min_passed_percent?,
        fields: Vec::new(),
        image_fields: Vec::new(),
        only_keys: Vec::new(),
        limit: None,
        data: None,
    };
    reader.check(check(&for_each), Some(node)).map(|()| for_each)
}

fn source(
    reader: &mut impl Reader,
    raw: &RawRows,
    step: Option<StepName>,
    node: &Node,
    values: &Values,
) -> Option<RowSource> {
    let file_place = node.get("file").or(Some(node));
    match (&raw.file, &raw.range, step) {
        (Some(file), None, None) => {
            let path = reader.checked(file, file_place, values, |path| limits::plain("the file", path))?;
            Some(RowSource::File { path })
        }
        (Some(file), None, Some(step)) => {
            let path = reader.checked(file, file_place, values, outputs::check_input_path)?;
            Some(RowSource::Output { step, path: outputs::as_stored(&path) })
        }
        (None, Some(Either::Short(count)), None) => {
            Some(RowSource::Range { first: 1, last: reader.whole("range", &count.text, node.get("range"), values)? })
        }
        (None, Some(Either::Long(ends)), None) => {
            let place = node.get("range");
            let ends = ends.iter().zip(place?.items());
            let ends = all(ends.map(|(end, place)| reader.whole("range", &end.text, Some(place), values)))?;
            let wrong = |_| "`range` must be a number, or a list of two: the first and the last".to_owned();
            let [first, last] = reader.check(<[i64; 2]>::try_from(ends).map_err(wrong), place)?;
            Some(RowSource::Range { first, last })
        }
        _ => {
            let error = Diagnostic::new("`for_each` must have `file`, or `range`, or `step` and `file`");
            reader.report(error.at(node.head(), "where do the rows come from?").may_follow());
            None
        }
    }
}

/// Parses a percentage. The percent sign is required, because `1` could mean all rows, or one in a hundred.
fn percent(text: &str) -> Result<f64, String> {
    let number = if text == "0" { Some(text) } else { text.strip_suffix('%') };
    let number = number.and_then(|number| number.trim_end().parse().ok()).filter(|it| (0.0..=100.0).contains(it));
    number.ok_or_else(|| format!("`min_passed` must be `0%` to `100%`, not `{text}`"))
}

pub(crate) fn check(for_each: &ForEach) -> Check {
    let ForEach {
        source,
        key,
        layout,
        repeat,
        parallel,
        min_passed_percent,
        fields,
        image_fields,
        only_keys,
        limit,
        data,
    } = for_each;
    if !(1..=REPEAT_MAX).contains(repeat) {
        return Err(format!("`repeat` must be 1 to {REPEAT_MAX}"));
    }
    if *parallel == Some(0) {
        return Err("`parallel` must be at least 1".to_owned());
    }
    if !(0.0..=100.0).contains(min_passed_percent) {
        return Err("`min_passed` must be `0%` to `100%`".to_owned());
    }
    key.as_deref().map_or(Ok(()), |key| limits::plain("`key`", key))?;
    if fields.len().max(image_fields.len()) > FIELDS_MAX {
        return Err(format!("its templates use more than {FIELDS_MAX} fields of a row"));
    }
    check_selection(*limit, only_keys)?;
    check_layout(layout, source)?;
    if let Some(data) = data {
        for_each.check_count(data.count)?;
        if data.assumptions.len() > RowData::ASSUMPTIONS_MAX {
            return Err(format!("its rows have more than {} assumptions", RowData::ASSUMPTIONS_MAX));
        }
        data.assumptions.iter().try_for_each(|text| limits::plain("an assumption about its rows", text))?;
    }
    match source {
        RowSource::File { path } => limits::plain("the file", path),
        RowSource::Output { path, .. } => outputs::check_input_path(path),
        RowSource::Range { first, last } if last < first => Err(format!("the range from {first} to {last} is empty")),
        RowSource::Range { first, last } if last.abs_diff(*first) >= ROWS_MAX => {
            Err(format!("the range from {first} to {last} has more than {ROWS_MAX} rows"))
        }
        RowSource::Range { first, last } => match key.iter().chain(fields).find(|field| *field != RANGE_FIELD) {
            Some(field) => Err(format!("the rows of a range have no field `{field}`, only `{RANGE_FIELD}`")),
            None => for_each.check_count(last.abs_diff(*first) + 1),
        },
    }
}

fn check_layout(layout: &FileLayout, source: &RowSource) -> Check {
    if matches!(source, RowSource::Range { .. }) && !layout.is_default() {
        return Err("`samples`, `columns` and `entries` describe a `file`, not a `range`".to_owned());
    }
    if layout.entries.is_some() && !layout.columns.is_empty() {
        return Err("`columns` describes a table and `entries` a JSON file; remove one of them".to_owned());
    }
    if layout.columns.len() > FIELDS_MAX {
        return Err(format!("`columns` has more than {FIELDS_MAX} names"));
    }
    layout.columns.iter().try_for_each(|name| limits::plain("a name in `columns`", name))
}

pub(crate) fn check_selection(limit: Option<u64>, keys: &[String]) -> Check {
    if limit == Some(0) {
        return Err("the limit of rows must be at least 1".to_owned());
    }
    if keys.len() > ONLY_KEYS_MAX {
        return Err(format!("{} rows are selected by their keys, the limit is {ONLY_KEYS_MAX}", keys.len()));
    }
    keys.iter().try_for_each(|key| check_row_key(key).map_err(|why| format!("the key of a selected row {why}")))
}
