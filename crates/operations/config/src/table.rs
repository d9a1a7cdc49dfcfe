//! The table of options: a row for each zoo.cfg key and each property of ZooKeeper 3.9.
//!
//! The rows, defined in `src/rows`, set the fields of the configuration and generate the reference
//! (`docs/reference/configuration.md`, see [`render_markdown`]). Defaults are those of Java 3.9.6
//! unless the row says otherwise.

use crate::rows::SECTIONS;
use crate::value::{Kind, Value};
use crate::{MemberOptions, ServerConfig};

pub use crate::manual::render_markdown;

/// One option.
#[derive(Debug, Clone, Copy)]
pub struct OptionRow {
    /// The key in zoo.cfg, or the name of a property without `zookeeper.`. A final `*` matches any
    /// suffix.
    pub name: &'static str,
    /// Where it may be set.
    pub scope: Scope,
    /// The kind of its value.
    pub kind: Kind,
    /// The default, as one would write it; empty if there is none.
    pub default: &'static str,
    /// The unit of its value, if it has one.
    pub unit: &'static str,
    /// Its effect in one line.
    pub effect: &'static str,
    /// Whether this version supports it.
    pub status: Status,
    /// The option's heading in the ZooKeeper Administrator's Guide, if it differs from `name`. Such
    /// a heading looks like an option name, so [`closest_option`] maps it to the real one.
    pub guide_title: Option<&'static str>,
    /// For a security setting, the values that enable it.
    pub secure_when: Option<SecureWhen>,
    /// Whether writing `default` admits more callers than leaving the option unset.
    pub widens_if_written: bool,
}

/// Where an option may be set. A key in zoo.cfg that is not a file-only option becomes the property
/// `zookeeper.<key>`, and overrides one given with `-D`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// zoo.cfg only.
    File,
    /// zoo.cfg, or `-Dzookeeper.<name>`.
    FileOrProperty,
    /// zoo.cfg, `-Dzookeeper.<name>`, or the older `-D<name>`; the first two win.
    FileOrEitherProperty,
    /// `-D<name>` only. In zoo.cfg it would become `zookeeper.<name>`, which has no effect.
    BareProperty,
}

/// The values that enable a security setting. Such a value is reported if it is set where it has no
/// effect; see [`crate::security_settings`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecureWhen {
    /// `true`.
    True,
    /// `true`. In addition, the server refuses to start if the key is misspelled or misplaced, or
    /// if the value is wrong, even where Java would read it as false.
    TrueStrictly,
    /// `false`: the option enables something that widens access.
    False,
    /// Any value: the option restricts something by being set.
    Present,
    /// `need`.
    Need,
}

/// Sets the field of an option.
pub type Setter<T> = fn(&mut T, &Value);

/// How the value of a supported option gets into the configuration. `S` is a [`Setter`].
#[derive(Debug, Clone, Copy)]
pub enum Reader<S> {
    /// The loader calls this setter with the option's value, or else with its default.
    Set(S),
    /// Code reads the value through the row's key constant. This is used if the result depends on
    /// other options, on files or on host names.
    ByKey,
    /// The value is passed as text to `oxkeeper_tls`, like all options that begin with `ssl.` or
    /// `metricsProvider.ssl.`.
    ByTls,
}

