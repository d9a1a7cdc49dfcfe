//! Generates the configuration and the actions of a drill from its seed.

use std::time::Duration;

use oxkeeper_testkit::Rng;

pub(super) const SHORT_TICKET_LIFETIME: Duration = Duration::from_secs(100);

pub(super) struct Plan {
    pub layout: Layout,
    pub steps: Vec<(Action, Target)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub has_log_directory: bool,
    /// Whether tickets must be renewed during the drill.
    pub has_short_tickets: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Leader,
    Follower,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Renew,
    RotateCa(Rotation),
    RenewWrongly(CertificateFault),
    RevokeActive,
    TrustOnlyOtherCa,
    RotateKeytab(Rotation),
    BreakKeytab(KeytabFault),
    BreakKrb5Conf(ConfigFault),
    /// Pauses this many of the members' two KDCs.
    HangKdcs(usize),
    /// The same, until the tickets from before have expired.
    HangKdcsPastExpiry(usize),
    MakeReadOnly(Directory),
    /// The file system of `dataDir` turns read-only, as after a device error.
    FailDataDisk,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rotation {
    /// The new CA or key is added beside the old one.
    Staged,
    AtOnce,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CertificateFault {
    ServerOnly,
    ClientOnly,
    UnknownCa,
    NoIntermediate,
    Expired,
    Revoked,
    OtherHost,
    OtherKey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeytabFault {
    Unreadable,
    Deleted,
    Empty,
    OtherPrincipal,
    /// The KDC has a new key, which was never installed.
    Outdated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConfigFault {
    PrivateDropIn,
    MalformedDropIn,
    NoIncludeDirectory,
    Unreadable,
    Deleted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Directory {
    Data,
    Log,
}

impl Plan {
    pub(super) fn generate(seed: u64) -> Plan {
        let mut rng = Rng::with_seed(seed);
        let layout = Layout { has_log_directory: rng.bool(), has_short_tickets: rng.bool() };
        let steps = (0..rng.u8(1..=4)).map(|_| step(&mut rng, layout)).collect();
        Plan { layout, steps }
    }
}

fn step(rng: &mut Rng, layout: Layout) -> (Action, Target) {
    let rotation = pick(rng, &[Rotation::Staged, Rotation::AtOnce]);
    let action = match rng.u8(..8) {
        0 => pick(rng, &[Action::Renew, Action::RotateCa(rotation)]),
        1 => Action::RenewWrongly(certificate_fault(rng)),
        2 => pick(rng, &[Action::RevokeActive, Action::TrustOnlyOtherCa]),
        3 => Action::RotateKeytab(rotation),
        4 => Action::BreakKeytab(keytab_fault(rng)),
        5 => Action::BreakKrb5Conf(config_fault(rng)),
        6 if layout.has_short_tickets => Action::HangKdcsPastExpiry(pick(rng, &[1, 2])),
        6 => Action::HangKdcs(pick(rng, &[1, 2])),
        _ if layout.has_log_directory && pick(rng, &[true, false]) => Action::FailDataDisk,
        _ => Action::MakeReadOnly(pick(rng, &[Directory::Data, Directory::Log])),
    };

    let target = match action {
        Action::RotateCa(_) | Action::HangKdcs(_) | Action::HangKdcsPastExpiry(_) => Target::All,
        _ => pick(rng, &[Target::Leader, Target::Follower, Target::All]),
    };
    (action, target)
}

fn certificate_fault(rng: &mut Rng) -> CertificateFault {
    use CertificateFault::*;
    pick(
        rng,
        &[ServerOnly, ClientOnly, UnknownCa, NoIntermediate, Expired, Revoked, OtherHost, OtherKey],
    )
}

fn keytab_fault(rng: &mut Rng) -> KeytabFault {
    use KeytabFault::*;
    pick(rng, &[Unreadable, Deleted, Empty, OtherPrincipal, Outdated])
}

fn config_fault(rng: &mut Rng) -> ConfigFault {
    use ConfigFault::*;
    pick(rng, &[PrivateDropIn, MalformedDropIn, NoIncludeDirectory, Unreadable, Deleted])
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}
