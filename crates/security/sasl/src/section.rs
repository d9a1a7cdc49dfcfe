//! Interprets the login modules of a JAAS section to select the SASL mechanism and its credentials.
//!
//! A *login* is one way to authenticate: DIGEST-MD5 with passwords, or Kerberos with a principal.
//! Java runs the modules, and uses GSSAPI if they yield a Kerberos principal, and DIGEST-MD5
//! otherwise. Java classes cannot run here, so this file derives the same result from the modules'
//! class names, control flags and options. The DIGEST-MD5 users come from the options of all
//! modules, whatever their classes are.

use crate::jaas::{Flag, JaasFile, LoginModule, Place, Position};
use std::collections::BTreeMap;
use std::fmt;

const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
const SUN_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
const IBM_MODULE: &str = "com.ibm.security.auth.module.Krb5LoginModule";
/// Modules that only hand on `username` and `password`.
const PASSWORD_MODULES: [&str; 3] = [
    DIGEST_MODULE,
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
];

/// The options of those modules, beside `user_NAME`.
const PASSWORD_OPTIONS: [&str; 3] = ["username", "password", "debug"];
/// The options of the Kerberos modules, and those that Kafka and Hadoop add to them. Only the first
/// five have an effect here; the others are listed so that they cause no warning.
const KERBEROS_OPTIONS: [&str; 19] = [
    "principal",
    "keyTab",
    "useKeyTab",
    "useTicketCache",
    "ticketCache",
    "storeKey",
    "doNotPrompt",
    "refreshKrb5Config",
    "renewTGT",
    "debug",
    "isInitiator",
    "useFirstPass",
    "tryFirstPass",
    "storePass",
    "clearPass",
    "credsType",
    "serviceName",
    "client",
    "forwardable",
];
/// How IBM's module names keytab and ticket cache.
const IBM_OPTIONS: [&str; 4] = ["useKeytab", "useDefaultKeytab", "useCcache", "useDefaultCcache"];

/// The logins that a section offers.
#[derive(Clone, Debug)]
pub struct Section {
    /// The logins that are tried first, in order. If one of them fails, the next one is tried.
    optional: Vec<Login>,
    /// The final login, whose failure is an error.
    last: Login,
    /// What has no effect, one line each, for the log. No secret is in it.
    pub remarks: Vec<String>,
}

impl Section {
    /// Returns all logins, in the order in which they are tried.
    pub fn logins(&self) -> impl Iterator<Item = &Login> {
        self.optional.iter().chain([&self.last])
    }

    /// Returns the result of the first login for which `open` succeeds. The second argument tells
    /// `open` whether another login follows; the errors of such logins become remarks.
    pub fn open<T, E: fmt::Display>(
        &mut self,
        mut open: impl FnMut(&Login, bool) -> Result<T, E>,
    ) -> Result<T, E> {
        for login in &self.optional {
            match open(login, true) {
                Ok(opened) => return Ok(opened),
                Err(error) => self.remarks.push(format!(
                    "a JAAS login module that is not required has failed; trying the next one: \
                     {error}"
                )),
            }
        }
        open(&self.last, false)
    }
}

/// What a login module can do here.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ModuleKind {
    Kerberos,
    /// It supplies users for DIGEST-MD5.
    Password,
    /// It is an unknown class without passwords.
    Unusable,
}

/// What the control flags of the modules so far have decided.
#[derive(Clone, Copy)]
enum Precedence {
    Open,
    /// Kerberos ends the section if it succeeds.
    KerberosSufficient,
    /// Kerberos has to succeed, and the section continues.
    KerberosRequired,
    /// Kerberos has to succeed, and the section has ended.
    KerberosOnly,
    /// A sufficient password module has ended the section.
    PasswordSufficient,
}

