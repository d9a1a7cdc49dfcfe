//! Normalises the replies of four-letter commands, so that only the values that may differ are
//! ignored.

/// What to compare of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComparisonMode {
    /// Everything.
    Exact,
    /// Everything except numbers, which become `#`: counters, times and latencies.
    Numbers,
    /// As `Numbers`, with sorted lines: Java prints them in the order of a hash map.
    NumbersSorted,
    /// Only the keys, in order: `key=value`, `key<TAB>value` or `key: value`.
    Keys,
    /// Only the keys, sorted.
    KeysSorted,
}

/// All commands, with what is compared.
pub const COMMANDS: &[(&str, ComparisonMode)] = &[
    ("ruok", ComparisonMode::Exact),
    ("isro", ComparisonMode::Exact),
    ("gtmk", ComparisonMode::Exact),
    ("srvr", ComparisonMode::Numbers),
    ("stat", ComparisonMode::NumbersSorted),
    ("conf", ComparisonMode::Numbers),
    ("cons", ComparisonMode::NumbersSorted),
    ("dump", ComparisonMode::NumbersSorted),
    ("dirs", ComparisonMode::Numbers),
    ("envi", ComparisonMode::Keys),
    ("hash", ComparisonMode::Numbers),
    ("mntr", ComparisonMode::KeysSorted),
    ("wchs", ComparisonMode::Exact),
    ("wchp", ComparisonMode::NumbersSorted),
    ("wchc", ComparisonMode::NumbersSorted),
    ("srst", ComparisonMode::Exact),
    ("crst", ComparisonMode::Exact),
    ("telnet close", ComparisonMode::Exact),
];

/// Returns whether the reference lacks a metric, which is named without `zk_`: it is one of our
/// own, or one that ZooKeeper 3.10 adds.
pub fn is_added_metric(name: &str) -> bool {
    ["oxkeeper_", "op_count_", "ttl_node_"].iter().any(|prefix| name.starts_with(prefix))
}

/// The bytes to send for a command.
pub fn bytes(command: &str) -> Vec<u8> {
    if command == "telnet close" {
        vec![0xff, 0xf4, 0xff, 0xfd]
    } else {
        command.as_bytes().to_vec()
    }
}

/// Returns the lines of a reply that must be equal.
pub fn normalized(shape: ComparisonMode, text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    match shape {
        ComparisonMode::Exact => {}
        ComparisonMode::Numbers | ComparisonMode::NumbersSorted => {
            for line in &mut lines {
                *line = without_numbers(line);
            }
        }
        ComparisonMode::Keys | ComparisonMode::KeysSorted => {
            lines.retain(|line| !line.strip_prefix("zk_").is_some_and(is_added_metric));
            for line in &mut lines {
                *line = key(line);
            }
        }
    }
    if matches!(shape, ComparisonMode::NumbersSorted | ComparisonMode::KeysSorted) {
        lines.sort();
        // The number of expiry buckets depends on when the sessions were opened, and Java sometimes
        // leaves a closed connection in its bucket until that expires.
        let may_repeat =
            |line: &str| line.ends_with(" expire at (date)") || line.starts_with("\tip: ");
        lines.dedup_by(|one, other| one == other && may_repeat(one));
    }
    lines
}

fn key(line: &str) -> String {
    let end = line.find(['=', '\t']).map_or(line.len(), |at| at + 1);
    line[..end].to_owned()
}

/// Replaces numbers by `#`, hexadecimal ones after `0x` too, and shortens directories, dates and
/// the version.
fn without_numbers(line: &str) -> String {
    if line.starts_with("Zookeeper version: ") {
        return version_line(line);
    }
    if let Some((before, _)) = line.split_once(" expire at ") {
        return format!("{} expire at (date)", without_numbers(before));
    }
    for directory in ["dataDir=", "dataLogDir="] {
        if line.starts_with(directory) {
            return format!(
                "{directory}{}",
                if line.ends_with("/version-2") { "(path)/version-2" } else { "(other)" }
            );
        }
    }
    let mut out = String::new();
    let mut rest = line;
    while let Some(first) = rest.chars().next() {
        if let Some(hex) = rest.strip_prefix("0x") {
            rest = hex.trim_start_matches(|character: char| character.is_ascii_hexdigit());
            out += "0x#";
        } else if first.is_ascii_digit() {
            rest = rest.trim_start_matches(|character: char| {
                character.is_ascii_digit() || character == '.'
            });
            out.push('#');
        } else {
            out.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    out
}

/// Keeps the parts that monitoring scripts parse: a version of three numbers, and `built on`.
fn version_line(line: &str) -> String {
    let rest = &line["Zookeeper version: ".len()..];
    let numbers = rest.split(['-', ',']).next().unwrap_or_default();
    let is_39 = numbers.split('.').count() == 3 && numbers.starts_with("3.9.");
    format!(
        "Zookeeper version: {} built on {}",
        if is_39 { "3.9.x" } else { numbers },
        line.contains(", built on ")
    )
}

#[cfg(test)]
mod tests {
    use super::{ComparisonMode, normalized};

    #[test]
    fn numbers_are_masked_and_nothing_else() {
        let line = " /127.0.0.1:51036[0](queued=0,recved=1,sid=0x10ab,lop=GETD,avglat=0.5)";
        let masked = " /#:#[#](queued=#,recved=#,sid=0x#,lop=GETD,avglat=#)";
        assert_eq!(normalized(ComparisonMode::Numbers, line), [masked]);
        assert_eq!(
            normalized(ComparisonMode::Keys, "a=b\nzk_x\t1\nzk_oxkeeper_x\t1\nEnvironment:"),
            ["a=", "zk_x\t", "Environment:"]
        );
    }
}
