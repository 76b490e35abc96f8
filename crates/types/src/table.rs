//! Text in aligned columns.

use std::fmt;

/// A table's column, which is as wide as its widest cell.
#[derive(Clone, Debug)]
pub struct Column {
    heading: String,
    is_right_aligned: bool,
    width_min: usize,
}

impl Column {
    /// A column of text.
    pub fn left(heading: impl Into<String>) -> Self {
        Self { heading: heading.into(), is_right_aligned: false, width_min: 0 }
    }

    /// A column of numbers.
    pub fn right(heading: impl Into<String>) -> Self {
        Self { is_right_aligned: true, ..Self::left(heading) }
    }

    /// Sets the least width, so that tables which are printed one after the other line up.
    #[must_use]
    pub fn at_least(self, width_min: usize) -> Self {
        Self { width_min, ..self }
    }
}

/// Rows below their headings. It has no line of headings if all are empty, and no line ends in padding.
#[derive(Clone, Debug)]
pub struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<String>>,
    gap: usize,
}

impl Table {
    /// A row may have fewer cells than there are columns. Cells may contain ANSI styles.
    pub fn new<R: IntoIterator<Item = String>>(
        columns: impl IntoIterator<Item = Column>,
        rows: impl IntoIterator<Item = R>,
    ) -> Self {
        let columns: Vec<Column> = columns.into_iter().collect();
        let headings: Vec<String> = columns.iter().map(|column| column.heading.clone()).collect();
        let headings = headings.iter().any(|heading| !heading.is_empty()).then_some(headings);
        let rows = headings.into_iter().chain(rows.into_iter().map(|row| row.into_iter().collect()));
        Self { columns, rows: rows.collect(), gap: 2 }
    }

    /// Sets the number of spaces between two columns, which is two by default.
    #[must_use]
    pub fn with_gap(self, gap: usize) -> Self {
        Self { gap, ..self }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut widths: Vec<usize> = self.columns.iter().map(|column| column.width_min).collect();
        for row in &self.rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = visible_width(cell).max(*width);
            }
        }
        for row in &self.rows {
            // Padding is written only when text follows it.
            let mut spaces = 0;
            for ((cell, column), width) in row.iter().zip(&self.columns).zip(&widths) {
                let padding = width - visible_width(cell);
                let (before, after) = if column.is_right_aligned { (padding, 0) } else { (0, padding) };
                spaces += before;
                if !cell.is_empty() {
                    // Not by a format's width, which panics above 65,535: a cell may hold a key of any length.
                    write!(f, "{}{cell}", " ".repeat(std::mem::take(&mut spaces)))?;
                }
                spaces += after + self.gap;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// Counts characters, without those of styles (`ESC [ … m`).
fn visible_width(cell: &str) -> usize {
    let mut parts = cell.split("\x1b[");
    let plain = parts.next().unwrap_or_default();
    let styled = parts.map(|part| part.split_once('m').map_or(part, |(_style, text)| text));
    std::iter::once(plain).chain(styled).map(|text| text.chars().count()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown<const N: usize>(columns: [Column; N], rows: &[&[&str]]) -> String {
        Table::new(columns, rows.iter().map(|row| row.iter().map(ToString::to_string))).to_string()
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell_and_no_line_ends_in_padding() {
        let columns = [Column::left("NAME"), Column::right("KEYS").at_least(6), Column::left("NOTE")];
        let text = shown(columns, &[&["größer", "7", ""], &["a", "", "x"], &["b"]]);
        assert_eq!(text, "NAME      KEYS  NOTE\ngrößer       7\na               x\nb\n");
    }

    #[test]
    fn styles_take_no_room_and_empty_headings_no_line() {
        let text = shown(["", ""].map(Column::left), &[&["\x1b[1mam\x1b[0m", "1"], &["abc", "2"]]);
        assert_eq!(text, "\x1b[1mam\x1b[0m   1\nabc  2\n");
    }

    #[test]
    fn a_cell_may_have_any_length() {
        let text = shown(["", ""].map(Column::left), &[&[&"k".repeat(70_000), "1"], &["a", "2"]]);
        assert_eq!(text.lines().map(str::len).collect::<Vec<_>>(), [70_003, 70_003]);
    }
}
