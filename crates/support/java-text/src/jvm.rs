//! The input of the `java` launcher: option variables, argument files, flags with a separate value,
//! and the position of the main class.

use crate::bounded;
use std::io;

/// The environment variables from which a JVM reads options, in the order in which it applies them.
/// The first two come before the command line, and the last one overrides it.
pub const VARIABLES: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// An argument file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("Cannot read the JVM argument file {file}: {reason}")]
pub struct ArgumentFileError {
    file: String,
    reason: String,
}

/// The prefix of all main classes that `oxkeeper` replaces.
pub const MAIN_CLASS_PREFIX: &str = "org.apache.zookeeper.";

/// Launcher flags whose value may be the next argument.
const FLAGS_WITH_VALUE: &[&str] = &[
    "-cp",
    "-classpath",
    "--class-path",
    "-p",
    "--module-path",
    "--upgrade-module-path",
    "--add-modules",
    "--limit-modules",
    "--add-exports",
    "--add-opens",
    "--add-reads",
    "--patch-module",
    "--enable-native-access",
];

/// The other flags of the launcher, apart from those that are known by their first letters.
const OTHER_FLAGS: &str = "-server -client -d32 -d64 -ea -da -esa -dsa -enableassertions \
    -disableassertions -enablesystemassertions -disablesystemassertions -javaagent -agentlib \
    -agentpath -verbose -verbosegc -verify -noverify -noclassgc -showversion --show-version \
    --enable-preview --illegal-access --illegal-native-access --sun-misc-unsafe-memory-access \
    --finalization --disable-@files";

/// Returns whether an argument is a flag of the `java` launcher, which wrappers may pass on.
pub fn is_flag(argument: &str) -> bool {
    let name = argument.split([':', '=']).next().unwrap_or_default();
    let has_suffix = |prefix| name.strip_prefix(prefix).is_some_and(|rest| !rest.is_empty());
    let is_size = name.split_at_checked(3).is_some_and(|(prefix, size)| {
        matches!(prefix, "-mx" | "-ms" | "-ss") && size.starts_with(|c: char| c.is_ascii_digit())
    });

    (has_suffix("-D") && !is_dry_run(name))
        || has_suffix("-X")
        || is_size
        || takes_value(name)
        || OTHER_FLAGS.split(' ').any(|flag| flag == name)
}

/// Returns whether a name that looks like a property asks for a dry run: `-Dry-run`, or Maven's
/// `-DdryRun`. Such a safeguard must not pass as a flag without effect.
fn is_dry_run(name: &str) -> bool {
    matches!(&*name.to_ascii_lowercase().replace(['-', '_', '.'], ""), "dryrun" | "ddryrun")
}

/// Returns whether the argument after this flag is its value.
pub fn takes_value(flag: &str) -> bool {
    FLAGS_WITH_VALUE.contains(&flag)
}

/// Returns the index of the main class. Everything before it is meant for the JVM.
#[must_use]
pub fn main_class_index(arguments: &[String]) -> Option<usize> {
    let mut at = 0;
    loop {
        let argument = arguments.get(at)?;
        if argument.starts_with(MAIN_CLASS_PREFIX) {
            return Some(at);
        }
        at += if takes_value(argument) { 2 } else { 1 };
    }
}

/// Replaces each `@file` and `-XX:VMOptionsFile=file` before the main class with the arguments in
/// that file. As in Java, an `@file` may name an options file, but no further `@file`.
///
/// # Errors
/// A file cannot be read.
pub fn expand_argument_files(arguments: Vec<String>) -> Result<Vec<String>, ArgumentFileError> {
    expand_argument_files_with(arguments, |file| bounded::read(file))
}

/// As [`expand_argument_files`], with a function that reads the files.
///
/// # Errors
/// A file cannot be read.
pub fn expand_argument_files_with(
    arguments: Vec<String>,
    read_file: impl Fn(&str) -> io::Result<Vec<u8>>,
) -> Result<Vec<String>, ArgumentFileError> {
    let read = |file: &str| decode(file, read_file(file));
    let mut is_enabled = true;
    let arguments = expand(arguments, |argument| {
        is_enabled &= argument != "--disable-@files";
        let file = argument.strip_prefix('@').filter(|file| is_enabled && !file.is_empty())?;
        // `@@` stands for a literal `@`.
        (!file.starts_with('@')).then(|| read(file).map(|text| split(&text, Syntax::ArgumentFile)))
    })?;

    expand(arguments, |argument| {
        let file = argument.strip_prefix("-XX:VMOptionsFile=")?;
        Some(read(file).map(|text| split(&text, Syntax::OptionsFile)))
    })
}

