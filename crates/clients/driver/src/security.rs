//! Builds a client's TLS and SASL settings from the Java client's properties and the files that
//! they refer to.

use crate::login::{Login, LoginError};
use crate::properties::Properties;
use oxkeeper_java_text::properties::trim;
use oxkeeper_java_text::{bounded, os_error_text};
use oxkeeper_kerberos::{Kerberos, KerberosError, Settings};
use oxkeeper_sasl::{JaasError, JaasFile, SectionError};
use oxkeeper_tls::{Context, Family, OptionError, Options, Reload, Session, Side};
use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};

const JAAS_FILE: &str = "java.security.auth.login.config";
const JAAS_SECTION: &str = "zookeeper.sasl.clientconfig";

/// Properties that are true or false. A typing error in one of them must not disable TLS or SASL.
const BOOLEAN_PROPERTIES: [&str; 7] = [
    "zookeeper.client.secure",
    "zookeeper.sasl.client",
    "zookeeper.sasl.client.canonicalize.hostname",
    "zookeeper.fips-mode",
    "zookeeper.ssl.hostnameVerification",
    "zookeeper.ssl.crl",
    "zookeeper.ssl.ocsp",
];

/// TLS and SASL of a client. The default has neither. Clones share certificates and tickets.
#[derive(Clone, Default)]
pub struct Security {
    tls: Option<Tls>,
    login: Option<Arc<Login>>,
    remarks: Vec<String>,
}

/// TLS and SASL of connections for which the program chooses none.
static PROCESS_DEFAULT: OnceLock<Security> = OnceLock::new();

#[derive(Clone)]
struct Tls {
    context: Arc<Context>,
    /// The context for four-letter commands. Like Java's tool, it skips hostname verification by
    /// default: the commands contain no secrets, and a server is often addressed as `localhost`.
    command_context: Arc<Context>,
    /// Whether a certificate may name the server's address in place of its host, as in Java with
    /// `fips-mode=false`.
    accepts_address: bool,
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security")
            .field("tls", &self.tls.is_some())
            .field("login", &self.login)
            .finish_non_exhaustive()
    }
}

/// Why the properties cannot be honoured, on one line with property, file, cause and remedy. No
/// secret is in it.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    /// A boolean property is neither `true` nor `false`.
    #[error("{name}={}: invalid value; use true or false", .value.escape_debug())]
    Switch {
        /// The full name, such as `zookeeper.client.secure`.
        name: &'static str,
        /// The text that was found instead.
        value: String,
    },
    /// A `zookeeper.ssl.*` property, or the file that it names, cannot be used.
    #[error("zookeeper.{0}")]
    Tls(OptionError),
    /// The JAAS file cannot be read.
    #[error("{JAAS_FILE}={path}: {cause}; correct the path or the file's mode")]
    File {
        /// The location of the JAAS file.
        path: String,
        /// The operating system's error message.
        cause: String,
    },
    /// The JAAS file is malformed.
    // Java's text has several lines.
    #[error("{JAAS_FILE}={path}: {}", .error.to_string().replace("\n\t", " "))]
    Jaas {
        /// The location of the JAAS file.
        path: String,
        /// The syntax error.
        error: JaasError,
    },
    /// The section of the JAAS file cannot be used.
    #[error("{JAAS_FILE}={path}: {error}")]
    Section {
        /// The location of the JAAS file.
        path: String,
        /// Why the section is missing or unusable.
        error: SectionError,
    },
    /// The section lacks credentials, or Kerberos cannot be used.
    #[error("{JAAS_FILE}={path}: {error}")]
    Login {
        /// The location of the JAAS file.
        path: String,
        /// What is missing or has failed.
        error: LoginError,
    },
    /// A section is named, but no JAAS file.
    #[error(
        "{JAAS_SECTION}={0}: no JAAS file is configured; add -D{JAAS_FILE}=FILE, or disable SASL \
         with zookeeper.sasl.client=false"
    )]
    NoFile(String),
}

