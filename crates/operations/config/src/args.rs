//! Parses the server's command line and JVM flag variables into an action, a configuration source
//! and `-D` properties. [`super::load`] then validates the values.
//!
//! A definition is one `-Dkey=value` flag. An environment file is a file beside zoo.cfg, such as
//! `java.env`, in which ZooKeeper's scripts find variables with JVM flags. The server does not
//! apply these files; it only reports the settings in them that it has not received.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use log::Level;
use oxkeeper_java_text::properties::is_utf16;
use oxkeeper_java_text::{bounded, jvm};

use super::security_settings::{self, SecuritySetting};
use super::table::{self, Status};
use super::{Failure, Notice, rows};

/// The output of `--help`, which also follows the reason for a refused invocation.
pub const USAGE: &str = "Usage: oxkeeper [server] [-Dkey=value ...] [[--config] zoo.cfg]
       oxkeeper [server] [-Dkey=value ...] <port> <dataDir> [tickTime] [maxClientCnxns]
       oxkeeper --version | --help
Without arguments, runs a standalone server on localhost:2181 with its data in ./data.
-D flags are also read from SERVER_JVMFLAGS and JVMFLAGS; the command line takes precedence.";

/// The start of `--config=FILE`.
pub const CONFIG_PREFIX: &str = "--config=";

/// Files beside zoo.cfg that all scripts read.
pub const SCRIPT_ENV_FILES: &[&str] = &["zookeeper-env.sh", "java.env"];
/// The file that the scripts and the service of Debian's packages read.
pub const PACKAGE_ENV_FILE: &str = "environment";

/// The origin of definitions that are arguments.
const COMMAND_LINE: &str = "command line";
/// The variable whose definitions a JVM puts after those of its command line.
const OVERRIDING_VARIABLE: &str = "_JAVA_OPTIONS";
/// A property that `zkServer.sh` always defines, both ours and ZooKeeper's.
const SCRIPT_PROPERTY: &str = "zookeeper.log.file";
/// The main classes of a ZooKeeper server.
pub const SERVER_CLASSES: [&str; 2] = [
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "org.apache.zookeeper.server.ZooKeeperServerMain",
];

/// The action that the command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub enum Invocation {
    /// Print [`USAGE`].
    Help,
    /// Print the version.
    Version,
    /// Run the server.
    Serve(Request),
}

/// The configuration that was asked for, before it is read.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// Where the configuration comes from.
    pub source: Source,
    /// `-D` properties. If a key occurs several times, its last definition wins.
    pub definitions: Vec<Definition>,
    /// Notices about the command line itself.
    pub notices: Vec<Notice>,
    /// Security settings found in other environment variables.
    pub security_settings: Vec<SecuritySetting>,
    /// The content of the zoo.cfg in `source`, if a reload has read it already.
    pub content: Option<Vec<u8>>,
}

impl Request {
    /// Reads the definitions in the environment, without a source.
    #[must_use]
    pub fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let mut request = Self {
            security_settings: security_settings::from_environment(&variable),
            ..Self::default()
        };

        for name in jvm::VARIABLES {
            let text = variable(name).unwrap_or_default();
            if jvm::has_unmatched_quote(&text) {
                let message =
                    format!("{name}: Unmatched quote; it extends to the end of the value");
                request.notices.push(Notice { level: Level::Warn, message });
            }

            let words = request.read_flags(name, &text);
            for definition in words.iter().filter_map(|word| definition(word, name)) {
                request.add(definition);
            }
        }

        // zkServer.sh puts SERVER_JVMFLAGS before JVMFLAGS, and the last -D flag for a key wins.
        for name in ["SERVER_JVMFLAGS", "JVMFLAGS"] {
            let words = request.read_flags(name, &variable(name).unwrap_or_default());
            request.add_jvm_flags(&words, name);
        }