/// Replaces each argument before the main class for which `replacement` returns `Some`.
fn expand(
    arguments: Vec<String>,
    mut replacement: impl FnMut(&str) -> Option<Result<Vec<String>, ArgumentFileError>>,
) -> Result<Vec<String>, ArgumentFileError> {
    let mut expanded = Vec::new();
    let mut arguments = arguments.into_iter();
    while main_class_index(&expanded).is_none()
        && let Some(argument) = arguments.next()
    {
        expanded.extend(replacement(&argument).transpose()?.unwrap_or_else(|| vec![argument]));
    }
    expanded.extend(arguments);
    Ok(expanded)
}

/// Splits the value of one of [`VARIABLES`]. Quotes group, and a backslash is an ordinary
/// character. The end of the text closes an open quote, which a JVM would reject.
pub fn split_variable(text: &str) -> Vec<String> {
    split(text, Syntax::OptionsFile)
}

/// Returns whether a JVM would reject this value of one of [`VARIABLES`].
pub fn has_unmatched_quote(text: &str) -> bool {
    // An appended space changes the result only if it falls inside a quote that is still open.
    split_variable(text) != split_variable(&format!("{text} "))
}

/// Returns the arguments in one of [`VARIABLES`], with those of its files if they are readable.
pub fn variable_arguments(text: &str) -> Vec<String> {
    let arguments = split_variable(text);
    expand_argument_files(arguments.clone()).unwrap_or(arguments)
}

fn decode(file: &str, content: io::Result<Vec<u8>>) -> Result<String, ArgumentFileError> {
    let failed = |reason: String| ArgumentFileError { file: file.to_owned(), reason };
    let bytes = content.map_err(|error| failed(error.to_string()))?;
    if bytes.contains(&0) {
        return Err(failed("it contains NUL bytes; save it as UTF-8".to_owned()));
    }
    // Invalid UTF-8 is not an error, because comments in the file may use another encoding.
    Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    /// `@file`: has comments, and escapes within quotes. A line break closes an open quote.
    ArgumentFile,
    /// `-XX:VMOptionsFile` and [`VARIABLES`]: have only quotes.
    OptionsFile,
}

