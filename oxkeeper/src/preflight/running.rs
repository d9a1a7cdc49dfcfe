//! Finds the process of the server that a configuration replaces, and reads its flags and options.
//!
//! The process is a ZooKeeper, `HQuorumPeer` or Oxkeeper server with the same `zoo.cfg`, else the
//! same `dataDir`, else the same client port. This needs Linux.

pub(crate) mod identify;

use super::hbase_site;
use oxkeeper_config::args::{CONFIG_PREFIX, SERVER_CLASSES, split_flags};
use oxkeeper_config::{PartialConfig, is_secret, table};
use oxkeeper_java_text::properties::{self, trim};
use oxkeeper_java_text::{bounded, jvm, os_error_text};
use oxkeeper_kernel::process::Process;
use oxkeeper_store::{Directories, names};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fmt, fs, io};

/// The main class of a ZooKeeper server that HBase manages.
const HQUORUM_PEER: &str = "org.apache.hadoop.hbase.zookeeper.HQuorumPeer";
/// The size limit for files that another process names in its arguments. That process is not
/// trusted, and could name a file of any size.
const MAX_FILE_BYTES: u64 = 16 << 20;
/// The start time of a process is derived from the boot time, which is in whole seconds.
const START_TIME_TOLERANCE: Duration = Duration::from_millis(1100);

/// Values by name. They may be secrets.
pub(super) type Entries = BTreeMap<String, String>;

pub(super) struct RunningServer {
    process: Process,
    /// Its JVM flags from all sources. Later ones take precedence.
    pub flags: Vec<String>,
    /// Its main class, unless that is ZooKeeper's or HBase's.
    pub custom_class: Option<String>,
    /// Its zoo.cfg or hbase-site.xml.
    file: Option<PathBuf>,
    /// Its configuration, with the keys of zoo.cfg; `None` if that is unknown.
    pub options: Option<Entries>,
    /// What could not be read, and why.
    pub gaps: Vec<String>,
    /// Whether the process has the same zoo.cfg or dataDir as the checked configuration. A process
    /// that only has the same client port may be another server, which keeps running.
    is_identified: bool,
}

/// The evidence that a process is the server to be replaced, strongest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    ConfigFile,
    DataDirectory,
    ClientPort,
    /// An `HQuorumPeer` whose configuration is unknown. HBase starts one per host.
    Host,
}

impl fmt::Display for RunningServer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the running server (process {})", self.process.id)
    }
}

impl RunningServer {
    pub(super) fn find(processes: impl Iterator<Item = Process>, zoo_cfg: &Path) -> Option<Self> {
        let config = PartialConfig::read(zoo_cfg).ok();
        let servers = processes.filter_map(|process| Self::inspect(process, zoo_cfg, false));
        let matches =
            servers.filter_map(|server| Some((server.compare(zoo_cfg, config.as_ref())?, server)));
        let (evidence, server) = matches.min_by(|(one, _), (other, _)| one.cmp(other))?;
        Some(Self { is_identified: evidence <= Match::DataDirectory, ..server })
    }

    /// Returns its process, if that is certain to be stopped before the new server starts.
    pub(super) fn replaced_process(&self) -> Option<&Process> {
        self.is_identified.then_some(&self.process)
    }

    /// Returns its `-D` properties.
    pub(super) fn properties(&self) -> Entries {
        let definitions = self.flags.iter().filter_map(|flag| flag.strip_prefix("-D"));
        let pairs = definitions.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// Returns the secret options on its command line, without their values.
    pub(super) fn secrets_in_arguments(&self) -> Vec<&'static str> {
        let row_of = |argument: &String| {
            let (key, _) = argument.strip_prefix("-D")?.split_once('=')?;
            table::find(key.strip_prefix("zookeeper.").unwrap_or(key))
        };
        let rows = self.process.arguments.iter().filter_map(row_of);
        rows.map(|row| row.name).filter(|name| is_secret(name)).collect()
    }

    /// Returns whether a path of the server and one of this process lead to the same file.
    pub(super) fn is_same_file(&self, its_path: impl AsRef<Path>, own_path: &Path) -> bool {
        let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
        let own = identity(own_path);
        own.is_some() && own == identity(&self.process.resolve(its_path.as_ref()))
    }

