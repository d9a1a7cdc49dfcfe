//! The TLS port of the server's own `server.N` line.

use log::Level;
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{PartialConfig, SecurityOptions};
use oxkeeper_zab::{Config, MembershipRecord};

const KEY: &str = "ssl.keyStore.location=/k";

struct Loaded {
    security: SecurityOptions,
    partial: PartialConfig,
    warnings: String,
}

/// Loads server 1 of three, with these ports in its line. `options` are separated by spaces.
fn load(ports: &str, options: &str) -> Loaded {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("zoo.cfg");
    let text = format!(
        "dataDir={}\ninitLimit=5\nsyncLimit=5\nserver.1=a:1:2{ports}\nserver.2=b:1:2\n\
         server.3=c:1:2\nadmin.enableServer=false\n{}",
        directory.path().display(),
        options.replace(' ', "\n")
    );
    std::fs::write(&file, text).unwrap();
    std::fs::write(directory.path().join("myid"), "1").unwrap();

    let arguments = [file.display().to_string()];
    let Ok(Invocation::Serve(request)) = args::parse(arguments, |_| None) else { panic!() };
    let loaded = oxkeeper_config::load(&request).unwrap();
    let warnings = loaded.notices.into_iter().filter(|notice| notice.level == Level::Warn);
    Loaded {
        security: loaded.config.security,
        partial: PartialConfig::read(&file).unwrap(),
        warnings: warnings.map(|notice| notice.message).collect(),
    }
}

#[test]
fn tls_port_of_the_line_is_configured_without_a_warning() {
    for (ports, address, is_secure_only, for_tools) in [
        (";2181;2281", "0.0.0.0:2281", false, (None, 2181)),
        (";;2281", "0.0.0.0:2281", true, (None, 2281)),
        (";;[::1]:2281", "[0:0:0:0:0:0:0:1]:2281", true, (Some("::1"), 2281)),
        (";;no.invalid:2281", "no.invalid:2281", true, (Some("no.invalid"), 2281)),
    ] {
        let Loaded { security, partial, warnings } = load(ports, KEY);
        assert_eq!(security.secure_line_address.unwrap().to_string(), address);
        assert_eq!(security.is_secure_only, is_secure_only, "{ports}");
        assert_eq!(security.secure_line_refusal, None);
        assert!(security.providers.x509, "{ports}");
        assert_eq!(warnings, "");

        let port = partial.client_port.unwrap();
        assert_eq!((port.host.as_deref(), port.port), for_tools);
        assert_eq!(port.is_secure, is_secure_only, "{ports}");
    }
}

#[test]
fn secure_client_port_overrides_the_line() {
    for (port, is_reported) in [(2281, false), (2282, true)] {
        let loaded = load(";;2281", &format!("{KEY} secureClientPort={port}"));
        assert_eq!(loaded.security.secure_client_address.unwrap().port(), port);
        assert_eq!(loaded.security.secure_line_address, None);
        assert_eq!(loaded.partial.client_port.unwrap().port, port);
        assert_eq!(loaded.warnings.contains("overrides the TLS port 2281"), is_reported);
    }
}

#[test]
fn secure_client_port_warns_if_it_widens_the_address_of_the_line() {
    for (ports, options, is_reported) in [
        (";;127.0.0.1:2281", "", true),
        (";;127.0.0.1:2281", "secureClientPortAddress=127.0.0.1", false),
        (";;2281", "", false),
    ] {
        let warnings = load(ports, &format!("{KEY} secureClientPort=2281 {options}")).warnings;
        assert_eq!(warnings.contains("listens on all addresses"), is_reported, "{ports} {options}");
    }
}

/// Writes a zoo.cfg with `clientPort` and these ports in its line, and a later TLS-only record.
fn outdated_zoo_cfg(directory: &tempfile::TempDir, ports: &str) -> args::Request {
    let file = directory.path().join("zoo.cfg");
    let lines = |ports: &str| format!("server.1=a:1:2{ports}\nserver.2=b:1:2\n");
    let options = "initLimit=5\nsyncLimit=5\nreconfigEnabled=true\nclientPort=2181";
    let text = format!("dataDir={}\n{options}\n{}", directory.path().display(), lines(ports));
    std::fs::write(&file, text).unwrap();
    std::fs::write(directory.path().join("myid"), "1").unwrap();

    let mut record = MembershipRecord::new(Config::parse(&lines(ports)).unwrap());
    record.activate(&Config::parse(&format!("{}version=7", lines(";;2281"))).unwrap());
    let snapshots = directory.path().join("version-2");
    std::fs::create_dir(&snapshots).unwrap();
    std::fs::write(snapshots.join(MembershipRecord::NAME), record.to_text()).unwrap();

    let arguments = [file.display().to_string()];
    let Ok(Invocation::Serve(request)) = args::parse(arguments, |_| None) else { panic!() };
    request
}

#[test]
fn client_port_beside_a_recorded_tls_only_line_gets_a_warning() {
    for (ports, is_reported) in [("", true), (";2181", false)] {
        let directory = tempfile::tempdir().unwrap();
        let notices = oxkeeper_config::load(&outdated_zoo_cfg(&directory, ports)).unwrap().notices;
        let found = notices.iter().any(|notice| notice.message.contains("opens a plaintext port"));
        assert_eq!(found, is_reported, "{ports:?}");
    }
}

#[test]
fn outdated_zoo_cfg_does_not_reopen_a_plaintext_port() {
    let directory = tempfile::tempdir().unwrap();
    let request = outdated_zoo_cfg(&directory, ";2181");
    for start in ["with the outdated file", "with the file that the first start has rewritten"] {
        let config = oxkeeper_config::load(&request).unwrap().config;
        assert!(config.security.is_secure_only, "{start}");
        config.dynamic_files(oxkeeper_store::RealDisk::shared()).unwrap();
    }
    assert!(
        std::fs::read_to_string(directory.path().join("zoo.cfg"))
            .unwrap()
            .contains("dynamicConfigFile")
    );
}

#[test]
fn settings_that_prevent_tls_disable_the_port_without_an_error() {
    for (options, reason) in [
        (String::new(), "ssl.keyStore.location is not set"),
        (format!("{KEY} ssl.authProvider=mine"), "No auth provider configured"),
        (format!("{KEY} ssl.crl=true"), "ssl.crl=true is an unsupported security setting"),
    ] {
        let refusal = load(";2181;2281", &options).security.secure_line_refusal.unwrap();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn key_store_has_an_effect_if_reconfig_accepts_a_tls_port() {
    for (options, has_effect) in [
        ("", false),
        ("reconfigEnabled=true", true),
        ("reconfigEnabled=true oxkeeper.compatibleWith=3.9", false),
        ("server.3=c:1:2;;2281", false),
        ("reconfigEnabled=true server.3=c:1:2;;2281", true),
        ("reconfigEnabled=true oxkeeper.compatibleWith=3.10", true),
    ] {
        let warnings = load(";2181", &format!("{KEY} {options}")).warnings;
        assert_eq!(warnings.contains("has no effect"), !has_effect, "{options}: {warnings}");
    }
}
