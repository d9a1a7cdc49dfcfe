//! Regular expressions in the dialect of `java.util.regex`.
//!
//! The engine is `fancy-regex`, which spells many things differently or gives the same spelling
//! another meaning. `translation` rewrites an expression for it; this file searches and replaces as
//! Java's `Matcher` does.

mod classes;
mod translation;

use fancy_regex::{Captures, Regex, RegexBuilder};
use std::fmt;
use std::str::Chars;

/// Limits a match to a few milliseconds. Clients choose the texts that are matched, such as
/// principals, and could otherwise cause catastrophic backtracking.
const MAX_BACKTRACKS: usize = 100_000;

/// A compiled expression.
#[derive(Clone)]
pub struct Pattern {
    source: String,
    /// Finds a match anywhere in a text, as `Matcher.find` does.
    anywhere: Regex,
    /// The same expression anchored at both ends, for `Matcher.matches`.
    whole: Regex,
    /// The name of each group from 1; empty if it has none.
    names: Vec<String>,
}

/// Why an expression cannot be compiled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// Java refuses it, too.
    #[error("`{part}` {cause}; correct it")]
    Malformed {
        /// The invalid part of the expression.
        part: String,
        /// What is wrong with it.
        cause: &'static str,
    },
    /// This part may be valid in Java, but `fancy-regex` has no equivalent.
    #[error("`{0}` is not supported; write the expression without it")]
    Unsupported(String),
}

/// Why a search or a replacement has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchError {
    /// The search has reached the limit on backtracking.
    TooCostly,
    /// The replacement ends with `\` or `$`, or names a group that the expression does not have.
    Replacement,
}

impl Pattern {
    /// Compiles an expression, as `Pattern.compile` does.
    pub fn new(source: &str) -> Result<Self, PatternError> {
        let (translated, names) = translation::translate(source)?;
        let compile = |text: &str| {
            let built = RegexBuilder::new(text)
                .backtrack_limit(MAX_BACKTRACKS)
                .backref_fold(Some(|c| c.to_ascii_lowercase()))
                .build();
            built.map_err(|_| PatternError::Unsupported(source.to_owned()))
        };

        Ok(Self {
            source: source.to_owned(),
            anywhere: compile(&translated)?,
            whole: compile(&format!(r"\A(?:{translated})\z"))?,
            names,
        })
    }

    /// Returns the number of capturing groups.
    #[must_use]
    pub fn groups(&self) -> usize {
        self.names.len()
    }

    /// Returns whether the whole text matches.
    pub fn matches(&self, text: &str) -> Result<bool, MatchError> {
        self.whole.is_match(text).map_err(|_| MatchError::TooCostly)
    }

    /// Returns a group of the first match; 0 is the whole match. Returns `None` if nothing matches,
    /// or if the group does not participate in the match.
    pub fn find<'t>(&self, text: &'t str, group: usize) -> Result<Option<&'t str>, MatchError> {
        Ok(self.search(text, 0)?.and_then(|groups| groups.get(group)).map(|found| found.as_str()))
    }

    /// Replaces the first match, or each one.
    pub fn replace(&self, text: &str, to: &str, replaces_all: bool) -> Result<String, MatchError> {
        let mut changed = String::new();
        let mut copied = 0;
        let mut from = Some(0);

        while let Some(start) = from
            && let Some(groups) = self.search(text, start)?
            && let Some(found) = groups.get(0)
        {
            changed.push_str(&text[copied..found.start()]);
            self.substitute(to, &groups, &mut changed).ok_or(MatchError::Replacement)?;
            copied = found.end();

            // Unlike Rust's iterators, Java allows an empty match right after a non-empty one.
            // After an empty match, the search skips one character so that it makes progress.
            from = match text[copied..].chars().next() {
                _ if !replaces_all => None,
                _ if found.start() < found.end() => Some(copied),
                next => next.map(|next| copied + next.len_utf8()),
            };
        }

        Ok(changed + &text[copied..])
    }

    fn search<'t>(
        &self,
        text: &'t str,
        from: usize,
    ) -> Result<Option<Captures<'t, str>>, MatchError> {
        self.anywhere.captures_from_pos(text, from).map_err(|_| MatchError::TooCostly)
    }

    /// Appends a replacement, in which `${name}` and `$1` refer to groups and a backslash escapes
    /// the next character.
    fn substitute(&self, to: &str, groups: &Captures<'_, str>, changed: &mut String) -> Option<()> {
        let mut to = to.chars();
        while let Some(c) = to.next() {
            match c {
                '\\' => changed.push(to.next()?),
                '$' => {
                    let group = self.group_reference(&mut to)?;
                    changed.push_str(groups.get(group).map_or("", |found| found.as_str()));
                }
                _ => changed.push(c),
            }
        }
        Some(())
    }

    /// Reads the group name or number after a `$`. As in Java, further digits belong to the number
    /// as long as such a group exists.
    fn group_reference(&self, rest: &mut Chars<'_>) -> Option<usize> {
        if let Some(named) = rest.as_str().strip_prefix('{') {
            let (name, after) = named.split_once('}').filter(|(name, _)| !name.is_empty())?;
            *rest = after.chars();
            return Some(1 + self.names.iter().position(|known| known == name)?);
        }

        let digit = |text: &str| Some(text.chars().next()?.to_digit(10)? as usize);
        let mut group = digit(rest.as_str()).filter(|&group| group <= self.groups())?;
        rest.next();
        while let Some(longer) = digit(rest.as_str()).map(|last| group * 10 + last)
            && longer <= self.groups()
        {
            group = longer;
            rest.next();
        }
        Some(group)
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pattern").field(&self.source).finish()
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for Pattern {}
