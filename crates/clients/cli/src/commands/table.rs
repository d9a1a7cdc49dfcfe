//! The table of commands. The parser, `help`, completions, the man page and the reference page all
//! read it.

use super::{
    Arity, Command, Run, acl, configuration, delete_all, disconnect, du, find, quota, read,
    subtree, watch, who, write,
};
use crate::top;
use oxkeeper_java_text::commons_cli::{CliOption, Exclusivity, OptionTable};

const fn flag(name: &'static str, description: &'static str) -> CliOption {
    CliOption::flag(name, description)
}

const fn value(name: &'static str, description: &'static str) -> CliOption {
    CliOption::with_value(name, description)
}

/// Describes a command that the shell runs itself.
const fn built_in(
    name: &'static str,
    about: &'static str,
    arguments: &'static str,
    example: &'static str,
) -> Command {
    Command {
        name,
        about,
        arguments,
        example,
        options: OptionTable::non_exclusive(&[]),
        option_help: &[],
        switches: &[],
        arity: Arity::Ignored,
        is_change: false,
        explains_options: false,
        run: None,
    }
}

/// Describes a command that the function `run` implements.
const fn command(
    name: &'static str,
    about: &'static str,
    arguments: &'static str,
    example: &'static str,
    options: &'static [CliOption],
    arity: Arity,
    run: Run,
) -> Command {
    Command {
        options: OptionTable::non_exclusive(options),
        arity,
        run: Some(run),
        ..built_in(name, about, arguments, example)
    }
}

/// Like [`command`], for one that changes znodes, sessions, watches or a file.
const fn change(
    name: &'static str,
    about: &'static str,
    arguments: &'static str,
    example: &'static str,
    options: &'static [CliOption],
    arity: Arity,
    run: Run,
) -> Command {
    Command { is_change: true, ..command(name, about, arguments, example, options, arity, run) }
}

const STAT: CliOption = flag("s", "Also print the metadata of the znode");
const LS: &[CliOption] =
    &[flag("?", "help"), flag("s", "stat"), flag("w", "watch"), flag("R", "recurse")];
const GET: &[CliOption] = &[
    flag("s", "Print znode stats additionally"),
    flag("w", "Watch for changes on the znode"),
    flag("b", "Output data in base64 format"),
    flag("x", "Output data in hexdump format"),
];
const VALUE: CliOption = flag("value", "Print only the raw data, for scripts and files");
const DRY_RUN: CliOption = flag("dry-run", "Print what would change, and change nothing");
const MASKED: CliOption = flag("m", "Accept ACLs with masked hashes, which no password matches");
const SET: &[CliOption] = &[
    flag("s", "Print znode stats additionally"),
    value("v", "Set with an expected version"),
    flag("b", "Supply data in base64 format"),
];
const CREATE: &[CliOption] = &[
    flag("e", "Create an ephemeral znode, which is deleted when this session closes"),
    flag("s", "Append a ten-digit sequence number to the name"),
    flag("c", "Create a container, which the server deletes after its last child"),
    value("t", "Let the znode expire after this many ms without changes or children"),
    flag("p", "Create missing parents: open, or with the nearest ancestor's ACL if acl is given"),
];
const REMOVE_WATCHES: &[CliOption] = &[
    flag("c", "Remove the watch on the children"),
    flag("d", "Remove the watch on the data or existence"),
    flag("p", "Remove the persistent watch"),
    flag("r", "Remove the persistent recursive watch"),
    flag("a", "Remove watches of all types, which is the default"),
    flag("l", "Remove them in this client even if no server is reachable"),
];
const RECONFIG: &[CliOption] = &[
    STAT,
    value("v", "Fail unless the configuration has this hexadecimal version"),
    value("file", "Replace all members with the server.N lines of this file"),
    value("members", "Replace all members with these server.N lines, separated by commas"),
    value("add", "Add or change these server.N lines, separated by commas"),
    value("remove", "Remove the servers with these ids, separated by commas"),
];
const RECONFIG_ARGUMENTS: &str = "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | [-add \
     serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]";
