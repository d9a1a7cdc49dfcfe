//! Recommends settings for migrating from an older ZooKeeper: `oxkeeper.compatibleWith`, and
//! options that preserve a default which has changed since that release.

use super::Report;
use crate::ensemble::release::{Build, Release};
use oxkeeper_base::failure::EXIT_UNEXPECTED_ERROR;
use oxkeeper_config::{ServerConfig, ZooKeeperVersion};
use std::ops::Range;

/// The oldest minor version that can share an ensemble with a server without
/// `oxkeeper.compatibleWith`.
const UNRESTRICTED: ZooKeeperVersion = ZooKeeperVersion::V3_8;

/// A default that differs between some releases and Oxkeeper.
struct ChangedDefault {
    releases: Range<Release>,
    /// The line of zoo.cfg that keeps the old behaviour.
    line: &'static str,
    /// Continues "ZooKeeper 3.4.6 ".
    reason: &'static str,
    /// Whether the configuration makes the line unnecessary.
    is_configured: fn(&ServerConfig) -> bool,
}

const CHANGED_DEFAULTS: &[ChangedDefault] = &[
    ChangedDefault {
        releases: Release(3, 4, 0)..Release(3, 4, 10),
        line: "4lw.commands.whitelist=*",
        reason: "allows all four-letter commands, but Oxkeeper only srvr and hlth. Monitoring \
                 usually needs ruok, stat and mntr",
        is_configured: |config| is_set(config, "4lw.commands.whitelist"),
    },
    ChangedDefault {
        releases: Release(3, 4, 10)..Release(3, 5, 0),
        line: "4lw.commands.whitelist=conf,cons,crst,dump,envi,gtmk,isro,mntr,ruok,srst,srvr,stat,\
               stmk,wchs",
        reason: "allows these four-letter commands by default, but Oxkeeper only srvr and hlth",
        is_configured: |config| is_set(config, "4lw.commands.whitelist"),
    },
    ChangedDefault {
        releases: Release(3, 4, 0)..Release(3, 5, 0),
        line: "admin.enableServer=false",
        reason: "has no AdminServer, but Oxkeeper opens one on port 8080, which Ambari, Spark or \
                 HBase REST may need. The console, /metrics and the HTTP probes need it, so enable \
                 it after the migration, or now by setting a free admin.serverPort instead",
        is_configured: |config| {
            is_set(config, "admin.enableServer") || is_set(config, "admin.serverPort")
        },
    },
];

/// Reports the settings that this configuration needs in order to run in an ensemble with this
/// ZooKeeper build, or to replace it.
pub(crate) fn check(report: &mut Report, config: &ServerConfig, build: Build) {
    let is_required = config.ensemble.is_some() && needed_version(build.release) < UNRESTRICTED;
    match missing_option(config, build.release) {
        Some(text) if is_required => report.fail(EXIT_UNEXPECTED_ERROR, &text),
        // Otherwise the option matters mainly for a rollback, which an operator may not want.
        Some(text) => report.warn(&text),
        None => {}
    }
    for warning in warnings(config, build) {
        report.warn(&warning);
    }
}

/// Returns a message if `oxkeeper.compatibleWith` is unset or too new for this release.
pub(super) fn missing_option(config: &ServerConfig, release: Release) -> Option<String> {
    let needed = needed_version(release);
    let consequence = match release {
        _ if needed < UNRESTRICTED => "cannot read all of Oxkeeper's transactions and files",
        Release(3, 8, ..4) => "may misread a multi that contains create2",
        _ => "rejects Oxkeeper's secret session passwords",
    };
    config.compatible_with.is_none_or(|set| set > needed).then(|| {
        format!(
            "set oxkeeper.compatibleWith={needed}: otherwise a rollback loses sessions, and \
             ZooKeeper {release} {consequence}"
        )
    })
}

/// Returns the value of the option that is nearest to this release.
fn needed_version(release: Release) -> ZooKeeperVersion {
    let [oldest, .., newest] = ZooKeeperVersion::ALL;
    release.compatible_with_value().unwrap_or(if release.is_too_old() { oldest } else { newest })
}

fn warnings(config: &ServerConfig, Build { release, features }: Build) -> Vec<String> {
    let changed = CHANGED_DEFAULTS
        .iter()
        .filter(|it| it.releases.contains(&features) && !(it.is_configured)(config))
        .map(|it| format!("set {}: ZooKeeper {release} {}", it.line, it.reason));
    let ignored = options_in_use(config).filter(|(_, since)| features < *since).map(|(name, since)| {
        format!(
            "remove {name}: ZooKeeper ignores it before {since} unless your vendor has added it, \
             so it would take effect on this server only"
        )
    });

    let is_too_strict = config.compatible_with == Some(ZooKeeperVersion::V3_4)
        && config.ensemble.is_some()
        && release >= Release(3, 5, 0);
    let too_strict = is_too_strict.then(|| {
        format!(
            "oxkeeper.compatibleWith=3.4 is older than ZooKeeper {release}, whose clients would \
             get Unimplemented for create2 under an Oxkeeper leader: set it to the running version"
        )
    });

    let is_unreachable_observer = release < Release(3, 5, 0)
        && config.ensemble.as_ref().is_some_and(|it| {
            it.is_observer && it.config.quorum().voters().iter().any(|voter| *voter > it.my_id)
        });
    let unreachable_observer = is_unreachable_observer.then(|| {
        format!(
            "choose a higher server ID: ZooKeeper {release} ignores an observer that it does not \
             list if the observer's ID is lower than its own"
        )
    });

    changed.chain(ignored).chain(too_strict).chain(unreachable_observer).collect()
}

