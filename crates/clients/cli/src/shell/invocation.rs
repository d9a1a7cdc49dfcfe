//! Parses the options before the command, which say how to connect. As in zkCli, the first token
//! without a hyphen is the command, and reads ignore unknown options. Changes refuse them.

use crate::commands::{self, CommonOptions};
use crate::formats::credentials::{self, Credentials};
use crate::formats::failure::Failure;
use crate::formats::text;
use crate::session::Target;
use oxkeeper_base::failure::EXIT_INVALID_INVOCATION;
use oxkeeper_driver::{Properties, Security};
use oxkeeper_java_text::jvm;

/// Help text for these options.
pub(crate) const OPTIONS: &str = "Options, before the command:
\t-server host:port[,host:port...][/chroot]  default localhost:2181
\t-timeout ms                 session timeout, default 30000
\t-r                          allow read-only servers
\t-waitforconnection          fail if no session opens within the timeout
\t-client-configuration file  client properties file
\t-Dkey=value                 set a client property
\t--auth-file file            file with USER:PASSWORD for digest authentication
\t--json                      print JSON instead of text; may also follow the command
\t--help                      print this help; after a command, its options and an example
Without a command, starts a shell. Leave it with `quit`, `exit`, Ctrl-D or end of input.";

/// The parsed command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Invocation {
    /// `-server`
    pub servers: String,
    /// `-timeout`, not parsed yet.
    pub timeout: String,
    /// `-r`
    pub can_be_read_only: bool,
    /// `-waitforconnection`
    pub waits_for_connection: bool,
    /// `-client-configuration`
    pub client_configuration: Option<String>,
    /// `-Dkey=value`
    pub properties: Properties,
    /// `--auth-file`; empty if its value is missing.
    pub auth_file: Option<String>,
    /// `--json`
    pub is_json: bool,
    /// `--help`
    pub wants_help: bool,
    /// The command and its arguments; empty for a shell.
    pub command: Vec<String>,
    /// The error message if an option lacks its value. Parsing stops at that option.
    pub usage_error: Option<String>,
    /// The other options before the command, and one that lacks its value.
    unknown_options: Vec<String>,
}

impl Invocation {
    /// Parses the arguments of `oxkeeper cli`.
    pub(crate) fn parse(tokens: impl IntoIterator<Item = String>) -> Self {
        let mut invocation = Self {
            servers: "localhost:2181".to_owned(),
            timeout: "30000".to_owned(),
            can_be_read_only: false,
            waits_for_connection: false,
            client_configuration: None,
            properties: Properties::default(),
            auth_file: None,
            is_json: false,
            wants_help: false,
            command: Vec::new(),
            usage_error: None,
            unknown_options: Vec::new(),
        };

        // With other arguments, `-h` is an unknown option, which zkCli ignores.
        let tokens = Vec::from_iter(tokens);
        invocation.wants_help = tokens == ["-h"];

        let mut tokens = tokens.into_iter();
        while let Some(token) = tokens.next() {
            let (token, attached) = with_one_hyphen(token);
            match token.as_str() {
                "-server" | "-timeout" | "-client-configuration" => {
                    let Some(value) = attached.or_else(|| tokens.next()) else {
                        invocation.usage_error =
                            Some(format!("Error: no argument found for option {token}"));
                        invocation.unknown_options.push(token);
                        break;
                    };
                    match token.as_str() {
                        "-server" => invocation.servers = value,
                        "-timeout" => invocation.timeout = value,
                        _ => invocation.client_configuration = Some(value),
                    }
                }
                "-auth-file" => {
                    invocation.auth_file =
                        Some(attached.or_else(|| tokens.next()).unwrap_or_default())
                }
                "-r" => invocation.can_be_read_only = true,
                "-waitforconnection" => invocation.waits_for_connection = true,
                "--json" => invocation.is_json = true,
                "--help" => invocation.wants_help = true,
                "--" => {}
                _ if token.starts_with("-D") && jvm::is_flag(&token) => {
                    invocation.properties.define(&token[2..])
                }
                _ if token.starts_with('-') => invocation.unknown_options.push(token),
                _ => {
                    invocation.command.push(token);
                    invocation.command.extend(tokens);
                    break;
                }
            }
        }

        let common = CommonOptions::take(&mut invocation.command);
        invocation.is_json |= common.is_json;
        invocation.wants_help |= common.wants_help;
        invocation
    }

