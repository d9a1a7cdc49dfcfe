//! Draws an ensemble from a seed: its members, their options and their first files.

use super::*;
use oxkeeper_replica::core::SliceLimits;

fn draw_options(
    random: &mut Random,
    reconfig_enabled: bool,
    observer_masters: bool,
) -> MemberOptions {
    let mut options = MemberOptions {
        tick_ms: 200 + random.below(1800),
        init_limit: 10,
        sync_limit: 5,
        cache_entries: [1, 3, 20, 500][random.below(4) as usize],
        last_counter: u32::MAX,
        force_snapshot_sync: random.one_in(8),
        reconfig_enabled,
        auto_reconfig: false,
        observer_masters,
        local_sessions: LocalSessions::Off,
        outstanding_limit: [1000, 1000, 1000, 3][random.below(4) as usize],
        read_only_after_ms: random.one_in(4).then(|| random.below(3000)),
        keep_clients_ms: 0,
        silence_ms: 700,
        clickhouse_enabled: false,
        slices: SliceLimits::DEFAULT,
        overload: None,
        expects_mismatches: false,
        release: Release::Current,
        autocreate: None,
        bootstrap_timeout_ms: None,
    };
    if random.one_in(6) {
        options.local_sessions =
            if random.one_in(2) { LocalSessions::On } else { LocalSessions::Upgraded };
    }
    options
}

impl Cluster {
    /// Returns the ensemble of this seed, with these faults or drawn ones.
    pub fn new(seed: u64, faults: Option<ClusterFaults>) -> Self {
        let drawn = Scenario::new(seed);
        Self::from_scenario(Scenario { faults: faults.or(drawn.faults), ..drawn })
    }