const SET_QUOTA: &[CliOption] = &[
    value("n", "num soft quota"),
    value("b", "bytes soft quota"),
    value("N", "num hard quota"),
    value("B", "bytes hard quota"),
];
const DELETE_QUOTA: &[CliOption] = &[
    flag("n", "Remove only the soft limit on znodes"),
    flag("b", "Remove only the soft limit on bytes"),
    flag("N", "Remove only the hard limit on znodes"),
    flag("B", "Remove only the hard limit on bytes"),
];
const DU: &[CliOption] = &[
    value("d", "Print only subtrees at most this many levels below the path").long("max-depth"),
    flag("s", "Print only the total of each path").long("summarize"),
    flag("h", "Print sizes with units, such as 1.5K and 23M").long("human-readable"),
    flag("a", "Include znodes without children, which is the default").long("all"),
];

/// The commands of Java's zkCli 3.9.6.
pub(super) const ZKCLI_COMMANDS: &[Command] = &[
    built_in(
        "connect",
        "Open a new session, optionally with other servers",
        "host:port",
        "connect zk1:2181,zk2:2181",
    ),
    built_in("history", "Print the last commands with their numbers", "", "history"),
    built_in(
        "printwatches",
        "Turn printing of watch events on or off",
        "on|off",
        "printwatches off",
    ),
    built_in("quit", "Close the session and exit", "", "quit"),
    built_in("redo", "Repeat a command from the history", "cmdno", "redo 3"),
    change(
        "addWatch",
        "Add a persistent watch",
        "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is \
         PERSISTENT_RECURSIVE",
        "addWatch -m PERSISTENT /app/config",
        &[value(
            "m",
            "Watch the znode (PERSISTENT) or its subtree (PERSISTENT_RECURSIVE, default)",
        )],
        Arity::Exactly(2),
        watch::add_watch,
    ),
    change(
        "addauth",
        "Authenticate this connection",
        "scheme auth",
        "addauth digest alice:PASSWORD",
        &[],
        Arity::Between(2, 3),
        acl::add_auth,
    ),
    command("close", "Close the session", "", "close", &[], Arity::Ignored, write::close),
    command(
        "config",
        "Print the members of the ensemble",
        "[-c] [-w] [-s]",
        "config -c",
        &[
            STAT,
            flag("w", "Watch for the next change of the configuration"),
            flag("c", "Print only the version and the client connection string"),
        ],
        Arity::Any,
        configuration::config,
    ),
    change(
        "create",
        "Create a znode",
        "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
        "create -p /app/config \"retries=3\"",
        CREATE,
        Arity::Between(2, 4),
        write::create,
    ),
    change(
        "delete",
        "Delete a znode without children",
        "[-v version] path",
        "delete -v 3 /app/config",
        &[value("v", "Fail unless the data has this version")],
        Arity::Versioned(2),
        write::delete,
    ),
    change(
        "deleteall",
        "Delete a znode and its subtree",
        "path [-b batch size]",
        "deleteall /app/cache",
        &[value("b", "Delete this many znodes per transaction; the default is 1000")],
        Arity::Between(2, 2),
        delete_all::delete_all,
    ),
    Command {
        options: OptionTable { rows: DELETE_QUOTA, exclusivity: Exclusivity::AtMostOne },
        ..change(
            "delquota",
            "Remove a quota",
            "[-n|-b|-N|-B] path",
            "delquota -N /app",
            &[],
            Arity::Between(2, 2),
            quota::delete_quota,
        )
    },
    Command {
        explains_options: true,
        switches: &[
            VALUE,
            flag("pretty", "Indent JSON, decode protobuf, and show other binary data as hex"),
        ],
        ..command(
            "get",
            "Print the data of a znode",
            "[-s] [-w] [-b] [-x] path",
            "get --pretty /hbase/master",
            GET,
            Arity::AtLeast(2),
            read::get,
        )
    },
    command(
        "getAcl",
        "Print the ACL of a znode",
        "[-s] path",
        "getAcl /app",
        &[STAT],
        Arity::AtLeast(2),
        acl::get_acl,
    ),
    command(
        "getAllChildrenNumber",
        "Count all znodes below a path",
        "path",
        "getAllChildrenNumber /app",
        &[],
        Arity::AtLeast(2),
        read::all_children_number,
    ),
    command(
        "getEphemerals",
        "List the ephemeral znodes of this session",
        "path",
        "getEphemerals /app",
        &[],
        Arity::Any,
        read::ephemerals,
    ),
    command(
        "listquota",
        "Print the quota and usage of a path",
        "path",
        "listquota /app",
        &[],
        Arity::AtLeast(2),
        quota::list_quota,
    ),
    Command {
        option_help: &[
            ("?", "Print the usage text of zkCli.sh"),
            ("s", STAT.description),
            ("w", "Watch for the next change of the children"),
            ("R", "List the paths of all descendants"),
        ],
        ..command(
            "ls",
            "List children",
            "[-s] [-w] [-R] path",
            "ls -R /app",
            LS,
            Arity::Any,
            read::ls,
        )
    },
    change(
        "reconfig",
        "Add, remove or replace members of the ensemble",
        RECONFIG_ARGUMENTS,
        "reconfig -add \"server.4=zk4:2888:3888;2181\"",
        RECONFIG,
        Arity::Between(1, 1),
        configuration::reconfig,
    ),
    change(
        "removewatches",
        "Remove watches from a znode",
        "path [-c|-d|-a] [-l]",
        "removewatches /app/config -d",
        REMOVE_WATCHES,
        Arity::Between(2, 2),
        watch::remove_watches,
    ),
    Command {
        explains_options: true,
        switches: &[value("file", "Take the data from this file, or from standard input with -")],
        ..change(
            "set",
            "Set the data of a znode",
            "path data [-s] [-v version] [-b]",
            "set -v 3 /app/config \"retries=5\"",
            SET,
            Arity::Versioned(3),
            write::set,
        )
    },
    Command {
        switches: &[
            value("add", "Instead of acl: grant these permissions, and keep the other entries"),
            value("remove", "Instead of acl: revoke these permissions; scheme:id: revokes all"),
            DRY_RUN,
        ],
        ..change(
            "setAcl",
            "Set the ACL of a znode",
            "[-s] [-v version] [-R] path acl",
            "setAcl /app digest:ops:HASH:cdrwa,world:anyone:r",
            &[
                STAT,
                value("v", "Fail unless the ACL has this version"),
                flag("R", "Also set the ACL of all descendants"),
            ],
            Arity::Between(3, 3),
            acl::set_acl,
        )
    },
    Command {
        options: OptionTable { rows: SET_QUOTA, exclusivity: Exclusivity::ExactlyOne },
        option_help: &[
            ("n", "Log a warning on the server above this many znodes"),
            ("b", "Log a warning on the server above this many bytes"),
            ("N", "Reject writes above this many znodes, if the server has enforceQuota=true"),
            ("B", "Reject writes above this many bytes, if the server has enforceQuota=true"),
        ],
        ..change(
            "setquota",
            "Limit znodes or bytes below a path",
            "-n|-b|-N|-B val path",
            "setquota -N 10000 /app",
            &[],
            Arity::Between(2, 2),
            quota::set_quota,
        )
    },
    command(
        "stat",
        "Print the metadata of a znode",
        "[-w] path",
        "stat /app",
        &[flag("w", "Watch for the next creation, change or deletion of the znode")],
        Arity::AtLeast(2),
        read::stat,
    ),
    command(
        "sync",
        "Wait until the server has caught up with the leader",
        "path",
        "sync /app",
        &[],
        Arity::AtLeast(2),
        read::sync,
    ),
    command(
        "version",
        "Print the version of this client",
        "",
        "version",
        &[],
        Arity::Exactly(1),
        read::version,
    ),
    command(
        "whoami",
        "Print the identities of this connection",
        "",
        "whoami",
        &[],
        Arity::Ignored,
        acl::who_am_i,
    ),
];

