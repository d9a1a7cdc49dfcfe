//! Checks the TLS options and stores. ZooKeeper reads most of them at the first handshake, so it
//! may start with them and then refuse every TLS client or peer.

use super::Rollback;
use super::values::NETTY_FACTORY;
use oxkeeper_config::ZooKeeperVersion::{V3_4, V3_6, V3_7, V3_8, V3_9, V3_10};
use oxkeeper_java_text::bounded;
use oxkeeper_keystore::{JavaLoader, JavaObstacle, StoreType};

const UNIFICATION: &str = "client.portUnification";
const X509_PROVIDER: &str = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
const JAVA_PROTOCOLS: [&str; 6] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];

pub(super) fn check(rollback: &Rollback<'_>) -> Vec<String> {
    let client_port = tls_client_port(rollback);
    let quorum = rollback.config.ensemble.as_ref().map(|ensemble| ensemble.options.tls);
    if rollback.version == V3_4 {
        let ssl_quorum = quorum.is_some_and(|tls| tls.ssl_quorum).then_some("sslQuorum");
        let settings = client_port.into_iter().chain(ssl_quorum);
        return settings.map(|it| format!("has no TLS, and ignores {it}: use plaintext")).collect();
    }

    let mut reasons = Vec::new();
    if let Some(port) = client_port {
        reasons.extend(check_factory(rollback, port));
        if port == UNIFICATION && lacks_x509_provider(rollback) {
            reasons.push(format!(
                "rejects client certificates with {port} alone: set \
                 authProvider.x509={X509_PROVIDER}"
            ));
        }

        let is_known = |name| ["JDK", "OPENSSL", "OPENSSL_REFCNT"].contains(&name);
        if rollback.version >= V3_9 && !rollback.get("ssl.sslProvider").is_none_or(is_known) {
            reasons
                .push("rejects this ssl.sslProvider: use JDK or OPENSSL, in capitals".to_owned());
        }
        reasons.extend(check_lists(rollback, "ssl."));
        reasons.extend(check_stores(rollback, "ssl.", &["server.trustStore"]));
    }

    let admin = rollback.config.operator.admin.as_ref().filter(|_| rollback.version >= V3_6);
    if quorum.is_some_and(|tls| tls.ssl_quorum || tls.port_unification) {
        reasons.extend(check_lists(rollback, "ssl.quorum."));
        let role_stores = ["client.keyStore", "server.trustStore"];
        reasons.extend(check_stores(rollback, "ssl.quorum.", &role_stores));
    } else if admin.is_some_and(|admin| admin.force_https || admin.port_unification) {
        reasons.extend(check_stores(rollback, "ssl.quorum.", &[]));
    }
    reasons
}