        request
    }

    /// Returns the flags in a variable and its argument files, and warns of an unreadable file.
    fn read_flags(&mut self, name: &str, text: &str) -> Vec<String> {
        let words = split_flags(name, text);
        jvm::expand_argument_files(words.clone()).unwrap_or_else(|error| {
            self.notices.push(Notice { level: Level::Warn, message: format!("{name}: {error}") });
            words
        })
    }

    /// Takes the `-D` properties from arguments for a JVM, and adds a notice for each other one.
    fn add_jvm_flags(&mut self, flags: &[String], origin: &'static str) {
        let prefix = if origin == COMMAND_LINE { String::new() } else { format!("{origin}: ") };
        let mut flags = flags.iter();
        while let Some(flag) = flags.next() {
            if let Some(definition) = definition(flag, origin) {
                self.add(definition);
            } else if jvm::takes_value(flag) {
                flags.next();
            } else if is_unexpanded_variable(flag) {
                self.notices.push(unexpanded_variable_notice(flag));
            } else if flag.starts_with('-') {
                // Without its value: a flag such as -javaagent:... may contain a password.
                let message = format!("{prefix}Ignoring JVM flag {}", flag_name(flag));
                self.notices.push(Notice { level: Level::Info, message });
            } else {
                // Not shown: it is often the rest of a value with a space, such as a password.
                let message = format!(
                    "{prefix}Ignoring a JVM argument that is not a flag; quote values that \
                     contain spaces"
                );
                self.notices.push(Notice { level: Level::Warn, message });
            }
        }
    }

    /// Returns the request of a server that is started with this zoo.cfg and this environment.
    #[must_use]
    pub fn from_file(file: &Path, variable: impl Fn(&str) -> Option<String>) -> Self {
        Self { source: Source::File(file.to_owned()), ..Self::from_environment(variable) }
    }

    /// Adds a `-D` flag from the command line.
    pub fn add_definition(&mut self, word: &str) {
        if let Some(definition) = definition(word, COMMAND_LINE) {
            self.add(definition);
        }
    }

    /// Adds a definition, keeping the list in the order of precedence.
    fn add(&mut self, definition: Definition) {
        self.definitions.push(definition);
        // The sort is stable, so it only moves the definitions of `_JAVA_OPTIONS` to the end, where
        // they override all others.
        self.definitions.sort_by_key(|it| it.origin == OVERRIDING_VARIABLE);
    }

    /// Returns the security settings in the scripts' environment files that were not passed to the
    /// server.
    pub(super) fn unapplied_security_settings(&self) -> Vec<SecuritySetting> {
        let Source::File(zoo_cfg) = &self.source else { return Vec::new() };
        let mut found = Vec::new();
        for name in SCRIPT_ENV_FILES.iter().chain([&PACKAGE_ENV_FILE]) {
            let file = zoo_cfg.with_file_name(name);
            let location = file.display().to_string();
            let text =
                String::from_utf8_lossy(&bounded::read(&file).unwrap_or_default()).into_owned();

            for key in self.missing_keys(&text) {
                if let Some((_, rest)) = text.rsplit_once(&format!("-D{key}="))
                    && let Some(value) = rest.split_whitespace().next()
                {
                    found.extend(SecuritySetting::from_option(key, value, &location));
                }
            }
        }
        found
    }

    /// Returns a warning for each of these environment files that defines a property which this
    /// request lacks. Only the scripts read the files, so a server that is started without the
    /// scripts would miss a setting such as a larger `jute.maxbuffer`.
    #[must_use]
    pub fn unapplied_definitions(&self, files: &[&str]) -> Vec<Notice> {
        let Source::File(zoo_cfg) = &self.source else { return Vec::new() };

        let mut notices = Vec::new();
        for name in files {
            let file = zoo_cfg.with_file_name(name);
            if let Some(problem) = self.env_file_problem(name, &file) {
                let message = format!("{} {problem}", file.display());
                notices.push(Notice { level: Level::Warn, message });
            }
        }
        notices
    }

    /// Describes which settings of one environment file the server would miss, if any.
    fn env_file_problem(&self, name: &str, file: &Path) -> Option<String> {
        // Installed copies of `after-upgrade` match "would miss" and "is missed" in these texts.
        let bytes = match bounded::read(file) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Some(
                    "is not readable, so every setting in it is missed: give the server's group \
                     read access"
                        .to_owned(),
                );
            }
            Err(_) => return None,
        };
        if is_utf16(&bytes) {
            return Some(
                "is saved as UTF-16, which a shell cannot read, so every setting in it is missed: \
                 save it as UTF-8"
                    .to_owned(),
            );
        }

        // The encoding does not matter, since keys are ASCII.
        let text = String::from_utf8_lossy(&bytes);
        let keys = self.missing_keys(text.trim_start_matches('\u{feff}'));
        if keys.is_empty() {
            return None;
        }

        let remedy = if text.starts_with('\u{feff}') {
            "it begins with a byte order mark, which hides the first line from a shell: save it \
             without one"
        } else if text.contains('\u{a0}') {
            "it contains a no-break space, which does not separate arguments: replace it with a \
             normal space"
        } else if name != PACKAGE_ENV_FILE && self.definition(SCRIPT_PROPERTY).is_some() {
            // The script has read the file, so the definition was conditional or unused.
            return None;
        } else {
            "start with zkServer.sh or the package's service, which read that file, or set the \
             flags in SERVER_JVMFLAGS"
        };
        Some(format!("defines {}, which the server would miss: {remedy}", keys.join(", ")))
    }

    /// Returns the properties that a script defines and the server reads, but this request lacks.
    fn missing_keys<'a>(&self, script: &'a str) -> Vec<&'a str> {
        let mut keys = defined_keys(script);
        keys.retain(|key| has_effect(key) && self.definition(key).is_none());
        keys
    }

    /// Returns the value of `-Dzookeeper.root.logger`. It is needed early, because logging starts
    /// before the rest of the configuration is read.
    #[must_use]
    pub fn root_logger(&self) -> Option<&str> {
        self.definition(&format!("zookeeper.{}", rows::ROOT_LOGGER.name))
    }

    /// Returns the value of `-Duser.timezone`, which the tools need without a configuration.
    #[must_use]
    pub fn time_zone(&self) -> Option<&str> {
        self.definition("user.timezone")
    }

    /// Returns the value of one of the options `-Djava.security.krb5.*`, or `None` for any other
    /// name. These options are needed early: they are passed on in an environment variable, and a
    /// process may safely set one only before it starts a second thread.
    #[must_use]
    pub fn kerberos_property(&self, name: &str) -> Option<&str> {
        let names = [rows::KRB5_CONF.name, rows::KRB5_REALM.name, rows::KRB5_KDC.name];
        if names.contains(&name) { self.definition(name) } else { None }
    }

    /// Returns the value of the last definition of `key`.
    fn definition(&self, key: &str) -> Option<&str> {
        self.definitions
            .iter()
            .rev()
            .find(|definition| definition.key == key)
            .map(|definition| definition.value.as_str())
    }
}

