//! Warns about JVM features that a migration to Oxkeeper loses: agents, JMX ports and custom
//! classes. None of them prevents startup. Classes that do, such as a custom `authProvider`, are
//! rejected when the configuration is loaded.

use super::running::RunningServer;
use oxkeeper_config::args::{PACKAGE_ENV_FILE, SCRIPT_ENV_FILES};
use oxkeeper_config::table::{self, Status};
use oxkeeper_config::value::Kind;
use oxkeeper_java_text::{bounded, jvm, properties};
use oxkeeper_net::AddressOrder;
use std::path::{Path, PathBuf};

/// Variables with flags for the JVM: of ZooKeeper's scripts, of Debian's packages, of the JVM
/// itself, and of the scripts with which Kafka starts ZooKeeper.
const FLAG_VARIABLES: &[&str] = &[
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
    "JAVA_OPTS",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "_JAVA_OPTIONS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "EXTRA_ARGS",
];
/// Variables of the same scripts that hold a single setting instead of JVM flags.
const OTHER_VARIABLES: &[&str] = &["JMXPORT", "JMX_PORT", "ZOOMAIN"];

const ZOOKEEPER_PACKAGE: &str = "org.apache.zookeeper.";
const NO_AGENT: &str = "there is no JVM to load the agent";
const NO_EXPORTER: &str = "there is no JVM to load the agent, and its port will be closed. Scrape \
                           /metrics (docs/operate/monitor.md), or let the exporter read the JMX \
                           bridge (docs/reference/tools.md)";
const NO_JMX: &str =
    "the JMX port will be closed. Use the JMX bridge for the MBeans (docs/reference/tools.md)";
const NO_CLASS: &str = "Java classes cannot be loaded; the server runs without it";
const NO_JVM: &str = "there is no JVM";

/// JVM arguments, and where they were found.
struct Source {
    origin: String,
    arguments: Vec<String>,
}

/// Returns a warning for each JVM feature that is lost. `definitions` are the `-D` flags of the
/// command line, without `-D`.
pub(super) fn warnings(
    zoo_cfg: &Path,
    definitions: &[String],
    running: Option<&RunningServer>,
) -> Vec<String> {
    let mut sources = vec![Source {
        origin: "command line".to_owned(),
        arguments: definitions.iter().map(|definition| format!("-D{definition}")).collect(),
    }];
    sources.push(from_zoo_cfg(zoo_cfg));
    sources.extend(from_environment(|name| std::env::var(name).ok()));
    sources.extend(scripts_of(zoo_cfg).iter().filter_map(|file| {
        let arguments = script_arguments(&String::from_utf8_lossy(&bounded::read(file).ok()?));
        Some(Source { origin: file.display().to_string(), arguments })
    }));
    sources.extend(running.map(from_running_server));

    let mut warnings = collect_warnings(&sources);
    warnings.extend(sources.iter().find_map(ipv6_warning));
    warnings
}

/// Warns about `java.net.preferIPv6Addresses`. A JVM with this property listens on IPv6 and
/// connects only over IPv6, whereas Oxkeeper applies it only to outgoing connections.
fn ipv6_warning(Source { origin, arguments }: &Source) -> Option<String> {
    const FLAG: &str = "-Djava.net.preferIPv6Addresses=";
    let value = arguments.iter().rev().find_map(|argument| argument.strip_prefix(FLAG))?;
    (AddressOrder::from_property(value) != AddressOrder::Ipv4First).then(|| {
        format!(
            "{origin}: {FLAG}{value} affects only outgoing connections: Oxkeeper listens on the \
             IPv4 address of a dual-stack name, where ZooKeeper members with this property do not \
             connect. Make sure that quorumListenOnAllIPs=true is set, and that the client port \
             is not bound to such a name"
        )
    })
}

/// Reports each setting once, with the first source that has it.
fn collect_warnings(sources: &[Source]) -> Vec<String> {
    let mut seen = Vec::new();
    let mut warnings = Vec::new();
    for Source { origin, arguments } in sources {
        for (setting, reason) in arguments.iter().filter_map(|argument| ignored_setting(argument)) {
            if !seen.contains(&setting) {
                warnings.push(format!("{origin}: {setting} is ignored: {reason}"));
                seen.push(setting);
            }
        }
    }
    warnings
}

