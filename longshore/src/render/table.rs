//! Tables with aligned columns.

use unicode_width::UnicodeWidthStr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Align {
    Left,
    Right,
}

/// A table with aligned columns. Cells can contain colour codes, which take no width.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<Align>,
    rows: Vec<Vec<String>>,
}

/// The gap between columns. One space would be too little beside right-aligned numbers.
const GAP: &str = "  ";

impl Table {
    /// A table with the headings of its first columns, which are aligned left.
    pub(crate) fn new<'a>(heads: impl IntoIterator<Item = &'a str>) -> Self {
        Self { columns: Vec::new(), rows: vec![Vec::new()] }.left(heads)
    }

    /// Appends columns that are aligned left. Call this before adding a row.
    pub(crate) fn left<'a>(self, heads: impl IntoIterator<Item = &'a str>) -> Self {
        self.with_columns(heads, Align::Left)
    }

    /// Appends columns that are aligned right. Call this before adding a row.
    pub(crate) fn right<'a>(self, heads: impl IntoIterator<Item = &'a str>) -> Self {
        self.with_columns(heads, Align::Right)
    }

    fn with_columns<'a>(mut self, heads: impl IntoIterator<Item = &'a str>, align: Align) -> Self {
        self.rows[0].extend(heads.into_iter().map(str::to_owned));
        self.columns.resize(self.rows[0].len(), align);
        self
    }

    /// Adds a row with a cell for each column.
    pub(crate) fn row(&mut self, cells: impl Into<Vec<String>>) {
        let cells = cells.into();
        debug_assert_eq!(cells.len(), self.columns.len());
        self.rows.push(cells);
    }

    /// The table after a blank line, or nothing if no row was added.
    pub(crate) fn section(&self) -> String {
        if self.rows.len() > 1 { format!("\n{}", self.render()) } else { String::new() }
    }

    /// The table as lines, without trailing spaces.
    pub(crate) fn render(&self) -> String {
        let widths: Vec<usize> = (0..self.columns.len())
            .map(|column| self.rows.iter().map(|row| width(&row[column])).max().unwrap_or(0))
            .collect();
        let mut text = String::new();
        for row in &self.rows {
            let mut line = String::new();
            for (column, cell) in row.iter().enumerate() {
                if column > 0 {
                    line.push_str(GAP);
                }
                let padding = " ".repeat(widths[column] - width(cell));
                match self.columns[column] {
                    Align::Left => line.extend([cell.as_str(), &padding]),
                    Align::Right => line.extend([&padding, cell.as_str()]),
                }
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Returns the text's width in terminal columns. A Chinese character takes two columns, and a colour escape sequence
/// takes none.
pub(super) fn width(cell: &str) -> usize {
    let mut width = 0;
    let mut rest = cell;
    while let Some(at) = rest.find("\x1b[") {
        width += rest[..at].width();
        rest = rest[at..].split_once('m').map_or("", |(_, after)| after);
    }
    width + rest.width()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_do_not_shift_columns() {
        let mut table = Table::new(["step"]).right(["n"]).left(["worker"]);
        table.row(["\x1b[31mbuild\x1b[0m".to_owned(), "1".to_owned(), "east".to_owned()]);
        table.row(["a".to_owned(), "100".to_owned(), String::new()]);
        assert_eq!(table.render(), "step     n  worker\n\x1b[31mbuild\x1b[0m    1  east\na      100\n");
    }

    #[test]
    fn columns_are_aligned_in_every_language() {
        let mut table = Table::new(["step"]).right(["n"]);
        for name in ["Тесты", "構築", "x\u{302}y", "🚀 go"] {
            table.row([name.to_owned(), "1".to_owned()]);
        }
        assert_eq!(table.render(), "step   n\nТесты  1\n構築   1\nx\u{302}y     1\n🚀 go  1\n");
    }
}
