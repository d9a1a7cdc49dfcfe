//! Makes certificates and CRLs with `openssl`, as operators do.

use std::cell::Cell;
use std::fs;
use std::process::Command;

use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;

pub(super) const CA_EXTENSIONS: &str =
    "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign";
pub(super) const LEAF_EXTENSIONS: &str = "basicConstraints=CA:FALSE";
/// The first and the last day of a certificate.
pub(super) const EXPIRED: [&str; 2] = ["20200101", "20210101"];
pub(super) const NOT_YET_VALID: [&str; 2] = ["20990101", "21000101"];

const SETTINGS: &str = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\n\
                        rand_serial=yes\nunique_subject=no\ndefault_md=sha256\npolicy=any\n\
                        default_crl_days=30\n[any]\nCN=optional\n";

/// A directory with keys and certificates.
pub(super) struct CertificateFactory {
    directory: TemporaryDirectory,
    count: Cell<u32>,
}

/// The files of a certificate and its key.
#[derive(Clone)]
pub(super) struct IssuedCertificate {
    pub certificate: String,
    pub key: String,
}

/// A certificate to be made.
#[must_use]
pub(super) struct CertificateRequest<'a> {
    files: &'a CertificateFactory,
    subject: &'a str,
    issuer: Option<&'a IssuedCertificate>,
    extensions: String,
    key: &'a str,
    signing_options: &'a str,
    validity: [&'a str; 2],
}

impl CertificateFactory {
    pub(super) fn new() -> Self {
        let files = Self { directory: TemporaryDirectory::new(), count: Cell::new(0) };
        fs::write(files.directory.path.join("settings"), SETTINGS).unwrap();
        files
    }

    fn new_path(&self) -> String {
        let number = self.count.replace(self.count.get() + 1);
        self.directory.path.join(format!("{number}.pem")).display().to_string()
    }

    /// Runs `openssl` with the arguments in `fixed`, and those of `more` as they are.
    fn openssl(&self, fixed: &str, more: &[&str]) {
        let mut command = Command::new("openssl");
        command.args(fixed.split_whitespace()).args(more).current_dir(&self.directory.path);
        let output = command.output().expect("openssl");
        assert!(
            output.status.success(),
            "{command:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    /// Runs `openssl ca` with an empty database.
    fn openssl_ca(&self, fixed: &str, more: &[&str]) {
        fs::write(self.directory.path.join("index"), "").unwrap();
        self.openssl(&format!("ca -batch -config settings {fixed}"), more);
    }

    /// Without an issuer the certificate signs itself. Without extensions it has version 1.
    pub(super) fn request<'a>(
        &'a self,
        subject: &'a str,
        issuer: Option<&'a IssuedCertificate>,
        extensions: &str,
    ) -> CertificateRequest<'a> {
        let (extensions, validity) = (extensions.to_owned(), ["20200101", "21000101"]);
        CertificateRequest {
            files: self,
            subject,
            issuer,
            extensions,
            key: "P-256",
            signing_options: "",
            validity,
        }
    }