fn split(text: &str, syntax: Syntax) -> Vec<String> {
    let is_argument_file = syntax == Syntax::ArgumentFile;
    let mut arguments = Vec::new();
    let mut argument: Option<String> = None;
    let mut quote = None;

    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (Some(_), '\\') if is_argument_file => match characters.next() {
                // A backslash at the end of a line continues the argument on the next line.
                Some('\n' | '\r') | None => {
                    while characters.next_if(char::is_ascii_whitespace).is_some() {}
                }
                Some(escaped) => argument.get_or_insert_default().push(match escaped {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    'f' => '\x0c',
                    other => other,
                }),
            },
            (Some(_), '\n' | '\r') if is_argument_file => {
                quote = None;
                arguments.extend(argument.take());
            }
            (None, '#') if is_argument_file => {
                // The launcher also drops an argument that the comment interrupts.
                argument = None;
                while characters.next_if(|next| !matches!(next, '\n' | '\r')).is_some() {}
            }
            (None, '\'' | '"') => {
                quote = Some(character);
                argument.get_or_insert_default();
            }
            (None, '\x0b') if !is_argument_file => arguments.extend(argument.take()),
            (None, _) if character.is_ascii_whitespace() => arguments.extend(argument.take()),
            _ => argument.get_or_insert_default().push(character),
        }
    }

    arguments.extend(argument);
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const MAIN: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

    #[test]
    fn launcher_flags_are_told_from_other_options() {
        let flags = "-Xmx256m -XX:+UseG1GC -mx1g -Dproc_zkcli -Da=b -ea -da:org... -verbose:gc \
                     -javaagent:a.jar=x --add-opens=java.base/java.lang=ALL-UNNAMED -cp -client";
        for flag in flags.split(' ') {
            assert!(is_flag(flag), "{flag}");
        }
        for option in ["-n", "-D", "-D=x", "-X", "-data", "-each", "-ssl", "--add", "--dryrun", ""]
        {
            assert!(!is_flag(option), "{option}");
        }
    }

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    /// The expected values are those of `java @file -XshowSettings:properties -version` in JDK 17.
    #[test]
    fn argument_files_are_split_like_the_java_launcher() {
        for (text, expected) in [
            ("-Da=1\t-Db=2\r\n\r\n-Dc=3", &["-Da=1", "-Db=2", "-Dc=3"][..]),
            ("# -Da=1\n-Db=2 # it's -Dc=3\n", &["-Db=2"]),
            ("-Da=x#y\n-Db=\"x#y\"", &["-Db=x#y"]),
            ("-Da=\"x y\"z '-Db=\"'", &["-Da=x yz", "-Db=\""]),
            (r#"-Da=c:\t "-Db=c:\\t\t\q""#, &[r"-Da=c:\t", "-Db=c:\\t\tq"]),
            ("\"-Da=x,\\\r\n    y\"", &["-Da=x,y"]),
            ("\"-Da=x y\n-Db=2", &["-Da=x y", "-Db=2"]),
        ] {
            assert_eq!(split(text, Syntax::ArgumentFile), expected, "{text:?}");
        }
        assert_eq!(
            split("-Da=x#y\n-Db='c:\\t u'", Syntax::OptionsFile),
            ["-Da=x#y", r"-Db=c:\t u"]
        );
    }

    /// The expected values are those of JDK 17, for each of the three variables.
    #[test]
    fn variables_are_split_like_the_jvm() {
        for (text, expected) in [
            (r"-Da=\Qx\E\\ -Db=x\ -Dc=#", &[r"-Da=\Qx\E\\", r"-Db=x\", "-Dc=#"][..]),
            (r#"-Da="x y"z'"' "-Db=a\" -Dc="""#, &["-Da=x yz\"", r"-Db=a\", "-Dc="]),
            ("-Da=1\x0b-Db=2\x0c-Dc='x\ny'\r\n", &["-Da=1", "-Db=2", "-Dc=x\ny"]),
        ] {
            assert_eq!(split_variable(text), expected, "{text:?}");
            assert!(!has_unmatched_quote(text), "{text:?}");
        }
        assert!(has_unmatched_quote("-Da=it's -Db=1"));
    }

    #[test]
    fn argument_files_are_expanded_only_before_the_main_class() {
        let directory = tempfile::tempdir().unwrap();
        let at = |text: &str| text.replace("DIR", directory.path().to_str().unwrap());
        fs::write(at("DIR/options"), "-Db=2").unwrap();
        fs::write(at("DIR/flags"), at("\u{feff}-Da=1 -XX:VMOptionsFile=DIR/options")).unwrap();
        fs::write(at("DIR/all"), format!("-cp a.jar {MAIN}")).unwrap();
        for (input, expected) in [
            (format!("@DIR/flags -Dc=3 {MAIN} @x"), format!("-Da=1 -Db=2 -Dc=3 {MAIN} @x")),
            ("@DIR/all @x".to_owned(), format!("-cp a.jar {MAIN} @x")),
            ("@@x @ --disable-@files @x".to_owned(), "@@x @ --disable-@files @x".to_owned()),
        ] {
            assert_eq!(expand_argument_files(words(&at(&input))).unwrap(), words(&expected));
        }
        fs::write(at("DIR/utf16"), b"\xff\xfe-\0D\0").unwrap();
        for file in ["DIR/missing", "DIR/utf16"].map(at) {
            let error = expand_argument_files(vec![format!("@{file}")]).unwrap_err();
            assert!(error.to_string().contains(&file), "{error:?}");
        }
    }

    #[test]
    fn flag_value_is_not_mistaken_for_the_main_class() {
        let arguments = format!("--add-modules org.apache.zookeeper.jute -verbose:gc {MAIN} a.cfg");
        assert_eq!(main_class_index(&words(&arguments)), Some(3));
        assert_eq!(main_class_index(&words("-Da=b zoo.cfg")), None);
    }
}
