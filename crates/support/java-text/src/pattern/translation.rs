//! Translates a `java.util.regex` pattern into `fancy-regex` syntax.
//!
//! "The engine" is `fancy-regex`. Java's flags and literals are never copied to the output: the
//! parser applies the flags itself, and writes literals as `\x{..}`. So no part of a pattern can
//! get a meaning that it has only in the engine's dialect.

use super::PatternError;
use super::classes::{self, LINE_TERMINATORS, VERTICAL_WHITESPACE};

/// The maximum nesting of groups and classes, which bounds the recursion.
const MAX_DEPTH: u8 = 24;

/// The largest minimum count in a quantifier such as `{n}`. It needs its own limit, because
/// required repetitions do not count towards the engine's backtracking limit.
const MAX_REPETITIONS: u32 = 1000;

type Translated<T = String> = Result<T, PatternError>;

/// Returns the engine's expression, and the name of each capturing group.
pub(super) fn translate(source: &str) -> Translated<(String, Vec<String>)> {
    let text = unquoted(source);
    let mut parser = Parser { text: &text, at: 0, flags: 0, depth: 0, names: Vec::new() };
    let translated = parser.alternatives()?;
    if parser.at < text.len() {
        return Err(PatternError::Malformed {
            part: ")".to_owned(),
            cause: "has no matching opening parenthesis",
        });
    }
    Ok((translated, parser.names))
}

/// Replaces `\Q...\E` by escapes of single characters. Java does this first, too.
fn unquoted(source: &str) -> String {
    let mut text = String::new();
    let mut rest = source.chars();

    while let Some(c) = rest.next() {
        if c == '\\'
            && let Some(quoted) = rest.as_str().strip_prefix('Q')
        {
            let (quoted, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            text.extend(quoted.chars().map(hex_escape));
            rest = after.chars();
        } else {
            text.push(c);
            if c == '\\' {
                text.extend(rest.next());
            }
        }
    }
    text
}

fn hex_escape(c: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(c))
}

/// The letters of Java's inline flags. A letter's index here is its bit in `Parser::flags`.
///
/// `i` ignores case, `d` makes `\n` the only line terminator, `m` makes `^` and `$` match at each
/// line, `s` lets `.` match line terminators, `u` extends `i` to Unicode, `x` allows whitespace and
/// comments, and `U` extends the named classes to Unicode.
const FLAGS: &str = "idmsuxU";

/// What a backslash and the text after it stand for, inside brackets or outside.
enum Escape {
    Character(char),
    /// A class with its brackets.
    Class(String),
}

struct Parser<'a> {
    text: &'a str,
    /// The byte offset of the next character in `text`.
    at: usize,
    /// The active flags; see [`FLAGS`].
    flags: u8,
    depth: u8,
    /// The name of each capturing group so far; empty for an unnamed group.
    names: Vec<String>,
}

