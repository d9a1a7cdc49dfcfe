//! `oxkeeper certs`: writes a CA, server and client certificates, and the configuration snippets
//! that use them. [`ca`] generates the certificates.

mod ca;

use ca::{CertificateAuthority, CertificateSubject, Role, SECONDS_PER_DAY};
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
use jiff::Timestamp;
use oxkeeper_base::failure::Failure;
use oxkeeper_java_text::bounded;
use oxkeeper_java_text::properties::escape_value;
use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

const CA_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";
const CA_VALIDITY_DAYS: i64 = 3650;

/// Modes of new files with and without a private key.
const PRIVATE_MODE: u32 = 0o600;
const PUBLIC_MODE: u32 = 0o644;

/// The limit for a subject's name. The name becomes part of file names, which also need room for a
/// prefix and an extension.
const MAX_NAME_BYTES: usize = 230;

pub(crate) fn arguments(command: Command) -> Command {
    let option = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let directory = |name, help| {
        option(name, "DIR", help)
            .value_parser(value_parser!(PathBuf))
            .value_hint(ValueHint::DirPath)
    };

    command
        .arg(
            option(
                "member",
                "HOST[,NAME...]",
                "Issue a server certificate for the host in its server.N line, and any other \
                 names or addresses",
            )
            .value_parser(|text: &str| subject(Role::Member, text))
            .action(ArgAction::Append),
        )
        .arg(
            option(
                "client",
                "NAME[,URI...]",
                "Issue a client certificate with the identity x509:CN=NAME",
            )
            .value_parser(|text: &str| subject(Role::Client, text))
            .action(ArgAction::Append),
        )
        .arg(directory("dir", "Output directory").default_value("certs"))
        .arg(directory(
            "installed-in",
            "Directory that the generated settings refer to, if not --dir",
        ))
        .arg(
            option("days", "N", "Validity of server and client certificates, in days")
                .value_parser(value_parser!(i64).range(1..=CA_VALIDITY_DAYS))
                .default_value("365"),
        )
        .arg(
            option("port", "PORT", "secureClientPort for the generated server settings")
                .value_parser(value_parser!(u16).range(1..))
                .default_value("2281"),
        )
        .after_help(
            "Repeat --member and --client as needed. The default is one server, localhost, and \
             one client, \"client\". The first run creates the CA (ca.pem and ca.key); later runs \
             in the same directory reuse it to add or renew certificates. Keep ca.key secret: no \
             server or client needs it.",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> Result<u8, Failure> {
    let subjects = subjects(matches)?;
    let directory = matches.get_one::<PathBuf>("dir").expect("it has a default");
    let installed = matches.get_one::<PathBuf>("installed-in").unwrap_or(directory);
    let installed = std::path::absolute(installed).map_err(|e| Failure::of_file(installed, &e))?;
    let port = *matches.get_one::<u16>("port").expect("it has a default");
    let days = *matches.get_one::<i64>("days").expect("it has a default");

    fs::create_dir_all(directory).map_err(|error| Failure::of_file(directory, &error))?;
    let now = Timestamp::now().as_second();
    let ca = open_ca(directory, now)?;
    let not_after = ca.not_after.min(now + days * SECONDS_PER_DAY);

    for subject in &subjects {
        let (store_name, settings_name) = file_names(subject);
        let store = directory.join(&store_name);
        let settings = directory.join(settings_name);

        let pem = ca.issue(subject, now, not_after).map_err(|e| Failure::usage(e.to_string()))?;
        let lines = settings_lines(
            subject.role,
            &installed.join(store_name),
            &installed.join(CA_FILE),
            port,
        );
        replace(&store, &pem, PRIVATE_MODE)?;
        replace(&settings, &lines, PUBLIC_MODE)?;

        say!(
            "{}: key and certificate for {}, valid until {}",
            store.display(),
            subject.name,
            format_date(not_after)
        );
        match subject.role {
            Role::Member => say!("{}: add these lines to the server's zoo.cfg", settings.display()),
            Role::Client => say!("{}: use it with -client-configuration", settings.display()),
        }
    }

    say!(
        "Each server and client needs its own .pem file and {CA_FILE} in {}, readable by \
         its user.",
        installed.display()
    );
    Ok(0)
}

/// Reads the value of `--member` or `--client`.
fn subject(role: Role, text: &str) -> Result<CertificateSubject, String> {
    let mut names = text.split(',').map(|name| {
        let name = name.trim();
        name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name).to_owned()
    });
    let name = names.next().unwrap_or_default();
    let alt_names: Vec<String> = names.collect();

    let is_plain = |name: &str, punctuation: &str| {
        (1..=MAX_NAME_BYTES).contains(&name.len())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
    };
    let is_host = |name: &str| {
        name.parse::<IpAddr>().is_ok() || is_plain(name.strip_prefix("*.").unwrap_or(name), ".-_")
    };
    let is_uri = |name: &str| name.contains("://") && name.bytes().all(|b| b.is_ascii_graphic());
    let invalid_host =
        |name| format!("invalid hostname or address {name:?}; do not include a port");

    match role {
        Role::Member if !is_host(&name) => return Err(invalid_host(&name)),
        Role::Client if !is_plain(&name, ".-_@") => {
            return Err(
                "invalid client name: use only ASCII letters, digits and . - _ @".to_owned()
            );
        }
        Role::Member | Role::Client => {}
    }

    for other in alt_names.iter().filter(|other| !is_uri(other)) {
        match role {
            Role::Member if is_host(other) => {}
            Role::Member => return Err(invalid_host(other)),
            Role::Client => {
                return Err(format!("invalid URI {other:?}; repeat --client for each client"));
            }
        }
    }
    Ok(CertificateSubject { role, name, alt_names })
}

/// Returns the requested subjects, or the defaults. Rejects two subjects with the same file names.
fn subjects(matches: &ArgMatches) -> Result<Vec<CertificateSubject>, Failure> {
    let requested =
        |name| matches.get_many::<CertificateSubject>(name).into_iter().flatten().cloned();
    let mut subjects: Vec<CertificateSubject> =
        requested("member").chain(requested("client")).collect();
    if subjects.is_empty() {
        let defaults = [(Role::Member, "localhost,127.0.0.1,::1"), (Role::Client, "client")];
        subjects.extend(defaults.map(|(role, text)| subject(role, text).expect("valid names")));
    }

    let mut files = BTreeSet::new();
    match subjects.iter().find(|subject| !files.insert(file_names(subject))) {
        Some(twice) => Err(Failure::usage(format!("{} is given twice", twice.name))),
        None => Ok(subjects),
    }
}

/// Returns the names of a subject's key store and of the file with its settings.
fn file_names(subject: &CertificateSubject) -> (String, String) {
    let name = subject.name.replace([':', '*'], "_");
    match subject.role {
        Role::Member => (format!("member-{name}.pem"), format!("member-{name}.cfg")),
        Role::Client => (format!("client-{name}.pem"), format!("client-{name}.properties")),
    }
}

/// Loads the directory's CA, or creates one.
fn open_ca(directory: &Path, now: i64) -> Result<CertificateAuthority, Failure> {
    let file = directory.join(CA_FILE);
    let key_file = directory.join(CA_KEY_FILE);
    let read = |path: &Path| match bounded::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::of_file(path, &error)),
    };
    let refusal = |cause: &dyn std::fmt::Display| {
        Failure::usage(format!(
            "Cannot issue certificates with {} and {}: {cause}. Restore both files, or create a \
             new CA with an empty --dir",
            file.display(),
            key_file.display()
        ))
    };

    let ca = match (read(&file)?, read(&key_file)?) {
        (Some(pem), Some(key)) => {
            CertificateAuthority::read(pem, &key).map_err(|error| refusal(&error))?
        }
        (None, None) => {
            let ca = CertificateAuthority::new(now, now + CA_VALIDITY_DAYS * SECONDS_PER_DAY)
                .map_err(|error| Failure::unexpected(error.to_string()))?;
            replace(&key_file, &ca.key_pem(), PRIVATE_MODE)?;
            replace(&file, &ca.pem, PUBLIC_MODE)?;
            say!(
                "{}: new CA certificate, valid until {}",
                file.display(),
                format_date(ca.not_after)
            );
            say!("{}: CA private key; keep it secret and off the servers", key_file.display());
            ca
        }
        _ => return Err(refusal(&"one of them is missing")),
    };

    if ca.not_after <= now {
        return Err(refusal(&format!("the CA expired on {}", format_date(ca.not_after))));
    }
    Ok(ca)
}

