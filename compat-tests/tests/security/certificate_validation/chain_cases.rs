//! Trust stores, and chains that are presented to them.

use crate::certificate_validation::issuing::{
    CA_EXTENSIONS, CertificateFactory, EXPIRED, IssuedCertificate, LEAF_EXTENSIONS, NOT_YET_VALID,
};

const APP: &str = "/O=Acme/CN=app";
const ROOT: &str = "/CN=root";
const ISSUER: &str = "/O=Acme/CN=issuer";
const NO_IDS: &str = "subjectKeyIdentifier=none\nauthorityKeyIdentifier=none";
const ONLY_IDS: &str = "subjectKeyIdentifier=hash";
const UNKNOWN: &str = "1.3.6.1.4.1.32473.9=critical,DER:0500";

pub(super) struct ChainCase {
    pub name: String,
    pub trust_store: String,
    pub key_store: String,
}

struct ChainCases<'a> {
    files: &'a CertificateFactory,
    root: IssuedCertificate,
    leaf: IssuedCertificate,
    all: Vec<ChainCase>,
}

/// Those whose names begin with `key` differ in the key that signs the handshake.
pub(super) fn all(files: &CertificateFactory) -> Vec<ChainCase> {
    let root = files.request(ROOT, None, CA_EXTENSIONS).issue();
    let leaf = files.request(APP, Some(&root), LEAF_EXTENSIONS).issue();
    let mut chain_cases = ChainCases { files, root, leaf, all: Vec::new() };
    chain_cases.extensions();
    chain_cases.pinned();
    chain_cases.algorithms();
    chain_cases.chain_structures();
    chain_cases.same_subjects();
    chain_cases.constraints();
    chain_cases.all
}

