//! Warns about appenders in ZooKeeper's logging configuration, which Oxkeeper does not read.

use super::Report;
use oxkeeper_config::args::Request;
use oxkeeper_java_text::{bounded, encoding};
use roxmltree::{Document, ParsingOptions};
use std::path::Path;

const ADVICE: &str = "export ZOO_LOG4J_PROP=INFO,ROLLINGFILE, or pass -Dzookeeper.root.logger with \
                      that value, to log to a rolling file in ZOO_LOG_DIR";

pub(super) fn check(report: &Report, request: &Request, zoo_cfg: &Path) {
    for name in ["logback.xml", "log4j.properties"] {
        let file = zoo_cfg.with_file_name(name);
        let Ok(bytes) = bounded::read(&file) else { continue };

        let finding = match custom_appenders(&encoding::decode(&bytes), name.ends_with(".xml")) {
            Ok(mut appenders) => {
                // Oxkeeper reads `-Dzookeeper.root.logger`, so its appenders keep working.
                appenders.retain(|it| !request.root_logger().is_some_and(|root| root.contains(it)));
                if appenders.is_empty() {
                    continue;
                }
                format!("logs to {}, but", appenders.join(", "))
            }
            Err(error) => format!("cannot be checked for log files ({error}), and"),
        };
        report.warn(&format!("{} {finding} Oxkeeper does not read it: {ADVICE}", file.display()));
    }
}

/// Returns the appenders other than the console in a logback.xml or log4j.properties.
fn custom_appenders(text: &str, is_xml: bool) -> Result<Vec<String>, roxmltree::Error> {
    let mut appenders: Vec<String> = if is_xml {
        let parsing = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
        let xml = Document::parse_with_options(text, parsing)?;
        let references = xml.descendants().filter(|node| node.has_tag_name("appender-ref"));
        references.filter_map(|node| node.attribute("ref")).map(str::to_owned).collect()
    } else {
        // The root logger has a level, then the appenders.
        text.lines()
            .filter_map(|line| line.trim_start().strip_prefix("log4j.rootLogger")?.split_once('='))
            .flat_map(|(_, value)| value.split(',').skip(1))
            .map(|name| name.trim().to_owned())
            .collect()
    };

    // A `${...}` variable stands for `zookeeper.root.logger`.
    appenders.retain(|name| {
        !name.is_empty() && !name.eq_ignore_ascii_case("CONSOLE") && !name.starts_with("${")
    });
    appenders.dedup();
    Ok(appenders)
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
        ] {
            assert_eq!(custom_appenders(text, text.starts_with('<')).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn xml_that_cannot_be_parsed_does_not_count_as_console_only() {
        let external = "<!DOCTYPE c [<!ENTITY a SYSTEM 'a.xml'>]><c>&a;<appender-ref ref='X'/></c>";
        for text in [external, "<!-- never closed <appender-ref ref='X'/>"] {
            assert!(custom_appenders(text, true).is_err(), "{text}");
        }
    }
}
