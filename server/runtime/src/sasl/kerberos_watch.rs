//! Watches the keytabs, `krb5.conf` and tickets in use: activates valid changes, and reports
//! problems to the health checks and the pre-reload check. Like the library's configuration, this
//! state is process-wide.
//!
//! The system's Kerberos library reads a private *copy* of `krb5.conf`, which is replaced only by a
//! valid version of the file. The *essentials* are the files, default realm and KDC that the active
//! copy provides.

use super::peer_tickets::{PeerTickets, cause};
use super::{jaas_file, kerberos_settings, read_jaas};
use crate::system::locks::unpoisoned;
use log::info;
use oxkeeper_config::ServerConfig;
use oxkeeper_kerberos::{Acceptor, Configuration, Essentials, Kerberos, KerberosError};
use oxkeeper_monitor::health::KerberosProblem;
use oxkeeper_sasl::{KerberosLogin, Login};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Weak};
use std::thread::{self, Builder};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The library's copy of `krb5.conf`. This lock is held while files are read, so the health checks
/// use only [`WATCHED`].
static CONFIGURATION: Mutex<Option<Configuration>> = Mutex::new(None);
static WATCHED: LazyLock<Mutex<Watched>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct Watched {
    acceptors: Vec<Weak<Acceptor>>,
    tickets: Weak<PeerTickets>,
    /// What the active configuration provides, and a changed one must still provide.
    essentials: Essentials,
    file_problems: Vec<KerberosProblem>,
    /// Whether the `KerberosReload` thread has been started.
    has_thread: bool,
}

/// Keeps the library's copy of `krb5.conf` for the life of the process.
pub fn set_configuration(configuration: Configuration) {
    lock().essentials = configuration.essentials();
    *unpoisoned(CONFIGURATION.lock()) = Some(configuration);
}

/// Opens a keytab, and watches it until the result is dropped.
pub fn open_keytab(login: &KerberosLogin) -> Result<Arc<Acceptor>, KerberosError> {
    let acceptor = Arc::new(Kerberos::load()?.acceptor(login)?);
    let mut watched = lock();
    watched.acceptors.retain(|acceptor| acceptor.strong_count() > 0);
    watched.acceptors.push(Arc::downgrade(&acceptor));
    Ok(acceptor)
}

/// Watches the tickets until they are dropped.
pub fn set_tickets(tickets: &Arc<PeerTickets>) {
    lock().tickets = Arc::downgrade(tickets);
}

/// Starts the threads, unless they run or Kerberos is not used.
pub fn start() -> io::Result<()> {
    let mut watched = lock();
    let tickets = watched.tickets.upgrade();
    if !watched.has_thread && (tickets.is_some() || !watched.acceptors.is_empty()) {
        Builder::new().name("KerberosReload".to_owned()).spawn(watch_files)?;
        watched.has_thread = true;
    }
    tickets.as_ref().map_or(Ok(()), PeerTickets::start)
}

/// Returns the current problems, without reading any file.
pub fn problems() -> Vec<KerberosProblem> {
    let mut problems = lock().file_problems.clone();
    problems.extend(tickets().iter().flat_map(|tickets| tickets.problems()));
    problems
}

/// Whether the library reads a copy of this configuration file.
pub(crate) fn has_copy_of(file: &str) -> bool {
    lock().essentials.files.iter().any(|copied| copied == file)
}

/// Describes the files in use for [`check_reload`] in the new binary.
pub fn export() -> Value {
    let keytabs: Vec<String> = acceptors().iter().map(|it| it.keytab().to_owned()).collect();
    let watched = lock();
    // Without the thread, Kerberos is not in use and the copy may be outdated.
    if !watched.has_thread {
        return Value::Null;
    }

    json!({
        "keytabs": keytabs,
        "files": watched.essentials.files,
        "has_default_realm": watched.essentials.has_default_realm,
        "has_kdc": watched.essentials.has_kdc,
    })
}

