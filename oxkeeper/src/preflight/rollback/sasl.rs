//! Checks the JAAS file, and the mechanism that it selects.

use super::Rollback;
use crate::ensemble::release::Release;
use oxkeeper_config::ZooKeeperVersion::V3_9;
use oxkeeper_java_text::properties::is_utf16;
use oxkeeper_java_text::{bounded, system};
use oxkeeper_sasl::{JaasFile, Login};
use std::path::Path;

/// The first release in which FIPS mode, which is the default, disables DIGEST-MD5.
const FIRST_WITHOUT_DIGEST: Release = Release(3, 9, 6);

pub(super) fn check(rollback: &Rollback<'_>) -> Vec<String> {
    let config = rollback.config;
    let Some(location) = &config.security.sasl.jaas_file else { return Vec::new() };
    let property =
        |name: &str| config.properties.0.get(name).cloned().or_else(|| system::property(name));
    let exists = |path: &str| Path::new(path).exists();
    let file = JaasFile::locate(&location.to_string_lossy(), &property, &exists);

    // Other checks report a file that Oxkeeper cannot read either.
    let bytes = bounded::read(&file).unwrap_or_default();
    let Ok(jaas) = JaasFile::read(&bytes, &property) else { return Vec::new() };

    let mut reasons = Vec::new();
    if let Some(remedy) = syntax_remedy(&bytes) {
        reasons.push(format!("cannot read the JAAS file {file}: {remedy}"));
    }

    let refuses_digest = config.security.fips_mode
        && rollback.version >= V3_9
        && rollback.release.is_none_or(|release| release >= FIRST_WITHOUT_DIGEST);
    if refuses_digest && uses_digest(rollback, &jaas) {
        reasons.push(format!(
            "refuses DIGEST-MD5 in FIPS mode, from {FIRST_WITHOUT_DIGEST} on: set fips-mode=false"
        ));
    }
    reasons
}

fn syntax_remedy(bytes: &[u8]) -> Option<&'static str> {
    if is_utf16(bytes) || bytes.starts_with("\u{feff}".as_bytes()) {
        return Some("save it as UTF-8 without a byte order mark");
    }

    // Java does not accept `#` comments, but a `#` inside a block comment is harmless.
    let text = String::from_utf8_lossy(bytes);
    let code = text.split("*/").flat_map(|part| part.split("/*").next());
    let has_hash = code.flat_map(str::lines).any(|line| line.trim_start().starts_with('#'));
    has_hash.then_some("begin its comments with // instead of #")
}

fn uses_digest(rollback: &Rollback<'_>, jaas: &JaasFile) -> bool {
    let mut sections = vec![&rollback.config.security.sasl.section];
    let quorum = rollback.config.ensemble.as_ref().map(|ensemble| &ensemble.options.sasl);
    if let Some(quorum) = quorum.filter(|quorum| quorum.learner_requires_sasl) {
        sections.extend([&quorum.learner_section, &quorum.server_section]);
    }
    sections.iter().any(|section| matches!(jaas.login(section), Ok(Login::Digest(_))))
}
