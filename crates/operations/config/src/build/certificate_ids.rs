//! Validates `ssl.x509.clientCertId*`. These options take a client's x509 identity from a subject
//! alternative name (SAN) of its certificate instead of the subject.

use oxkeeper_java_text::pattern::Pattern;
use oxkeeper_keystore::{NameKind, SanIdentity};

use super::Loader;
use crate::key::Key;
use crate::rows;
use crate::security_settings::SecuritySetting;

impl Loader {
    /// Returns `None` if the subject is the identity, or after reporting an invalid option.
    pub(super) fn certificate_id(&mut self) -> Option<SanIdentity> {
        if self.get(rows::CERTIFICATE_ID_TYPE) != "SAN" {
            self.warn_of_unused_san_options();
            return None;
        }

        let number = self.get(rows::CERTIFICATE_ID_KIND);
        let kind = NameKind::from_number(number);
        if kind.is_none() {
            self.problems.push(format!(
                "{}: {}={number}: this SAN type has no text form; allowed: 1, 2, 4, 6, 7, 8",
                self.origin(rows::CERTIFICATE_ID_KIND),
                rows::CERTIFICATE_ID_KIND.name
            ));
        }

        let match_pattern = self.pattern(rows::CERTIFICATE_ID_MATCH);
        let extract_pattern = self.pattern(rows::CERTIFICATE_ID_EXTRACT)?;
        let group = usize::try_from(self.get(rows::CERTIFICATE_ID_GROUP)).unwrap_or(usize::MAX);
        if group > extract_pattern.groups() {
            self.problems.push(format!(
                "{}: {}={group}: {} has no such group; allowed: 0 to {}",
                self.origin(rows::CERTIFICATE_ID_GROUP),
                rows::CERTIFICATE_ID_GROUP.name,
                rows::CERTIFICATE_ID_EXTRACT.name,
                extract_pattern.groups()
            ));
        }

        Some(SanIdentity { kind: kind?, match_pattern: match_pattern?, extract_pattern, group })
    }

    /// Compiles the regular expression in an option. Returns `None` after reporting an invalid one.
    fn pattern(&mut self, key: Key<String>) -> Option<Pattern> {
        let text = self.get(key);
        let report = |error: &_| {
            let problem = format!("{}: {}={text}: {error}", self.origin(key), key.name);
            self.problems.push(problem);
        };
        Pattern::new(&text).inspect_err(report).ok()
    }

    /// Warns about the first SAN option that is set although the identity is the certificate's
    /// subject, and records `clientCertIdType` as a requested security setting.
    fn warn_of_unused_san_options(&mut self) {
        let option = rows::CERTIFICATE_ID_TYPE.name;
        let mut names = [
            rows::CERTIFICATE_ID_KIND.name,
            rows::CERTIFICATE_ID_MATCH.name,
            rows::CERTIFICATE_ID_EXTRACT.name,
            rows::CERTIFICATE_ID_GROUP.name,
        ]
        .into_iter();
        if let Some(name) = names.find(|name| self.values.contains_key(*name)) {
            let location = self.origin_of(name).to_string();
            self.warn(format!("{location}: {name} has no effect without {option}=SAN"));
            self.security_settings.push(SecuritySetting { option, location });
        }
    }
}
