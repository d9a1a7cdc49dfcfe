//! Formats numbers and tables, and updates the marked sections of documents.

/// Renders a table whose rows have a label and one cell per column.
pub fn table<'a>(
    heading: &str,
    columns: &[&str],
    rows: impl IntoIterator<Item = (&'a str, Vec<String>)>,
) -> String {
    let mut text =
        format!("| {heading} | {} |\n|---|{}", columns.join(" | "), "--:|".repeat(columns.len()));
    for (label, cells) in rows {
        text += &format!("\n| {label} | {} |", cells.join(" | "));
    }
    text
}

/// Replaces the text between `<!--NAME-->` and `<!--/NAME-->`, or appends such a section.
pub fn replace_section(document: &mut String, name: &str, text: &str) {
    let begin = format!("<!--{name}-->");
    let end = format!("<!--/{name}-->");
    let section = format!("{begin}\n\n{text}\n\n{end}");
    let surroundings = document
        .split_once(&end)
        .and_then(|(head, after)| Some((head.rsplit_once(&begin)?.0, after)));
    *document = match surroundings {
        Some((before, after)) => format!("{before}{section}{after}"),
        None => format!("{document}\n{section}\n"),
    };
}

/// Rounds to three significant digits and at most two decimals. NaN, a missing value, is a dash.
pub fn number(value: f64) -> String {
    significant(as_printed(value))
}

/// Returns the value that [`number`] prints.
pub fn as_printed(value: f64) -> f64 {
    (three_digits(value) * 100.0).round() / 100.0
}

/// Rounds to three significant digits, however small the value is. NaN is a dash.
pub fn significant(value: f64) -> String {
    match three_digits(value) {
        rounded if !rounded.is_finite() => "-".to_owned(),
        rounded if rounded >= 1000.0 => grouped(rounded as usize),
        rounded => rounded.to_string(),
    }
}

fn three_digits(value: f64) -> f64 {
    format!("{value:.2e}").parse().expect("a formatted number")
}

/// Writes a number with commas between its thousands.
pub fn grouped(count: usize) -> String {
    match count {
        0..1000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1000), count % 1000),
    }
}

/// Removes repetitions and keeps the order.
pub fn distinct<'a, T: AsRef<str> + 'a>(texts: impl Iterator<Item = &'a T>) -> Vec<&'a str> {
    let mut seen = std::collections::BTreeSet::new();
    texts.map(T::as_ref).filter(|text| seen.insert(*text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_significant_digits() {
        let texts = [0.0, 0.126, 16.0, 39.64, 999.7, 644_321.0, 1_374_295.0, -100.0].map(number);
        assert_eq!(texts, ["0", "0.13", "16", "39.6", "1,000", "644,000", "1,370,000", "-100"]);
    }

    #[test]
    fn thousands_are_grouped() {
        assert_eq!([999, 1000, 1_500_007].map(grouped), ["999", "1,000", "1,500,007"]);
    }

    #[test]
    fn replacing_a_section_keeps_the_rest_of_the_document() {
        let mut document = "title\n".to_owned();
        for (name, text) in [("a", "old"), ("b", "other"), ("a", "new")] {
            replace_section(&mut document, name, text);
        }
        let lines = ["title", "<!--a-->", "new", "<!--/a-->", "<!--b-->", "other", "<!--/b-->\n"];
        assert_eq!(document, lines.join("\n\n"));
    }
}