/// Commands that Java's zkCli 3.9.6 does not have.
pub(super) const EXTENSION_COMMANDS: &[Command] = &[
    built_in("exit", "Same as quit", "", "exit"),
    built_in("help", "List all commands, or explain one", "[command]", "help import"),
    Command {
        options: top::OPTIONS,
        ..built_in(
            "top",
            "Show roles, latency, the busiest clients and paths of all servers",
            top::ARGUMENTS,
            "top -i 5 -s requests",
        )
    },
    command(
        "ls2",
        "List children and metadata, as in ZooKeeper 3.4 and 3.5; a second argument sets a watch",
        "path [watch]",
        "ls2 /app",
        &[],
        Arity::AtLeast(2),
        read::ls2,
    ),
    change(
        "rmr",
        "Delete a subtree one znode at a time, as in ZooKeeper 3.4 and 3.5",
        "path",
        "rmr /app/cache",
        &[],
        Arity::Between(2, 2),
        delete_all::rmr,
    ),
    change(
        "disconnect",
        "Close the connections of a session or an address, on any server",
        "session|address[:port]",
        "disconnect 192.0.2.7",
        &[],
        Arity::Exactly(2),
        disconnect::disconnect,
    ),
    Command {
        switches: &[
            flag("inodes", "Sort by the number of znodes instead of bytes"),
            flag("paths", "Also count the bytes of each znode's path"),
        ],
        ..command(
            "du",
            "Print the bytes of data and the number of znodes in each subtree, largest first",
            "[-d depth] [-s] [-h] [--inodes] [--paths] [path...]",
            "du -h -d 2 /",
            DU,
            Arity::Any,
            du::du,
        )
    },
    Command {
        switches: &[DRY_RUN],
        ..command(
            "find",
            "Print or delete the znodes that pass all tests of name, value, size, age, ACL or owner",
            "[path...] [-name glob] [-iname glob] [-path glob] [-value text] [-size n] [-empty] \
             [-mtime n] [-mmin n] [-ctime n] [-cmin n] [-acl entry] [-ephemeral] [-owner session] \
             [-not] [-maxdepth levels] [-mindepth levels] [-delete [--dry-run]]",
            "find /app -name 'lock-*' -mmin +60",
            find::OPTIONS,
            Arity::Ignored,
            find::find,
        )
    },
    Command {
        explains_options: true,
        ..change(
            "endsession",
            "Close another client's session, after giving the client time to notice the disconnect",
            "[-f] session",
            "endsession 0x100001234560000",
            &[flag("f", "Close it immediately, even if the client still relies on its locks")],
            Arity::Exactly(2),
            disconnect::end_session,
        )
    },
    Command {
        explains_options: true,
        ..change(
            "export",
            "Write a subtree as JSON to a file, or to standard output without one or with -. TTL \
             znodes and containers become persistent; oxkeeper history --export keeps their types",
            "[-e] [-m] path [file]",
            "export /app app.json",
            &[flag("e", "Include ephemeral znodes (import skips them)"), MASKED],
            Arity::Between(2, 3),
            subtree::export,
        )
    },
    Command {
        explains_options: true,
        switches: &[
            flag("delete", "Also delete the znodes that the file lacks, except ephemeral ones"),
            value("max-delete", "Refuse to delete more znodes; the default is half of the subtree"),
            DRY_RUN,
            flag(
                "allow-nested",
                "Replace or delete even if one of the two paths is below the other",
            ),
            flag("keep-acls", "Neither compare nor replace the ACLs of znodes that exist"),
            flag("open-acls", "Use the open ACL (world:anyone) instead of the exported ACLs"),
            flag("skip-existing", "Create only the missing znodes, and keep those that exist"),
            flag(
                "skip-keeper",
                "Skip /keeper: znodes copied from ClickHouse Keeper make ClickHouse hang",
            ),
        ],
        ..change(
            "import",
            "Import an exported subtree",
            "[-f] [-m] [-s] [--delete] [--max-delete count] [--dry-run] [--allow-nested] \
             [--keep-acls] [--open-acls] [--skip-existing] [--skip-keeper] file path",
            "import --dry-run app.json /app",
            &[
                flag("f", "Replace the data and ACLs of existing znodes where they differ"),
                MASKED,
                flag("n", "Refused as ambiguous; use --dry-run or --open-acls"),
                flag(
                    "s",
                    "Restore all sequence counters, even if that takes over a million increments",
                ),
            ],
            Arity::Exactly(3),
            subtree::import,
        )
    },
    Command {
        explains_options: true,
        ..command(
            "tree",
            "Print a subtree",
            "[-d depth] [-s] path",
            "tree -d 2 /app",
            &[
                value("d", "Print at most this many levels below the path"),
                flag("s", "Show data length and version"),
            ],
            Arity::Exactly(2),
            subtree::tree,
        )
    },
    Command {
        explains_options: true,
        ..command(
            "watch",
            "Print changes as they happen",
            "[-d] [-n count] [-o] path",
            "watch -d /app",
            &[
                flag("d", "Print the data after each change, and mark data of a later change"),
                value("n", "Exit after this many changes, or with 1 if a reconnect may hide one"),
                flag("o", "Watch only this znode, not its subtree"),
            ],
            Arity::Exactly(2),
            watch::watch,
        )
    },
    command(
        "who",
        "Show who holds a lock or another ephemeral znode, who waits for it and who watches it",
        "path",
        "who /locks/invoices",
        &[],
        Arity::Exactly(2),
        who::who,
    ),
];
