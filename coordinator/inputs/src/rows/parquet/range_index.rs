//! An index of evenly spaced integers, which pandas stores in a file's metadata and not as a column.

use parquet::file::metadata::FileMetaData;
use serde_json::Value;

/// A named pandas index, such as `task_id` after `set_index("task_id")`. An unnamed index is ignored, because it holds
/// only row positions.
pub(super) struct RangeIndex {
    /// The index's name, as a JSON string.
    name: String,
    start: i128,
    step: i128,
}

impl RangeIndex {
    pub(super) fn of(file: &FileMetaData) -> Option<Self> {
        let pandas = file.key_value_metadata()?.iter().find(|pair| pair.key == "pandas")?;
        let pandas: Value = serde_json::from_str(pandas.value.as_ref()?).ok()?;
        let index = pandas["index_columns"].as_array()?.iter().find(|index| index["kind"] == "range")?;
        let name = index["name"].as_str()?;
        let number = |field: &str| index[field].as_i64().map(i128::from);
        let start = number("start")?;
        let step = number("step")?;
        // Check that the index has as many values as the file has rows. A slice of a table keeps the whole table's
        // metadata, so the lengths can differ. In that case pandas ignores the index too.
        let length = (number("stop")? - start + step - step.signum()).checked_div(step)?;
        let is_column = file.schema().get_fields().iter().any(|field| field.name() == name);
        (length == i128::from(file.num_rows()) && !is_column).then(|| Self {
            name: index["name"].to_string(),
            start,
            step,
        })
    }

    /// Adds the index to the JSON object of the row at this position.
    pub(super) fn add_to(&self, row: &mut Vec<u8>, position: i64) {
        row.pop();
        let comma = if row.len() > 1 { "," } else { "" };
        let value = self.start + self.step * i128::from(position);
        row.extend(format!("{comma}{}:{value}}}", self.name).bytes());
    }
}