impl Precedence {
    /// Returns the state after another module, or `None` if that module fails the section.
    fn after(self, kind: ModuleKind, flag: Flag) -> Option<Self> {
        use ModuleKind::{Kerberos, Password, Unusable};
        Some(match (self, kind, flag) {
            (Self::Open | Self::KerberosRequired, Unusable, Flag::Required) => return None,
            (Self::Open, Kerberos, Flag::Sufficient) => Self::KerberosSufficient,
            (Self::Open, Kerberos, Flag::Required) => Self::KerberosRequired,
            (Self::Open | Self::KerberosSufficient, Password, Flag::Sufficient) => {
                Self::PasswordSufficient
            }
            (Self::KerberosSufficient, Kerberos | Unusable, Flag::Required)
            | (Self::KerberosRequired, Kerberos | Password, Flag::Sufficient) => Self::KerberosOnly,
            _ => self,
        })
    }

    /// Returns whether a further Kerberos module is tried.
    fn allows_kerberos(self) -> bool {
        matches!(self, Self::Open | Self::KerberosSufficient)
    }

    /// Returns whether DIGEST-MD5 is tried last.
    fn allows_digest(self) -> bool {
        !matches!(self, Self::KerberosRequired | Self::KerberosOnly)
    }
}

impl JaasFile {
    /// Returns the first login of a section.
    pub fn login(&self, section: &str) -> Result<Login, SectionError> {
        let Section { optional, last, .. } = self.logins(section)?;
        Ok(optional.into_iter().next().unwrap_or(last))
    }

    /// Returns all logins of a section, with remarks about what is ignored.
    pub fn logins(&self, section: &str) -> Result<Section, SectionError> {
        let modules =
            self.section(section).ok_or_else(|| SectionError::Missing(section.to_owned()))?;
        let place = |at: Position| Place { line: at.line, section: Some(section.to_owned()) };

        let mut logins = Vec::new();
        let mut remarks = Vec::new();
        let mut unusable = None;
        let mut precedence = Precedence::Open;

        for module in modules {
            let at = place(module.class_position);
            let kind = module.kind();
            let is_kerberos = kind == ModuleKind::Kerberos;
            let is_known = is_kerberos || PASSWORD_MODULES.contains(&module.class.as_str());
            let may_show_class = is_known || !module.class_position.is_secret;
            let shown = may_show_class.then_some(module.class.as_str());
            let class_error = || SectionError::Class {
                class: shown.map(str::to_owned),
                place: place(module.class_position),
            };

            let earlier = precedence;
            precedence = earlier.after(kind, module.flag).ok_or_else(class_error)?;
            if kind == ModuleKind::Unusable {
                let error = class_error();
                remarks
                    .push(format!("{error} (skipped, because another login module is sufficient)"));
                unusable.get_or_insert(error);
                continue;
            }

            if is_known {
                remarks.extend(module.unknown_options(is_kerberos).map(|(option, position)| {
                    let class = module.class.clone();
                    let place = place(position);
                    let error = SectionError::Option { class, option, place };
                    format!("{error} (it is ignored, as in Java)")
                }));
            } else {
                remarks.push(format!(
                    "{at}: cannot load the Java login module {}; its options username, password \
                     and user_NAME are used for DIGEST-MD5",
                    shown.unwrap_or("(hidden)")
                ));
            }

            if is_kerberos && !earlier.allows_kerberos() {
                remarks.push(format!(
                    "{at}: this login module is not used, because an earlier one takes precedence"
                ));
            } else if is_kerberos {
                let login = KerberosLogin::read(module);
                if login.principal.as_ref().is_some_and(|principal| principal.contains("/_HOST")) {
                    remarks.push(format!(
                        "{at}: _HOST in a principal is not replaced (nor is it by ZooKeeper); \
                         write the host name, or ${{name}} to insert a -D property"
                    ));
                }
                logins.push(Login::Kerberos(login));
            }
        }

        let has_passwords = modules.iter().any(|module| module.kind() == ModuleKind::Password);
        if has_passwords && precedence.allows_digest() {
            logins.push(Login::Digest(Users::read(modules)));
        }
        match logins.pop() {
            Some(last) => Ok(Section { optional: logins, last, remarks }),
            None => Err(unusable.unwrap_or_else(|| SectionError::Missing(section.to_owned()))),
        }
    }
}

