//! Defines the four-letter commands and their whitelist. `oxkeeper-monitor` renders the responses.
//!
//! A `ServerView`, defined in that crate, is the server state from which a response is rendered.
//! Each command declares the parts of it that it needs ([`ViewParts`]).

/// Defines [`Command`] and its lookup functions from the table below.
macro_rules! commands {
    ($($(#[doc = $description:literal])+ $variant:ident $name:literal [$($part:ident),*];)*) => {
        /// A four-letter command: the first four bytes of a connection. Only `stmk` has an
        /// argument.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Command {
            $($(#[doc = $description])+ $variant,)*
        }

        impl Command {
            /// All commands.
            pub const ALL: [Command; [$($name),*].len()] = [$(Command::$variant,)*];

            /// Returns the name in the whitelist and in messages.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Command::$variant => $name,)*
                }
            }

            /// Returns what the command answers, for the manual.
            pub const fn description(self) -> &'static str {
                match self {
                    $(Command::$variant => concat!($($description),+).trim_ascii_start(),)*
                }
            }

            /// Returns the parts of a `ServerView` that the command prints.
            pub const fn view_parts(self) -> ViewParts {
                match self {
                    $(Command::$variant => ViewParts { $($part: true,)* ..ViewParts::NOTHING },)*
                }
            }
        }
    };
}

// What the command answers, its variant, its name, and the parts of the view that it prints.
commands! {
    /// The busiest paths: reads per second, writes per second, path. (Oxkeeper only.)
    Busy "busy" [busy_paths];
    /// The top clients with their CPU time, bytes, watches and ephemerals, as JSON. Includes
    /// identities only if unauthenticated clients have ADMIN on `/`. (Oxkeeper only.)
    Clts "clts" [connections];
    /// The active configuration.
    Conf "conf" [configuration, directory_sizes];
    /// Connections with their statistics.
    Cons "cons" [connections];
    /// Resets the statistics of all connections.
    Crst "crst" [];
    /// Sizes of the data directories, in bytes.
    Dirs "dirs" [directory_sizes];
    /// Sessions, ephemeral nodes, and connections by expiry.
    Dump "dump" [sessions];
    /// The environment of the process.
    Envi "envi" [environment];
    /// ClickHouse Keeper's feature flags, with 1 for each enabled one. Requires
    /// `oxkeeper.clickhouse.enabled`. (From ClickHouse Keeper.)
    Ftfl "ftfl" [keeper_features];
    /// The trace mask.
    Gtmk "gtmk" [];
    /// Digests of the tree by zxid, one for every 128th transaction.
    Hash "hash" [digests];
    /// Server and ensemble health as JSON, with the start time and remedy of each problem. Always
    /// allowed. (Oxkeeper only.)
    Hlth "hlth" [health];
    /// `ro` if the server serves reads only, otherwise `rw`.
    Isro "isro" [];
    /// All metrics.
    Mntr "mntr" [metrics, health];
    /// Requests a leadership transfer to this server. Must be whitelisted by name, not by `*`.
    /// (From ClickHouse Keeper.)
    Rqld "rqld" [];
    /// `imok`, as long as the process runs.
    Ruok "ruok" [];
    /// Resets the statistics of the server.
    Srst "srst" [];
    /// Version, mode and statistics of the server.
    Srvr "srvr" [statistics];
    /// The output of `srvr`, plus the connections.
    Stat "stat" [connections, statistics];
    /// Sets the trace mask to the eight bytes that follow, big-endian.
    Stmk "stmk" [];
    /// Watches by session.
    Wchc "wchc" [watches_by_session];
    /// Watches by path.
    Wchp "wchp" [watches_by_path];
    /// Watch counts.
    Wchs "wchs" [watch_summary];
    /// On the leader, transfers leadership to another server. Must be whitelisted by name, not by
    /// `*`. (From ClickHouse Keeper.)
    Ydld "ydld" [];
    /// Nothing: telnet sends it when it is closed.
    TelnetClose "telnet close" [];
}

impl Command {
    /// The bytes that telnet sends when it is closed (`IAC IP IAC DO`). If they were not a command,
    /// the server would read them as the length of a request.
    const TELNET_CLOSE: [u8; 4] = [0xff, 0xf4, 0xff, 0xfd];

    /// Returns the command in the first four bytes of a connection. It must be lower case.
    pub fn parse(bytes: &[u8; 4]) -> Option<Command> {
        if *bytes == Self::TELNET_CLOSE {
            return Some(Command::TelnetClose);
        }
        Self::ALL.into_iter().find(|command| command.name().as_bytes() == bytes)
    }

    /// Returns the command with this name in the whitelist.
    pub fn find(name: &str) -> Option<Command> {
        Self::ALL.into_iter().find(|command| command.name() == name)
    }

    /// Whether the command transfers leadership. The whitelist must list such a command by name;
    /// `*` does not allow it.
    pub const fn transfers_leadership(self) -> bool {
        matches!(self, Command::Rqld | Command::Ydld)
    }