    pub(super) fn concatenate<'a>(&self, parts: impl Iterator<Item = &'a String>) -> String {
        let path = self.new_path();
        let text: String = parts.map(|part| fs::read_to_string(part).unwrap()).collect();
        fs::write(&path, text).unwrap();
        path
    }

    pub(super) fn trust_store(&self, all: &[&IssuedCertificate]) -> String {
        self.concatenate(all.iter().map(|one| &one.certificate))
    }

    pub(super) fn key_store(&self, chain: &[&IssuedCertificate]) -> String {
        self.concatenate(
            [&chain[0].key].into_iter().chain(chain.iter().map(|one| &one.certificate)),
        )
    }

    /// Returns the file of a CRL with one entry.
    pub(super) fn crl_revoking(
        &self,
        issuer: &IssuedCertificate,
        revoked: &IssuedCertificate,
    ) -> String {
        let (path, signer) =
            (self.new_path(), ["-cert", &issuer.certificate, "-keyfile", &issuer.key]);
        self.openssl_ca("", &[&signer[..], &["-revoke", &revoked.certificate]].concat());
        self.openssl("ca -config settings -gencrl", &[&signer[..], &["-out", &path]].concat());
        path
    }

    /// Returns the file of a CRL. `scope` has the fields of its issuing distribution point.
    pub(super) fn scoped_crl(
        &self,
        issuer: &IssuedCertificate,
        scope: &str,
        revoked: Option<&IssuedCertificate>,
    ) -> String {
        let extension =
            format!("[crl]\nissuingDistributionPoint=critical,@scope\n[scope]\n{scope}");
        fs::write(self.directory.path.join("scoped"), format!("{SETTINGS}{extension}\n")).unwrap();
        let (path, signer) =
            (self.new_path(), ["-cert", &issuer.certificate, "-keyfile", &issuer.key]);
        match revoked {
            Some(it) => self.openssl_ca("", &[&signer[..], &["-revoke", &it.certificate]].concat()),
            None => fs::write(self.directory.path.join("index"), "").unwrap(),
        }
        let files = [&signer[..], &["-out", &path]].concat();
        self.openssl("ca -config scoped -gencrl -crlexts crl", &files);
        path
    }

    /// Keys of RSA and DSA are slow to make, so there is one of each kind for roots and one for
    /// the others.
    fn key(&self, kind: &str, is_root: bool) -> String {
        let shared = self.directory.path.join(format!("{kind}-{is_root}")).display().to_string();
        let (path, arguments) = match kind.split_once(':') {
            Some(_) if fs::exists(&shared).unwrap() => return shared,
            Some(("DSA", bits)) => (shared, format!("dsaparam -noout -genkey -out @ {bits}")),
            Some((name, bits)) => (
                shared,
                format!("genpkey -algorithm {name} -pkeyopt rsa_keygen_bits:{bits} -out @"),
            ),
            None if kind.starts_with("ED") => {
                (self.new_path(), format!("genpkey -algorithm {kind} -out @"))
            }
            None => (
                self.new_path(),
                format!("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:{kind} -out @"),
            ),
        };
        let arguments: Vec<_> =
            arguments.split(' ').map(|it| if it == "@" { &path } else { it }).collect();
        self.openssl("", &arguments);
        path
    }
}

impl<'a> CertificateRequest<'a> {
    /// A curve, `ED25519`, `RSA:2048` and the like, or the file of another certificate's key.
    pub(super) fn key(self, key: &'a str) -> Self {
        Self { key, ..self }
    }

    /// Options of `openssl ca`.
    pub(super) fn signing_options(self, signing_options: &'a str) -> Self {
        Self { signing_options, ..self }
    }

    pub(super) fn validity(self, validity: [&'a str; 2]) -> Self {
        Self { validity, ..self }
    }

    pub(super) fn issue(self) -> IssuedCertificate {
        let Self {
            files,
            subject,
            issuer,
            extensions,
            signing_options,
            validity: [first, last],
            ..
        } = self;
        let key = match self.key {
            file if file.starts_with('/') => file.to_owned(),
            kind => files.key(kind, issuer.is_none()),
        };
        // The CA sets the subject, so one request serves for all certificates of a key.
        let request = format!("{key}.request");
        if !fs::exists(&request).unwrap() {
            files.openssl("req -new -subj /CN=any", &["-key", &key, "-out", &request]);
        }
        let certificate = files.new_path();
        let mut arguments = match issuer {
            Some(issuer) => vec!["-cert", &issuer.certificate, "-keyfile", &issuer.key],
            None => vec!["-selfsign", "-keyfile", &key],
        };
        arguments.extend(["-in", &request, "-subj", subject, "-out", &certificate]);
        if !extensions.is_empty() {
            fs::write(files.directory.path.join("extensions"), extensions).unwrap();
            arguments.extend(["-extfile", "extensions"]);
        }
        let dates = format!("-startdate {first}000000Z -enddate {last}000000Z");
        files.openssl_ca(&format!("-notext -preserveDN {dates} {signing_options}"), &arguments);
        IssuedCertificate { certificate, key }
    }
}