impl LoginModule {
    fn kind(&self) -> ModuleKind {
        let class = self.class.as_str();
        if [SUN_MODULE, IBM_MODULE].contains(&class) {
            ModuleKind::Kerberos
        } else if PASSWORD_MODULES.contains(&class) || self.has_passwords() {
            ModuleKind::Password
        } else {
            ModuleKind::Unusable
        }
    }

    fn has_passwords(&self) -> bool {
        self.options.keys().any(|name| name.starts_with("user_"))
            || self.options.contains_key("username") && self.options.contains_key("password")
    }

    /// Returns the name and position of each unknown option. The name is `None` if it may be a part
    /// of a password.
    fn unknown_options(
        &self,
        is_kerberos: bool,
    ) -> impl Iterator<Item = (Option<String>, Position)> {
        let is_known = move |name: &str| match (is_kerberos, IBM_OPTIONS.contains(&name)) {
            (true, true) => self.ibm_option(name).is_some(),
            (true, false) => KERBEROS_OPTIONS.contains(&name),
            (false, _) => PASSWORD_OPTIONS.contains(&name) || name.starts_with("user_"),
        };

        self.option_positions.iter().filter(move |(name, _)| !is_known(name)).map(
            |(name, &position)| {
                let mut known_options =
                    PASSWORD_OPTIONS.iter().chain(&KERBEROS_OPTIONS).chain(&["renewTicket"]);
                let is_shown =
                    !position.is_secret || known_options.any(|one| one.eq_ignore_ascii_case(name));
                (is_shown.then(|| name.clone()), position)
            },
        )
    }

    /// Returns an option of IBM's module. Such options are also accepted with Sun's class, with one
    /// exception. IBM's `useKeytab` is a path, so it is ignored there if its value is a boolean (a
    /// misspelled `useKeyTab`), or if `keyTab` is set too.
    fn ibm_option(&self, name: &str) -> Option<&str> {
        let value = self.options.get(name)?;
        let is_switch = ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word));
        let is_misplaced =
            name == "useKeytab" && (is_switch || self.options.contains_key("keyTab"));
        (self.class == IBM_MODULE || !is_misplaced).then_some(value)
    }
}

/// What a section says about logins.
#[derive(Clone, Debug)]
pub enum Login {
    /// DIGEST-MD5 with the users of all modules.
    Digest(Users),
    /// GSSAPI.
    Kerberos(KerberosLogin),
}

/// Why a section, or a part of it, cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SectionError {
    /// The file does not have it.
    Missing(String),
    /// A module that only Java has.
    Class {
        /// Its name, unless that may be a part of a password.
        class: Option<String>,
        /// Where it stands.
        place: Place,
    },
    /// An option that the module does not know. It is a remark, and no error.
    Option {
        /// The module.
        class: String,
        /// The option, unless it may be a part of a password.
        option: Option<String>,
        /// Where it stands.
        place: Place,
    },
}

impl fmt::Display for SectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(name) => {
                write!(
                    f,
                    "there is no section {name:?} with a login module; add it, or correct the \
                     option that names it"
                )
            }
            Self::Class { class, place } => {
                let class = class.as_deref().unwrap_or("(hidden)");
                write!(
                    f,
                    "{place}: the login module {class} is not supported; use {DIGEST_MODULE} or \
                     {SUN_MODULE}"
                )
            }
            Self::Option { class, option: Some(option), place } => {
                write!(
                    f,
                    "{place}: the login module {class} has no option {option:?}; remove or \
                     correct it"
                )
            }
            Self::Option { class, option: None, place } => write!(
                f,
                "{place}: the login module {class} has no such option; remove or correct it, and \
                 put values in double quotes, with a backslash before each quote in them"
            ),
        }
    }
}

