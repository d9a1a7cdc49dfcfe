//! The table that says when each test runs. `cargo xtask test --list` prints it.
//!
//! A test belongs to the first row that covers it, so a row for some tests of a module stands above
//! the module's. `#[ignore]` only separates a module's `ignored` row from its `tests` row. The step
//! `every-test-runs` fails for a test without a row, and for a row without a test.

use super::builds::{
    ARM64_BUILD, ARM64_STATIC_BUILD, C_LIBRARY, DEBUG_BUILD, DEBUG_C_LIBRARY, GLIBC_BUILD,
    PREVIOUS_BUILD, RELEASE_BUILD, STATIC_BUILD,
};
use super::row::Property::{
    self, After, Alone, Background, Changed, DebugServer, Idle, Lint, SkipWithout, Threads,
};
use super::row::Tier::{self, Ci, Quick, Soak};
use super::row::{Row, command, crates, ignored, repeat, tests};
use super::{commands, servers, simulations};
use crate::prerequisites::*;

#[cfg(test)]
mod completeness;

pub(super) const UNIT_TESTS: &str = "unit tests";

/// All packages but the black box. With fewer, cargo would resolve other features, and compile again.
const ALL_CRATES: &[&str] = &["capi", "crates", "dev", "oxkeeper", "server"];

const fn release(part: u8, minutes: u64) -> Tier {
    Tier::Release { part, minutes }
}

const SEQUENTIAL: Property = Threads(1);
/// The tests use the optimised C library, which users get.
const C_LIB: Property = After(C_LIBRARY);
/// Some tests use the C library that is built for ThreadSanitizer.
const TSAN_LIB: Property = After(DEBUG_C_LIBRARY);
/// The tests run `oxkeeper bench`, which executes `oxkeeper-bench`.
const LOAD_GENERATOR: Property = After(DEBUG_BUILD);
const OWN_NETWORK: Property = Changed(commands::in_own_network);
const NO_KRB5_CONF: Property = Changed(commands::without_krb5_conf);
const NO_SERVER: Property = Changed(servers::none);
const ON_ASSERTIONS: Property = Changed(servers::assertions);
const ON_STATIC: &[Property] = &[Changed(servers::static_binary), Threads(2)];
const ON_DEBUG_C_LIB: &[Property] = &[Changed(servers::debug_c_library)];