/// Where the configuration comes from.
#[derive(Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// No configuration was given, so the defaults apply.
    #[default]
    Defaults,
    /// A zoo.cfg.
    File(PathBuf),
    /// `<port> <dataDir> [tickTime] [maxClientCnxns]`, as text.
    Positional(Vec<String>),
}

/// One `-Dkey=value`.
#[derive(Clone, PartialEq, Eq)]
pub struct Definition {
    /// The key.
    pub key: String,
    /// The value; empty for `-Dkey`.
    pub value: String,
    /// Where it was set, for messages: `command line` or the name of a variable.
    pub origin: &'static str,
}

impl Definition {
    /// Whether the definition may be meant for another program: it comes from a variable that every
    /// JVM reads, and this server does not use its key. A JAAS file can refer to such a property,
    /// but the property causes no warning or error.
    pub(crate) fn is_foreign(&self) -> bool {
        jvm::VARIABLES.contains(&self.origin) && !has_effect(&self.key)
    }
}

impl std::fmt::Debug for Definition {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let key = super::mask_key(&self.key, &self.value);
        let value = super::mask_value(&self.key, &self.value);
        write!(formatter, "-D{key}={value} ({})", self.origin)
    }
}

/// Reads the arguments, without the binary's name, and the environment.
///
/// # Errors
/// Exit code 2 for an unknown option, two configurations or more than four words, as in Java. Java
/// also refuses an empty command line, which starts a server with defaults here. Exit code 1 if an
/// argument file cannot be read.
pub fn parse(
    arguments: impl IntoIterator<Item = String>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Invocation, Failure> {
    let mut request = Request::from_environment(variable);
    let mut words = Vec::new();
    let mut files = Vec::new();
    let mut arguments = jvm::expand_argument_files(arguments.into_iter().collect())
        .map_err(|error| Failure::unexpected(error.to_string()))?;

    // Scripts call this binary in place of `java`, so any JVM flag is accepted before the main
    // class.
    if let Some(at) = jvm::main_class_index(&arguments)
        && SERVER_CLASSES.contains(&arguments[at].as_str())
    {
        if let Some(invocation) = arguments[..at].iter().find_map(|flag| help_or_version(flag)) {
            return Ok(invocation);
        }
        request.add_jvm_flags(&arguments[..at], COMMAND_LINE);
        arguments.drain(..=at);
    }

    let mut arguments = arguments.into_iter();
    while let Some(argument) = arguments.next() {
        if let Some(invocation) = help_or_version(&argument) {
            return Ok(invocation);
        }
        match argument.as_str() {
            "--config" => files.push(arguments.next().unwrap_or_default()),
            flag if flag.starts_with(CONFIG_PREFIX) => {
                files.push(flag[CONFIG_PREFIX.len()..].to_owned());
            }
            flag if jvm::takes_value(flag) => {
                // Skip the value of a JVM flag such as `-cp`.
                arguments.next();
            }
            flag if is_jvm_flag(flag) || is_unexpanded_variable(flag) => {
                request.add_jvm_flags(&[argument], COMMAND_LINE);
            }
            flag if flag.starts_with('-') && flag.parse::<i64>().is_err() => {
                return Err(usage_error(&format!("unknown option {}", flag_name(flag))));
            }
            _ => words.push(argument),
        }
    }

    if words.first().is_some_and(|word| word == "server") {
        words.remove(0);
    }
    request.source = source(&files, words)?;
    Ok(Invocation::Serve(request))
}

/// Returns the configuration that the values of `--config` or the other arguments name.
fn source(files: &[String], mut words: Vec<String>) -> Result<Source, Failure> {
    match (files, words.len()) {
        ([], 0) => Ok(Source::Defaults),
        ([], 1) => Ok(Source::File(words.remove(0).into())),
        ([], 2..=4) => Ok(Source::Positional(words)),
        ([], count) => Err(usage_error(&format!("too many arguments ({count})"))),
        ([file], _) if file.is_empty() => Err(usage_error("--config needs a file")),
        ([file], 0) => Ok(Source::File(file.into())),
        ([_], _) => Err(usage_error(
            "--config cannot be used with another zoo.cfg, a port or a command; give only one",
        )),
        _ => Err(usage_error("--config cannot be used more than once")),
    }
}

fn help_or_version(flag: &str) -> Option<Invocation> {
    match flag {
        "--help" | "-help" | "-h" | "-?" => Some(Invocation::Help),
        "--version" | "-version" | "-V" => Some(Invocation::Version),
        _ => None,
    }
}

/// Returns the error for a wrong invocation: the reason and the usage.
pub(super) fn usage_error(reason: &str) -> Failure {
    Failure::invalid(format!("Invalid arguments: {reason}\n{USAGE}"))
}

/// Parses `-Dkey=value` or `-Dkey`. Returns `None` for any other argument.
fn definition(word: &str, origin: &'static str) -> Option<Definition> {
    let pair = word.strip_prefix("-D").filter(|pair| !pair.is_empty() && !pair.starts_with('='))?;
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    Some(Definition { key: key.to_owned(), value: value.to_owned(), origin })
}

/// Returns the keys of the `-Dkey=...` flags in an environment file, each once. The values are not
/// returned, since they may be secrets. Lines that set `CLIENT_JVMFLAGS` are skipped.
fn defined_keys(script: &str) -> Vec<&str> {
    let mut keys = Vec::new();
    for line in script.lines().map(str::trim_start) {
        if line.starts_with(['#', ';'])
            || line.trim_start_matches("export ").starts_with("CLIENT_JVMFLAGS=")
        {
            continue;
        }
        let code = line.split(" #").next().unwrap_or(line);

        // A word begins after whitespace, a quote or the name of a variable.
        for (at, _) in code.match_indices("-D") {
            let starts_word = code[..at]
                .chars()
                .next_back()
                .is_none_or(|before| before.is_whitespace() || matches!(before, '"' | '\'' | '='));
            let rest = &code[at + 2..];
            let end = rest
                .find(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '.' | '_' | '-'))
                .unwrap_or(rest.len());
            let key = &rest[..end];
            if starts_word && !key.is_empty() && !keys.contains(&key) {
                keys.push(key);
            }
        }
    }
    keys
}