impl ChainCases<'_> {
    fn add(&mut self, name: &str, trusted: &[&IssuedCertificate], chain: &[&IssuedCertificate]) {
        let (trust_store, key_store) =
            (self.files.trust_store(trusted), self.files.key_store(chain));
        self.all.push(ChainCase { name: name.to_owned(), trust_store, key_store });
    }

    /// A leaf with the default key, which saves making one.
    fn leaf(
        &self,
        subject: &str,
        issuer: &IssuedCertificate,
        extensions: &str,
    ) -> IssuedCertificate {
        self.files.request(subject, Some(issuer), extensions).key(&self.leaf.key).issue()
    }

    fn add_under_anchor(&mut self, name: &str, anchor: &IssuedCertificate, extensions: &str) {
        let leaf = self.leaf(APP, anchor, extensions);
        self.add(name, &[anchor], &[&leaf]);
    }

    fn add_via_intermediate(
        &mut self,
        name: &str,
        issuer: &IssuedCertificate,
        subject: &str,
        extensions: &str,
    ) {
        let (root, leaf) = (self.root.clone(), self.leaf(subject, issuer, extensions));
        self.add(name, &[&root], &[&leaf, issuer]);
    }

    /// An intermediate CA with further extensions.
    fn issuer(&self, more: &str) -> IssuedCertificate {
        self.files.request(ISSUER, Some(&self.root), &format!("{CA_EXTENSIONS}\n{more}")).issue()
    }

    fn extensions(&mut self) {
        let (files, root) = (self.files, self.root.clone());
        for (name, extensions) in [
            ("usual", LEAF_EXTENSIONS),
            ("of version 1", ""),
            ("with CA:TRUE", "basicConstraints=CA:TRUE"),
            ("with a path length", "basicConstraints=CA:FALSE,pathlen:0"),
            ("with an unknown critical extension", UNKNOWN),
            ("with an unknown extension", "1.3.6.1.4.1.32473.9=DER:0500"),
            ("with a critical policy", "certificatePolicies=critical,1.3.6.1.4.1.32473.1"),
            ("with a list's address", "crlDistributionPoints=URI:http://example.invalid/list"),
            ("with odd names", "subjectAltName=DNS:zk_1,DNS:*.a.b,otherName:1.2.3;UTF8:a,IP:::1"),
            ("for servers", "extendedKeyUsage=serverAuth"),
            ("for clients", "extendedKeyUsage=critical,clientAuth"),
            ("for anything", "extendedKeyUsage=anyExtendedKeyUsage"),
            ("for mail", "extendedKeyUsage=emailProtection"),
            ("for Netscape's servers", "nsCertType=server"),
            ("that may not sign", "keyUsage=critical,keyEncipherment"),
        ] {
            self.add_under_anchor(&format!("leaf {name}"), &root, extensions);
        }
        let nameless =
            self.leaf("/", &root, "subjectAltName=critical,URI:spiffe://example.org/app");
        self.add("leaf without a subject", &[&root], &[&nameless]);
        for (name, extensions) in [
            ("of version 1", ""),
            ("as keytool makes it", ONLY_IDS),
            ("with CA:FALSE", LEAF_EXTENSIONS),
            ("without keyUsage", "basicConstraints=CA:TRUE"),
            ("without keyCertSign", "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature"),
            ("with keyCertSign alone", "keyUsage=keyCertSign"),
            ("for mail", "basicConstraints=CA:TRUE\nextendedKeyUsage=emailProtection"),
            ("with an unknown critical extension", &format!("{CA_EXTENSIONS}\n{UNKNOWN}")),
        ] {
            self.add_under_anchor(
                &format!("root {name}"),
                &files.request(ROOT, None, extensions).issue(),
                LEAF_EXTENSIONS,
            );
            let issuer = files.request(ISSUER, Some(&root), extensions).issue();
            self.add_via_intermediate(&format!("issuer {name}"), &issuer, APP, LEAF_EXTENSIONS);
            self.add_under_anchor(&format!("trusted issuer {name}"), &issuer, LEAF_EXTENSIONS);
        }
        let old = files.request(ROOT, None, "").key("RSA:2048").issue();
        self.add_under_anchor("root and leaf of version 1", &old, "");
        for (name, validity) in [("that has ended", EXPIRED), ("that has not begun", NOT_YET_VALID)]
        {
            let leaf = files.request(APP, Some(&root), LEAF_EXTENSIONS).validity(validity).issue();
            self.add(&format!("leaf {name}"), &[&root], &[&leaf]);
            self.add(&format!("pinned leaf {name}"), &[&leaf], &[&leaf]);
            let issuer =
                files.request(ISSUER, Some(&root), CA_EXTENSIONS).validity(validity).issue();
            self.add_via_intermediate(&format!("issuer {name}"), &issuer, APP, LEAF_EXTENSIONS);
            let anchor = files.request(ROOT, None, CA_EXTENSIONS).validity(validity).issue();
            self.add_under_anchor(&format!("root {name}"), &anchor, LEAF_EXTENSIONS);
        }
    }

    fn pinned(&mut self) {
        let (files, leaf) = (self.files, self.leaf.clone());
        for (name, extensions) in [
            ("of version 1", ""),
            ("as keytool makes it", ONLY_IDS),
            ("as req -x509 makes it", "basicConstraints=critical,CA:TRUE"),
            ("for mail", "extendedKeyUsage=emailProtection"),
        ] {
            let own = files.request(APP, None, extensions).issue();
            self.add(&format!("pinned {name}"), &[&own], &[&own]);
        }
        self.add("pinned without its issuer", &[&leaf], &[&leaf]);
        let own = files.request(APP, None, LEAF_EXTENSIONS).validity(EXPIRED).issue();
        for (name, subject, key, extensions) in [
            ("renewed", APP, &*own.key, LEAF_EXTENSIONS),
            ("renewed with another key", APP, "P-256", LEAF_EXTENSIONS),
            ("renewed with another subject", "/CN=admin", &own.key, LEAF_EXTENSIONS),
            ("renewed with other names", APP, &own.key, "subjectAltName=DNS:zk1"),
        ] {
            let new = files.request(subject, None, extensions).key(key).issue();
            self.add(&format!("pinned and {name}"), &[&own], &[&new]);
        }
    }

    fn algorithms(&mut self) {
        let (files, root) = (self.files, self.root.clone());
        for key in [
            "P-256",
            "P-384",
            "P-521",
            "ED25519",
            "ED448",
            "RSA:768",
            "RSA:1024",
            "RSA:2048",
            "RSA:3072",
            "RSA-PSS:2048",
        ] {
            let leaf = files.request(APP, Some(&root), LEAF_EXTENSIONS).key(key).issue();
            self.add(&format!("key {key}"), &[&root], &[&leaf]);
        }
        let first = self.leaf(APP, &root, "");
        self.add("key in a certificate of version 1", &[&root], &[&first]);
        for (key, signing_options) in [
            ("RSA:768", ""),
            ("RSA:1024", ""),
            ("RSA:2048", "-md md5"),
            ("RSA:2048", "-md sha1"),
            ("RSA:2048", "-md sha224"),
            ("RSA:2048", "-md sha512"),
            ("RSA:2048", "-md sha3-256"),
            ("RSA:2048", "-sigopt rsa_padding_mode:pss"),
            ("RSA:2048", "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:-1 -md sha384"),
            ("RSA-PSS:2048", ""),
            ("DSA:1024", ""),
            ("P-256", "-md sha1"),
            ("P-256", "-md sha512"),
            ("P-384", "-md sha384"),
            ("P-521", "-md sha256"),
            ("P-521", "-md sha512"),
            ("secp256k1", ""),
            ("ED25519", ""),
            ("ED448", ""),
        ] {
            let anchor = files
                .request(ROOT, None, CA_EXTENSIONS)
                .key(key)
                .signing_options(signing_options)
                .issue();
            let leaf = files.request(APP, Some(&anchor), LEAF_EXTENSIONS).key(&self.leaf.key);
            let leaf = leaf.signing_options(signing_options).issue();
            self.add(format!("signed with {key} {signing_options}").trim(), &[&anchor], &[&leaf]);
        }
        for hash in ["-md md5", "-md sha1"] {
            let anchor = files
                .request(ROOT, None, CA_EXTENSIONS)
                .key("RSA:2048")
                .signing_options(hash)
                .issue();
            self.add_under_anchor(
                &format!("root itself signed with {hash}"),
                &anchor,
                LEAF_EXTENSIONS,
            );
        }
    }

    fn chain_structures(&mut self) {
        let (files, root, upper) = (self.files, self.root.clone(), self.issuer(""));
        let lower = files.request("/CN=lower", Some(&upper), CA_EXTENSIONS).issue();
        let (leaf, deep) =
            (self.leaf(APP, &upper, LEAF_EXTENSIONS), self.leaf(APP, &lower, LEAF_EXTENSIONS));
        let other = files.request("/CN=other", None, CA_EXTENSIONS).issue();
        let crossed = |subject, like: &IssuedCertificate, validity| {
            files
                .request(subject, Some(&other), CA_EXTENSIONS)
                .key(&like.key)
                .validity(validity)
                .issue()
        };
        let long = ["20200101", "21000101"];
        let (cross, old_cross) = (crossed(ROOT, &root, long), crossed(ROOT, &root, EXPIRED));
        let foreign = crossed(ISSUER, &upper, long);
        let expired = files
            .request(ISSUER, Some(&root), CA_EXTENSIONS)
            .key(&upper.key)
            .validity(EXPIRED)
            .issue();
        self.add("chain with its root", &[&root], &[&leaf, &upper, &root]);
        self.add("chain of two issuers", &[&root], &[&deep, &lower, &upper]);
        self.add("chain out of order", &[&root], &[&deep, &upper, &lower]);
        self.add("chain with a stranger", &[&root], &[&leaf, &other, &upper]);
        self.add("chain with repetitions", &[&root], &[&leaf, &leaf, &upper, &upper]);
        self.add("chain without its issuer", &[&root], &[&leaf]);
        self.add("chain completed by the trust store", &[&root, &upper], &[&leaf]);
        self.add("chain to an unknown root", &[&other], &[&leaf, &upper, &root]);
        self.add("chain through a cross-signed root", &[&other], &[&leaf, &upper, &cross]);
        self.add("chain with an ended cross-signature", &[&root], &[&leaf, &upper, &old_cross]);
        self.add("chain with two ways, the second trusted", &[&root], &[&leaf, &foreign, &upper]);
        self.add("chain with an issuer and its renewal", &[&root], &[&leaf, &expired, &upper]);
        let last = "basicConstraints=critical,CA:TRUE,pathlen:0";
        for (name, parent) in [("an issuer", Some(&root)), ("the root", None)] {
            let short = files.request("/CN=short", parent, last).issue();
            let below = files.request(ISSUER, Some(&short), CA_EXTENSIONS).issue();
            let (leaf, anchor) =
                (self.leaf(APP, &below, LEAF_EXTENSIONS), parent.unwrap_or(&short));
            self.add(&format!("chain too long for {name}"), &[anchor], &[&leaf, &below, &short]);
        }
    }

    /// CAs that are renewed, and certificates that have their issuer's name.
    fn same_subjects(&mut self) {
        let (files, root, leaf) = (self.files, self.root.clone(), self.leaf.clone());
        let same_key = files.request(ROOT, None, CA_EXTENSIONS).key(&root.key).issue();
        let new_key = files.request(ROOT, None, CA_EXTENSIONS).issue();
        let serial = "authorityKeyIdentifier=keyid,issuer:always";
        self.add("root renewed with its key", &[&same_key], &[&leaf, &root]);
        self.add("root renewed with a new key", &[&new_key], &[&leaf]);
        let bound = self.leaf(APP, &root, serial);
        self.add("root renewed, named by its serial number", &[&same_key], &[&bound]);
        let issuer = self.issuer("");
        let again = files.request(ISSUER, Some(&root), CA_EXTENSIONS).key(&issuer.key).issue();
        let bound = self.leaf(APP, &issuer, serial);
        self.add("issuer renewed, named by its serial number", &[&root], &[&bound, &again]);
        let link = files.request(ROOT, Some(&root), CA_EXTENSIONS).key(&new_key.key).issue();
        for (name, extensions) in [
            ("with ids", LEAF_EXTENSIONS),
            ("without ids", &format!("{LEAF_EXTENSIONS}\n{NO_IDS}")),
            ("of version 1", ""),
        ] {
            let leaf = self.leaf(APP, &new_key, extensions);
            self.add(&format!("two roots of one name, leaf {name}"), &[&root, &new_key], &[&leaf]);
            self.add(&format!("new key of the root, leaf {name}"), &[&root], &[&leaf, &link]);
            let twin = self.leaf(ROOT, &root, extensions);
            self.add(&format!("the root's name, leaf {name}"), &[&root], &[&twin]);
            self.add(&format!("the name of another root, leaf {name}"), &[&new_key], &[&twin]);
            self.add_via_intermediate(
                &format!("the issuer's name, leaf {name}"),
                &issuer,
                ISSUER,
                extensions,
            );
        }
    }

    fn constraints(&mut self) {
        let host = "/CN=app.example.org";
        for (limit, inside, outside) in [
            ("DNS:example.org", "DNS:app.example.org", "DNS:app.example.net"),
            ("DNS:.example.org", "DNS:app.example.org", "DNS:app.badexample.org"),
            ("IP:192.0.2.0/255.255.255.0", "IP:192.0.2.7", "IP:198.51.100.7"),
            ("URI:example.org", "URI:spiffe://example.org/app", "URI:spiffe://example.net/app"),
            ("email:example.org", "email:app@example.org", "email:app@example.net"),
        ] {
            for kind in ["permitted", "excluded"] {
                let issuer = self.issuer(&format!("nameConstraints=critical,{kind};{limit}"));
                for name in [inside, outside] {
                    let names = format!("subjectAltName={name}");
                    self.add_via_intermediate(
                        &format!("{kind} {limit}, {name}"),
                        &issuer,
                        host,
                        &names,
                    );
                }
            }
        }
        let issuer = self.issuer("nameConstraints=critical,permitted;dirName:unit\n[unit]\nO=Acme");
        for subject in [APP, "/O=Other/CN=app"] {
            self.add_via_intermediate(
                &format!("permitted O=Acme, {subject}"),
                &issuer,
                subject,
                LEAF_EXTENSIONS,
            );
        }
        let domain = "nameConstraints=critical,permitted;DNS:example.org";
        let issuer = self.issuer(domain);
        for subject in [host, "/CN=app.example.net", "/CN=alice", "/CN=Alice Smith"] {
            self.add_via_intermediate(
                &format!("permitted domain, only {subject}"),
                &issuer,
                subject,
                LEAF_EXTENSIONS,
            );
        }
        let limited = self.files.request(ROOT, None, &format!("{CA_EXTENSIONS}\n{domain}")).issue();
        self.add_under_anchor(
            "limit of the root kept",
            &limited,
            "subjectAltName=DNS:app.example.org",
        );
        self.add_under_anchor(
            "limit of the root broken",
            &limited,
            "subjectAltName=DNS:app.example.net",
        );
        let policy = |number: u32| format!("certificatePolicies=1.3.6.1.4.1.32473.{number}");
        let required = "policyConstraints=critical,requireExplicitPolicy:0";
        let mapping = "policyMappings=critical,1.3.6.1.4.1.32473.1:1.3.6.1.4.1.32473.2";
        for (name, more) in [
            ("required", format!("{}\n{required}", policy(1))),
            ("mapped", format!("{}\n{required}\n{mapping}", policy(1))),
            ("without anyPolicy", "inhibitAnyPolicy=critical,0".to_owned()),
        ] {
            let issuer = self.issuer(&more);
            for (of_leaf, extensions) in
                [("1", policy(1)), ("2", policy(2)), ("none", LEAF_EXTENSIONS.into())]
            {
                self.add_via_intermediate(
                    &format!("policy {name}, leaf has {of_leaf}"),
                    &issuer,
                    APP,
                    &extensions,
                );
            }
        }
    }
}