/// If an argument enables a JVM-only feature, returns its display name and the consequence.
fn ignored_setting(argument: &str) -> Option<(String, &'static str)> {
    // The options of an agent follow the `=`. They are not shown, since they may have a password.
    let (name, value) = argument.split_once('=').unwrap_or((argument, ""));
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    if has_prefix(&["-javaagent:", "-agentlib:", "-agentpath:", "-Xrun"]) {
        let reason = if name.contains("prometheus") { NO_EXPORTER } else { NO_AGENT };
        return Some((name.to_owned(), reason));
    }
    if has_prefix(&["-Xbootclasspath", "--patch-module"]) {
        return Some((name.to_owned(), NO_CLASS));
    }

    let reason = match name {
        "-Djava.security.manager" if matches!(value, "allow" | "disallow") => return None,
        "-Djava.security.manager" | "-XX:StartFlightRecording" => {
            return Some((name.to_owned(), NO_JVM));
        }
        _ if value.is_empty() => return None,
        "JMXPORT"
        | "JMX_PORT"
        | "-Dcom.sun.management.jmxremote.port"
        | "-Dcom.sun.management.jmxremote.rmi.port"
        | "-Dcom.sun.management.jmxremote.local.port"
        | "-Dcom.sun.management.config.file" => NO_JMX,
        "-Djava.security.properties" => NO_JVM,
        "-Djava.system.class.loader" | "-Djavax.management.builder.initial" => NO_CLASS,
        "ZOOMAIN" if is_custom_class(value) => NO_CLASS,
        _ if is_custom_class(value) && is_ignored_class(name.strip_prefix("-Dzookeeper.")?) => {
            NO_CLASS
        }
        _ => return None,
    };
    Some((argument.to_owned(), reason))
}

/// Whether a value names a class outside ZooKeeper's package. A value that starts with `-` or `$`
/// is no class name: scripts also put flags into `ZOOMAIN`, and refer to its earlier value.
fn is_custom_class(value: &str) -> bool {
    !value.starts_with(['-', '$']) && !value.starts_with(ZOOKEEPER_PACKAGE)
}

/// Returns whether an option names a class, and the server ignores it without a warning.
fn is_ignored_class(option: &str) -> bool {
    table::find(option)
        .is_some_and(|row| matches!((row.kind, row.status), (Kind::Class, Status::Ignored(_))))
}

/// Returns the entries of zoo.cfg as `-Dzookeeper.<key>` flags, since ZooKeeper turns the keys that
/// name a class into such properties.
fn from_zoo_cfg(zoo_cfg: &Path) -> Source {
    let entries = bounded::read(zoo_cfg).ok().and_then(|bytes| properties::parse(&bytes).ok());
    let arguments = entries.iter().flatten().map(|entry| {
        format!("-Dzookeeper.{}={}", properties::trim(&entry.key), properties::trim(&entry.value))
    });
    Source { origin: zoo_cfg.display().to_string(), arguments: arguments.collect() }
}

fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Vec<Source> {
    let from_flags = FLAG_VARIABLES.iter().filter_map(|name| {
        let split =
            if jvm::VARIABLES.contains(name) { jvm::variable_arguments } else { script_arguments };
        Some(Source { origin: (*name).to_owned(), arguments: split(&variable(name)?) })
    });

    let others =
        OTHER_VARIABLES.iter().filter_map(|name| Some(format!("{name}={}", variable(name)?)));
    let others = others.flat_map(|assignment| script_arguments(&assignment)).collect();
    from_flags.chain([Source { origin: "environment".to_owned(), arguments: others }]).collect()
}

/// Returns the files that ZooKeeper's scripts and packages read for a server with this zoo.cfg.
fn scripts_of(zoo_cfg: &Path) -> Vec<PathBuf> {
    let names = SCRIPT_ENV_FILES.iter().chain([&PACKAGE_ENV_FILE]);
    let mut files: Vec<PathBuf> = names.map(|name| zoo_cfg.with_file_name(name)).collect();
    if std::path::absolute(zoo_cfg).is_ok_and(|path| path.starts_with("/etc/zookeeper")) {
        files.push("/etc/default/zookeeper".into());
    }
    files
}

/// Splits a script that sets variables into tokens, without running it. In `NAME=-flag`, only the
/// flag is kept. Comments and `CLIENT_JVMFLAGS` are skipped.
fn script_arguments(text: &str) -> Vec<String> {
    let text = text.replace("\\\n", " ").replace(['"', '\'', '\u{feff}'], "");
    let lines = text.lines().filter(|line| !line.contains("CLIENT_JVMFLAGS="));
    let arguments = lines
        .flat_map(|line| line.split_whitespace().take_while(|argument| !argument.starts_with('#')));
    let flag = |argument: &str| match argument.split_once("=-") {
        Some((variable, flag)) if !variable.starts_with('-') => format!("-{flag}"),
        _ => argument.to_owned(),
    };
    arguments.map(flag).collect()
}

