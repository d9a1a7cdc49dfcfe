//! Secured drills: they test that a healthy ensemble with TLS and Kerberos survives the loss of its
//! leader. Needs root. `docs/internals/drills.md` has the commands and the steps.

mod actions;
mod drill;
mod member;
mod pki;
mod plan;
mod realm;
mod rules;
mod site;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::drills::{run_generated, run_seed};

use plan::{Action, CertificateFault, ConfigFault, KeytabFault, Plan, Rotation, Target};

/// Runs a drill that fails on 0.4.0, and has only this step.
fn run_pinned(_name: &str, seed: u64, action: Action, target: Target) {
    let has_step = |seed: &u64| Plan::generate(*seed).steps == [(action, target)];
    assert!(has_step(&seed), "the generator has changed; pin {:?}", (1..1_000_000).find(has_step));
    run_seed(drill::run, seed);
}

cases!(
    pinned_drills_pass,
    run_pinned,
    [
        renew_without_client_auth(
            2438,
            Action::RenewWrongly(CertificateFault::ServerOnly),
            Target::All
        ),
        add_private_krb5_drop_in(
            38,
            Action::BreakKrb5Conf(ConfigFault::PrivateDropIn),
            Target::All
        ),
        #[ignore = "part of the release check"]
        replace_keytabs(1496, Action::RotateKeytab(Rotation::AtOnce), Target::All),
        #[ignore = "part of the release check"]
        make_keytabs_unreadable(906, Action::BreakKeytab(KeytabFault::Unreadable), Target::All),
        #[ignore = "part of the release check"]
        hang_first_kdc(75, Action::HangKdcsPastExpiry(1), Target::All),
        #[ignore = "part of the release check"]
        revoke_active_certificates(80, Action::RevokeActive, Target::All),
        #[ignore = "part of the release check"]
        make_data_directory_read_only(1327, Action::FailDataDisk, Target::Follower),
    ]
);

#[test]
#[ignore = "needs minutes; part of the release check"]
fn generated_drills_pass() {
    run_generated(drill::run);
}