    /// Adds the `-D` options in `CLIENT_JVMFLAGS` and `JVMFLAGS`, where scripts for zkCli set them.
    /// Options on the command line take precedence. Other JVM flags are ignored.
    #[must_use]
    pub(crate) fn with_environment(mut self, variable: impl Fn(&str) -> Option<String>) -> Self {
        self.properties = self.properties.after(Properties::of_environment(variable));
        self
    }

    /// Checks that no safeguard such as `--dry-run` would be ignored as an unknown option.
    ///
    /// # Errors
    /// One of our own command options precedes the command.
    pub(crate) fn reject_misplaced_options(&self) -> Result<(), Failure> {
        let command = self.command.first().map(String::as_str);
        for option in &self.unknown_options {
            if commands::is_extension_option(option, command) {
                return Err(Failure::invalid_invocation(format!(
                    "{option} must follow its command; nothing was run"
                )));
            }
        }
        Ok(())
    }

    /// Returns the refusal for commands that change something, if an option has no effect. The user
    /// may have meant it as a safeguard, as `-n` is in rsync.
    pub(crate) fn refusal_of_changes(&self) -> Option<Failure> {
        let is_lost = |option: &&String| {
            // The JVM has flags with these names, but here they are slips.
            !jvm::is_flag(option) || matches!(option.as_str(), "-server" | "-p")
        };
        // The value may be a password.
        let option = self.unknown_options.iter().find(is_lost)?.split('=').next()?;
        Some(Failure::invalid_invocation(format!(
            "{option} is unknown or incomplete, so commands that change something are not run. \
             Remove it; a command's own options must follow the command"
        )))
    }

    /// Returns how to connect.
    ///
    /// # Errors
    /// The timeout is not a number, or the client's properties are unreadable or unsupported.
    pub(crate) fn target(&self) -> Result<Target, Failure> {
        let security = self.security()?;
        let timeout_ms = text::java_number(&self.timeout, 10).map_err(text::uncaught)?;
        Ok(Target {
            servers: self.servers.clone(),
            timeout_ms,
            can_be_read_only: self.can_be_read_only,
            waits_for_connection: self.waits_for_connection,
            security,
            credentials: self.credentials()?,
            properties: self.all_properties()?,
        })
    }

    /// Returns the login in the file of `--auth-file`.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub(crate) fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        let Some(file) = &self.auth_file else { return Ok(None) };
        if file.is_empty() {
            return Err(Failure::invalid_invocation("--auth-file needs a file".to_owned()));
        }

        // For the shell, an unreadable file is a usage error too.
        let login = credentials::read(file.as_ref()).map_err(|failure| {
            let is_unreadable = failure.exit_code != EXIT_INVALID_INVOCATION;
            let prefix = if is_unreadable { "Cannot read " } else { "" };
            Failure::invalid_invocation(format!("{prefix}{failure}"))
        })?;
        Ok(Some(Credentials(login)))
    }

    /// Returns the TLS and SASL settings. As in Java, the file overrides the command line.
    ///
    /// # Errors
    /// A file cannot be read, or a setting is invalid or unsupported.
    pub(crate) fn security(&self) -> Result<Security, Failure> {
        Security::from_properties(&self.all_properties()?)
            .map_err(|error| Failure::invalid_invocation(error.to_string()))
    }

    /// Returns the properties of the command line and of the file.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn all_properties(&self) -> Result<Properties, Failure> {
        let mut properties = self.properties.clone();
        if let Some(file) = &self.client_configuration {
            properties
                .load_file(file)
                .map_err(|error| Failure::invalid_invocation(error.to_string()))?;
        }
        Ok(properties)
    }
}