/// Returns the flags of the running process, which include any that a systemd unit or a wrapper
/// script has added.
fn from_running_server(running: &RunningServer) -> Source {
    let mut arguments = running.flags.clone();
    arguments.extend(running.custom_class.iter().map(|class| format!("ZOOMAIN={class}")));
    Source { origin: running.to_string(), arguments }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_kernel::process::Process;
    use std::fs;

    fn ignored_settings_in(script: &str) -> Vec<String> {
        let arguments = script_arguments(script);
        arguments
            .iter()
            .filter_map(|argument| ignored_setting(argument))
            .map(|(setting, _)| setting)
            .collect()
    }

    #[test]
    fn ignored_jvm_flags_in_scripts_are_reported_without_secrets() {
        for (script, expected) in [
            ("export JVMFLAGS=\"-javaagent:/a.jar=password=x -Xmx1g\"", &["-javaagent:/a.jar"][..]),
            ("A='$A \\\n -agentlib:jdwp=address=5005'\r\n", &["-agentlib:jdwp"]),
            (
                "A=-agentpath:/p.so\nB=-Xbootclasspath/a:/b.jar",
                &["-agentpath:/p.so", "-Xbootclasspath/a:/b.jar"],
            ),
            ("JMXPORT=\"9999\" # -javaagent:/old.jar", &["JMXPORT=9999"]),
            ("A=-Dcom.sun.management.jmxremote.port=1", &["-Dcom.sun.management.jmxremote.port=1"]),
            ("A=-Dzookeeper.watchManagerName=a.B", &["-Dzookeeper.watchManagerName=a.B"]),
            ("ZOOMAIN=com.example.Main", &["ZOOMAIN=com.example.Main"]),
            // What every installation has, and what is not the server's.
            ("ZOOMAIN=org.apache.zookeeper.server.quorum.QuorumPeerMain\nJMXPORT=", &[]),
            ("ZOOMAIN=\"-Dcom.sun.management.jmxremote $ZOOMAIN\"\nJMXLOCALONLY=false", &[]),
            (
                "A=-Dzookeeper.serverCnxnFactory=org.apache.zookeeper.server.\
                 NettyServerCnxnFactory",
                &[],
            ),
            ("A=-Dzookeeper.ssl.keyStore.password=a.B -Djava.security.manager=allow", &[]),
            ("#A=-javaagent:/a.jar\nexport CLIENT_JVMFLAGS=-javaagent:/b.jar", &[]),
        ] {
            assert_eq!(ignored_settings_in(script), expected, "{script}");
        }
    }

    #[test]
    fn each_ignored_jvm_setting_is_reported_once_with_its_variable() {
        let variable = |name: &str| match name {
            "JVMFLAGS" | "JAVA_TOOL_OPTIONS" => Some("-javaagent:/a.jar".to_owned()),
            "JMXPORT" => Some("9999".to_owned()),
            _ => None,
        };
        let expected = [
            format!("JVMFLAGS: -javaagent:/a.jar is ignored: {NO_AGENT}"),
            format!("environment: JMXPORT=9999 is ignored: {NO_JMX}"),
        ];
        assert_eq!(collect_warnings(&from_environment(variable)), expected);
    }

    #[test]
    fn only_the_jvm_that_uses_this_zoo_cfg_is_inspected() {
        let directory = tempfile::tempdir().unwrap();
        let zoo_cfg = directory.path().join("zoo.cfg");
        for name in ["zoo.cfg", "other.cfg"] {
            fs::write(directory.path().join(name), "").unwrap();
        }
        let processes = [
            (7, "/usr/bin/java -javaagent:/ours.jar a.Main zoo.cfg"),
            (8, "java -javaagent:/theirs.jar a.Other other.cfg"),
            (9, "vi -javaagent:/none.jar -R zoo.cfg"),
        ]
        .map(|(id, line)| Process {
            id,
            arguments: line.split(' ').map(str::to_owned).collect(),
            directory: directory.path().to_owned(),
        });
        let expected = [
            format!("the running server (process 7): -javaagent:/ours.jar is ignored: {NO_AGENT}"),
            format!("the running server (process 7): ZOOMAIN=a.Main is ignored: {NO_CLASS}"),
        ];
        assert_eq!(
            collect_warnings(&[from_running_server(
                &RunningServer::find(processes.into_iter(), &zoo_cfg).unwrap()
            )]),
            expected
        );
    }

    #[test]
    fn preferring_ipv6_is_reported() {
        for (value, expected) in [("true", true), ("system", true), ("false", false)] {
            let script = format!("SERVER_JVMFLAGS='-Djava.net.preferIPv6Addresses={value}'");
            let source =
                Source { origin: "java.env".to_owned(), arguments: script_arguments(&script) };
            assert_eq!(ipv6_warning(&source).is_some(), expected, "{value}");
        }
    }
}
