//! The ensemble of a drill, with its CA, realm and clients.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::Duration;

use oxkeeper_compat_tests::drills::workload::Workload;
use oxkeeper_compat_tests::servers::ensemble::{MemberHosts, POLL};
use oxkeeper_testkit::TemporaryDirectory;
use oxkeeper_testkit::launcher::{find_leader, mode};

use crate::drills::member::{CRL, DROP_INS, KEY_STORE, KEYTAB, KRB5_CONF, Member, TRUST_STORE};
use crate::drills::pki::Pki;
use crate::drills::plan::{CertificateFault, Layout, SHORT_TICKET_LIFETIME};
use crate::drills::realm::Realm;

pub(super) const MEMBERS: usize = 3;
const LONG_TICKET_LIFETIME: Duration = Duration::from_secs(10 * 3600);
const REPORTED_LOG_LINES: usize = 25;

pub(super) struct Site {
    pub members: Vec<Member>,
    pub workload: Workload,
    pub pki: Pki,
    pub realm: Realm,
    /// Last, so that it is deleted after the servers have stopped.
    _directory: TemporaryDirectory,
}

impl Site {
    /// Creates all files, but starts no member. `needs_disks` puts each `dataDir` on its own ext4.
    pub(super) fn prepare(layout: Layout, needs_disks: bool, binary: &Path) -> Site {
        let directory = TemporaryDirectory::new();
        let hosts = MemberHosts::loopback(MEMBERS).hosts;
        let members: Vec<_> = (1..=MEMBERS)
            .map(|id| Member::new(id, layout, needs_disks, &hosts, &directory.path, binary))
            .collect();
        let workload = Workload::start(members.iter().map(|member| member.server.address()));
        let mut site = Site {
            members,
            workload,
            pki: Pki::generate(),
            realm: Realm::start(),
            _directory: directory,
        };

        let ticket_lifetime =
            if layout.has_short_tickets { SHORT_TICKET_LIFETIME } else { LONG_TICKET_LIFETIME };
        site.install_trust(&[&site.pki]);
        for index in 0..MEMBERS {
            site.realm.add_principal(&site.members[index].principal(), ticket_lifetime);
            site.install_keytab(index);
            site.install_krb5_conf(index);
            site.renew_certificate(index, None);
        }
        site
    }

    /// Replaces the trust stores and CRLs of all members.
    pub(super) fn install_trust(&self, cas: &[&Pki]) {
        for member in &self.members {
            member.install(TRUST_STORE, cas.iter().map(|ca| &*ca.root_pem).collect::<String>());
            member.install(CRL, cas.iter().map(|ca| ca.crl_pem()).collect::<String>());
        }
    }

    pub(super) fn renew_certificate(&mut self, index: usize, fault: Option<CertificateFault>) {
        let store = self.pki.issue(self.members[index].host, fault);
        if fault == Some(CertificateFault::Revoked) {
            self.install_trust(&[&self.pki]);
        }
        self.members[index].install(KEY_STORE, store);
    }

    pub(super) fn install_keytab(&self, index: usize) {
        let member = &self.members[index];
        member.install(KEYTAB, self.realm.keytab(&member.principal()));
    }

    /// Installs a valid `krb5.conf` with an empty include directory.
    pub(super) fn install_krb5_conf(&self, index: usize) {
        let member = &self.members[index];
        let drop_ins = member.path(DROP_INS);
        fs::create_dir_all(&drop_ins).expect("mkdir");
        for file in fs::read_dir(&drop_ins).expect("ls").flatten() {
            fs::remove_file(file.path()).expect("rm");
        }
        member.install(KRB5_CONF, self.realm.krb5_conf(&drop_ins));
    }

    pub(super) fn fetch_client_tickets(&self) {
        self.realm.fetch_client_tickets(self.members.iter().map(Member::principal));
    }

    pub(super) fn leader(&self) -> usize {
        POLL.for_some("a leader", || {
            let modes: Vec<_> = self.members.iter().map(|it| mode(it.server.address())).collect();
            find_leader(&modes, 1)
        })
    }

    /// Fails with the first warning of any member.
    pub(super) fn check_health(&self) -> Result<(), String> {
        for member in &self.members {
            if let Some(warning) = member.warnings()?.first() {
                return Err(format!("server {}: {warning}", member.id));
            }
        }
        Ok(())
    }

    /// Describes each member's health and the end of its log.
    pub(super) fn report(&self) -> String {
        let mut report = String::new();
        for member in &self.members {
            writeln!(report, "\n--- {}", member.server.log_path().display()).unwrap();
            for warning in member.warnings().unwrap_or_default() {
                writeln!(report, "health: {} {}", warning["kind"], warning["what"]).unwrap();
            }

            let log = member.server.log();
            let lines: Vec<&str> = log.lines().collect();
            report += &lines[lines.len().saturating_sub(REPORTED_LOG_LINES)..].join("\n");
        }
        report
    }
}