/// Whether this server reads a property. Most properties of a JVM have no meaning here.
fn has_effect(key: &str) -> bool {
    let row = table::find(key.strip_prefix("zookeeper.").unwrap_or(key));
    row.is_some_and(|row| !matches!(row.status, Status::Ignored(_)))
}

/// Whether a word is the name of a variable that was not replaced: systemd does not expand
/// `JAVA_OPTS="$JAVA_OPTS -Dx=y"` in an `EnvironmentFile`.
fn is_unexpanded_variable(word: &str) -> bool {
    let name = word
        .strip_prefix('$')
        .map(|name| name.strip_prefix('{').and_then(|name| name.strip_suffix('}')).unwrap_or(name));
    name.is_some_and(|name| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    })
}

fn unexpanded_variable_notice(word: &str) -> Notice {
    let message = format!("{word} is ignored: the variable was not expanded by a shell");
    Notice { level: Level::Warn, message }
}

/// Recognises common JVM flags on a command line without a main class. Other flags are rejected
/// there, so that a misspelled option does not start a server.
fn is_jvm_flag(word: &str) -> bool {
    ["-X", "-ea", "-da", "-esa", "-dsa", "-javaagent:", "-agent", "-verbose:", "--add-"]
        .iter()
        .any(|prefix| word.starts_with(prefix))
        || matches!(word, "-server" | "-client")
        || definition(word, COMMAND_LINE).is_some()
}

