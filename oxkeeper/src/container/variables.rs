//! Derives zoo.cfg and the server id from the `ZOO_*` variables of the official `zookeeper` image
//! and of Bitnami's image.

use super::{Variable, security_settings};
use oxkeeper_config::table;
use oxkeeper_config::value::Kind;

/// Each entry has a zoo.cfg option, the variables that set it, and the default to write (`None`
/// leaves the server's default). The first variable that is set wins. The official image's variable
/// comes last: the image always sets it, so it would hide Bitnami's variable.
const OPTIONS: &[(&str, &[&str], Option<&str>)] = &[
    ("dataDir", &["ZOO_DATA_DIR"], Some("/data")),
    ("dataLogDir", &["ZOO_DATA_LOG_DIR"], Some("/datalog")),
    ("tickTime", &["ZOO_TICK_TIME"], Some("2000")),
    ("initLimit", &["ZOO_INIT_LIMIT"], Some("5")),
    ("syncLimit", &["ZOO_SYNC_LIMIT"], Some("2")),
    (
        "autopurge.snapRetainCount",
        &["ZOO_AUTOPURGE_RETAIN_COUNT", "ZOO_AUTOPURGE_SNAPRETAINCOUNT"],
        Some("3"),
    ),
    (
        "autopurge.purgeInterval",
        &["ZOO_AUTOPURGE_INTERVAL", "ZOO_AUTOPURGE_PURGEINTERVAL"],
        Some("0"),
    ),
    ("maxClientCnxns", &["ZOO_MAX_CLIENT_CNXNS"], Some("60")),
    ("standaloneEnabled", &["ZOO_STANDALONE_ENABLED"], Some("true")),
    ("admin.enableServer", &["ZOO_ENABLE_ADMIN_SERVER", "ZOO_ADMINSERVER_ENABLED"], Some("true")),
    ("admin.serverAddress", &["ZOO_ADMIN_SERVER_ADDRESS"], None),
    ("admin.serverPort", &["ZOO_ADMIN_SERVER_PORT_NUMBER"], None),
    ("4lw.commands.whitelist", &["ZOO_4LW_COMMANDS_WHITELIST"], None),
    ("maxCnxns", &["ZOO_MAX_CNXNS"], None),
    ("maxSessionTimeout", &["ZOO_MAX_SESSION_TIMEOUT"], None),
    ("preAllocSize", &["ZOO_PRE_ALLOC_SIZE"], None),
    ("snapCount", &["ZOO_SNAPCOUNT"], None),
    ("reconfigEnabled", &["ZOO_RECONFIG_ENABLED"], None),
    ("quorumListenOnAllIPs", &["ZOO_LISTEN_ALLIPS_ENABLED"], None),
    ("peerType", &["ZOO_PEER_TYPE"], None),
    ("metricsProvider.httpPort", &["ZOO_PROMETHEUS_METRICS_PORT_NUMBER"], None),
    ("fips-mode", &["ZOO_FIPS_MODE"], None),
];

/// Variables that are read elsewhere, or accepted and ignored.
const OTHER_VARIABLES: &[&str] = &[
    "ZOO_CFG_EXTRA",
    "ZOO_CONF_DIR",
    "ZOO_ENABLE_PROMETHEUS_METRICS",
    "ZOO_HC_TIMEOUT",
    "ZOO_HEAP_SIZE",
    "ZOO_LOG4J_PROP",
    "ZOO_LOG_DIR",
    "ZOO_LOG_FILE",
    "ZOO_LOG_LEVEL",
    "ZOO_MY_ID",
    "ZOO_PORT_NUMBER",
    "ZOO_SERVERS",
    "ZOO_SERVER_ID",
];

/// Prefix of variables that set any option: `ZOO_CFG_ssl_crl` sets `ssl.crl`.
const GENERIC_OPTION_PREFIX: &str = "ZOO_CFG_";

pub(super) fn is_yes(value: &str) -> bool {
    ["yes", "true", "1"].iter().any(|yes| value.eq_ignore_ascii_case(yes))
}

/// Translates Bitnami's spellings of a boolean. Any other value is left for the server to judge.
fn option_value<'a>(option: &str, value: &'a str) -> &'a str {
    let is_no = ["no", "false", "0"].iter().any(|no| value.eq_ignore_ascii_case(no));
    match table::find(option).map(|row| &row.kind) {
        Some(Kind::Bool | Kind::StrictBool) if is_yes(value) => "true",
        Some(Kind::Bool | Kind::StrictBool) if is_no => "false",
        _ => value,
    }
}

/// Returns the line of zoo.cfg for a variable such as `ZOO_CFG_ssl_crl`.
pub(super) fn generic_option_line(name: &str, value: &str) -> Option<String> {
    let option = name
        .strip_prefix(GENERIC_OPTION_PREFIX)
        .filter(|option| !option.is_empty() && name != "ZOO_CFG_EXTRA")?;
    Some(format!("{}={value}", option.replace('_', ".")))
}

/// Whether a variable seems meant for this image or for Confluent's, but is not read. Names with
/// `_SERVICE_` or `_PORT` are exempt, because Kubernetes sets `ZOO_SERVICE_HOST`, `ZOO_PORT` and
/// others if a Service is named `zoo`.
pub(super) fn is_unsupported(name: &str) -> bool {
    let looks_like_image_variable =
        name.starts_with("ZOO_") || name.starts_with("ZOOKEEPER_") || name == "KAFKA_OPTS";
    looks_like_image_variable
        && !is_read(name)
        && !name.contains("_SERVICE_")
        && !name.contains("_PORT")
}