/// Turns `--server` and `--server=value` into zkCli's `-server`, and likewise for the other long
/// options. Returns the option and the value after `=`, if any. Other tokens are unchanged.
fn with_one_hyphen(token: String) -> (String, Option<String>) {
    let Some(long) = token.strip_prefix("--") else { return (token, None) };
    let (name, value) =
        long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value.to_owned())));
    match name {
        "server" | "timeout" | "client-configuration" | "waitforconnection" | "auth-file" => {
            (format!("-{name}"), value)
        }
        _ => (token, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Invocation {
        Invocation::parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn options_before_the_command_are_parsed() {
        let invocation = parse("-server h:1 -r -unknown --json -timeout 5 ls -s -server /");
        assert_eq!((invocation.servers.as_str(), invocation.timeout.as_str()), ("h:1", "5"));
        assert!(
            invocation.can_be_read_only && invocation.is_json && !invocation.waits_for_connection
        );
        assert_eq!(invocation.command, ["ls", "-s", "-server", "/"]);
        let hyphens = parse("--server h:1 --timeout=5 --waitforconnection --json get --server /");
        assert_eq!(
            (hyphens.servers.as_str(), hyphens.timeout.as_str(), hyphens.waits_for_connection),
            ("h:1", "5", true)
        );
        assert_eq!(hyphens.command, ["get", "--server", "/"]);
        let nothing = parse("");
        assert_eq!(
            (nothing.servers.as_str(), nothing.timeout.as_str(), nothing.command.len()),
            ("localhost:2181", "30000", 0)
        );
        let cut = parse("-waitforconnection -server");
        assert_eq!(cut.usage_error.as_deref(), Some("Error: no argument found for option -server"));
        assert!(cut.waits_for_connection);
    }

    #[test]
    fn security_properties_are_applied_or_rejected() {
        for (refused, cause) in [
            (
                "-Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=/x",
                "zookeeper.ssl.trustStore.location=/x: there is no such file",
            ),
            (
                "-Djava.security.auth.login.config=/x",
                "java.security.auth.login.config=/x: No such file or directory",
            ),
            ("-Dzookeeper.sasl.clientconfig=Client", "no JAAS file is configured"),
            (
                "-Dzookeeper.client.secure=yes",
                "zookeeper.client.secure=yes: invalid value; use true or false",
            ),
            ("-Dzookeeper.client.secure=1", "zookeeper.client.secure=1: "),
            ("-Dzookeeper.sasl.client=on", "zookeeper.sasl.client=on: "),
            (
                "-Dzookeeper.ssl.hostnameVerification=yes",
                "zookeeper.ssl.hostnameVerification=yes: ",
            ),
        ] {
            let failure = parse(refused).target().expect_err(refused);
            assert_eq!(failure.exit_code(), 2, "{refused}");
            assert!(failure.message().contains(cause), "{}", failure.message());
        }
        for (accepted, is_secure) in [
            ("-Dzookeeper.client.secure=false", false),
            ("-Dzookeeper.client.secure=true", true),
            ("-Dzookeeper.client.secure=true -Dzookeeper.client.secure=false", false),
            ("-Djava.security.auth.login.config=/x -Dzookeeper.sasl.client=false", false),
            ("-Djute.maxbuffer=1000", false),
            ("-Dzookeeper.client.secure=TRUE -Dzookeeper.sasl.client=False", true),
        ] {
            assert_eq!(
                parse(accepted).target().expect(accepted).security.has_tls(),
                is_secure,
                "{accepted}"
            );
        }
        let blanks = Invocation::parse(["-Dzookeeper.client.secure= true ".to_owned()]);
        assert!(blanks.target().expect("blanks do not matter").security.has_tls());
    }

    #[test]
    fn jvmflags_properties_are_read_from_the_environment() {
        let with_flags = |line: &str| {
            let flags = |name: &str| {
                (name == "CLIENT_JVMFLAGS")
                    .then(|| "-Xmx1g -Dzookeeper.client.secure=true".to_owned())
            };
            parse(line).with_environment(flags).target().expect(line).security.has_tls()
        };
        assert!(with_flags("ls /"));
        assert!(!with_flags("-Dzookeeper.client.secure=false ls /"));
    }

    #[test]
    fn invalid_connection_options_are_rejected() {
        let missing =
            parse("-client-configuration /nonexistent/file").target().expect_err("missing");
        assert_eq!(
            missing.message(),
            "Error while processing /nonexistent/file: No such file or directory"
        );
        assert_eq!(missing.exit_code(), 2);
        let timeout = parse("-timeout soon").target().expect_err("no number");
        assert_eq!(
            timeout.message(),
            "Exception in thread \"main\" java.lang.NumberFormatException: For input string: \
             \"soon\""
        );
    }
}