    /// Returns a `version-2` directory in which it has a file open, and which is none of these.
    pub(super) fn other_directory(&self, directories: &Directories) -> Option<PathBuf> {
        let own = [directories.snapshots(), directories.logs()];
        let mut used = self.process.open_files().filter_map(|file| Some(file.parent()?.to_owned()));
        used.find(|used| {
            used.ends_with(names::VERSION_DIRECTORY)
                && !own.iter().any(|own| self.is_same_file(used, own))
        })
    }

    /// Returns its configuration file if that was modified after its start.
    pub(super) fn modified_file(&self) -> Option<&Path> {
        let file = self.file.as_deref()?;
        let modified = fs::metadata(self.process.resolve(file)).ok()?.modified().ok()?;
        let latest_start = UNIX_EPOCH + self.process.start_time()? + START_TIME_TOLERANCE;
        (modified > latest_start).then_some(file)
    }

    /// Returns `None` unless the process is a server. If it `may_be_wrapper`, a server's main class
    /// is enough, whatever the name of the executable is.
    fn inspect(process: Process, zoo_cfg: &Path, may_be_wrapper: bool) -> Option<Self> {
        let (executable, arguments) = process.arguments.split_first()?;
        let executable = Path::new(executable).file_name()?.to_str()?;
        let is_java = executable == "java";
        let is_check = [crate::preflight::FLAG, oxkeeper_server::CHECK_FLAG]
            .contains(&arguments.first()?.as_str());
        if is_check {
            return None;
        }

        let arguments = if is_java || executable.starts_with("oxkeeper") {
            arguments.to_vec()
        } else {
            let class = arguments.iter().position(|it| SERVER_CLASSES.contains(&it.as_str()));
            arguments[class.filter(|_| may_be_wrapper)?..].to_vec()
        };
        let mut server = Self {
            process,
            flags: Vec::new(),
            custom_class: None,
            file: None,
            options: None,
            gaps: Vec::new(),
            is_identified: false,
        };

        let (flags, mut operands) = split_operands(&server.expand(arguments));
        let first = operands.first()?.clone();
        let has_class = SERVER_CLASSES.contains(&first.as_str());
        if first == "server" || has_class {
            operands.remove(0);
        } else if is_java && first != HQUORUM_PEER {
            // An unknown main class counts as a server only if its last argument is this zoo.cfg.
            let file = operands.pop().filter(|file| server.is_same_file(file, zoo_cfg))?;
            server.custom_class = operands.pop();
            operands = vec![file];
        }

        let environment = server.read_flags(flags, is_java);
        if first == HQUORUM_PEER {
            if let Err(reason) = server.read_hbase_site(&environment) {
                server.gaps.push(reason);
            }
        } else {
            server.read_options(operands)?;
            // Without a class, the only operand may also be a subcommand.
            if server.options.is_none() && !has_class && !server.has_file(zoo_cfg) {
                return None;
            }
        }
        Some(server)
    }

    /// Reads the options from the server's arguments: a zoo.cfg, or a port and a data directory.
    /// Returns `None` if they are neither.
    fn read_options(&mut self, operands: Vec<String>) -> Option<()> {
        match operands.as_slice() {
            [file] => {
                self.options = self.read(file.as_ref()).ok().and_then(|it| parse_zoo_cfg(&it));
                if self.options.is_none() {
                    self.gaps.push(format!("{file} cannot be read"));
                }
                self.file = Some(file.into());
            }
            [port, _, ..] if port.parse::<u16>().is_ok() => {
                let keys = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
                let mut options = Entries::from([("maxClientCnxns".to_owned(), "0".to_owned())]);
                options.extend(keys.map(str::to_owned).into_iter().zip(operands));
                self.options = Some(options);
            }
            _ => return None,
        }
        Some(())
    }

    /// Sets `flags` from the command line and the environment of the process. Returns that
    /// environment.
    fn read_flags(&mut self, command_line: Vec<String>, is_java: bool) -> Entries {
        let environment = self.process.environment().unwrap_or_else(|error| {
            self.gaps.push(format!(
                "its environment cannot be read ({}); run this as its user or as root",
                os_error_text(error)
            ));
            Entries::new()
        });

        let mut flags_in = |name: &str| {
            self.expand(split_flags(name, environment.get(name).map_or("", String::as_str)))
        };
        let [tool, launcher, overriding] = jvm::VARIABLES.map(&mut flags_in);
        // The scripts have already put these variables on a JVM's command line. Oxkeeper reads them
        // itself.
        let script_flags = match is_java {
            true => Vec::new(),
            false => ["SERVER_JVMFLAGS", "JVMFLAGS"].map(flags_in).concat(),
        };
        self.flags = [tool, launcher, script_flags, command_line, overriding].concat();
        environment
    }

