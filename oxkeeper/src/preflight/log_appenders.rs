//! Warns about appenders in ZooKeeper's logging configuration, which Oxkeeper does not read.

use super::Report;
use oxkeeper_config::args::Request;
use oxkeeper_java_text::{bounded, encoding};
use roxmltree::{Document, ParsingOptions};
use std::path::Path;

pub(super) fn check(report: &Report, request: &Request, zoo_cfg: &Path) {
    for name in ["logback.xml", "log4j.properties"] {
        let file = zoo_cfg.with_file_name(name);
        let mut appenders = bounded::read(&file)
            .map(|text| custom_appenders(&encoding::decode(&text)))
            .unwrap_or_default();
        // Skip appenders that `-Dzookeeper.root.logger` names too, since Oxkeeper reads that
        // property.
        appenders.retain(|name| !request.root_logger().is_some_and(|root| root.contains(name)));
        if !appenders.is_empty() {
            report.warn(&format!(
                "{} logs to {}, but Oxkeeper does not read it: export \
                 ZOO_LOG4J_PROP=INFO,ROLLINGFILE, or pass -Dzookeeper.root.logger with that value, \
                 to log to a rolling file in ZOO_LOG_DIR",
                file.display(),
                appenders.join(", ")
            ));
        }
    }
}

/// Returns the appenders other than the console in a logback.xml or log4j.properties.
fn custom_appenders(text: &str) -> Vec<String> {
    let mut appenders: Vec<String> = Vec::new();

    let parsing = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
    if let Ok(xml) = Document::parse_with_options(text, parsing) {
        let references = xml.descendants().filter(|node| node.has_tag_name("appender-ref"));
        appenders.extend(references.filter_map(|node| node.attribute("ref")).map(str::to_owned));
    }

    // log4j.properties: the root logger has a level, then the appenders. A `${...}` variable is
    // dropped below: it stands for `zookeeper.root.logger`, which Oxkeeper reads too.
    let loggers = text
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("log4j.rootLogger")?.split_once('='));
    appenders.extend(
        loggers.flat_map(|(_, value)| value.split(',').skip(1)).map(|name| name.trim().to_owned()),
    );

    appenders.retain(|name| {
        !name.is_empty() && !name.eq_ignore_ascii_case("CONSOLE") && !name.starts_with("${")
    });
    appenders.dedup();
    appenders
}

#[cfg(test)]
mod tests {
    use super::custom_appenders;

    #[test]
    fn non_console_log_appenders_are_detected() {
        for (text, expected) in [
            (
                "<root level=\"INFO\">\n<appender-ref ref=\"CONSOLE\" />\n<!-- <appender-ref \
                 ref=\"ROLLINGFILE\"/> -->\n</root>",
                &[][..],
            ),
            (
                "<root><appender-ref ref='FILE'/><!-- b --><appender-ref ref=\"Syslog\"/></root>",
                &["FILE", "Syslog"],
            ),
            ("log4j.rootLogger=${zookeeper.root.logger}\n#log4j.rootLogger=INFO, X\n", &[]),
            ("log4j.rootLogger = INFO, CONSOLE, ROLLINGFILE\n", &["ROLLINGFILE"]),
            ("<!-- never closed <appender-ref ref=\"X\"/>", &[]),
        ] {
            assert_eq!(custom_appenders(text), expected, "{text}");
        }
    }
}