/// Users and passwords for DIGEST-MD5. The `Debug` form shows no password.
#[derive(Clone, Default)]
pub struct Users {
    /// The passwords of the users that may authenticate to us, from the options `user_NAME`.
    passwords: BTreeMap<String, String>,
    /// The option `username`, with which we authenticate to others.
    own_name: Option<String>,
    own_password: Option<String>,
}

impl Users {
    /// If several modules define the same user, the last password wins. For `username` and
    /// `password`, the first module wins.
    fn read(modules: &[LoginModule]) -> Self {
        let options = modules.iter().flat_map(|module| &module.options);
        let passwords = options.filter_map(|(name, value)| {
            Some((name.strip_prefix("user_")?.to_owned(), value.clone()))
        });
        let credential =
            |name: &str| modules.iter().find_map(|module| module.options.get(name).cloned());
        Self {
            passwords: passwords.collect(),
            own_name: credential("username"),
            own_password: credential("password"),
        }
    }

    /// Whether a user has a realm in its name, so that `security.auth_to_local` applies to it.
    pub fn has_user_with_realm(&self) -> bool {
        self.passwords.keys().any(|name| name.contains('@'))
    }

    /// Sets the password of user `super`, which has to be among the users
    /// (`SASLAuthenticationProvider.superPassword`).
    pub fn set_super_password(&mut self, password: &str) {
        if let Some(known) = self.passwords.get_mut("super") {
            password.clone_into(known);
        }
    }

    /// The password by which a user may log in to us.
    pub fn password(&self, user: &str) -> Option<&str> {
        self.passwords.get(user).map(String::as_str)
    }

    /// User and password with which we log in to others.
    pub fn own_credentials(&self) -> Option<(&str, &str)> {
        self.own_name.as_deref().zip(self.own_password.as_deref())
    }
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Users")
            .field("names", &self.passwords.keys())
            .field("own_name", &self.own_name)
            .finish_non_exhaustive()
    }
}

/// Our Kerberos principal, and where its credentials are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KerberosLogin {
    /// `service/host@REALM` or `user@REALM`.
    pub principal: Option<String>,
    /// The file with its keys.
    pub keytab: Option<String>,
    /// Whether to use a ticket from `kinit`.
    pub uses_ticket_cache: bool,
    /// The file with that ticket, if it is not the default one.
    pub ticket_cache: Option<String>,
    /// Whether the module asks for a keytab, but gives no path.
    pub uses_default_keytab: bool,
}

impl KerberosLogin {
    fn read(module: &LoginModule) -> Self {
        let option = |name: &str| module.options.get(name).map(String::as_str);
        let is_true = |name| option(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let uses_keytab = is_true("useKeyTab") || is_true("useDefaultKeytab");
        let sun_keytab = if uses_keytab { option("keyTab") } else { None };
        let keytab = module.ibm_option("useKeytab").or(sun_keytab);
        Self {
            principal: option("principal").map(str::to_owned),
            keytab: keytab.map(Self::path),
            uses_ticket_cache: is_true("useTicketCache")
                || is_true("useDefaultCcache")
                || option("useCcache").is_some(),
            ticket_cache: option("ticketCache").or(option("useCcache")).map(Self::path),
            uses_default_keytab: uses_keytab && keytab.is_none(),
        }
    }

    /// Returns the name of a keytab or ticket cache without the prefixes that Java takes for a
    /// file.
    pub fn path(name: &str) -> String {
        let without = |prefix: &str| {
            let (start, path) = name.split_at_checked(prefix.len())?;
            start.eq_ignore_ascii_case(prefix).then_some(path)
        };
        ["FILE:", "ANY:FILE:", "SRVTAB:"].into_iter().find_map(without).unwrap_or(name).to_owned()
    }
}