    /// Returns the ensemble of a scenario. Its members have empty directories, or ones near the end
    /// of an epoch's counter.
    pub fn from_scenario(scenario: Scenario) -> Self {
        let mut random = Random::new(scenario.seed);
        let drawn = ClusterFaults::draw(&mut random);
        let mut members = if random.one_in(4) { 5 } else { 3 };
        let mut faults = scenario.faults.unwrap_or(drawn);
        let has_oracle = drawn.mean_interval(FaultKind::Reconfig) == 0
            && random.one_in(8)
            && faults.mean_interval(FaultKind::Reconfig) == 0;
        if has_oracle {
            members = 2;
        }

        // In some runs followers feed the observers.
        let observer_masters = random.one_in(6);
        let observers = if observer_masters {
            1 + random.below(2) as usize
        } else {
            usize::from(random.one_in(4))
        };
        let reconfig_enabled = faults.mean_interval(FaultKind::Reconfig) > 0;
        // Servers that may join later.
        let spares = if reconfig_enabled { 2 } else { 0 };
        let total = members + observers + spares;

        let role =
            |sid: usize| if sid > members { MemberRole::Observer } else { MemberRole::Participant };
        let mut config =
            Config::majority((1..=members + observers).map(|sid| member(sid, role(sid))).collect());
        if random.one_in(5) && !has_oracle {
            config = with_random_groups(&config, &mut random);
        }

        // The oracle always chooses the same server, since the other does not know what that one
        // has decided alone.
        let oracle_voter = has_oracle.then(|| random.below(2) as usize);
        if !tolerates_any_voter_failure(&config) && !reconfig_enabled {
            // A member whose history is gone has no vote.
            faults.0[FaultKind::Corruption as usize] = 0;
        }

        let mut options = draw_options(&mut random, reconfig_enabled, observer_masters);
        if keeps_clients(scenario.seed) {
            options.keep_clients_ms = options.tick_ms * u64::from(options.sync_limit);
        }
        if Random::new(scenario.seed ^ 0x001e_a5e5).one_in(10) {
            options.silence_ms = 0;
        }
        options.slices = server_parts::draw_slices(scenario.seed);

        let mut lease_checker = LeaseChecker::default();
        lease_checker.is_disabled = options.silence_ms == 0 || has_oracle;
        let latency = Latency::draw(scenario.seed, members);

        // Truncations are rare, so in some runs the power fails after the first one of each member.
        let cuts_power_after_truncation =
            faults.mean_interval(FaultKind::PowerCutAtPoint) > 0 && random.one_in(2);
        let disk = || layout::empty_disk(has_separate_logs(scenario.seed));
        let host = |clock| Host { disk: disk(), cuts_power_after_truncation, clock, ..Host::new() };
        let hosts: Vec<Host> = (0..total).map(|_| host(Clock::draw(&mut random))).collect();

        let mut origin = Zxid::ZERO;
        if random.one_in(6) {
            // A new leader begins with counter 1, so its last counter must come early, too.
            let left = random.below(20) as u32;
            origin = Zxid::new(1, u32::MAX - 2 - left);
            options.last_counter = 20 + left;
            for host in &hosts {
                server_parts::initialize_at_zxid(&host.disk, origin);
            }
        }

        for (host, sid) in hosts.iter().zip(1..) {
            ConfigFiles::write_initial(
                &host.disk,
                &with_observer(&config, sid),
                has_read_only_files(scenario.seed),
            );
        }

        let last_counter = options.last_counter;
        let has_earlier = !scenario.starts_empty
            && !has_oracle
            && origin == Zxid::ZERO
            && faults.mean_interval(FaultKind::FileReplacement) > 0
            && random.one_in(3);
        let sole_voter = (0..total).find(|host| is_quorum_of(&config, |sid| sid == sid_of(*host)));
        let scenario_seed = scenario.seed;

        let mut cluster = Self {
            fault_random: Random::new(random.bits()),
            reload_random: Random::new(scenario.seed ^ 0x0e8e_c000),
            scenario,
            faults,
            fault_count: 0,
            fault_step: 0,
            fault_log: None,
            is_healing: false,
            is_inconclusive: false,
            clients: (0..CLIENTS)
                .map(|index| {
                    Client::new(
                        index,
                        total,
                        random.bits(),
                        options.read_only_after_ms.is_some() && index % 2 == 0,
                    )
                    .with_extensions_for_seed(scenario_seed)
                })
                .collect(),
            random,
            options,
            hosts,
            election: BTreeMap::new(),
            held_back: BTreeMap::new(),
            last_sent: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            are_heartbeats_lost: false,
            firewall: firewall::IdleFirewall::default(),
            latency,
            window_bytes: send_queue::draw_window_bytes(scenario_seed),
            lease_checker,
            passwords: PasswordChecker::new(scenario_seed),
            rollbacks: Rollbacks::new(scenario_seed),
            forwarded: BTreeMap::new(),
            transferred: BTreeSet::new(),
            retransmit_at_ms: None,
            had_java: false,
            partitions: BTreeMap::new(),
            links: BTreeMap::new(),
            next_link: 1,
            client_hosts: vec![0; CLIENTS],
            was_global: [true; CLIENTS],
            sockets: Vec::new(),
            stuck_requests: None,
            data_loss: None,
            max_timeout_ms: 0,
            read_checker: ReadYourWritesChecker::default(),
            role_count: 0,
            began_with_lost_disks: false,
            is_restored: false,
            pending_reconfig: None,
            isolates_next_leader: false,
            oracle_voter,
            sole_voter,
            oracle_permits: true,
            last_transfer_step: 0,
            oracle: ClusterOracle::new(
                total,
                config,
                oracle_voter.map(sid_of),
                origin,
                last_counter,
            ),
            now: Now { mono_ms: 86_400_000, wall_ms: 1_700_000_000_000 },
            report: ClusterReport::default(),
        };

        cluster.oracle.has_observer_masters = cluster.options.observer_masters;
        cluster.report[Counter::DistantVoters] = usize::from(latency.distant.is_some());
        if has_earlier {
            cluster.start_from_existing_data();
        } else if !cluster.scenario.starts_empty {
            cluster.override_first_start();
        }
        cluster
    }
}