/// Returns the setting that enables TLS for clients.
fn tls_client_port(rollback: &Rollback<'_>) -> Option<&'static str> {
    let ensemble = rollback.config.ensemble.as_ref();
    let own = ensemble.and_then(|it| it.config.members.get(&it.my_id));
    if rollback.get("secureClientPort").is_some() {
        Some("secureClientPort")
    } else if own.is_some_and(|member| member.secure_client.is_some()) {
        Some("the TLS port in this server's server.N line")
    } else {
        rollback.config.security.client_port_unification.then_some(UNIFICATION)
    }
}

fn check_factory(rollback: &Rollback<'_>, port: &str) -> Option<String> {
    // 3.10 uses Netty by default for the TLS port, but not for the plaintext port.
    let has_default = rollback.version >= V3_10 && rollback.get("serverCnxnFactory").is_none();
    let is_unified = rollback.config.security.client_port_unification;
    let port = if has_default { is_unified.then_some(UNIFICATION)? } else { port };
    let reason = format!("needs Netty for {port}: set serverCnxnFactory={NETTY_FACTORY}");
    rollback.uses_nio().then_some(reason)
}

/// Whether ZooKeeper would have no provider to authenticate client certificates. Port unification
/// adds the X.509 provider automatically, but from 3.7 only after the providers have been loaded.
fn lacks_x509_provider(rollback: &Rollback<'_>) -> bool {
    let mut providers =
        rollback.settings.iter().filter(|(key, _)| key.starts_with("authProvider."));
    rollback.version >= V3_7
        && !rollback.get("ssl.clientAuth").is_some_and(|it| it.eq_ignore_ascii_case("none"))
        && !providers.any(|(_, class)| class == X509_PROVIDER)
}

/// Checks the lists of protocols and cipher suites. Oxkeeper trims the names and skips unknown
/// ones, but Java does neither.
fn check_lists(rollback: &Rollback<'_>, prefix: &str) -> Vec<String> {
    let check = |list: &str, is_known: fn(&str) -> bool| {
        let option = format!("{prefix}{list}");
        let mut names = rollback.get_non_empty(&option)?.trim_end_matches(',').split(',');
        let name = names.find(|name| !is_known(name))?;
        Some(format!("rejects {name:?} in {option}: use Java's names, without spaces"))
    };

    let protocols = check("enabledProtocols", |name| JAVA_PROTOCOLS.contains(&name));
    let suites = check("ciphersuites", |name| {
        (name.starts_with("TLS_") || name.starts_with("SSL_")) && name == name.trim()
    });
    let reasons: Vec<String> = protocols.into_iter().chain(suites).collect();
    if reasons.is_empty() { Vec::from_iter(check_tls_1_3(rollback, prefix)) } else { reasons }
}

/// Before 3.9, the default protocol and all default suites are those of TLS 1.2. Setting only one
/// of the two to TLS 1.3 leaves no usable suite.
fn check_tls_1_3(rollback: &Rollback<'_>, prefix: &str) -> Option<String> {
    if rollback.version >= V3_9 {
        return None;
    }

    let option = |name: &str| rollback.get_non_empty(&format!("{prefix}{name}"));
    let protocols = option("enabledProtocols").or(option("protocol")).unwrap_or("TLSv1.2");
    let is_enabled = |protocol: &str| protocols.split(',').any(|name| name == protocol);
    let is_usable = |suite: &str| {
        let is_for_1_3 = suite.starts_with("TLS_AES_") || suite.starts_with("TLS_CHACHA20_");
        is_enabled(if is_for_1_3 { "TLSv1.3" } else { "TLSv1.2" })
    };
    let has_suite = match option("ciphersuites") {
        Some(suites) => suites.split_terminator(',').any(is_usable),
        None => is_enabled("TLSv1.2"),
    };

    (!has_suite).then(|| {
        format!(
            "has no cipher suite for the protocols {protocols}: for TLS 1.3, set both \
             {prefix}enabledProtocols=TLSv1.3 and {prefix}ciphersuites=TLS_AES_128_GCM_SHA256"
        )
    })
}

/// Checks the key store and the trust store under `prefix`. `role_stores` are additional stores for
/// only the client or the server side of a connection, which ZooKeeper reads from 3.10.
fn check_stores(rollback: &Rollback<'_>, prefix: &str, role_stores: &[&str]) -> Vec<String> {
    let mut reasons = Vec::new();
    for name in ["keyStore", "trustStore"].iter().chain(role_stores) {
        let store = format!("{prefix}{name}");
        let Some(file) = rollback.get_non_empty(&format!("{store}.location")) else { continue };
        match name.split_once('.') {
            Some((_, common)) if rollback.version < V3_10 => reasons.push(format!(
                "ignores {store}.location: use {prefix}{common}.location for both roles"
            )),
            _ => reasons.extend(check_store(rollback, &store, file)),
        }
    }
    reasons
}

fn check_store(rollback: &Rollback<'_>, store: &str, file: &str) -> Option<String> {
    let option = |name: &str| rollback.get_non_empty(&format!("{store}.{name}"));
    // Other checks report a file that cannot be read.
    let bytes = bounded::read(file).ok()?;

    let password_file = option("passwordPath").filter(|_| rollback.version >= V3_8);
    let password = match password_file {
        Some(path) => {
            let text = String::from_utf8_lossy(&bounded::read(path).ok()?).into_owned();
            text.strip_suffix('\n').unwrap_or(&text).to_owned()
        }
        None => option("password").unwrap_or_default().to_owned(),
    };
    let loader = JavaLoader {
        file_name: file,
        store_type: option("type").and_then(|text| text.parse::<StoreType>().ok()),
        password: &password,
        needs_key: store.ends_with("keyStore"),
    };
    let obstacle = loader.obstacle(&bytes)?;

    Some(if option("keyLocation").is_some() {
        format!("ignores {store}.keyLocation: put the key and the certificates into one file")
    } else if obstacle == JavaObstacle::Password
        && password_file.is_none()
        && option("passwordPath").is_some()
    {
        format!("ignores {store}.passwordPath: use {store}.password")
    } else {
        format!("cannot load {store}.location={file}: {}", obstacle.describe(store))
    })
}