/// Checks that the files that the `running` server uses are still usable, if `config` needs them.
/// A start can succeed without them, with another login module or the library's defaults.
pub fn check_reload(config: &ServerConfig, running: &Value) -> Result<(), String> {
    let logins = configured_logins(config);
    if running.is_null() || logins.is_empty() {
        return Ok(());
    }

    let list = |key: &str| -> Vec<String> {
        serde_json::from_value(running[key].clone()).unwrap_or_default()
    };
    let required = Essentials {
        files: list("files"),
        has_default_realm: running["has_default_realm"] == true,
        has_kdc: running["has_kdc"] == true,
    };
    required
        .check_readable()
        .and_then(|()| refresh_configuration(&required))
        .map_err(|cause| KerberosProblem::configuration(&cause).message)?;

    for keytab in list("keytabs") {
        // One working login module per keytab is enough, because optional modules may name
        // principals that the keytab never had.
        let users = logins.iter().filter(|login| login.keytab.as_ref() == Some(&keytab));
        let checks = users.map(|login| open_keytab(login)?.check_keytab());
        if let Some(Err(error)) = checks.reduce(Result::or) {
            return Err(KerberosProblem::keytab(&keytab, &cause(error)).message);
        }
    }
    Ok(())
}

/// Returns the Kerberos login modules of all JAAS sections that the server reads.
fn configured_logins(config: &ServerConfig) -> Vec<KerberosLogin> {
    let Some(jaas) = jaas_file(config).and_then(|path| read_jaas(config, &path).ok()) else {
        return Vec::new();
    };
    let quorum = config.ensemble.iter().map(|it| &it.options.sasl).filter(|sasl| sasl.enabled);
    let quorum = quorum.flat_map(|sasl| [&sasl.server_section, &sasl.learner_section]);
    let sections = quorum.chain([&config.security.sasl.section]);

    let settings = kerberos_settings(config);
    let mut logins = Vec::new();
    for section in sections.filter_map(|name| jaas.logins(name).ok()) {
        for login in section.logins() {
            if let Login::Kerberos(login) = login {
                logins.push(settings.with_login_defaults(login));
            }
        }
    }
    logins
}

fn watch_files() {
    let mut keytab_versions = BTreeMap::new();
    loop {
        let mut problems = Vec::new();
        let required = lock().essentials.clone();
        let mut has_changed = refresh_configuration(&required).unwrap_or_else(|cause| {
            problems.push(KerberosProblem::configuration(&cause));
            false
        });
        if has_changed {
            info!("Loaded the changed Kerberos configuration");
        }

        for (index, acceptor) in acceptors().iter().enumerate() {
            // An unusable keytab is stored with the version `None`. It therefore counts as changed
            // when it becomes usable, even if it has been unusable since the start.
            let checked = acceptor.check_keytab();
            let previous = keytab_versions.insert(index, checked.clone().ok());
            match checked {
                Ok(version) => has_changed |= previous.is_some_and(|it| it != Some(version)),
                // Several JAAS sections usually share one keytab.
                Err(_) if problems.iter().any(|it| it.subject == acceptor.keytab()) => {}
                Err(error) => {
                    problems.push(KerberosProblem::keytab(acceptor.keytab(), &cause(error)));
                }
            }
        }

        lock().file_problems = problems;
        if let Some(tickets) = tickets().filter(|_| has_changed) {
            tickets.on_files_changed();
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Updates the library's copy of `krb5.conf` if the file has changed and still provides what is
/// `required`. Returns whether the copy has changed.
fn refresh_configuration(required: &Essentials) -> Result<bool, String> {
    let mut configuration = unpoisoned(CONFIGURATION.lock());
    let Some(configuration) = &mut *configuration else { return Ok(false) };
    let has_changed = configuration.refresh(required)?;
    if has_changed {
        lock().essentials = configuration.essentials();
    }
    Ok(has_changed)
}

fn acceptors() -> Vec<Arc<Acceptor>> {
    lock().acceptors.iter().filter_map(Weak::upgrade).collect()
}

fn tickets() -> Option<Arc<PeerTickets>> {
    lock().tickets.upgrade()
}

fn lock() -> MutexGuard<'static, Watched> {
    unpoisoned(WATCHED.lock())
}