impl Security {
    /// Reads the properties `zookeeper.client.secure`, `zookeeper.ssl.*`, `zookeeper.sasl.*` and
    /// those of JAAS, and the files that they name.
    ///
    /// # Errors
    /// Something that is asked for cannot be honoured.
    pub fn from_properties(properties: &Properties) -> Result<Self, SecurityError> {
        for name in BOOLEAN_PROPERTIES {
            if let Some(value) = properties.neither_true_nor_false(name) {
                return Err(SecurityError::Switch { name, value: value.to_owned() });
            }
        }

        let mut security = Self::default();
        if properties.is_true("zookeeper.client.secure", false) {
            security.load_tls(properties).map_err(SecurityError::Tls)?;
        } else if let Some(name) = properties.asks_for_tls()
            && properties.get("zookeeper.client.secure").is_none()
        {
            let name = name.escape_debug();
            security.remarks.push(format!(
                "{name} has no effect, so connections are made without TLS; set \
                 zookeeper.client.secure=true"
            ));
        }

        if properties.is_true("zookeeper.sasl.client", true) {
            security.find_login(properties)?;
        }
        Ok(security)
    }

    fn load_tls(&mut self, properties: &Properties) -> Result<(), OptionError> {
        let fips_mode = properties.is_true("zookeeper.fips-mode", true);
        let lookup = |name: &str| {
            let name = format!("zookeeper.{name}");
            let value = properties.get(&name)?;
            // Only booleans are trimmed, since spaces may belong to a password.
            let is_boolean = BOOLEAN_PROPERTIES.contains(&name.as_str());
            Some(if is_boolean { trim(value) } else { value }.to_owned())
        };
        let command_lookup = |name: &str| match name {
            "ssl.hostnameVerification" => {
                lookup(name).or_else(|| fips_mode.then(|| "false".to_owned()))
            }
            _ => lookup(name),
        };

        let open = |lookup: &dyn Fn(&str) -> Option<String>| {
            Options::read(Family::Client, lookup)
                .and_then(|options| Context::open(options, Side::Client))
                .map(Arc::new)
        };
        let context = open(&lookup)?;
        let command_context = open(&command_lookup)?;

        self.remarks.extend(context.remarks().iter().map(|remark| format!("zookeeper.{remark}")));
        self.tls = Some(Tls { context, command_context, accepts_address: !fips_mode });
        Ok(())
    }

    /// Takes the login from the JAAS file that is named, or from Java's default file.
    fn find_login(&mut self, properties: &Properties) -> Result<(), SecurityError> {
        if let Some(path) = properties.get(JAAS_FILE) {
            return self.read_login(properties, path);
        }

        let default = JaasFile::default_location(&|name| properties.system_property(name));
        match (default.filter(|path| Path::new(path).exists()), properties.get(JAAS_SECTION)) {
            (Some(path), Some(_)) => self.read_login(properties, &path),
            // The user has named neither the file nor a section, and the default file may be meant
            // for other programs. So an error in it is only a warning.
            (Some(path), None) => {
                if let Err(error) = self.read_login(properties, &path) {
                    self.remarks.push(format!("{error}; connections are made without SASL"));
                }
                Ok(())
            }
            (None, Some(section)) => Err(SecurityError::NoFile(section.to_owned())),
            (None, None) => Ok(()),
        }
    }

    fn read_login(&mut self, properties: &Properties, path: &str) -> Result<(), SecurityError> {
        let property = |name: &str| properties.system_property(name);
        let location = JaasFile::locate(path, &property, &|path| Path::new(path).exists());
        let bytes = bounded::read(location).map_err(|error| SecurityError::File {
            path: path.to_owned(),
            cause: os_error_text(error),
        })?;
        let file = JaasFile::read(&bytes, &property)
            .map_err(|error| SecurityError::Jaas { path: path.to_owned(), error })?;

        let section = properties.get(JAAS_SECTION);
        if section.is_none() && file.section("Client").is_none() {
            // Servers and clients often share their flags, and then the file has a section for
            // servers only.
            self.remarks.push(format!(
                "{JAAS_FILE}={path}: there is no section \"Client\", so connections are made \
                 without SASL; set zookeeper.sasl.client=false if this is intended"
            ));
            return Ok(());
        }

        let mut logins = file
            .logins(section.unwrap_or("Client"))
            .map_err(|error| SecurityError::Section { path: path.to_owned(), error })?;
        let settings = Settings::of(&property);
        let login = logins
            .open(|login, has_next| open_login(login, has_next, &settings, properties))
            .map_err(|error| SecurityError::Login { path: path.to_owned(), error })?;

        self.remarks
            .extend(logins.remarks.iter().map(|remark| format!("{JAAS_FILE}={path}: {remark}")));
        if login.is_kerberos() {
            self.remarks.extend(settings.remark());
        }
        self.login = Some(Arc::new(login));
        Ok(())
    }

