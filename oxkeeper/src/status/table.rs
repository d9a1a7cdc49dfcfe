//! Aligns the table of `status`. Unlike the tables of `top`, it ignores the width of the terminal,
//! so that nothing is truncated.

/// The number of spaces between two columns.
const GAP: usize = 2;

/// Returns a line for each row, with all cells aligned left. Rows may differ in length.
pub(super) fn lines(rows: &[Vec<String>]) -> Vec<String> {
    let mut widths: Vec<usize> = Vec::new();
    for row in rows {
        widths.resize(widths.len().max(row.len()), 0);
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }

    let mut lines = Vec::new();
    for row in rows {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row) {
            line += cell;
            line += &" ".repeat(GAP + width - cell.chars().count());
        }
        lines.push(line.trim_end().to_owned());
    }
    lines
}
