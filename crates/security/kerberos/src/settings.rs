//! Applies Java's Kerberos system properties to the system's GSSAPI library.
//!
//! The library reads only the files listed in `KRB5_CONFIG`. Settings from properties are therefore
//! written to an in-memory file, which is added to that list by its descriptor.

use crate::memory_file::MemoryFile;
use crate::{Configuration, Profile};
use oxkeeper_base::unpoisoned;
use oxkeeper_java_text::bounded;
use oxkeeper_sasl::KerberosLogin;
use std::path::Path;
use std::sync::Mutex;

pub(crate) const KRB5_CONF_PROPERTY: &str = "java.security.krb5.conf";
const REALM: &str = "java.security.krb5.realm";
const KDC: &str = "java.security.krb5.kdc";
const VARIABLE: &str = "KRB5_CONFIG";
const SYSTEM_KRB5_CONF: &str = "/etc/krb5.conf";

/// The default of `clockskew` in `krb5.conf`.
const DEFAULT_CLOCK_SKEW_S: u32 = 300;

/// Returns how far a token's timestamp may be from this machine's clock, at most.
pub(crate) fn clock_skew_s() -> u32 {
    // No properties are needed, because `Settings::apply` has put the library's files into
    // `KRB5_CONFIG`.
    let value = Settings::of(&|_| None).libdefaults_value("clockskew");
    value.and_then(|value| value.parse().ok()).unwrap_or(0).max(DEFAULT_CLOCK_SKEW_S)
}

/// What Java's system properties say about Kerberos.
#[derive(Clone, Debug)]
pub struct Settings {
    file: Option<String>,
    realm: Option<String>,
    kdc: Option<String>,
    principal: Option<String>,
    home: Option<String>,
}

impl Settings {
    /// Takes the properties. No file is read yet.
    pub fn of(property: &dyn Fn(&str) -> Option<String>) -> Self {
        let given = |name| property(name).filter(|value| !value.is_empty());
        Self {
            file: given(KRB5_CONF_PROPERTY),
            realm: given(REALM),
            kdc: given(KDC),
            principal: given("sun.security.krb5.principal"),
            home: given("user.home"),
        }
    }

    /// Returns a warning for the log if only one of the realm and KDC properties is set.
    pub fn remark(&self) -> Option<String> {
        (self.realm.is_some() != self.kdc.is_some())
            .then(|| format!("{REALM} and {KDC} have an effect only together; set both or neither"))
    }

    /// Returns whether realm and KDC are given, so that no file is needed.
    pub fn has_realm_and_kdc(&self) -> bool {
        self.realm.is_some() && self.kdc.is_some()
    }

    /// Makes the library follow these settings. As in Java, the file overrides `KRB5_CONFIG`, and
    /// realm and KDC override the file.
    ///
    /// Returns false if a property cannot be applied any more: the environment may only be changed
    /// while the process has a single thread.
    #[must_use]
    pub fn apply(&self) -> bool {
        let files = self.files();
        let mut list: Vec<String> = self.overrides().and_then(in_memory).into_iter().collect();
        list.extend(files.iter().map(|file| {
            let rewritten = Profile::read(file.as_ref()).and_then(|profile| profile.rewritten());
            // `KRB5_CONFIG` is separated by colons, so a file with a colon in its path is copied
            // too.
            let copy = || bounded::read_to_string(file).ok().filter(|_| file.contains(':'));
            rewritten.or_else(copy).and_then(in_memory).unwrap_or_else(|| file.clone())
        }));

        let list = list.join(":");
        if std::env::var(VARIABLE).as_deref().unwrap_or(SYSTEM_KRB5_CONF) == list {
            return true;
        }

        let is_single_threaded = oxkeeper_kernel::threads::is_single_threaded();
        if is_single_threaded {
            // SAFETY: there is no other thread that could read the environment.
            unsafe { std::env::set_var(VARIABLE, list) };
        }

        // If the variable could not be set, that is acceptable as long as no property depends on
        // it: there is no realm override, and a configured file is already the one in use.
        let is_named = |file: &String| std::env::var(VARIABLE).is_ok_and(|named| named == *file);
        is_single_threaded || !self.has_realm_and_kdc() && self.file.as_ref().is_none_or(is_named)
    }