impl Parser<'_> {
    fn has_flag(&self, flag: char) -> bool {
        FLAGS.find(flag).is_some_and(|bit| self.flags >> bit & 1 == 1)
    }

    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    /// Returns the next character without consuming it. With the flag `x`, this first consumes
    /// whitespace and comments.
    fn peek(&mut self) -> Option<char> {
        while self.has_flag('x') {
            match self.rest().chars().next()? {
                ' ' | '\t'..='\r' => self.at += 1,
                '#' => self.at += self.rest().find(['\n', '\r']).unwrap_or(self.rest().len()),
                _ => break,
            }
        }
        self.rest().chars().next()
    }

    fn take(&mut self) -> Option<char> {
        let c = self.rest().chars().next()?;
        self.at += c.len_utf8();
        Some(c)
    }

    fn skip(&mut self, expected: &str) -> bool {
        let is_there = self.rest().starts_with(expected);
        self.at += if is_there { expected.len() } else { 0 };
        is_there
    }

    /// Consumes the text up to and including `end`, and returns it without `end`.
    fn until(&mut self, end: char) -> Option<String> {
        let taken = self.rest().split_once(end)?.0.to_owned();
        self.at += taken.len() + 1;
        Some(taken)
    }

    /// Takes from `min` to `max` digits.
    fn digits(&mut self, radix: u32, min: usize, max: usize) -> Option<u32> {
        let count = self.rest().chars().take(max).take_while(|c| c.is_digit(radix)).count();
        let value = u32::from_str_radix(&self.rest()[..count], radix).ok();
        self.at += count;
        value.filter(|_| count >= min)
    }

    fn malformed(&self, from: usize, cause: &'static str) -> PatternError {
        PatternError::Malformed { part: self.text[from..self.at].to_owned(), cause }
    }

    fn unsupported(&self, from: usize) -> PatternError {
        PatternError::Unsupported(self.text[from..self.at].to_owned())
    }

    /// Reads what is inside a group or a class that began at `from`.
    fn nested(&mut self, from: usize, read: impl FnOnce(&mut Self) -> Translated) -> Translated {
        if self.depth == MAX_DEPTH {
            return Err(self.unsupported(from));
        }
        self.depth += 1;
        let inner = read(self);
        self.depth -= 1;
        inner
    }

    /// Reads up to the end of the group or of the expression.
    fn alternatives(&mut self) -> Translated {
        let mut translated = String::new();
        while let Some(c) = self.peek().filter(|&c| c != ')') {
            let from = self.at;
            if c == '{' {
                // A quantifier without an atom, like the second one in `a{2}{3}`. Java applies it
                // to the empty string, so it has no effect.
                self.quantifier()?;
                continue;
            }
            self.take();
            if let Some(anchor) = self.anchor(c) {
                // The engine allows no quantifier on an anchor. Repeating an anchor changes
                // nothing, so it is kept once if it is required, and dropped if it is optional.
                if self.quantifier()?.is_none_or(|(min, _)| min > 0) {
                    translated += &anchor;
                }
                continue;
            }

            let atom = match c {
                '|' => {
                    translated.push('|');
                    continue;
                }
                '*' | '+' | '?' => return Err(self.malformed(from, "has nothing to repeat")),
                '(' => match self.group(from)? {
                    Some(group) => group,
                    None => continue,
                },
                '[' => {
                    let class = self.class(from)?;
                    self.folded(class)
                }
                '.' if self.has_flag('s') => "(?s:.)".to_owned(),
                '.' => format!("[^{}]", self.line_ends()),
                '\\' => self.escaped_atom(from)?,
                _ => self.literal(c),
            };

            translated += &atom;
            translated.extend(self.quantifier()?.map(|(_, written)| written));
        }
        Ok(translated)
    }

    fn line_ends(&self) -> &'static str {
        if self.has_flag('d') { r"\n" } else { LINE_TERMINATORS }
    }

    /// Translates an anchor or a word boundary. Returns `None` if `c` does not begin one.
    fn anchor(&mut self, c: char) -> Option<String> {
        let ends = self.line_ends();
        // Unless the flag `d` is set, CR LF is one line terminator, and no anchor matches between
        // its two characters.
        let (pair, not_inside) =
            if self.has_flag('d') { ("", "") } else { (r"\r\n|", r"(?!(?<=\r)\n)") };
        // This matches at the end of the input, or before a final line terminator.
        let last = format!(r"(?=(?:{pair}[{ends}])?\z){not_inside}");
        Some(match c {
            '^' if self.has_flag('m') => format!(r"(?<![^{ends}])(?!\z){not_inside}"),
            '^' => r"\A".to_owned(),
            '$' if self.has_flag('m') => format!("(?![^{ends}]){not_inside}"),
            '$' => last,
            '\\' if self.rest().starts_with("b{g}") => return None,
            '\\' if self.skip("Z") => last,
            '\\' => format!(r"\{}", ["A", "z", "b", "B"].into_iter().find(|c| self.skip(c))?),
            _ => return None,
        })
    }

    /// Takes a quantifier if there is one. Returns the minimum number of repetitions, and its text.
    fn quantifier(&mut self) -> Translated<Option<(u32, String)>> {
        let Some(c @ ('*' | '+' | '?' | '{')) = self.peek() else { return Ok(None) };
        let from = self.at;
        self.take();

        let (min, mut written) = if c == '{' {
            let counts = self.until('}').and_then(|counts| {
                let number = |text: &str| text.parse::<u32>().ok().filter(|_| !text.contains('+'));
                let (min, max) = counts.split_once(',').unwrap_or((&counts, &counts));
                let min = number(min)?;
                (max.is_empty() || number(max)? >= min).then(|| (min, format!("{{{counts}}}")))
            });
            counts.ok_or_else(|| self.malformed(from, "is not a valid repetition count"))?
        } else {
            (u32::from(c == '+'), c.to_string())
        };

        if min > MAX_REPETITIONS {
            return Err(self.unsupported(from));
        }
        // A further `?` makes the quantifier reluctant, and a further `+` makes it possessive.
        if matches!(self.peek(), Some('?' | '+')) {
            written.extend(self.take());
        }
        Ok(Some((min, written)))
    }

    /// Reads a group after its `(`. Returns `None` if it only sets flags, which then hold up to
    /// the end of the group around it.
    fn group(&mut self, from: usize) -> Translated<Option<String>> {
        let outer_flags = self.flags;
        let kinds = ["?:", "?=", "?!", "?>", "?<=", "?<!"];
        let kind = if let Some(kind) = kinds.into_iter().find(|kind| self.skip(kind)) {
            kind
        } else if self.skip("?<") || self.skip("?P<") {
            let name = self.until('>').filter(|name| {
                name.starts_with(|c: char| c.is_ascii_alphabetic())
                    && name.chars().all(|c| c.is_ascii_alphanumeric())
                    && !self.names.contains(name)
            });
            self.names.push(
                name.ok_or_else(|| self.malformed(from, "is an invalid or duplicate group name"))?,
            );
            ""
        } else if self.skip("?") {
            if self.inline_flags(from)? == ')' {
                return Ok(None);
            }
            "?:"
        } else {
            self.names.push(String::new());
            ""
        };

        let inner = self.nested(from, Self::alternatives)?;
        if !self.skip(")") {
            return Err(self.malformed(from, "is not closed"));
        }
        self.flags = outer_flags;
        Ok(Some(format!("({kind}{inner})")))
    }

    /// Applies flags such as `i-s`. Returns what ends them: `)` or `:`.
    fn inline_flags(&mut self, from: usize) -> Translated<char> {
        let mut is_on = true;
        loop {
            let c = self.take();
            match (c, c.and_then(|c| FLAGS.find(c))) {
                (Some(end @ (')' | ':')), _) => return Ok(end),
                (Some('-'), _) if is_on => is_on = false,
                // `c` is Java's flag for canonical equivalence.
                (Some('c'), _) => return Err(self.unsupported(from)),
                (_, Some(bit)) if is_on => self.flags |= 1 << bit,
                (_, Some(bit)) => self.flags &= !(1 << bit),
                _ => return Err(self.malformed(from, "is an unknown group type or flag")),
            }
        }
    }

    /// Wraps an atom in `(?i:...)` if case is ignored for all of Unicode. For ASCII-only case
    /// folding, [`Self::range`] adds the other case instead.
    fn folded(&self, atom: String) -> String {
        if self.folds_unicode() { format!("(?i:{atom})") } else { atom }
    }

    fn folds_unicode(&self) -> bool {
        self.has_flag('i') && (self.has_flag('u') || self.has_flag('U'))
    }

    fn literal(&self, c: char) -> String {
        if self.has_flag('i') {
            self.folded(format!("[{}]", self.range(c, c)))
        } else {
            hex_escape(c)
        }
    }

    /// Returns a character range for use inside `[...]`. With the flag `i`, the other case of each
    /// ASCII letter in the range is added.
    fn range(&self, first: char, last: char) -> String {
        let mut members = format!("{}-{}", hex_escape(first), hex_escape(last));
        if self.has_flag('i') {
            let letters = (first..=last.min('z')).filter(char::is_ascii_alphabetic);
            members.extend(letters.map(|letter| char::from(letter as u8 ^ 0x20)));
        }
        members
    }

    /// Reads a class after its `[`.
    fn class(&mut self, from: usize) -> Translated {
        let negation = if self.skip("^") { "^" } else { "" };
        // `sides` are the finished operands of the intersection `&&`, and `side` is the current
        // one.
        let mut sides = Vec::new();
        let mut side = String::new();

        loop {
            self.peek();
            // The `peek` above has skipped whitespace and comments.
            let start = self.at;
            let first = match self.take().ok_or_else(|| self.malformed(from, "is not closed"))? {
                // A `]` at the very beginning of the class is a literal.
                ']' if !(side.is_empty() && sides.is_empty()) => break,
                '[' => Escape::Class(self.nested(start, |parser| parser.class(start))?),
                '&' if self.skip("&") => {
                    sides.push(std::mem::take(&mut side));
                    continue;
                }
                '\\' => self.escape(start)?,
                c => Escape::Character(c),
            };
            side += &match first {
                Escape::Class(class) => class,
                Escape::Character(first) => {
                    let last = self.end_of_range(first, start)?;
                    self.range(first, last)
                }
            };
        }

        sides.push(side);
        sides.retain(|side| !side.is_empty());
        if sides.is_empty() {
            return Err(self.malformed(from, "is an empty character class"));
        }
        Ok(format!("[{negation}{}]", sides.join("&&")))
    }

    /// Reads the `-z` of a range `a-z`, and returns its last character. Returns `first` if no range
    /// follows.
    fn end_of_range(&mut self, first: char, from: usize) -> Translated<char> {
        if self.peek() != Some('-') || self.rest()[1..].starts_with(['[', ']']) {
            return Ok(first);
        }
        self.take();
        self.peek();
        let last = match self.take() {
            Some('\\') => Some(self.escape(from)?),
            other => other.map(Escape::Character),
        };
        match last {
            Some(Escape::Character(last)) if first <= last => Ok(last),
            _ => Err(self.malformed(from, "is not a valid character range")),
        }
    }

    /// Reads what follows a backslash outside of brackets.
    fn escaped_atom(&mut self, from: usize) -> Translated {
        let group = if self.skip("R") {
            // `\R` is a line break. With a quantifier, Java never matches CR and LF as two separate
            // breaks, so the group must be atomic then.
            let kind = if matches!(self.peek(), Some('*' | '+' | '?' | '{')) { '>' } else { ':' };
            return Ok(format!(r"(?{kind}\r\n|[{VERTICAL_WHITESPACE}])"));
        } else if ["G", "X", "b{g}"].into_iter().any(|name| self.skip(name)) {
            return Err(self.unsupported(from));
        } else if self.skip("k<") {
            let name = self.until('>').filter(|name| !name.is_empty());
            let index = self.names.iter().position(|known| Some(known) == name.as_ref());
            1 + index.ok_or_else(|| self.malformed(from, "refers to an unknown group"))?
        } else if self.rest().starts_with(|c| matches!(c, '1'..='9')) {
            // A backreference. Further digits belong to its number as long as that group exists.
            let mut group = 0;
            while let Some(last) = self.rest().chars().next().and_then(|c| c.to_digit(10))
                && (group == 0 || group * 10 + last as usize <= self.names.len())
            {
                group = group * 10 + last as usize;
                self.take();
            }
            group
        } else {
            return Ok(match self.escape(from)? {
                Escape::Character(c) => self.literal(c),
                Escape::Class(class) => class,
            });
        };

        // The engine has a single case folding for all backreferences, and `Pattern::new` sets it
        // to ASCII. So a backreference cannot ignore case for all of Unicode.
        if group > self.names.len() || self.folds_unicode() {
            return Err(self.unsupported(from));
        }
        Ok(format!(r"(?{}:\{group})", if self.has_flag('i') { "i" } else { "" }))
    }

    /// Reads an escape that stands for a character or a class.
    fn escape(&mut self, from: usize) -> Translated<Escape> {
        let letter =
            self.take().ok_or_else(|| self.malformed(from, "is an incomplete escape sequence"))?;
        let class = |members: &str| {
            let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
            Ok(Escape::Class(format!("[{negation}{members}]")))
        };

        if let Some(members) =
            classes::shorthand_class(letter.to_ascii_lowercase(), self.has_flag('U'))
        {
            return class(members);
        }

        let value = match letter {
            'p' | 'P' => {
                let name =
                    if self.skip("{") { self.until('}') } else { self.take().map(Into::into) };
                let name = name.ok_or_else(|| self.malformed(from, "is not closed"))?;
                let members =
                    classes::property_class(&name, self.has_flag('U'), self.has_flag('i'));
                return class(&members.ok_or_else(|| self.unsupported(from))?);
            }
            'N' if self.skip("{") && self.until('}').is_some() => {
                return Err(self.unsupported(from));
            }
            'a' => Some(0x07),
            't' => Some(u32::from('\t')),
            'n' => Some(u32::from('\n')),
            'f' => Some(0x0c),
            'r' => Some(u32::from('\r')),
            'e' => Some(0x1b),
            // `\cX` is the control character of the letter `X`.
            'c' => self.take().map(|c| u32::from(c) ^ 64),
            '0' => {
                // An octal escape has at most three digits, and is at most 0o377.
                let max = if self.rest().starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
                self.digits(8, 1, max)
            }
            'x' if self.skip("{") => self.digits(16, 1, 8).filter(|_| self.skip("}")),
            'x' => self.digits(16, 2, 2),
            'u' => match self.digits(16, 4, 4) {
                // A surrogate pair is one character.
                Some(high @ 0xd800..0xdc00) if self.skip(r"\u") => {
                    let low = self.digits(16, 4, 4).filter(|low| (0xdc00..0xe000).contains(low));
                    low.map(|low| 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00))
                }
                unit => unit,
            },
            _ => (!letter.is_ascii_alphanumeric()).then(|| letter.into()),
        };

        let value = value.ok_or_else(|| self.malformed(from, "is not a valid escape sequence"))?;
        char::from_u32(value).map(Escape::Character).ok_or_else(|| self.unsupported(from))
    }
}
