//! Parses Kerberos principals, and maps them to the ids that `sasl` ACLs use, by the rules in
//! `security.auth_to_local`.

use oxkeeper_java_text::pattern::{MatchError, Pattern, PatternError};
use oxkeeper_java_text::properties::trim;
use std::fmt;

/// `service/host@REALM`, of which host and realm may be missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Principal<'a> {
    pub service: &'a str,
    pub host: Option<&'a str>,
    pub realm: Option<&'a str>,
}

impl<'a> Principal<'a> {
    /// Without a realm the whole name is the service, slashes included. `a/b/c@R` and `a@b@c` are
    /// malformed.
    pub(crate) fn parse(name: &'a str) -> Option<Self> {
        let Some((rest, realm)) = name.split_once('@') else {
            return Some(Self { service: name, host: None, realm: None });
        };
        let (service, host) =
            rest.split_once('/').map_or((rest, None), |(service, host)| (service, Some(host)));
        let is_simple = |part: &str| !part.contains(['/', '@']);
        (is_simple(realm) && host.is_none_or(is_simple)).then_some(Self {
            service,
            host,
            realm: Some(realm),
        })
    }
}

/// Why there is no id for a name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// No `service[/host]@REALM`.
    #[error("invalid Kerberos principal {0:?}")]
    Malformed(String),
    /// No rule applies.
    #[error(
        "no rule of security.auth_to_local applies to {0:?}; set \
         oxkeeper.kerberos.allowUnmappedPrincipals=true to accept such principals under their full \
         names"
    )]
    NoRule(String),
    /// A rule asks for a group that is not there, or is too costly to match.
    #[error(
        "the security.auth_to_local rule for {0:?} refers to a nonexistent group, or exceeds the \
         regex backtracking limit; correct the rule"
    )]
    BadRule(String),
}

/// The id of a principal to which no rule applies.
///
/// Java falls back to the authorization id. Oxkeeper does not, because a client chooses that id
/// freely and could impersonate others. Java's own clients send their whole principal as that id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnmappedPolicy {
    /// The principal gets no id, and authentication fails.
    Refused,
    /// The whole principal, `alice@OTHER`. This is also right for DIGEST-MD5, whose names are those
    /// that the operator has put into the JAAS file.
    WholeName,
}

impl UnmappedPolicy {
    /// Returns the policy that fits these rules. If there are rules, a principal must match one. An
    /// empty rule list means that principals are used unchanged.
    pub fn with_rules(rules: &str) -> Self {
        if rules.trim().is_empty() { Self::WholeName } else { Self::Refused }
    }
}

/// The rules are malformed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct RulesError {
    /// The rule, or the text from where no rule begins.
    text: String,
    cause: Option<PatternError>,
}

impl fmt::Display for RulesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The message is the same as Java's.
        write!(f, "Invalid rule: {}", self.text)?;
        self.cause.as_ref().map_or(Ok(()), |cause| write!(f, ": {cause}"))
    }
}

#[derive(Debug)]
enum Rule {
    /// `DEFAULT`: a principal of the default realm maps to its first component.
    Default,
    Rewrite(Box<Rewrite<Pattern>>),
}

/// `RULE:[parts:format](condition)s/from/to/g`, with its expressions as text or compiled.
#[derive(Debug)]
struct Rewrite<P> {
    /// The number of components that the principal must have: 1 for `user`, 2 for `service/host`.
    parts: usize,
    /// Builds the text to rewrite: `$0` is the realm, `$1` the service and `$2` the host.
    format: String,
    /// The rule applies only if this pattern matches the whole text.
    condition: Option<P>,
    from: Option<P>,
    to: String,
    /// The flag `g`: replace every match of `from`, not only the first.
    is_repeated: bool,
}

/// How ids are made of principals.
#[derive(Debug)]
pub struct PrincipalRules {
    rules: Vec<Rule>,
    default_realm: String,
    /// `kerberos.removeHostFromPrincipal`
    pub removes_host: bool,
    /// `kerberos.removeRealmFromPrincipal`
    pub removes_realm: bool,
    /// What happens where no rule applies.
    pub unmapped: UnmappedPolicy,
}

impl PrincipalRules {
    /// Reads rules (`security.auth_to_local`, `DEFAULT` if it is not set). The realm is that of
    /// `krb5.conf`. Host and realm stay in ids unless the fields say otherwise.
    pub fn parse(
        rules: &str,
        default_realm: &str,
        unmapped: UnmappedPolicy,
    ) -> Result<Self, RulesError> {
        let mut rest = trim(rules);
        let mut parsed = Vec::new();
        while !rest.is_empty() {
            let text = rest.trim_start();
            if let Some(after) = text.strip_prefix("DEFAULT") {
                parsed.push(Rule::Default);
                rest = after;
                continue;
            }

            let (rule, after) = Rewrite::split(text)
                .ok_or_else(|| RulesError { text: rest.to_owned(), cause: None })?;
            let rule = rule.compile().map_err(|cause| RulesError {
                text: text[..text.len() - after.len()].to_owned(),
                cause: Some(cause),
            })?;
            parsed.push(Rule::Rewrite(Box::new(rule)));
            rest = after;
        }

        Ok(Self {
            rules: parsed,
            default_realm: default_realm.to_owned(),
            removes_host: false,
            removes_realm: false,
            unmapped,
        })
    }