/// Returns a flag without its value.
fn flag_name(word: &str) -> &str {
    word.split(['=', ':']).next().unwrap_or(word)
}

/// Splits the value of a variable with flags for the server, by the rules of that variable.
#[must_use]
pub fn split_flags(name: &str, text: &str) -> Vec<String> {
    if jvm::VARIABLES.contains(&name) { jvm::split_variable(text) } else { split_words(text) }
}

/// Splits a text as a shell does: at whitespace, with `'...'`, `"..."` and backslashes. The end of
/// the text closes an open quote. Unlike in a shell, a backslash before a letter is kept, because
/// regular expressions need it.
pub(super) fn split_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (Some('"') | None, '\\') => {
                let Some(escaped) = characters.next() else {
                    break;
                };
                let word = word.get_or_insert_default();
                if escaped.is_alphabetic()
                    || (quote.is_some() && !matches!(escaped, '"' | '\\' | '$' | '`'))
                {
                    word.push('\\');
                }
                word.push(escaped);
            }
            (None, '\'' | '"') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (None, _) if character.is_ascii_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn serve(arguments: &[&str], server_flags: &str, flags: &str) -> Result<Request, Failure> {
        let parsed =
            parse(arguments.iter().map(|&argument| argument.to_owned()), |name| match name {
                "JVMFLAGS" => Some(flags.to_owned()),
                "SERVER_JVMFLAGS" => Some(server_flags.to_owned()),
                _ => None,
            });
        match parsed? {
            Invocation::Serve(request) => Ok(request),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn jvm_environment_variables_have_the_same_precedence_as_in_java() {
        let value = |arguments: &[&str], variables: &[&str]| {
            let flags = |name: &str| format!("-Xmx1g -Dhttp.proxyHost=x -Djute.maxbuffer={name}");
            let variable = |name: &str| variables.contains(&name).then(|| flags(name));
            let parsed = parse(arguments.iter().map(|it| (*it).to_owned()), variable).unwrap();
            let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
            assert_eq!(
                (request.definition("http.proxyHost"), &request.notices),
                (Some("x"), &vec![])
            );
            request.definition("jute.maxbuffer").unwrap().to_owned()
        };
        let all = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];
        assert_eq!(value(&[], &all[..1]), all[0]);
        assert_eq!(value(&[], &all[..2]), all[1]);
        assert_eq!(value(&["-Djute.maxbuffer=1"], &all[..2]), "1");
        assert_eq!(value(&["-Djute.maxbuffer=1"], &all), all[2]);
    }

    #[test]
    fn env_file_causes_no_warning_when_started_by_the_script() {
        let directory = tempfile::tempdir().unwrap();
        let script = "if [ \"$BIG\" ]; then JVMFLAGS=\"-Djute.maxbuffer=8388608\"; fi\n";
        fs::write(directory.path().join("java.env"), script).unwrap();
        let mut request = Request::from_file(&directory.path().join("zoo.cfg"), |_| None);
        assert_eq!(request.unapplied_definitions(SCRIPT_ENV_FILES).len(), 1);
        request.add_definition("-Dzookeeper.log.file=zookeeper.log");
        assert_eq!(request.unapplied_definitions(SCRIPT_ENV_FILES), []);
    }

    #[test]
    fn flags_are_split_like_shell_words() {
        for (text, expected) in [
            ("", vec![]),
            ("  -Da=1\t-Db=2\n", vec!["-Da=1", "-Db=2"]),
            ("-Da='b c' d", vec!["-Da=b c", "d"]),
            (r#"-Da="b \"c\" \d" ''"#, vec![r#"-Da=b "c" \d"#, ""]),
            (r"a\ b c\\", vec!["a b", r"c\"]),
            (r"\Qa\E \\Q \$1", vec![r"\Qa\E", r"\Q", "$1"]),
            ("'a b", vec!["a b"]),
            ("-XX:OnOutOfMemoryError='kill -9 %p'", vec!["-XX:OnOutOfMemoryError=kill -9 %p"]),
        ] {
            assert_eq!(split_words(text), expected, "{text}");
        }
    }

    #[test]
    fn all_command_line_forms_are_parsed() {
        let words =
            |words: &[&str]| Source::Positional(words.iter().map(|&word| word.into()).collect());
        for (arguments, source) in [
            (&[][..], Source::Defaults),
            (&["server"], Source::Defaults),
            (&["zoo.cfg"], Source::File("zoo.cfg".into())),
            (&["server", "-Da=b", "server"], Source::File("server".into())),
            // A single port counts as a file in Java, too.
            (&["2181"], Source::File("2181".into())),
            (&["2181", "/d"], words(&["2181", "/d"])),
            (&["server", "2181", "/d", "2000", "-1"], words(&["2181", "/d", "2000", "-1"])),
            (
                &[
                    "-Xmx1g",
                    "-cp",
                    "a.jar",
                    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
                    "c",
                ],
                Source::File("c".into()),
            ),
        ] {
            assert_eq!(serve(arguments, "", "").unwrap().source, source, "{arguments:?}");
        }
        for (argument, expected) in [("--version", Invocation::Version), ("-h", Invocation::Help)] {
            assert_eq!(parse([argument.to_owned()], |_| None), Ok(expected));
        }
        for invalid in [&["1", "2", "3", "4", "5"][..], &["--frobnicate"], &["-D"], &["-D=x"]] {
            let error = serve(invalid, "", "").unwrap_err();
            assert_eq!(error.exit_code, 2, "{invalid:?}");
            assert!(error.message.contains("Usage: "), "{}", error.message);
        }
    }

    #[test]
    fn any_flag_before_the_main_class_is_accepted() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("flags");
        fs::write(&file, "-verbose:gc\n-Dc=d\n").unwrap();
        let flags = format!(
            "-verbose -d64 -showversion --enable-preview --illegal-access=permit -Da=b \
             --add-opens java.base/java.lang=ALL-UNNAMED -p mods -enableassertions:org... @{}",
            file.display()
        );
        let arguments: Vec<&str> = flags.split(' ').chain([SERVER_CLASSES[0], "z.cfg"]).collect();
        for request in [serve(&arguments, "", ""), serve(&["z.cfg"], &flags, "")] {
            let request = request.unwrap();
            let keys: Vec<&str> = request.definitions.iter().map(|one| &*one.key).collect();
            assert_eq!((&request.source, keys), (&Source::File("z.cfg".into()), vec!["a", "c"]));
            assert!(request.notices.iter().all(|notice| notice.level == Level::Info));
        }
        let request = serve(&["-Dpassword=a", "hunter2", SERVER_CLASSES[1], "z.cfg"], "", "");
        let [notice] = &request.unwrap().notices[..] else { panic!("one notice is expected") };
        assert!(notice.level == Level::Warn && !notice.message.contains("hunter2"), "{notice:?}");
        assert_eq!(serve(&[SERVER_CLASSES[0], "-d64", "z.cfg"], "", "").unwrap_err().exit_code, 2);
    }

    #[test]
    fn system_properties_are_collected_in_order_of_precedence() {
        let request =
            serve(&["-Da=3", "-De"], "-Da=1 -Xmx1g -Dx='1 2'", "-Da=2 -javaagent:a.jar=pw")
                .unwrap();
        let found: Vec<_> = request
            .definitions
            .iter()
            .map(|one| (one.key.as_str(), one.value.as_str(), one.origin))
            .collect();
        assert_eq!(
            found,
            [
                ("a", "1", "SERVER_JVMFLAGS"),
                ("x", "1 2", "SERVER_JVMFLAGS"),
                ("a", "2", "JVMFLAGS"),
                ("a", "3", "command line"),
                ("e", "", "command line"),
            ]
        );
        let notices: Vec<_> = request.notices.iter().map(|one| one.message.as_str()).collect();
        assert_eq!(
            notices,
            ["SERVER_JVMFLAGS: Ignoring JVM flag -Xmx1g", "JVMFLAGS: Ignoring JVM flag -javaagent"]
        );
    }

    #[test]
    fn unapplied_properties_in_env_files_cause_a_warning() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        let script = "# -Dzookeeper.skipACL=yes\nexport \
                      SERVER_JVMFLAGS=\"-Djute.maxbuffer=8388608 -Xmx1g $SERVER_JVMFLAGS\" # not \
                      -Dzookeeper.forceSync=no\nJVMFLAGS=-Dzookeeper.DigestAuthenticationProvider.\
                      superDigest=hunter2\nJVMFLAGS='-Dcom.sun.management.jmxremote \
                      -Dzookeeper.jmx.log4j.disable=true \
                      -Djute.maxbuffer=1'\nCLIENT_JVMFLAGS=-Dzookeeper.snapCount=1\n";
        fs::write(directory.join("java.env"), script).unwrap();
        let unapplied = |flags: &str| {
            let request = Request::from_file(&directory.join("zoo.cfg"), |name| {
                (name == "JVMFLAGS").then(|| flags.to_owned())
            });
            request.unapplied_definitions(&["java.env"])
        };
        let (all, one) = (unapplied(""), unapplied("-Djute.maxbuffer=8388608"));
        let none =
            unapplied("-Djute.maxbuffer=1 -Dzookeeper.DigestAuthenticationProvider.superDigest=x");
        let [all, one] = [all, one].map(|notices| {
            assert_eq!((notices.len(), notices[0].level), (1, Level::Warn), "{notices:?}");
            notices[0].message.clone()
        });
        assert!(
            all.contains(
                "java.env defines jute.maxbuffer, \
                 zookeeper.DigestAuthenticationProvider.superDigest, which"
            ),
            "{all}"
        );
        assert!(
            one.contains(
                "java.env defines zookeeper.DigestAuthenticationProvider.superDigest, which"
            ),
            "{one}"
        );
        assert!(!all.contains("hunter2"), "{all}");
        assert_eq!(
            (none, Request::default().unapplied_definitions(SCRIPT_ENV_FILES)),
            (vec![], vec![])
        );
    }

    #[test]
    fn env_file_with_bom_or_utf16_causes_a_warning() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        let script = "\u{feff}JVMFLAGS=-Djute.maxbuffer=5\r\n";
        let request = Request::from_file(&directory.join("zoo.cfg"), |_| None);
        let warnings = [
            script.as_bytes().to_vec(),
            script.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ]
        .map(|bytes: Vec<u8>| {
            fs::write(directory.join("environment"), bytes).unwrap();
            request
                .unapplied_definitions(&[PACKAGE_ENV_FILE])
                .pop()
                .map(|notice| notice.message)
                .unwrap_or_default()
        });
        assert!(
            warnings[0].contains("environment defines jute.maxbuffer")
                && warnings[0].contains("byte order mark"),
            "{warnings:?}"
        );
        assert!(warnings[1].contains("UTF-16"), "{warnings:?}");
    }

    #[test]
    fn unexpanded_variable_is_ignored_with_a_warning() {
        let request = serve(&["$JAVA_OPTS", "-Da=b", "zoo.cfg"], "${JVMFLAGS} -Dc=d", "").unwrap();
        assert_eq!(
            (request.source, request.definitions.len()),
            (Source::File("zoo.cfg".into()), 2)
        );
        assert!(
            request.notices.iter().all(|notice| notice.level == Level::Warn)
                && request.notices.len() == 2,
            "{:?}",
            request.notices
        );
    }

    #[test]
    fn last_root_logger_property_wins() {
        let flags = "-Dzookeeper.root.logger=INFO,CONSOLE";
        let arguments = ["-Dzookeeper.root.logger=DEBUG"];
        assert_eq!(serve(&arguments, flags, "").unwrap().root_logger(), Some("DEBUG"));
        assert_eq!(serve(&[], flags, "").unwrap().root_logger(), Some("INFO,CONSOLE"));
        assert_eq!(serve(&[], "", "").unwrap().root_logger(), None);
    }

    #[test]
    fn a_secret_is_not_in_debug_output() {
        let request = serve(&["-Dzookeeper.ssl.keyStore.password=hunter2"], "", "").unwrap();
        assert!(!format!("{request:?}").contains("hunter2"));
    }
}