/// All ensemble tests need [`JAVA`], because `OXKEEPER_ENSEMBLE_SUBJECT` can run them on ZooKeeper.
#[rustfmt::skip]
pub(super) static TABLE: &[Row] = &[
    // The source.
    command(Quick, "format", commands::format).with(&[Lint]),
    command(Ci, "lint", commands::clippy).with(&[Lint]),
    command(Ci, "docs", commands::docs).with(&[Lint]),
    command(Ci, "licences", commands::licences).with(&[Lint]),
    command(Ci, "Go lint", commands::go_lint).needs(&[&PORCUPINE]).with(&[Lint]),
    command(Ci, "Python lint", commands::python_lint).needs(&[&PYTHON_TOOLS]).with(&[Lint]),
    command(Ci, "console lint", commands::console_lint).needs(&[&CONSOLE_TOOLS]).with(&[Lint]),
    command(Ci, "workflow lint", commands::workflow_lint).with(&[Lint, SkipWithout(&ACTIONLINT)]),
    command(release(1, 8), "cargo package", commands::cargo_package),
    command(Soak, "macos", commands::internal),

    // The simulator.
    tests(Quick, "sim::cluster::invariants_hold_under_random_faults"),
    tests(Ci, "sim").with(&[Idle]),
    ignored(Ci, "sim::mutants").named("mutants").with(&[Idle]),
    ignored(release(6, 5), "sim::cluster").named("long simulation"),
    command(release(6, 10), "seeds::1", simulations::release_step),
    command(release(6, 10), "seeds::2", simulations::release_step),
    command(release(6, 10), "seeds::3", simulations::release_step),
    command(release(6, 10), "seeds::4", simulations::release_step),
    command(Soak, "random-seeds::1", simulations::soak_step),
    command(Soak, "random-seeds::2", simulations::soak_step),
    command(Soak, "random-seeds::3", simulations::soak_step),
    command(Soak, "random-seeds::4", simulations::soak_step),
    command(Soak, "random-seeds::5", simulations::soak_step),
    command(Soak, "standalone seeds", commands::standalone_simulations),

    // The fuzz targets.
    tests(Ci, "corpus").with(&[Idle]),
    ignored(Ci, "corpus").named("Kerberos corpus").needs(&[&GSSAPI]).with(&[NO_KRB5_CONF]),
    command(release(6, 15), "libfuzzer", commands::internal).needs(&[&COMPILERS, &GSSAPI]),

    // The crates.
    tests(Ci, "store").with(&[Idle]),
    crates(Quick, UNIT_TESTS, &["crates/core"]),
    crates(Ci, "other crate tests", ALL_CRATES).with(&[Background]),
    crates(Ci, "Kerberos crate tests", ALL_CRATES).only_ignored().containing("kerberos").needs(&[&GSSAPI]),
    ignored(Ci, "xtask").named("every-test-runs"),
    command(Ci, "doc tests", commands::doc_tests),
    command(Ci, "fallbacks", commands::fallbacks).with(&[Idle]),
    command(Ci, "instructions", commands::instructions).needs(&[&VALGRIND]).with(&[Idle]),
    ignored(release(2, 2), "binary").named("slow links").needs(&[&JAVA, &KILL, &NETWORK, &TLS_TOOLS]).with(&[After(RELEASE_BUILD)]),
    ignored(release(2, 1), "oxkeeper_kernel").named("huge pages").with(&[SkipWithout(&HUGE_PAGES)]),
    command(Soak, "binary with fallbacks", commands::binary_with_fallbacks),
    command(Soak, "arm64 unit tests", commands::arm64_unit_tests).needs(&[&ARM64]),

    // The black-box tests, by binary.
    tests(Ci, "oxkeeper_compat_tests").named("harness").needs(&[&COMPILERS, &JAVA, &NETWORK, &PORCUPINE]),

    tests(Ci, "availability::chaos").needs(&[&JAVA, &NETWORK, &PORCUPINE]).with(&[Threads(2), Alone]),
    ignored(release(1, 4), "availability::chaos").with(&[Threads(3)]),
    tests(Ci, "availability::failover").needs(&[&JAVA_CLIENTS, &KAZOO, &C_CLIENT]).with(&[C_LIB, Alone]),
    tests(Ci, "availability::failure_detection").needs(&[&JAVA, &NETWORK, &PORCUPINE]).with(&[Alone]),
    ignored(release(1, 1), "availability::failure_detection").with(&[Threads(2)]),
    tests(release(8, 2), "availability::fault_matrix").needs(&[&COMPILERS, &JAVA_CLIENTS, &NETWORK]).with(&[Threads(4)]),
    tests(Ci, "availability::healthy_leader").needs(&[&JAVA, &NETWORK]).with(&[SEQUENTIAL, Alone]),
    ignored(release(1, 3), "availability::healthy_leader"),
    tests(Ci, "availability::leader_kills").containing("oxkeeper_java39_led_by_oxkeeper").needs(&[&JDK, &PORCUPINE]).with(&[DebugServer, Alone]),
    tests(Ci, "availability::leader_kills").needs(&[&JAVA, &PORCUPINE]).with(&[Alone]),
    ignored(release(1, 1), "availability::leader_kills").with(&[Threads(2)]),
    tests(Ci, "availability::locks").needs(&[&JAVA_CLIENTS, &KAZOO, &NETWORK]).with(&[SEQUENTIAL, Alone]),
    ignored(Soak, "availability::locks").containing("::java39").named("ZooKeeper's locks"),
    ignored(release(1, 12), "availability::locks").with(&[Threads(4)]),
    tests(Ci, "availability::session_failover").needs(&[&JAVA, &NETWORK]).with(&[SEQUENTIAL, Alone]),

    tests(Ci, "clients::c_api").needs(&[&JAVA, &C_CLIENT, &VALGRIND, &GO, &KAZOO]).with(&[C_LIB, TSAN_LIB]),
    tests(release(8, 2), "clients::c_bindings").needs(&[&JAVA, &BINDINGS]).with(&[C_LIB]),
    tests(Ci, "clients::c_generated").needs(&[&C_CLIENT, &VALGRIND]).with(&[Background, C_LIB, TSAN_LIB]),
    tests(Ci, "clients::c_lifecycle").needs(&[&C_CLIENT, &VALGRIND]).with(&[C_LIB, TSAN_LIB]),
    tests(Ci, "clients::c_mock_server").needs(&[&JAVA, &C_CLIENT, &VALGRIND]).with(&[C_LIB, TSAN_LIB]),
    tests(Ci, "clients::c_options").needs(&[&C_CLIENT, &KDC]).with(&[Background, C_LIB, TSAN_LIB]),
    tests(Ci, "clients::c_server_kills").needs(&[&JAVA, &C_CLIENT, &VALGRIND]).with(&[C_LIB, TSAN_LIB]),
    tests(release(8, 2), "clients::clickhouse").needs(&[&JAVA, &CHDB]),
    ignored(release(2, 4), "clients::clickhouse").with(&[Threads(2)]),
    tests(Ci, "clients::driver").needs(&[&JAVA]).with(&[Background]),
    ignored(release(8, 8), "clients::hbase::secured").named("hbase-kerberos"),
    ignored(release(8, 4), "clients::hbase::managed").named("hbase-managed"),
    ignored(release(8, 10), "clients::hbase").named("hbase").needs(&[&HBASE, &KDC, &TLS_TOOLS]).with(&[SEQUENTIAL]),
    ignored(release(2, 5), "clients::kafka").named("kafka").needs(&[&KAFKA]),
    tests(Quick, "clients::third_party").containing("java_client_3_9").needs(&[&JAVA_CLIENT]).with(&[DebugServer, Background]),
    tests(release(8, 3), "clients::third_party").needs(&[&JAVA_CLIENTS, &KAZOO, &NODE, &GO, &RUST_CLIENT, &C_CLIENT]),
    ignored(release(2, 1), "clients::third_party").needs(&[&JAVA_3_10]).with(&[Threads(2)]),

    tests(release(8, 2), "deployment::containers").needs(&[&NETWORK, &PROMETHEUS, &TLS_TOOLS]),
    ignored(release(2, 4), "deployment::containers").containing("_extended").named("helm scaling"),
    ignored(release(3, 2), "deployment::containers").containing("kubernetes_accepts").named("kubernetes_accepts").with(&[SkipWithout(&MICROMAMBA)]),
    ignored(release(8, 2), "deployment::containers").named("helm").with(&[SkipWithout(&HELM)]),
    ignored(release(3, 22), "deployment::kubernetes").named("kubernetes").with(&[Changed(commands::in_kubernetes), SkipWithout(&CLUSTER_HOST)]),
    tests(release(8, 4), "deployment::migration_guide").needs(&[&JAVA_3_4, &JAVA_3_10, &KAZOO, &TLS_TOOLS]),
    // The managers run the scripts in the sources of the C client.
    ignored(release(2, 5), "deployment::migration_guide").needs(&[&OLD_JAVA, &KDC, &SECURE_C_CLIENT]).with(&[Threads(2)]),
    tests(release(8, 2), "deployment::old_versions").needs(&[&JAVA_3_4, &PORCUPINE]).with(&[SEQUENTIAL]),
    ignored(release(2, 9), "deployment::old_versions").needs(&[&OLD_JAVA, &KDC]).with(&[Threads(2)]),
    tests(Ci, "deployment::packages").containing("scripts_pass_shellcheck").needs(&[&SHELLCHECK]).with(&[Background]),
    tests(release(8, 4), "deployment::packages").needs(&[&JAVA, &C_CLIENT, &PACKAGING, &NETWORK]).with(&[C_LIB]),
    ignored(release(3, 4), "deployment::packages::migration").named("package migration"),
    ignored(release(3, 1), "deployment::packages::static_binary").named("static binary").needs(&[&STRACE]).with(&[After(STATIC_BUILD)]),
    ignored(release(3, 1), "deployment::packages::arm64").named("arm64 packages").with(&[After(ARM64_BUILD), After(ARM64_STATIC_BUILD), SkipWithout(&MICROMAMBA)]),
    ignored(Soak, "deployment::packages::source").containing("cargo_install").named("cargo install").with(&[NO_SERVER]),
    ignored(release(3, 18), "deployment::packages::source").named("source packages").with(&[NO_SERVER]),
    ignored(release(3, 4), "deployment::packages").with(&[Threads(2)]),
    tests(Ci, "deployment::process").needs(&[&JAVA]),
    tests(Ci, "deployment::reload").containing("reloading_a_standalone_server").needs(&[&JDK]).with(&[DebugServer, C_LIB, Alone]),
    tests(Ci, "deployment::reload").needs(&[&JAVA_CLIENTS, &KAZOO, &GO, &SECURE_C_CLIENT, &STRACE, &TLS_TOOLS]).with(&[C_LIB, Alone]),
    // Some cases compile the previous release, which would starve the servers of the others.
    ignored(release(2, 6), "deployment::reload").with(&[After(PREVIOUS_BUILD), SEQUENTIAL]),
    tests(release(8, 2), "deployment::rollback_check").needs(&[&JAVA_3_4, &TLS_TOOLS]),
    ignored(release(2, 5), "deployment::rollback_check").needs(&[&OLD_JAVA, &JAVA_3_10]).with(&[Threads(2)]),
    tests(Ci, "deployment::rolling_migration").needs(&[&JAVA_CLIENTS, &KAZOO, &GO, &C_CLIENT, &PORCUPINE]).with(&[SEQUENTIAL]),
    ignored(release(2, 4), "deployment::rolling_migration").with(&[Threads(2)]),
    ignored(release(2, 3), "deployment::upgrade").named("upgrade").needs(&[&JAVA_CLIENTS, &KAZOO, &GO, &C_CLIENT, &PORCUPINE]).with(&[After(PREVIOUS_BUILD), SEQUENTIAL]),

    tests(Ci, "ensemble::elections").needs(&[&JAVA]),
    tests(Ci, "ensemble::founding").needs(&[&NETWORK]),
    tests(Ci, "ensemble::local_sessions").needs(&[&JAVA]).with(&[SEQUENTIAL]),
    ignored(release(1, 1), "ensemble::local_sessions").with(&[Threads(2)]),
    tests(Quick, "ensemble::mixed").containing("oxkeeper_led_by_java39_with_oxkeeper_observer").needs(&[&JDK, &PORCUPINE]).with(&[DebugServer, SEQUENTIAL]),
    tests(Ci, "ensemble::mixed").containing("java39_led_by_oxkeeper_without_observer").needs(&[&JDK, &PORCUPINE]).with(&[DebugServer, SEQUENTIAL]),
    tests(Ci, "ensemble::mixed").needs(&[&JAVA, &PORCUPINE]).with(&[SEQUENTIAL]),
    ignored(release(1, 10), "ensemble::mixed").with(&[Threads(2)]),
    tests(Ci, "ensemble::quorum_options").needs(&[&JAVA, &COMPILERS, &PORCUPINE]).with(&[Threads(2), Alone]),
    ignored(release(1, 2), "ensemble::quorum_options"),
    tests(Ci, "ensemble::read_only").needs(&[&JAVA, &KAZOO, &C_CLIENT]).with(&[SEQUENTIAL, DebugServer]),
    ignored(release(1, 1), "ensemble::read_only").with(&[Threads(2)]),
    tests(Ci, "ensemble::reconfig").needs(&[&JAVA, &C_CLIENT, &PORCUPINE]).with(&[SEQUENTIAL, DebugServer, C_LIB]),
    ignored(release(1, 3), "ensemble::reconfig").with(&[Threads(2)]),
    tests(Ci, "ensemble::roles").needs(&[&JAVA]).with(&[SEQUENTIAL, DebugServer]),
    ignored(release(1, 4), "ensemble::roles").with(&[Threads(2)]),
    tests(Ci, "ensemble::wildcard_addresses").needs(&[&JAVA, &NETWORK]),

    tests(Ci, "monitoring::admin_server").needs(&[&JAVA]).with(&[Background]),
    ignored(Soak, "monitoring::admin_server"),
    tests(Ci, "monitoring::alerts").needs(&[&PROMETHEUS]).with(&[Background]),
    tests(release(8, 1), "monitoring::collectors").needs(&[&JAVA, &GO]),
    ignored(release(2, 5), "monitoring::collectors").with(&[SEQUENTIAL]),
    tests(Ci, "monitoring::console").needs(&[&JAVA, &BROWSER, &NETWORK]).with(&[Background, OWN_NETWORK]),
    ignored(release(1, 1), "monitoring::console"),
    tests(release(8, 2), "monitoring::dashboard").needs(&[&PROMETHEUS]).with(&[LOAD_GENERATOR]),
    tests(Ci, "monitoring::four_letter_commands").needs(&[&JAVA]).with(&[Background]),
    ignored(Soak, "monitoring::four_letter_commands"),
    tests(Ci, "monitoring::health").needs(&[&JAVA, &NETWORK, &STRACE, &TLS_TOOLS]).with(&[Threads(10)]),
    ignored(release(2, 1), "monitoring::health"),
    tests(release(8, 2), "monitoring::login_proxy").needs(&[&BROWSER, &LOGIN_PROXY, &NETWORK, &TLS_TOOLS]).with(&[OWN_NETWORK]),
    tests(Ci, "monitoring::metrics").needs(&[&JAVA, &PROMETHEUS, &STRACE]).with(&[DebugServer]),
    tests(Ci, "monitoring::reactors").needs(&[&JAVA]).with(&[Alone]),

    tests(Ci, "protocol::batches"),
    tests(Ci, "protocol::flow_control"),
    tests(Ci, "protocol::harmful_requests").needs(&[&JAVA]),
    tests(Ci, "protocol::long_acls").needs(&[&JAVA]),
    tests(Ci, "protocol::multi_read_limits"),
    ignored(release(1, 1), "protocol::multi_read_limits").needs(&[&JAVA_3_10]),
    tests(Ci, "protocol::overload").with(&[SEQUENTIAL, Alone]),
    tests(Ci, "protocol::random_requests").needs(&[&JDK]).with(&[DebugServer, Background]),
    ignored(Soak, "protocol::random_requests").needs(&[&JAVA]),
    tests(Ci, "protocol::resource_exhaustion").needs(&[&COMPILERS, &EXT4]),
    ignored(release(2, 1), "protocol::resource_exhaustion").named("xfs").with(&[SkipWithout(&XFS)]),
    tests(Ci, "protocol::scripts").needs(&[&JDK]).with(&[DebugServer, Background]),
    ignored(Soak, "protocol::scripts").needs(&[&JAVA]),
    tests(Ci, "protocol::size_limits"),

    tests(Ci, "security::audit").needs(&[&JAVA]).with(&[Background]),
    tests(Ci, "security::authorization").needs(&[&JAVA, &TLS_TOOLS]),
    tests(Ci, "security::certificate_validation").needs(&[&JAVA, &TLS_TOOLS]).with(&[Background]),
    tests(Ci, "security::cves").needs(&[&JAVA]),
    tests(release(8, 2), "security::drills").needs(&[&KDC, &EXT4]).with(&[Threads(2)]),
    ignored(release(2, 9), "security::drills"),
    tests(release(8, 1), "security::file_formats").needs(&[&JAVA, &KDC, &TLS_TOOLS]),
    tests(Ci, "security::generated_certificates").needs(&[&JAVA]).with(&[Background]),
    tests(release(8, 2), "security::kerberos_servers").needs(&[&KDC]),
    ignored(release(3, 1), "security::kerberos_servers").named("old_glibc").needs(&[&PACKAGING]).with(&[NO_SERVER, After(GLIBC_BUILD), SkipWithout(&MICROMAMBA)]),
    tests(release(8, 1), "security::kerberos_tokens").needs(&[&JAVA, &KDC]).with(&[Threads(4)]),
    tests(Ci, "security::line_ports").needs(&[&NETWORK]).with(&[Background]),
    ignored(release(2, 1), "security::line_ports").needs(&[&JAVA_3_10]),
    tests(Ci, "security::secure_clients").containing("zkcli_authenticates_with_digest_md5_over_tls").needs(&[&JDK]).with(&[DebugServer, C_LIB]),
    tests(Ci, "security::secure_clients").needs(&[&JAVA_CLIENTS, &KAZOO, &GO, &SECURE_C_CLIENT, &KDC, &TLS_TOOLS]).with(&[C_LIB]),
    tests(Ci, "security::secure_http").needs(&[&JAVA, &TLS_TOOLS]).with(&[Background]),
    tests(Ci, "security::secure_quorum").needs(&[&JAVA, &KDC, &TLS_TOOLS, &PORCUPINE]).with(&[SEQUENTIAL, Background]),
    ignored(release(1, 5), "security::secure_quorum").with(&[Threads(2)]),
    tests(Ci, "security::secure_tools").needs(&[&JAVA, &C_CLIENT, &KDC, &TLS_TOOLS]).with(&[Background, C_LIB]),

    tests(Ci, "storage::corruption"),
    tests(Ci, "storage::crash_recovery").containing("kill_9_neither_loses_nor_repeats").needs(&[&JDK]).with(&[DebugServer]),
    tests(Ci, "storage::crash_recovery").needs(&[&JAVA]),
    tests(release(2, 3), "storage::data_directories").needs(&[&JAVA]),
    ignored(Soak, "storage::data_directories").containing("java39_reads_java39").named("ZooKeeper's files"),
    ignored(Soak, "storage::data_directories").containing("java_tools_read_java_files").named("ZooKeeper's tools"),
    ignored(release(2, 2), "storage::data_directories").with(&[Threads(2)]),
    tests(release(8, 2), "storage::drills").with(&[Threads(4)]),
    ignored(release(2, 6), "storage::drills").with(&[SEQUENTIAL]),
    tests(Ci, "storage::fsync").needs(&[&STRACE]),
    tests(Ci, "storage::full_disk"),
    tests(Ci, "storage::interruptions").needs(&[&STRACE]),
    tests(Ci, "storage::large_logs").needs(&[&JAVA]),
    ignored(release(2, 2), "storage::large_logs").with(&[SEQUENTIAL]),
    tests(Ci, "storage::lost_data").needs(&[&JAVA]).with(&[Background]),
    tests(Ci, "storage::snapshot_schedule"),
    ignored(release(1, 2), "storage::snapshot_schedule").with(&[SEQUENTIAL]),

    tests(Ci, "tools::backup").needs(&[&JAVA]).with(&[Background]),
    tests(Ci, "tools::benchmark").with(&[LOAD_GENERATOR]),
    tests(Quick, "tools::cli").containing("match_zkcli").needs(&[&JDK]).with(&[DebugServer]),
    tests(Ci, "tools::cli").needs(&[&JAVA]).with(&[Background]),
    ignored(release(1, 1), "tools::cli"),
    tests(Ci, "tools::data_tools").needs(&[&JAVA]).with(&[LOAD_GENERATOR, Background]),
    tests(Ci, "tools::dual_stack").needs(&[&NETWORK]),
    tests(Ci, "tools::guides").needs(&[&JAVA, &NETWORK]).with(&[Background]),
    tests(Ci, "tools::history").needs(&[&JAVA]).with(&[Background]),
    ignored(release(1, 1), "tools::history"),
    tests(Ci, "tools::session_admin").needs(&[&JAVA_CLIENTS, &KAZOO]),
    tests(Ci, "tools::zkserver").needs(&[&JAVA, &ZOOKEEPER_39_SCRIPTS]),

    // Applications that `xtask` runs itself, while it kills the leader.
    command(release(8, 4), "spark", commands::internal).needs(&[&JDK]).with(&[After(RELEASE_BUILD)]),
    command(release(8, 4), "flink", commands::internal).needs(&[&JDK]).with(&[After(RELEASE_BUILD)]),
    command(release(8, 2), "clickhouse", commands::internal).with(&[After(RELEASE_BUILD)]),

    // The fault matrix.
    command(release(4, 8), "faults::1", commands::fault_matrix),
    command(release(4, 8), "faults::2", commands::fault_matrix),
    command(release(4, 8), "faults::3", commands::fault_matrix),
    command(release(4, 8), "faults::4", commands::fault_matrix),
    command(release(4, 8), "faults::5", commands::fault_matrix),
    command(release(4, 8), "faults::6", commands::fault_matrix),
    command(release(4, 8), "faults::7", commands::fault_matrix),
    command(release(4, 8), "faults::8", commands::fault_matrix),
    command(release(4, 8), "faults::9", commands::fault_matrix),
    command(release(4, 8), "faults::10", commands::fault_matrix),

    // Tests of the rows above, on other builds.
    repeat(release(8, 2), "debug", "clients::c_api").with(ON_DEBUG_C_LIB),
    repeat(release(8, 1), "debug", "clients::c_generated").with(ON_DEBUG_C_LIB),
    repeat(release(8, 1), "debug", "clients::c_lifecycle").with(ON_DEBUG_C_LIB),
    repeat(release(8, 2), "debug", "clients::c_mock_server").with(ON_DEBUG_C_LIB),
    repeat(release(8, 1), "debug", "clients::c_options").with(ON_DEBUG_C_LIB),
    repeat(release(8, 1), "debug", "clients::c_server_kills").with(ON_DEBUG_C_LIB),

    repeat(release(5, 6), "assertions", "availability::chaos").with(&[ON_ASSERTIONS]),
    repeat(release(5, 10), "assertions", "deployment::reload").with(&[ON_ASSERTIONS]),
    repeat(release(5, 14), "assertions", "ensemble::mixed").with(&[ON_ASSERTIONS]),
    repeat(release(5, 11), "assertions", "security::drills").with(&[ON_ASSERTIONS]),
    repeat(release(5, 8), "assertions", "storage::drills").with(&[ON_ASSERTIONS, Threads(2)]),

    repeat(release(7, 4), "static", "binary").with(ON_STATIC),
    repeat(release(7, 10), "static", "deployment::reload").with(ON_STATIC),
    repeat(release(7, 1), "static", "security::certificate_validation").with(ON_STATIC),
    repeat(release(7, 1), "static", "security::file_formats").with(ON_STATIC),
    repeat(release(7, 1), "static", "security::generated_certificates").with(ON_STATIC),
    repeat(release(7, 1), "static", "security::line_ports").with(ON_STATIC),
    repeat(release(7, 2), "static", "security::secure_clients").with(ON_STATIC),
    repeat(release(7, 1), "static", "security::secure_http").with(ON_STATIC),
    repeat(release(7, 8), "static", "security::secure_quorum").with(ON_STATIC),
    repeat(release(7, 1), "static", "security::secure_tools").with(ON_STATIC),

    // Not the tests with reloads, in which the server executes a binary.
    repeat(release(3, 3), "arm64", "protocol::scripts").containing("oxkeeper_matches_java39").named("arm64 scripts").with(&[Changed(servers::arm64)]),
    repeat(release(3, 3), "arm64", "ensemble::mixed").containing("kills_under_load_lose_no_write::all_oxkeeper").named("arm64 ensembles").with(&[Changed(servers::arm64_and_native), SEQUENTIAL]),
];
