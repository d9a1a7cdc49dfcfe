//! Derives the ZooKeeper options of an `HQuorumPeer` from hbase-site.xml and HBase's defaults.
//!
//! It reads the first `hbase-site.xml` in a directory on the class path, but neither included XML
//! files nor `core-site.xml`.

use super::running::Entries;
use oxkeeper_java_text::encoding;
use roxmltree::{Document, Node, ParsingOptions};

/// If this key is set, HBase authenticates the server with a keytab and without a JAAS file. The
/// key is returned among the options, although it is not one of zoo.cfg.
pub(super) const KEYTAB: &str = "hbase.zookeeper.server.keytab.file";
const OPTION_PREFIX: &str = "hbase.zookeeper.property.";
/// Hadoop's limit on the number of `${name}` substitutions in one value.
const MAX_SUBSTITUTIONS: usize = 20;
/// From hbase-default.xml, and the JVM's temporary directory.
const DEFAULTS: [(&str, &str); 8] = [
    ("java.io.tmpdir", "/tmp"),
    ("hbase.tmp.dir", "${java.io.tmpdir}/hbase-${user.name}"),
    ("hbase.zookeeper.property.clientPort", "2181"),
    ("hbase.zookeeper.property.dataDir", "${hbase.tmp.dir}/zookeeper"),
    ("hbase.zookeeper.property.initLimit", "10"),
    ("hbase.zookeeper.property.maxClientCnxns", "300"),
    ("hbase.zookeeper.property.syncLimit", "5"),
    ("zookeeper.session.timeout", "90000"),
];

pub(super) struct Site {
    /// The ZooKeeper options, under the keys that they have in zoo.cfg.
    pub options: Entries,
    /// A message for each part of the file that could not be interpreted.
    pub gaps: Vec<String>,
}

/// Parses hbase-site.xml. `properties` and `environment` are those of the JVM; they supply the
/// values of `${name}` and `${env.NAME}`.
///
/// # Errors
/// The file is not XML. The message quotes none of its content.
pub(super) fn parse(
    bytes: &[u8],
    properties: &Entries,
    environment: &Entries,
) -> Result<Site, String> {
    let text = encoding::decode(bytes);
    let parsing = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
    let document = Document::parse_with_options(&text, parsing)
        .map_err(|error| format!("invalid XML at {}", error.pos()))?;

    let mut entries =
        Entries::from(DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned())));
    entries.extend(environment.get("USER").map(|user| ("user.name".to_owned(), user.clone())));
    for property in document.descendants().filter(|node| node.has_tag_name("property")) {
        entries.extend(field(property, "name").zip(field(property, "value")));
    }

    // HQuorumPeer overwrites this option, even if it is set.
    let session_timeout = entries["zookeeper.session.timeout"].clone();
    entries.insert(format!("{OPTION_PREFIX}maxSessionTimeout"), session_timeout);

    let mut site = Site { options: Entries::new(), gaps: Vec::new() };
    if document.descendants().any(|node| node.tag_name().name() == "include") {
        site.gaps.push("the files that it includes were not read".to_owned());
    }

    let variable = |name: &str| match name.strip_prefix("env.") {
        Some(name) => environment.get(name),
        None => properties.get(name).or(entries.get(name)),
    };
    for (key, value) in &entries {
        let Some(name) = key.strip_prefix(OPTION_PREFIX).or((key == KEYTAB).then_some(KEYTAB))
        else {
            continue;
        };
        let value = substitute(value, variable).unwrap_or_else(|| {
            site.gaps.push(format!("{name} depends on a variable whose value is unknown"));
            value.clone()
        });
        site.options.insert(name.to_owned(), value);
    }
    Ok(site)
}

/// Returns a child element or an attribute. As in Hadoop, an empty one counts as missing.
fn field(property: Node<'_, '_>, name: &str) -> Option<String> {
    let text: String = match property.children().find(|child| child.has_tag_name(name)) {
        Some(child) => child.children().filter(Node::is_text).filter_map(|it| it.text()).collect(),
        None => property.attribute(name)?.to_owned(),
    };
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// Expands each `${name}`. Returns `None` if one cannot be resolved within `MAX_SUBSTITUTIONS`.
fn substitute<'a>(value: &str, variable: impl Fn(&str) -> Option<&'a String>) -> Option<String> {
    let mut value = value.to_owned();
    for _ in 0..MAX_SUBSTITUTIONS {
        let Some((before, rest)) = value.split_once("${") else { return Some(value) };
        let (name, after) = rest.split_once('}')?;
        value = format!("{before}{}{after}", variable(name)?);
    }
    None
}
