//! Reads the exports that [`crate::formats::export`] writes. Editors and formatters may change the file: a
//! byte order mark, UTF-16 and other line breaks are accepted.

use super::json_objects::{MAX_OBJECT_BYTES, Objects, ReadError};
use crate::formats::acl;
use crate::formats::export::{FORMAT, FORMAT_VERSION, Kind, Node, Trailer};
use crate::formats::failure::Failure;
use crate::formats::path::{self, PathError};
use base64::engine::general_purpose::STANDARD;
use base64::{DecodeError, Engine};
use oxkeeper_driver::Acl;
use oxkeeper_java_text::os_error_text;
use oxkeeper_proto::owner::TTL_MASK;
use serde_json::Value;
use std::io::Read;

/// The size limit of the header. It is far below the limit for a znode's line, so that a large JSON
/// file that is not an export is refused early.
const MAX_HEADER_BYTES: usize = 2 << 20;

/// What is wrong with the line of a znode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NodeError {
    /// There is no field with this name and the right type.
    #[error("missing or invalid field \"{0}\"")]
    Missing(&'static str),
    #[error(transparent)]
    Path(PathError),
    #[error("\"dataBase64\": {0}")]
    Base64(DecodeError),
    /// Both data fields are present, or one is not a string.
    #[error("expected a string in either \"data\" or \"dataBase64\", not both")]
    Data,
    #[error("invalid \"acl\": expected entries with \"scheme\", \"id\" and \"perms\"")]
    Acl,
    /// The field with this name is not a number in its range.
    #[error("invalid \"{0}\": {1}")]
    Number(&'static str, Value),
}

impl Node {
    /// Returns the first id in the ACL whose password hash the server has replaced with `x`. The
    /// server masks hashes for a client that has READ but not ADMIN permission on the znode.
    pub(super) fn masked_id(&self) -> Option<&str> {
        self.acl.iter().find(|entry| acl::is_masked(entry)).map(|entry| entry.id.as_str())
    }

    /// Parses the line of a znode.
    pub(super) fn parse(value: &Value) -> Result<Self, NodeError> {
        let path = value["path"].as_str().ok_or(NodeError::Missing("path"))?.to_owned();
        if !path.is_empty() {
            path::validate(&path, false).map_err(NodeError::Path)?;
        }

        let data = parse_data(value)?;
        let acl = parse_acl(value)?;
        let kind = parse_kind(value)?;
        let next_sequence = match &value["nextSequence"] {
            Value::Null => 0,
            number => number
                .as_u64()
                .and_then(|number| u32::try_from(number).ok())
                .ok_or_else(|| NodeError::Number("nextSequence", number.clone()))?,
        };

        Ok(Self { path, data, acl, kind, next_sequence })
    }
}

fn parse_data(node: &Value) -> Result<Option<Vec<u8>>, NodeError> {
    match (&node["data"], &node["dataBase64"]) {
        (Value::String(text), Value::Null) => Ok(Some(text.as_bytes().to_vec())),
        (Value::Null, Value::String(encoded)) => {
            STANDARD.decode(encoded).map(Some).map_err(NodeError::Base64)
        }
        (Value::Null, Value::Null) => Ok(None),
        _ => Err(NodeError::Data),
    }
}

fn parse_kind(node: &Value) -> Result<Kind, NodeError> {
    match &node["ttlMs"] {
        Value::Null if node["container"] == true => Ok(Kind::Container),
        Value::Null if !node["ephemeral"].is_null() => {
            let owner = node["ephemeral"].as_str().and_then(|owner| owner.parse().ok());
            Ok(Kind::Ephemeral(owner.unwrap_or(oxkeeper_proto::SessionId::NONE).0))
        }
        Value::Null => Ok(Kind::Persistent),
        ttl_ms => match ttl_ms.as_i64() {
            Some(ttl_ms) if (1..=TTL_MASK).contains(&ttl_ms) => Ok(Kind::Ttl(ttl_ms)),
            _ => Err(NodeError::Number("ttlMs", ttl_ms.clone())),
        },
    }
}

fn parse_acl(node: &Value) -> Result<Vec<Acl>, NodeError> {
    let entries = node["acl"].as_array().ok_or(NodeError::Missing("acl"))?;
    let acl: Option<Vec<Acl>> = entries.iter().map(parse_acl_entry).collect();
    acl.filter(|acl| !acl.is_empty()).ok_or(NodeError::Acl)
}

fn parse_acl_entry(value: &Value) -> Option<Acl> {
    let scheme = value["scheme"].as_str()?;
    let id = value["id"].as_str()?;
    let letters = value["perms"].as_str()?;

    let perms = letters.chars().try_fold(0, |all, letter| Some(all | acl::permission(letter)?))?;
    Some(Acl { perms, scheme: scheme.to_owned(), id: id.to_owned() })
}

/// Reads an export, and passes on its znodes in order. Returns the exported path, if the header
/// has one, and the last line. Messages contain `name`.
///
/// # Errors
/// The file is invalid, or `each` fails.
pub(super) fn read_nodes(
    name: &str,
    source: impl Read,
    mut each: impl FnMut(Node) -> Result<(), Failure>,
) -> Result<(Option<String>, Trailer), Failure> {
    let unreadable = |error| match error {
        ReadError::Io(error) => {
            Failure::refused(format!("Cannot read {name}: {}", os_error_text(&error)))
        }
        ReadError::Invalid(line, fault) => {
            Failure::refused(format!("{name}, line {line}: {fault}"))
        }
    };

    let mut objects = Objects::new(source).map_err(unreadable)?;
    let (line, header) =
        objects.next(MAX_HEADER_BYTES).map_err(unreadable)?.unwrap_or((1, Value::Null));
    if header["format"] != FORMAT || header["version"] != FORMAT_VERSION {
        return Err(Failure::refused(format!(
            "{name}, line {line}: not a version {FORMAT_VERSION} export: expected the header \
             {{\"format\":\"{FORMAT}\",...}}"
        )));
    }

    let mut count = 0u64;
    let mut trailer = None;
    while let Some((line, value)) = objects.next(MAX_OBJECT_BYTES).map_err(unreadable)? {
        let invalid = |reason: String| Failure::refused(format!("{name}, line {line}: {reason}"));
        if trailer.is_some() {
            return Err(invalid("unexpected content after the end marker".to_owned()));
        } else if let Some(end) = value.get("end") {
            if *end != count {
                return Err(invalid(format!(
                    "found {count} znodes, but the end marker says {end}. If you added or removed \
                     lines, update that number"
                )));
            }
            // The quotas only cause warnings, so an edited field does not prevent the import.
            let quotas = serde_json::from_value(value["quotas"].clone()).unwrap_or_default();
            trailer = Some(Trailer { is_complete: value["complete"] == true, quotas });
        } else {
            let node = Node::parse(&value).map_err(|error| invalid(error.to_string()))?;
            drop(value);
            each(node)?;
            count += 1;
        }
    }

    let root = header["root"].as_str().map(str::to_owned);
    trailer.map(|trailer| (root, trailer)).ok_or_else(|| {
        Failure::refused(format!("{name} is truncated after {count} znodes: export it again"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::export::header;
    use fastrand::Rng;
    use std::io;

    #[test]
    fn export_lines_are_validated() {
        let parse = |line: &str| Node::parse(&serde_json::from_str(line).expect("JSON"));
        let acl = r#""acl":[{"scheme":"world","id":"anyone","perms":"cr"}]"#;
        let node = parse(&format!(r#"{{"path":"/a","dataBase64":"/w==","ttlMs":5,{acl}}}"#))
            .expect("good");
        let perms = oxkeeper_proto::perms::CREATE | oxkeeper_proto::perms::READ;
        let expected = Acl { perms, scheme: "world".into(), id: "anyone".into() };
        assert_eq!(
            node,
            Node {
                path: "/a".into(),
                data: Some(vec![0xff]),
                acl: vec![expected],
                kind: Kind::Ttl(5),
                next_sequence: 0
            }
        );
        for (line, reason) in [
            ("{}".to_owned(), "missing or invalid field \"path\""),
            (format!(r#"{{"path":"a",{acl}}}"#), "Path must start with / character"),
            (format!(r#"{{"path":"","data":"a","dataBase64":"",{acl}}}"#), "not both"),
            (format!(r#"{{"path":"","dataBase64":"?",{acl}}}"#), "\"dataBase64\": "),
            (r#"{"path":"","data":"a"}"#.to_owned(), "missing or invalid field \"acl\""),
            (r#"{"path":"","data":"a","acl":[]}"#.to_owned(), "invalid \"acl\": expected entries"),
            (
                r#"{"path":"","data":"a","acl":[{"scheme":"world","id":"anyone","perms":"z"}]}"#
                    .to_owned(),
                "invalid \"acl\": expected entries",
            ),
            (format!(r#"{{"path":"","ttlMs":0,{acl}}}"#), "invalid \"ttlMs\": 0"),
            (format!(r#"{{"path":"","ttlMs":"1",{acl}}}"#), "invalid \"ttlMs\": \"1\""),
            (format!(r#"{{"path":"","nextSequence":-1,{acl}}}"#), "invalid \"nextSequence\": -1"),
        ] {
            let error = parse(&line).expect_err(&line).to_string();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }

    fn random_text(random: &mut Rng) -> String {
        const PIECES: [&str; 12] = [
            "a",
            "\"",
            "\\",
            "\n",
            "\r\n",
            "\u{feff}",
            "ü",
            "𝄞",
            "{\"end\":1}",
            " ",
            "0000000007",
            "\u{1}",
        ];
        (0..random.u64(..6)).map(|_| PIECES[random.u64(..12) as usize]).collect()
    }

    fn random_node(random: &mut Rng) -> Node {
        const NAMES: [&str; 6] = ["/a", "/ü €", "/\"", "/lock-0000000012", "/{}", "/a\\n"];
        let data = match random.u64(..4) {
            0 => None,
            1 => Some((0..random.u64(..9)).map(|_| random.u64(..256) as u8).collect()),
            _ => Some(random_text(random).into_bytes()),
        };
        let entry = |random: &mut Rng| Acl {
            perms: 1 + random.u64(..31) as i32,
            scheme: random_text(random),
            id: random_text(random),
        };
        let kind = match random.u64(..5) {
            0 => Kind::Container,
            1 => Kind::Ttl(1 + random.u64(..TTL_MASK as u64) as i64),
            2 => Kind::Ephemeral(1 + random.u64(..1 << 50) as i64),
            _ => Kind::Persistent,
        };
        Node {
            path: (0..random.u64(..4)).map(|_| NAMES[random.u64(..6) as usize]).collect(),
            data,
            acl: (0..1 + random.u64(..3)).map(|_| entry(random)).collect(),
            kind,
            next_sequence: if random.u64(..2) == 0 { 0 } else { random.u64(..1 << 32) as u32 },
        }
    }

    fn read(bytes: &[u8]) -> Result<Vec<Node>, String> {
        let mut nodes = Vec::new();
        let done = read_nodes("f", io::Cursor::new(bytes.to_vec()), |node| {
            nodes.push(node);
            Ok(())
        });
        done.map(|_| nodes).map_err(|failure| failure.message())
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn export_round_trips_even_after_reformatting() {
        for seed in 0..300 {
            let mut random = Rng::with_seed(seed);
            let nodes: Vec<Node> = (0..random.u64(..6)).map(|_| random_node(&mut random)).collect();
            let mut lines = vec![header("/r")];
            lines.extend(nodes.iter().map(Node::line));
            lines.push(Trailer::default().line(nodes.len() as u64));
            let text = lines.join("\n") + "\n";
            let pretty = |line: &String| {
                serde_json::to_string_pretty(&serde_json::from_str::<Value>(line).unwrap()).unwrap()
            };
            for (change, bytes) in [
                ("none", text.clone().into_bytes()),
                ("no end of the last line", text.trim_end().as_bytes().to_vec()),
                ("byte order mark", format!("\u{feff}{text}").into_bytes()),
                ("little UTF-16", utf16(&text, u16::to_le_bytes)),
                ("big UTF-16", utf16(&text, u16::to_be_bytes)),
                ("carriage returns", (lines.join("\r\n") + "\r\n").into_bytes()),
                ("blank lines", (lines.join("\n\n \n") + "\n\n\n").into_bytes()),
                (
                    "a formatter",
                    lines.iter().map(pretty).collect::<Vec<_>>().join("\n").into_bytes(),
                ),
                ("one line", lines.concat().into_bytes()),
                (
                    "a redirected console",
                    format!(
                        "Connecting to h:1\n\nWATCHER::\n\nWatchedEvent \
                         state:SyncConnected\n{text}"
                    )
                    .into_bytes(),
                ),
            ] {
                assert_eq!(read(&bytes).as_ref(), Ok(&nodes), "seed {seed}, {change}");
            }
            // No part of it passes for the whole, nor do two.
            let cut = random.u64(..text.trim_end().len() as u64) as usize;
            assert!(read(&text.as_bytes()[..cut]).is_err(), "seed {seed}, cut at {cut}");
            assert!(
                read(text.repeat(2).as_bytes())
                    .is_err_and(|error| error.contains("after the end marker")),
                "seed {seed}"
            );
        }
    }

    /// The bytes that the first version wrote.
    #[test]
    fn an_export_of_the_first_version_is_read() {
        let text = "{\"format\":\"oxkeeper-export\",\"root\":\"/app\",\"version\":1}\n{\"acl\":[{\"\
                    id\":\"anyone\",\"perms\":\"cdrwa\",\"scheme\":\"world\"}],\"data\":\"1\",\"\
                    path\":\"\"}\n{\"acl\":[{\"id\":\"anyone\",\"perms\":\"cdrwa\",\"scheme\":\"\
                    world\"}],\"container\":true,\"data\":null,\"path\":\"/c\"}\n{\"end\":2}\n";
        let nodes = read(text.as_bytes()).expect("an export");
        assert_eq!(
            nodes.iter().map(|node| (node.path.as_str(), node.kind)).collect::<Vec<_>>(),
            [("", Kind::Persistent), ("/c", Kind::Container)]
        );
    }

    #[test]
    fn export_errors_report_the_line_number() {
        let head = header("/");
        for (text, reason) in [
            (String::new(), "f, line 1: not a version 1 export"),
            ("hello\n".to_owned(), "f, line 1: expected a JSON object"),
            (format!("{head}\n\n{{\"path\":1}}\n"), "f, line 3: missing or invalid field \"path\""),
            (
                format!("{head}\n{{\"end\":3}}\n"),
                "f, line 2: found 0 znodes, but the end marker says 3. If you",
            ),
            (format!("{head}\n{{\"path\":"), "f is truncated after 0 znodes"),
        ] {
            let error = read(text.as_bytes()).expect_err(&text);
            assert!(error.contains(reason), "{text}: {error}");
        }
        assert!(
            read(&[head.as_bytes(), b"\n{\"path\":\"\xe4\"}"].concat())
                .is_err_and(|error| error.contains("line 2: invalid UTF-8"))
        );
    }
}