    /// Like [`Self::apply`], but the library sees later changes of the files only through
    /// [`Configuration::refresh`]. Returns `None` and changes nothing if the process has several
    /// threads, or a file cannot be copied.
    #[must_use]
    pub fn apply_copies(&self) -> Option<Configuration> {
        if !oxkeeper_kernel::threads::is_single_threaded() {
            return None;
        }
        let configuration =
            Configuration::copy(self.overrides().and_then(in_memory), self.files())?;
        // SAFETY: there is no other thread that could read the environment.
        unsafe { std::env::set_var(VARIABLE, configuration.paths()) };
        Some(configuration)
    }

    /// Returns the default realm as Java finds it, without the library.
    pub fn default_realm(&self) -> Option<String> {
        if self.has_realm_and_kdc() {
            self.realm.clone()
        } else {
            self.libdefaults_value("default_realm")
        }
    }

    /// Returns a login with what Java adds to its module: the principal of
    /// `sun.security.krb5.principal`, and the default keytab.
    pub fn with_login_defaults(&self, login: &KerberosLogin) -> KerberosLogin {
        let mut login = login.clone();
        login.principal = self.principal.clone().or(login.principal);
        if login.uses_default_keytab {
            let names = self.libdefaults_value("default_keytab_name").unwrap_or_default();
            let mut paths: Vec<String> =
                names.split_whitespace().map(KerberosLogin::path).collect();
            if paths.is_empty() {
                paths.extend(self.home.as_ref().map(|home| format!("{home}/krb5.keytab")));
            }
            // If no keytab exists, keep the last path so that it is reported as missing. That is
            // not done if the ticket cache can provide the credentials instead.
            let missing = if login.uses_ticket_cache { None } else { paths.last() };
            login.keytab = paths.iter().find(|path| Path::new(path).exists()).or(missing).cloned();
        }
        login
    }

    fn files(&self) -> Vec<String> {
        match &self.file {
            Some(file) if Path::new(file).exists() => vec![file.clone()],
            named => {
                let list = named.clone().or_else(|| std::env::var(VARIABLE).ok());
                list.as_deref().unwrap_or(SYSTEM_KRB5_CONF).split(':').map(str::to_owned).collect()
            }
        }
    }

    fn libdefaults_value(&self, key: &str) -> Option<String> {
        let value =
            |file: &String| Some(Profile::read(file.as_ref())?.libdefaults_value(key)?.to_owned());
        self.files().iter().find_map(value)
    }

    /// Returns realm and KDCs as a file. The `*` keeps later files from adding KDCs.
    fn overrides(&self) -> Option<String> {
        let (realm, kdc) = self.realm.as_ref().zip(self.kdc.as_ref())?;
        let mut text = format!("[libdefaults]\ndefault_realm = {realm}\n[realms]\n{realm} = {{");
        // Java separates hosts by colons. A number cannot be a host, so it is taken as a port.
        for part in kdc.split([':', ' ']).filter(|part| !part.is_empty()) {
            text.extend([if part.parse::<u16>().is_ok() { ":" } else { "\nkdc = " }, part]);
        }
        Some(text + "\n}*\n")
    }
}

/// Returns the path of a file with this text, which lives as long as the process. The same text has
/// the same path, so that settings can be applied again when there are threads.
fn in_memory(text: String) -> Option<String> {
    static FILES: Mutex<Vec<MemoryFile>> = Mutex::new(Vec::new());
    let mut files = unpoisoned(FILES.lock());
    if let Some(file) = files.iter().find(|file| file.content() == text.as_bytes()) {
        return Some(file.path().to_owned());
    }
    let file = MemoryFile::new(text.as_bytes()).ok()?;
    let path = file.path().to_owned();
    files.push(file);
    Some(path)
}