    /// The id of a principal, or of a user of DIGEST-MD5.
    pub fn id(&self, name: &str) -> Result<String, NameError> {
        let principal =
            Principal::parse(name).ok_or_else(|| NameError::Malformed(name.to_owned()))?;
        let Some(realm) = principal.realm else { return Ok(name.to_owned()) };
        let Some(mut id) = self.short_name(&principal, realm, name)? else {
            return match self.unmapped {
                UnmappedPolicy::WholeName => Ok(name.to_owned()),
                UnmappedPolicy::Refused => Err(NameError::NoRule(name.to_owned())),
            };
        };

        if let Some(host) = principal.host
            && !self.removes_host
        {
            id = format!("{id}/{host}");
        }
        if !self.removes_realm {
            id = format!("{id}@{realm}");
        }
        Ok(id)
    }

    /// Returns the result of the first rule that applies. Returns `None` if no rule applies, or if
    /// that result contains `/` or `@`; later rules are not tried then.
    fn short_name(
        &self,
        principal: &Principal<'_>,
        realm: &str,
        name: &str,
    ) -> Result<Option<String>, NameError> {
        let values: Vec<&str> =
            [Some(realm), Some(principal.service), principal.host].into_iter().flatten().collect();
        for rule in &self.rules {
            let result = match rule {
                Rule::Default => {
                    (realm == self.default_realm).then(|| principal.service.to_owned())
                }
                Rule::Rewrite(rule) if rule.parts != values.len() - 1 => None,
                Rule::Rewrite(rule) => {
                    let Some(text) = fill(&rule.format, &values) else { return Ok(None) };
                    rule.apply(text).map_err(|_| NameError::BadRule(name.to_owned()))?
                }
            };
            if let Some(result) = result {
                return Ok(Some(result).filter(|result| !result.contains(['/', '@'])));
            }
        }
        Ok(None)
    }
}

/// Puts values in the place of `$0`, `$1` and `$2`. `None` if there is no such value.
fn fill(format: &str, values: &[&str]) -> Option<String> {
    let mut parts = format.split('$');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let digits = part.len() - part.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        text.push_str(values.get(part[..digits].parse::<usize>().ok()?)?);
        text.push_str(&part[digits..]);
    }
    Some(text)
}

impl<'a> Rewrite<&'a str> {
    /// Parses the first rule, and returns it with the remaining text. As in Java, the condition
    /// ends at its first `)`, and `from` and `to` end at their first `/`, even if a backslash
    /// precedes it.
    fn split(text: &'a str) -> Option<(Self, &'a str)> {
        let (parts, rest) = text.strip_prefix("RULE:[")?.split_once(':')?;
        let (format, rest) = rest.split_once(']')?;
        let parts =
            parts.parse().ok().filter(|_| parts.bytes().all(|digit| digit.is_ascii_digit()))?;
        let (condition, after) =
            rest.strip_prefix('(').and_then(|rest| rest.split_once(')')).unzip();

        let mut rest = after.unwrap_or(rest);
        let format = format.to_owned();
        let mut rule =
            Self { parts, format, condition, from: None, to: String::new(), is_repeated: false };
        if let Some((from, after)) = rest.strip_prefix("s/").and_then(|rest| rest.split_once('/'))
            && let Some((to, after)) = after.split_once('/')
        {
            rule.from = Some(from);
            rule.to = to.to_owned();
            rule.is_repeated = after.starts_with('g');
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        Some((rule, rest))
    }

    fn compile(self) -> Result<Rewrite<Pattern>, PatternError> {
        let Self { parts, format, condition, from, to, is_repeated } = self;
        let condition = condition.map(Pattern::new).transpose()?;
        let from = from.map(Pattern::new).transpose()?;
        Ok(Rewrite { parts, format, condition, from, to, is_repeated })
    }
}

impl Rewrite<Pattern> {
    /// Returns `None` if the condition does not hold.
    fn apply(&self, text: String) -> Result<Option<String>, MatchError> {
        if let Some(condition) = &self.condition
            && !condition.matches(&text)?
        {
            return Ok(None);
        }
        match &self.from {
            Some(from) => from.replace(&text, &self.to, self.is_repeated).map(Some),
            None => Ok(Some(text)),
        }
    }
}