    /// Returns the answer to a command that the whitelist does not allow.
    pub fn not_whitelisted_message(self) -> String {
        format!("{} is not executed because it is not in the whitelist.\n", self.name())
    }
}

/// Selects the parts of a `ServerView` that a command needs. The comment of each flag names the
/// fields of the view that it selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ViewParts {
    /// `connections`.
    pub connections: bool,
    /// `statistics`.
    pub statistics: bool,
    /// `configuration`.
    pub configuration: bool,
    /// `data_dir_size_bytes`, `log_dir_size_bytes`.
    pub directory_sizes: bool,
    /// `sessions`, `ephemerals`, `connection_buckets`.
    pub sessions: bool,
    /// `digests`.
    pub digests: bool,
    /// `watch_summary`.
    pub watch_summary: bool,
    /// `watches_by_path`.
    pub watches_by_path: bool,
    /// `watches_by_session`.
    pub watches_by_session: bool,
    /// `environment`.
    pub environment: bool,
    /// `metrics`.
    pub metrics: bool,
    /// `busy_paths`.
    pub busy_paths: bool,
    /// `health`.
    pub health: bool,
    /// `keeper_features`.
    pub keeper_features: bool,
}

impl ViewParts {
    const NOTHING: ViewParts = ViewParts {
        connections: false,
        statistics: false,
        configuration: false,
        directory_sizes: false,
        sessions: false,
        digests: false,
        watch_summary: false,
        watches_by_path: false,
        watches_by_session: false,
        environment: false,
        metrics: false,
        busy_paths: false,
        health: false,
        keeper_features: false,
    };
}

/// The allowed commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Whitelist {
    /// Indexed by `Command as usize`.
    allowed: [bool; Command::ALL.len()],
}

impl Whitelist {
    /// Parses `zookeeper.4lw.commands.whitelist`: names separated by commas, or `*` for all
    /// commands except those that transfer leadership.
    ///
    /// `srvr` is always allowed because zkServer.sh needs it, and `hlth` because `oxkeeper status`
    /// needs it. `isro` is allowed in `read_only_mode`, because clients use it to find a read-write
    /// server.
    pub fn new(property: Option<&str>, read_only_mode: bool) -> Self {
        let mut allowed = [false; Command::ALL.len()];
        let mut allow = |name: &str| {
            for (command, allowed) in Command::ALL.iter().zip(&mut allowed) {
                *allowed |=
                    (name == "*" && !command.transfers_leadership()) || name == command.name();
            }
        };

        allow("srvr");
        allow("hlth");
        if read_only_mode {
            allow("isro");
        }

        for name in property.unwrap_or_default().split(',') {
            // Java's `trim` removes the space and all characters below it (U+0000 to U+0020).
            allow(name.trim_matches(|character| character <= ' '));
        }
        Self { allowed }
    }

    /// Whether a command is executed.
    pub fn allows(&self, command: Command) -> bool {
        self.allowed[command as usize]
    }

    /// Returns the allowed commands, for the log.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + '_ {
        Command::ALL.iter().filter(|command| self.allows(**command)).map(|command| command.name())
    }
}

impl Default for Whitelist {
    fn default() -> Self {
        Self::new(None, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_parsed_from_their_four_bytes() {
        for (index, command) in Command::ALL.into_iter().enumerate() {
            assert_eq!(command as usize, index);
            let bytes = if command == Command::TelnetClose {
                b"\xff\xf4\xff\xfd"
            } else {
                command.name().as_bytes().try_into().unwrap()
            };
            assert_eq!(Command::parse(bytes), Some(command));
        }
        for unknown in [
            b"RUOK",
            b"ruoK",
            b"\0\0\0\x2d",
            b"kill",
            b"reqs",
            b"orst",
            b"lead",
            b"\xff\xff\xff\xff",
        ] {
            assert_eq!(Command::parse(unknown), None);
        }
    }

    #[test]
    fn whitelist_is_parsed_like_zookeeper() {
        for (property, read_only, names) in [
            (None, false, "hlth srvr"),
            (None, true, "hlth isro srvr"),
            (Some(""), false, "hlth srvr"),
            (Some("ruok"), false, "hlth ruok srvr"),
            (Some(" stat\t, ruok ,,mntr"), false, "hlth mntr ruok srvr stat"),
            (Some("RUOK,nope,st at"), false, "hlth srvr"),
            (Some("telnet close"), false, "hlth srvr telnet close"),
            (Some("ydld,rqld"), false, "hlth rqld srvr ydld"),
        ] {
            let list = Whitelist::new(property, read_only);
            assert_eq!(list.names().collect::<Vec<_>>().join(" "), names, "{property:?}");
        }
        for all in ["*", " * ", "ruok,*", "nope,*,x"] {
            let list = Whitelist::new(Some(all), false);
            assert!(
                Command::ALL
                    .into_iter()
                    .all(|command| list.allows(command) != command.transfers_leadership()),
                "{all}"
            );
        }
        assert_eq!(Whitelist::default(), Whitelist::new(None, false));
    }
}