/// Whether this version supports an option.
#[derive(Debug, Clone, Copy)]
pub enum Status {
    /// The option is supported on every server.
    Supported(Reader<Setter<ServerConfig>>),
    /// The option is supported on an ensemble member. A standalone server ignores it, as in Java.
    EnsembleOnly(Reader<Setter<MemberOptions>>),
    /// The option is not supported. Setting it causes a warning with this text, and the server runs
    /// without it.
    Unsupported(&'static str),
    /// The option is an unsupported security setting. If it is enabled, the server refuses to
    /// start, with this text.
    UnsupportedSecurity(&'static str),
    /// The option is accepted but has no effect in Oxkeeper. The text gives the reason.
    Ignored(&'static str),
}

impl OptionRow {
    /// Returns a row without any of the optional fields.
    pub(crate) const fn new(
        name: &'static str,
        effect: &'static str,
        scope: Scope,
        kind: Kind,
        status: Status,
    ) -> Self {
        Self {
            name,
            scope,
            kind,
            default: "",
            unit: "",
            effect,
            status,
            guide_title: None,
            secure_when: None,
            widens_if_written: false,
        }
    }

    /// Returns the default for the reference, from which operators copy lines into zoo.cfg.
    #[must_use]
    pub fn listed_default(&self) -> Option<&'static str> {
        (!self.default.is_empty() && !self.widens_if_written).then_some(self.default)
    }

    /// Panics if the row is read `ByKey` but defines no key constant, so that no code could read
    /// it. Rows are constants, so the panic is a compile error.
    pub(crate) const fn assert_readable(self, has_key: bool) -> Self {
        if let Status::Supported(Reader::ByKey) | Status::EnsembleOnly(Reader::ByKey) = self.status
        {
            assert!(has_key, "a row that is read by its key must define one, with `as NAME: Type`");
        }
        self
    }

    /// Whether this is the row of an option, by its name in zoo.cfg.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        match self.name.strip_suffix('*') {
            Some(prefix) => name.len() > prefix.len() && name.starts_with(prefix),
            None => name == self.name,
        }
    }
}

/// Returns all rows, in the order of the manual.
pub fn rows() -> impl Iterator<Item = &'static OptionRow> {
    SECTIONS.iter().flat_map(|section| section.rows)
}

/// Returns the row of an option, by its name in zoo.cfg. An exact match takes precedence over a
/// pattern with `*`.
#[must_use]
pub fn find(name: &str) -> Option<&'static OptionRow> {
    rows().find(|row| row.name == name).or_else(|| rows().find(|row| row.matches(name)))
}

/// Whether an option belongs to the family that is passed on to `oxkeeper_tls`.
pub(crate) fn is_tls_option(name: &str) -> bool {
    name.starts_with("ssl.") || name.starts_with("metricsProvider.ssl.")
}

/// Returns the option that an unknown name probably stands for. That is the option with this
/// [`OptionRow::guide_title`], or else the one with the most similar name.
#[must_use]
pub fn closest_option(name: &str) -> Option<&'static str> {
    let is_title = |title: &str| title.eq_ignore_ascii_case(name);
    if let Some(row) = rows().find(|row| row.guide_title.is_some_and(is_title)) {
        return Some(row.name);
    }
    closest_match(name, rows().map(|row| row.name).filter(|name| !name.ends_with('*')))
}

/// Returns the known name that is nearest to a wrong one, unless the distance is too large.
#[must_use]
pub fn closest_match(
    name: &str,
    known: impl Iterator<Item = &'static str>,
) -> Option<&'static str> {
    let lower = name.to_ascii_lowercase();
    let length = name.chars().count();
    // One edit is tolerated for every four characters, but at least one and at most four.
    let allowed = (length / 4).clamp(1, 4);
    let sorted_letters = |name: &str| {
        let mut letters: Vec<char> = name.to_ascii_lowercase().chars().collect();
        letters.sort_unstable();
        letters
    };

    known
        // The distance is at least the difference of the lengths, which is much cheaper to find.
        .filter(|known| known.chars().count().abs_diff(length) <= allowed)
        .map(|known| (strsim::levenshtein(&lower, &known.to_ascii_lowercase()), known))
        // Two transposed letters are one mistake, though a distance of two.
        .filter(|&(distance, known)| {
            distance <= allowed || (distance == 2 && sorted_letters(known) == sorted_letters(name))
        })
        .min()
        .map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_options_are_passed_to_the_tls_crate() {
        for row in rows().filter(|row| matches!(row.status, Status::Supported(Reader::ByTls))) {
            assert!(is_tls_option(row.name), "{}", row.name);
        }
    }
}
