//! Lays out tables and text for a window of a given width.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// A column: its title, and its rank. If the window is too narrow for all columns, those with the
/// lowest ranks are shown. The first column names the row, and is always shown.
pub(super) type Column = (&'static str, u8);

/// The number of spaces between two columns.
const GAP: usize = 2;

/// A table with as many cells in each row as it has columns, or with the first cell alone.
pub(super) struct Table<'a> {
    /// The columns, from left to right.
    pub columns: &'a [Column],
    pub rows: Vec<Vec<String>>,
}

impl Table<'_> {
    /// Returns the table in parts that each fit the width, with the titles as their first line. The
    /// first part has the most important columns, and each part begins with the first column.
    pub(super) fn parts(&self, width: usize) -> Vec<Vec<String>> {
        let rank = |at: usize| {
            let (_, rank) = self.columns[at];
            rank
        };

        let mut widths: Vec<usize> = (0..self.columns.len()).map(|at| self.widest(at)).collect();
        // A long name or path must not crowd out the columns of rank 0.
        let needed: usize =
            (1..widths.len()).filter(|at| rank(*at) == 0).map(|at| GAP + widths[at]).sum();
        widths[0] = widths[0].min(width.saturating_sub(needed).max(width / 4));

        let mut remaining: Vec<usize> = (1..widths.len()).collect();
        remaining.sort_by_key(|at| rank(*at));
        let mut parts = Vec::new();
        while !remaining.is_empty() {
            let mut used = widths[0];
            let fit = |at: &&usize| {
                used += GAP + widths[**at];
                used <= width
            };
            let count = remaining.iter().take_while(fit).count().max(1);
            let mut shown: Vec<usize> = remaining.drain(..count).collect();
            shown.sort_unstable();

            let titles = self.columns.iter().map(|(title, _)| (*title).to_owned()).collect();
            let rows = std::iter::once(&titles).chain(&self.rows);
            parts.push(rows.map(|row| line(row, &shown, &widths)).collect());
        }
        parts
    }

    fn widest(&self, at: usize) -> usize {
        let cells = self.rows.iter().filter_map(|row| row.get(at)).map(|cell| cell.width());
        cells.fold(self.columns[at].0.width(), usize::max)
    }
}

/// Formats a row: the first cell aligned left, the others right.
fn line(row: &[String], shown: &[usize], widths: &[usize]) -> String {
    let name = elide_middle(&row[0], widths[0]);
    let mut line = format!("{name}{}", " ".repeat(widths[0].saturating_sub(name.width())));
    for (at, cell) in shown.iter().filter_map(|at| Some((*at, row.get(*at)?))) {
        line += &" ".repeat(GAP + widths[at] - cell.width());
        line += cell;
    }
    line
}

/// Replaces the middle of a text that is too wide with an ellipsis. Both ends are kept, because
/// names and paths may differ at either end.
pub(super) fn elide_middle(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let room = width.saturating_sub(1);
    let beginning = truncate(text, room - room / 2);
    let end_bytes = fitting_bytes(text.chars().rev(), room / 2);
    format!("{beginning}…{}", &text[text.len() - end_bytes..])
}

/// Returns the beginning of a text that fits the width.
pub(super) fn truncate(text: &str, width: usize) -> &str {
    &text[..fitting_bytes(text.chars(), width)]
}

fn fitting_bytes(characters: impl Iterator<Item = char>, width: usize) -> usize {
    let mut used = 0;
    let fits = |character: &char| {
        used += character.width().unwrap_or(1);
        used <= width
    };
    characters.take_while(fits).map(char::len_utf8).sum()
}

/// Breaks a text into lines at spaces. A word that is wider than a line is broken too.
pub(super) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for mut word in text.split(' ') {
        if let Some(line) = lines.last_mut().filter(|line| line.width() + word.width() < width) {
            *line += &format!(" {word}");
            continue;
        }
        while !word.is_empty() {
            // No character is wider than two columns, so with this minimum each piece has at least
            // one character, and the loop ends.
            let (piece, rest) = word.split_at(truncate(word, width.max(2)).len());
            lines.push(piece.to_owned());
            word = rest;
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_split_when_columns_do_not_fit() {
        let table = Table {
            columns: &[("NAME", 0), ("LATER", 1), ("FIRST", 0)],
            rows: vec![["/目录/a/long/path", "1", "2"].map(str::to_owned).into()],
        };
        assert_eq!(
            table.parts(80),
            [["NAME               LATER  FIRST", "/目录/a/long/path      1      2"]]
        );
        assert_eq!(
            table.parts(18),
            [
                ["NAME         FIRST", "/目录…/path      2"],
                ["NAME         LATER", "/目录…/path      1"]
            ]
        );
    }

    #[test]
    fn line_wrapping_keeps_all_text() {
        assert_eq!(wrap("a bc defghij k", 4), ["a bc", "defg", "hij", "k"]);
        assert_eq!(wrap("目录目", 4), ["目录", "目"]);
    }
}
