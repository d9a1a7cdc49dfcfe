//! Kerberos principals, and the rules (`security.auth_to_local`) that make ids of them.

use regex_lite::Regex;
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
    pub fn parse(name: &'a str) -> Option<Self> {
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameError {
    /// No `service[/host]@REALM`.
    Malformed(String),
    /// No rule applies.
    NoRule(String),
    /// The rule that applies asks for a part that is not there.
    BadRule(String),
}

impl fmt::Display for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(name) => write!(f, "{name:?} is no principal"),
            Self::NoRule(name) => write!(
                f,
                "no rule of security.auth_to_local applies to {name:?}; add one for its realm"
            ),
            Self::BadRule(name) => {
                write!(
                    f,
                    "the rule of security.auth_to_local that applies to {name:?} asks for a group \
                     that it does not have"
                )
            }
        }
    }
}

impl std::error::Error for NameError {}

/// The id of a principal to which no rule applies.
///
/// Java uses the authorization id, which the client chooses freely and can abuse. With Java's own
/// clients that is the whole principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unmapped {
    /// Nobody: the login fails.
    Refused,
    /// The whole principal, `alice@OTHER`.
    WholeName,
}

impl Unmapped {
    /// What a server does with these rules. Without any, principals are to stay as they are.
    pub fn with_rules(rules: &str) -> Self {
        if rules.trim().is_empty() { Self::WholeName } else { Self::Refused }
    }
}

/// The rules are malformed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RulesError(String);

impl fmt::Display for RulesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Invalid rule: {}", self.0)
    }
}

impl std::error::Error for RulesError {}

#[derive(Debug)]
enum Rule {
    /// Principals of our own realm are their service.
    Default,
    Rewrite {
        parts: usize,
        format: String,
        condition: Option<Regex>,
        change: Option<Change>,
    },
}

#[derive(Debug)]
struct Change {
    from: Regex,
    to: String,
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
    pub unmapped: Unmapped,
}

impl PrincipalRules {
    /// Reads rules (`security.auth_to_local`, `DEFAULT` if it is not set). The realm is that of
    /// `krb5.conf`. Host and realm stay in ids unless the fields say otherwise.
    pub fn parse(rules: &str, default_realm: &str, unmapped: Unmapped) -> Result<Self, RulesError> {
        let mut rest = rules.trim();
        let mut parsed = Vec::new();
        while !rest.is_empty() {
            let (rule, after) =
                parse_rule(rest.trim_start()).ok_or_else(|| RulesError(rest.to_owned()))?;
            parsed.push(rule);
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
                Unmapped::WholeName => Ok(name.to_owned()),
                Unmapped::Refused => Err(NameError::NoRule(name.to_owned())),
            };
        };
        if let Some(host) = principal.host.filter(|_| !self.removes_host) {
            id = format!("{id}/{host}");
        }
        if !self.removes_realm {
            id = format!("{id}@{realm}");
        }
        Ok(id)
    }

    /// The first result of a rule. One with `/` or `@` ends the search without any.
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
                Rule::Rewrite { parts, .. } if *parts != values.len() - 1 => None,
                Rule::Rewrite { format, condition, change, .. } => {
                    let Some(text) = fill(format, &values) else { return Ok(None) };
                    if condition.as_ref().is_some_and(|condition| !condition.is_match(&text)) {
                        None
                    } else if let Some(change) = change {
                        Some(
                            change
                                .apply(&text)
                                .ok_or_else(|| NameError::BadRule(name.to_owned()))?,
                        )
                    } else {
                        Some(text)
                    }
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

/// Takes `DEFAULT` or `RULE:[parts:format](condition)s/from/to/g` from the front.
fn parse_rule(text: &str) -> Option<(Rule, &str)> {
    if let Some(rest) = text.strip_prefix("DEFAULT") {
        return Some((Rule::Default, rest));
    }
    let (parts, rest) = text.strip_prefix("RULE:[")?.split_once(':')?;
    let (format, mut rest) = rest.split_once(']')?;
    let parts = parts.parse().ok().filter(|_| parts.bytes().all(|digit| digit.is_ascii_digit()))?;
    let mut condition = None;
    if let Some((inner, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
        condition = Some(Regex::new(&format!("^(?:{inner})$")).ok()?);
        rest = after;
    }
    let mut change = None;
    if let Some((from, after)) = rest.strip_prefix("s/").and_then(|rest| rest.split_once('/'))
        && let Some((to, after)) = after.split_once('/')
    {
        let repeated = after.strip_prefix('g');
        change = Some(Change {
            from: Regex::new(from).ok()?,
            to: to.to_owned(),
            is_repeated: repeated.is_some(),
        });
        rest = repeated.unwrap_or(after);
    }
    Some((Rule::Rewrite { parts, format: format.to_owned(), condition, change }, rest))
}

impl Change {
    /// Replaces the first match or all. `None` if the replacement asks for a group that the
    /// expression does not have.
    fn apply(&self, text: &str) -> Option<String> {
        let mut changed = String::new();
        let mut end = 0;
        for groups in
            self.from.captures_iter(text).take(if self.is_repeated { usize::MAX } else { 1 })
        {
            let whole = groups.get(0)?;
            changed.push_str(&text[end..whole.start()]);
            self.replace(&groups, &mut changed)?;
            end = whole.end();
        }
        changed.push_str(&text[end..]);
        Some(changed)
    }

    /// Java's syntax: `$` and a number, whose further digits count while there is such a group; a
    /// backslash before anything else.
    fn replace(&self, groups: &regex_lite::Captures<'_>, changed: &mut String) -> Option<()> {
        let mut to = self.to.chars().peekable();
        while let Some(c) = to.next() {
            match c {
                '\\' => changed.push(to.next()?),
                '$' => {
                    let mut group = to.next()?.to_digit(10)? as usize;
                    if group >= groups.len() {
                        return None;
                    }
                    while let Some(longer) = to
                        .peek()
                        .and_then(|c| c.to_digit(10))
                        .map(|digit| group * 10 + digit as usize)
                        && longer < groups.len()
                    {
                        group = longer;
                        to.next();
                    }
                    changed.push_str(groups.get(group).map_or("", |found| found.as_str()));
                }
                _ => changed.push(c),
            }
        }
        Some(())
    }
}