    /// Makes this the default of all clients that are made later in this process, as Java's system
    /// properties are. The first call counts.
    pub fn set_for_process(self) {
        let _ = PROCESS_DEFAULT.set(self);
    }

    /// Returns the default of this process: neither TLS nor SASL, unless the program has set
    /// another one.
    pub fn of_process() -> Self {
        PROCESS_DEFAULT.get().cloned().unwrap_or_default()
    }

    /// Returns warnings for the user about settings that were ignored or look wrong, one line each.
    pub fn remarks(&self) -> &[String] {
        &self.remarks
    }

    /// Returns whether connections use TLS.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns whether the client authenticates with SASL.
    pub fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// Switches SASL off if the JAAS section has `useTicketCache=true` and there is no valid
    /// ticket, and returns the reason. Without this call, such a session ends with `AuthFailed`.
    ///
    /// If the section also names a keytab, this may wait for a KDC.
    pub fn disable_sasl_without_ticket(&mut self) -> Option<LoginError> {
        let reason = self.login.as_ref()?.check_ticket().err()?;
        self.login = None;
        Some(reason)
    }

    pub(crate) fn login(&self) -> Option<&Arc<Login>> {
        self.login.as_ref()
    }

    /// Returns a TLS session for a connection to `address`, which the connect string names `host`.
    /// `None` without TLS.
    ///
    /// Changed certificate files are reloaded first. If that fails, `on_warning` gets the reason,
    /// and the previous certificates stay in use.
    pub(crate) fn dial(
        &self,
        host: &str,
        address: SocketAddr,
        on_warning: impl FnOnce(String),
    ) -> Option<Session> {
        let tls = self.tls.as_ref()?;
        if let Reload::Failed(error) = tls.context.reload() {
            on_warning(format!(
                "zookeeper.{error}; reloading the changed files failed, so the previous \
                 certificates stay in use"
            ));
        }

        let ip = address.ip().to_string();
        let names = [host, &ip];
        Some(tls.context.dial(if tls.accepts_address { &names } else { &names[..1] }))
    }

    /// As [`Self::dial`], for a four-letter command.
    pub(crate) fn tls_session_for_command(
        &self,
        host: &str,
        address: SocketAddr,
    ) -> Option<Session> {
        let tls = self.tls.as_ref()?;
        let _ = tls.command_context.reload();
        Some(tls.command_context.dial(&[host, &address.ip().to_string()]))
    }
}

/// Prepares a login. If another login follows as a fallback (`has_next`), the keytab or ticket is
/// checked now, because the fallback can only be chosen at this point.
fn open_login(
    login: &oxkeeper_sasl::Login,
    has_next: bool,
    settings: &Settings,
    properties: &Properties,
) -> Result<Login, LoginError> {
    let oxkeeper_sasl::Login::Kerberos(login) = login else { return Login::new(login, properties) };

    if !settings.apply() {
        return Err(match properties.get("java.security.krb5.conf") {
            Some(file) => LoginError::Configuration(file.to_owned()),
            None => LoginError::Kerberos(KerberosError::Library(
                "cannot apply java.security.krb5.realm after the process has started threads; load \
                 the properties earlier, or set the realm in krb5.conf"
                    .to_owned(),
            )),
        });
    }

    let login = settings.with_login_defaults(login);
    if has_next {
        let checked = Kerberos::load().and_then(|kerberos| kerberos.checked_initiator(&login));
        checked.map_err(LoginError::Kerberos)?;
    }
    Login::new(&oxkeeper_sasl::Login::Kerberos(login), properties)
}