/// Whether a variable configures the server.
pub(super) fn is_read(name: &str) -> bool {
    let is_known = |name: &str| {
        OTHER_VARIABLES.contains(&name)
            || security_settings::VARIABLES.contains(&name)
            || OPTIONS.iter().any(|(_, names, _)| names.contains(&name))
    };
    is_known(name)
        || name.strip_suffix(super::FILE_SUFFIX).is_some_and(is_known)
        || name.starts_with(GENERIC_OPTION_PREFIX)
        || ["JVMFLAGS", "SERVER_JVMFLAGS"].contains(&name)
}

/// Returns a zoo.cfg made from the variables, and from further lines.
pub(super) fn generate_zoo_cfg(
    variable: Variable<'_>,
    extra_lines: impl Iterator<Item = String>,
) -> String {
    let mut lines: Vec<String> = Vec::new();
    for (option, names, default) in OPTIONS {
        let value =
            names.iter().find_map(|name| variable(name)).or_else(|| default.map(str::to_owned));
        lines.extend(value.map(|value| format!("{option}={}", option_value(option, &value))));
    }

    if variable("ZOO_ENABLE_PROMETHEUS_METRICS").is_some_and(|value| is_yes(&value)) {
        lines.push(
            "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.\
             PrometheusMetricsProvider"
                .to_owned(),
        );
    }

    let servers = servers(variable);
    if servers.len() > 1 {
        // A pod starts before its own name resolves, so binding the election port fails at first.
        // By default the server would exit after three attempts; 0 removes that limit.
        lines.push("electionPortBindRetry=0".to_owned());
    }
    lines.extend(servers.into_iter().map(|(_, line)| line));

    lines.extend(security_settings::zoo_cfg_lines(variable));
    // The last value of a key wins.
    lines.extend(extra_lines);
    lines.extend(
        variable("ZOO_CFG_EXTRA")
            .iter()
            .flat_map(|extra| extra.split_whitespace())
            .map(str::to_owned),
    );
    lines.join("\n") + "\n"
}

/// Returns each server id with its line: the lines of the official image, such as
/// `server.1=zoo1:2888:3888;2181`, or Bitnami's list `zoo1:2888:3888::1,zoo2:2888:3888::2`, in
/// which ids may be missing.
fn servers(variable: Variable<'_>) -> Vec<(String, String)> {
    let port = variable("ZOO_PORT_NUMBER").unwrap_or_else(|| "2181".to_owned());
    let text = variable("ZOO_SERVERS").unwrap_or_else(|| {
        let id = given_id(variable).unwrap_or_else(|| "1".to_owned());
        format!("server.{}=localhost:2888:3888;{port}", id.trim())
    });
    if text.trim_start().starts_with("server.") {
        let number = |line: &str| {
            line.strip_prefix("server.")
                .and_then(|rest| rest.split_once('='))
                .map_or("", |(number, _)| number)
                .to_owned()
        };
        return text.split_whitespace().map(|line| (number(line), line.to_owned())).collect();
    }

    let listed =
        text.split([',', ';', ' ', '\t', '\n']).filter(|server| !server.is_empty()).enumerate();
    let member = |(index, server): (usize, &str)| {
        // The server id follows the last `::`. An IPv6 address may contain `::` too, but then a
        // closing bracket and the ports follow it.
        let (address, number) = server
            .rsplit_once("::")
            .filter(|(_, number)| !number.contains([':', ']']))
            .map_or((server, None), |(address, number)| (address, Some(number)));
        let number = number.map_or_else(|| (index + 1).to_string(), str::to_owned);
        let line = format!("server.{number}={address};{port}");
        (number, line)
    };
    listed.map(member).collect()
}

fn given_id(variable: Variable<'_>) -> Option<String> {
    variable("ZOO_MY_ID").or_else(|| variable("ZOO_SERVER_ID"))
}

/// Whether the variables say anything about the server id.
pub(super) fn specifies_my_id(variable: Variable<'_>) -> bool {
    ["ZOO_MY_ID", "ZOO_SERVER_ID", "ZOO_SERVERS"].iter().any(|name| variable(name).is_some())
}

/// Returns the server id: from its variable, from the `server.N` line with this host name, or from
/// the pod's ordinal (`zk-0` takes the first line). So all pods of a StatefulSet can share one
/// environment. The default is 1, as in the official image.
pub(super) fn my_id(variable: Variable<'_>, host: &str) -> String {
    if let Some(number) = given_id(variable) {
        return number;
    }
    let servers = servers(variable);
    if servers.len() < 2 {
        return servers.first().map_or("1", |(number, _)| number).to_owned();
    }

    let host_of = |line: &str| {
        line.split_once('=')
            .and_then(|(_, address)| address.split([':', '.']).next())
            .map(str::to_owned)
    };
    let named = servers.iter().find(|(_, line)| host_of(line).as_deref() == Some(host));
    let ordinal = host.rsplit_once('-').and_then(|(_, ordinal)| ordinal.parse::<usize>().ok());
    match named.or_else(|| servers.get(ordinal?)) {
        Some((number, _)) => number.clone(),
        None => {
            eprintln!(
                "Using server id 1: ZOO_MY_ID is not set, and host {host} is not in ZOO_SERVERS"
            );
            "1".to_owned()
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