    /// Replaces each `@file` by its content. An unreadable file is noted in `gaps`.
    fn expand(&mut self, arguments: Vec<String>) -> Vec<String> {
        let expanded =
            jvm::expand_argument_files_with(arguments.clone(), |file| self.read(file.as_ref()));
        expanded.unwrap_or_else(|error| {
            self.gaps.push(error.to_string());
            arguments
        })
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        let path = self.process.resolve(file);
        let metadata = fs::metadata(&path)?;
        if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
            return Err(io::Error::other("not a regular file of at most 16 MiB"));
        }
        bounded::read(path)
    }

    /// Reads the first hbase-site.xml on the class path, as HBase does.
    fn read_hbase_site(&mut self, environment: &Entries) -> Result<(), String> {
        let is_class_path = |flag: &str| ["-cp", "-classpath", "--class-path"].contains(&flag);
        let of_flag = self.flags.windows(2).rfind(|pair| is_class_path(&pair[0]));
        let class_path = of_flag.map(|pair| &pair[1]).or(environment.get("CLASSPATH"));
        let file = (class_path.into_iter().flat_map(|path| path.split(':')))
            .map(|directory| Path::new(directory).join("hbase-site.xml"))
            .find(|file| self.process.resolve(file).exists())
            .ok_or("no hbase-site.xml was found on its class path")?;

        let failed = |reason: String| format!("{}: {reason}", file.display());
        let bytes = self.read(&file).map_err(|error| failed(os_error_text(error)))?;
        let site = hbase_site::parse(&bytes, &self.properties(), environment).map_err(failed)?;
        self.gaps.extend(site.gaps.into_iter().map(failed));
        self.options = Some(site.options);
        self.file = Some(file);
        Ok(())
    }

    /// Returns whether it was started with this file, which may have been deleted since.
    fn has_file(&self, zoo_cfg: &Path) -> bool {
        let is_deleted = |file: &Path| file == zoo_cfg && file.is_absolute() && !file.exists();
        self.file.as_ref().is_some_and(|file| self.is_same_file(file, zoo_cfg) || is_deleted(file))
    }

    /// Returns the strongest evidence that `zoo_cfg` is meant to replace this server.
    fn compare(&self, zoo_cfg: &Path, config: Option<&PartialConfig>) -> Option<Match> {
        if self.has_file(zoo_cfg) {
            return Some(Match::ConfigFile);
        }

        let option = |key: &str| self.options.as_ref()?.get(key);
        let directories = option("dataDir").zip(config?.data_dir.as_ref());
        if directories.is_some_and(|(its, own)| self.is_same_file(its, own)) {
            return Some(Match::DataDirectory);
        }

        if self.process.has_other_network() {
            return None;
        }
        if self.options.is_none() && self.file.is_none() {
            return Some(Match::Host);
        }

        let own = config?.client_port.as_ref().filter(|own| own.port != 0)?;
        let hosts = option("clientPortAddress").zip(own.host.as_ref());
        let is_same_host = hosts.is_none_or(|(its, own)| its == own);
        (is_same_host && option("clientPort")?.parse() == Ok(own.port)).then_some(Match::ClientPort)
    }
}

/// Separates the flags, with their values, from the main class and its arguments.
fn split_operands(arguments: &[String]) -> (Vec<String>, Vec<String>) {
    // The value of `--config` is an operand, whether a space or `=` precedes it.
    let arguments = arguments
        .iter()
        .map(|argument| argument.strip_prefix(CONFIG_PREFIX).unwrap_or(argument).to_owned());

    let mut is_next_a_value = false;
    arguments.partition(|argument| {
        let is_flag_value = is_next_a_value;
        is_next_a_value = jvm::takes_value(argument);
        is_flag_value || argument.starts_with(['-', '@'])
    })
}

pub(super) fn parse_zoo_cfg(bytes: &[u8]) -> Option<Entries> {
    let entries = properties::parse(bytes).ok()?.into_iter();
    Some(
        entries.map(|entry| (trim(&entry.key).to_owned(), trim(&entry.value).to_owned())).collect(),
    )
}
