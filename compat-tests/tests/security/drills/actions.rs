//! Applies an operator's action to the files and KDCs, and repairs it.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use crate::drills::member::{DROP_INS, KEYTAB, KRB5_CONF, Member, TRUST_STORE};
use crate::drills::pki::Pki;
use crate::drills::plan::{Action, ConfigFault, KeytabFault, Rotation, SHORT_TICKET_LIFETIME};
use crate::drills::realm::Realm;
use crate::drills::site::{MEMBERS, Site};

/// Longer than the interval at which servers poll their TLS files.
const STAGE_INTERVAL: Duration = Duration::from_secs(5);
/// The format version, which precedes the entries of a keytab.
const KEYTAB_HEADER_BYTES: usize = 2;

pub(super) fn apply(site: &mut Site, action: Action, affected: &[usize]) {
    for &index in affected {
        let member = &site.members[index];
        match action {
            Action::RotateCa(rotation) => return rotate_ca(site, rotation),
            Action::HangKdcs(count) => return site.realm.hang(count),
            Action::HangKdcsPastExpiry(count) => return hang_past_expiry(site, count),
            Action::FailDataDisk => member.fail_data_disk(),
            Action::Renew => site.renew_certificate(index, None),
            Action::RenewWrongly(fault) => site.renew_certificate(index, Some(fault)),
            Action::RevokeActive => {
                site.pki.revoke(member.host);
                site.install_trust(&[&site.pki]);
            }
            Action::TrustOnlyOtherCa => member.install(TRUST_STORE, Pki::generate().root_pem),
            Action::RotateKeytab(rotation) => rotate_keytab(site, member, rotation),
            Action::BreakKeytab(fault) => break_keytab(&site.realm, member, fault),
            Action::BreakKrb5Conf(fault) => break_krb5_conf(member, fault),
            Action::MakeReadOnly(directory) => member.set_writable(directory, false),
        }
    }
}

pub(super) fn repair(site: &mut Site, action: Action, affected: &[usize]) {
    for &index in affected {
        match action {
            Action::Renew | Action::RotateCa(_) | Action::RotateKeytab(_) => {}
            Action::RenewWrongly(_) | Action::RevokeActive => site.renew_certificate(index, None),
            Action::TrustOnlyOtherCa => site.install_trust(&[&site.pki]),
            Action::BreakKeytab(_) => site.install_keytab(index),
            Action::BreakKrb5Conf(_) => site.install_krb5_conf(index),
            Action::FailDataDisk => site.members[index].repair_data_disk(),
            Action::HangKdcs(_) | Action::HangKdcsPastExpiry(_) => site.realm.resume(),
            Action::MakeReadOnly(directory) => site.members[index].set_writable(directory, true),
        }
    }
}

fn hang_past_expiry(site: &Site, count: usize) {
    site.realm.hang(count);
    sleep(SHORT_TICKET_LIFETIME);
    site.fetch_client_tickets();
}

fn rotate_ca(site: &mut Site, rotation: Rotation) {
    let old = std::mem::replace(&mut site.pki, Pki::generate());
    if rotation == Rotation::Staged {
        site.install_trust(&[&old, &site.pki]);
        finish_stage(site);
    }

    for index in 0..MEMBERS {
        site.renew_certificate(index, None);
    }
    if rotation == Rotation::Staged {
        finish_stage(site);
    }

    site.install_trust(&[&site.pki]);
}

fn finish_stage(site: &Site) {
    sleep(STAGE_INTERVAL);
    assert_eq!(site.check_health(), Ok(()), "warning during a staged CA rotation");
}

fn rotate_keytab(site: &Site, member: &Member, rotation: Rotation) {
    let new = site.realm.rotate_key(&member.principal());
    match rotation {
        Rotation::Staged => {
            let old = fs::read(member.path(KEYTAB)).expect("keytab");
            member.install(KEYTAB, [&old, &new[KEYTAB_HEADER_BYTES..]].concat());
        }
        Rotation::AtOnce => {
            member.install(KEYTAB, new);
            // Removing the old key has invalidated the client's ticket.
            site.fetch_client_tickets();
        }
    }
}

fn break_keytab(realm: &Realm, member: &Member, fault: KeytabFault) {
    match fault {
        KeytabFault::Unreadable => member.make_unreadable(KEYTAB),
        KeytabFault::Deleted => fs::remove_file(member.path(KEYTAB)).expect("rm"),
        KeytabFault::Empty => member.install(KEYTAB, ""),
        KeytabFault::OtherPrincipal => member.install(KEYTAB, realm.keytab("alice")),
        KeytabFault::Outdated => drop(realm.rotate_key(&member.principal())),
    }
}

fn break_krb5_conf(member: &Member, fault: ConfigFault) {
    let drop_in = format!("{DROP_INS}/site.conf");
    match fault {
        ConfigFault::PrivateDropIn => {
            member.install(&drop_in, "[libdefaults]\nforwardable = true\n");
            member.make_unreadable(&drop_in);
        }
        ConfigFault::MalformedDropIn => member.install(&drop_in, "[libdefaults\nforwardable\n"),
        ConfigFault::NoIncludeDirectory => fs::remove_dir(member.path(DROP_INS)).expect("rmdir"),
        ConfigFault::Unreadable => member.make_unreadable(KRB5_CONF),
        ConfigFault::Deleted => fs::remove_file(member.path(KRB5_CONF)).expect("rm"),
    }
}