/// Returns the settings of a subject. They work for ZooKeeper too, which needs Netty for TLS.
fn settings_lines(role: Role, store: &Path, trusted: &Path, port: u16) -> String {
    let [store, trusted] = [store, trusted].map(|path| escape_value(&path.to_string_lossy()));
    match role {
        Role::Member => format!(
            "# TLS for clients. Remove the plaintext client port once all clients use TLS.\n\
             secureClientPort={port}\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location={store}\n\
             ssl.trustStore.location={trusted}\n\
             # Quorum TLS. A running ensemble first needs a rolling restart with\n\
             # portUnification=true in place of sslQuorum=true, and then one with both.\n\
             sslQuorum=true\n\
             ssl.quorum.keyStore.location={store}\n\
             ssl.quorum.trustStore.location={trusted}\n\
             # Prevents client certificates from being used to join the quorum.\n\
             ssl.quorum.hostnameVerification=true\n"
        ),
        Role::Client => format!(
            "zookeeper.client.secure=true\n\
             zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty\n\
             zookeeper.ssl.keyStore.location={store}\n\
             zookeeper.ssl.trustStore.location={trusted}\n"
        ),
    }
}

/// Writes a file with this mode, or replaces it and keeps its owner and mode.
///
/// A running server reloads a renewed key store automatically. The file is therefore replaced
/// atomically, so that the server never sees a key without its certificate. Owner and mode are kept
/// so that the server's user can still read a file that root has renewed.
fn replace(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
    let write = || {
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
        if let Ok(old) = fs::metadata(path) {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
            file.set_permissions(old.permissions())?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    if let Err(error) = write() {
        let _ = fs::remove_file(&temporary);
        return Err(Failure::of_file(path, &error));
    }
    oxkeeper_kernel::files::replace(&temporary, path)
        .map_err(|error| Failure::of_file(path, &error))
}

fn format_date(epoch_seconds: i64) -> String {
    Timestamp::from_second(epoch_seconds).unwrap_or(Timestamp::MAX).strftime("%F").to_string()
}