/// Returns the active options that all members must support, each with its first release.
fn options_in_use(config: &ServerConfig) -> impl Iterator<Item = (&'static str, Release)> {
    let options = config.ensemble.iter().map(|ensemble| &ensemble.options).flat_map(|member| {
        [
            (
                member.sasl.learner_requires_sasl,
                "quorum.auth.learnerRequireSasl",
                Release(3, 4, 10),
            ),
            (member.sasl.server_requires_sasl, "quorum.auth.serverRequireSasl", Release(3, 4, 10)),
            (member.local_sessions_enabled, "localSessionsEnabled", Release(3, 5, 0)),
            (member.tls.ssl_quorum, "sslQuorum", Release(3, 5, 5)),
            (member.observer_master_port.is_some(), "observerMasterPort", Release(3, 6, 0)),
        ]
    });
    options.filter(|(is_active, ..)| *is_active).map(|(_, name, since)| (name, since))
}

/// Whether the operator has chosen a value, in zoo.cfg or with `-D`.
fn is_set(config: &ServerConfig, option: &str) -> bool {
    config.properties.0.contains_key(&format!("zookeeper.{option}"))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use oxkeeper_config::args::Request;

    pub(crate) fn load(lines: &str) -> ServerConfig {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("zoo.cfg");
        std::fs::write(directory.path().join("myid"), "1").unwrap();
        let text = format!(
            "dataDir={}\nclientPort=2181\ntickTime=2000\ninitLimit=10\nsyncLimit=5\n\
             server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n{lines}\n",
            directory.path().display()
        );
        std::fs::write(&file, text).unwrap();
        oxkeeper_config::load(&Request::from_file(&file, |_| None)).unwrap().config
    }

    fn warnings(config: &ServerConfig, release: Release) -> Vec<String> {
        super::warnings(config, Build { release, features: release })
    }

    #[test]
    fn quorum_sasl_is_kept_for_cdh_releases_that_have_it() {
        let config = load("quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true");
        for (version, has_sasl) in [
            ("3.4.5-1392090", false),
            ("3.4.5-cdh5.9.0--1", false),
            ("3.4.5-cdh5.16.2--1", true),
            ("3.4.5-cdh6.3.2--1", true),
        ] {
            let advice = super::warnings(&config, Build::parse(version).unwrap()).join("\n");
            assert_eq!(!advice.contains("remove quorum.auth"), has_sasl, "{version}: {advice}");
        }
    }

    fn heading(text: &str) -> &str {
        text.split_once(": ").unwrap().0
    }

    #[test]
    fn compatible_with_must_not_be_newer_than_the_running_release() {
        for (lines, release, expected) in [
            ("", Release(3, 4, 6), Some("set oxkeeper.compatibleWith=3.4")),
            ("", Release(3, 7, 2), Some("set oxkeeper.compatibleWith=3.7")),
            ("", Release(3, 8, 0), Some("set oxkeeper.compatibleWith=3.8")),
            ("", Release(3, 10, 0), Some("set oxkeeper.compatibleWith=3.10")),
            ("", Release(3, 11, 0), Some("set oxkeeper.compatibleWith=3.10")),
            (
                "oxkeeper.compatibleWith=3.9",
                Release(3, 8, 0),
                Some("set oxkeeper.compatibleWith=3.8"),
            ),
            ("oxkeeper.compatibleWith=3.9", Release(3, 9, 4), None),
            (
                "oxkeeper.compatibleWith=3.6",
                Release(3, 5, 9),
                Some("set oxkeeper.compatibleWith=3.5"),
            ),
            ("oxkeeper.compatibleWith=3.5", Release(3, 5, 9), None),
            ("oxkeeper.compatibleWith=3.4", Release(3, 5, 9), None),
        ] {
            let missing = missing_option(&load(lines), release);
            assert_eq!(missing.as_deref().map(heading), expected, "{lines} for {release}");
        }
    }

    #[test]
    fn applying_the_suggested_options_clears_the_warnings() {
        for (release, count) in [
            (Release(3, 4, 6), 2),
            (Release(3, 4, 14), 2),
            (Release(3, 5, 10), 0),
            (Release(3, 8, 0), 0),
            (Release(3, 8, 4), 0),
            (Release(3, 9, 0), 0),
        ] {
            let advice = warnings(&load(""), release);
            assert_eq!(advice.len(), count, "{advice:?}");
            let lines: Vec<&str> =
                advice.iter().map(|text| heading(text).strip_prefix("set ").unwrap()).collect();
            assert_eq!(warnings(&load(&lines.join("\n")), release), [""; 0], "{release}");
        }
    }

    #[test]
    fn compatible_with_3_4_is_reported_as_too_strict_for_later_releases() {
        let config =
            load("admin.enableServer=false\n4lw.commands.whitelist=*\noxkeeper.compatibleWith=3.4");
        let counts = [Release(3, 4, 14), Release(3, 5, 10)].map(|it| warnings(&config, it).len());
        assert_eq!(counts, [0, 1]);
    }

    #[test]
    fn observer_in_a_zookeeper_3_4_ensemble_needs_the_highest_id() {
        let config = load(
            "admin.enableServer=false\n4lw.commands.whitelist=*\nserver.1=a:2888:3888:observer",
        );
        assert_eq!(heading(&warnings(&config, Release(3, 4, 14))[0]), "choose a higher server ID");
        assert_eq!(warnings(&config, Release(3, 5, 10)), [""; 0]);
    }

    #[test]
    fn option_ignored_by_the_running_release_is_reported() {
        let config =
            load("admin.enableServer=false\n4lw.commands.whitelist=*\nobserverMasterPort=2191");
        assert_eq!(heading(&warnings(&config, Release(3, 5, 10))[0]), "remove observerMasterPort");
        assert_eq!(warnings(&config, Release(3, 6, 0)), [""; 0]);
    }
}
