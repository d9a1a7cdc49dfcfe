//! Writes to `dataDir` fail while the transaction log, on another disk, works; or a share is down.

use super::*;
use oxkeeper_compat_tests::servers::reload::try_reload;

fn start_with_data_disk(
    directory: &TemporaryDirectory,
    options: Options,
) -> (SmallDisk, Server, MonitoredServer) {
    let disk = SmallDisk::mount(directory.path.join("small"));
    let options = options
        .line("dataDir", &disk.path.join("data").display().to_string())
        .line("dataLogDir", &directory.path.join("data").display().to_string());
    let (server, monitored) = start_standalone(directory, options);
    (disk, server, monitored)
}

#[test]
fn failed_snapshot_is_reported_and_retried_without_further_writes() {
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults().line("snapCount", "4");
    let (disk, server, mut monitored) = start_with_data_disk(&directory, options);

    disk.fill();
    const FAILING: Expectations = &[
        (Log, "Failed to write snapshot"),
        (Hlth, "warning all disk-errors"),
        (Readyz, "200 ok, standalone"),
        (Status, " [disk-errors]\n"),
    ];
    // Each new session is a write.
    let mut clients = Vec::new();
    monitored.expect("snapshots fail", FAILING, || {
        clients.push(Client::try_connect_with(server.address(), None, 40_000));
    });

    monitored.mark_log_position();
    disk.free_space();
    monitored.expect("there is space", &[(Log, "Snapshot taken"), (Hlth, "well all.")], || {});
}

#[test]
fn unwritable_data_directory_is_reported_without_any_write() {
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults().line("forceSync", "no");
    let (disk, _server, monitored) = start_with_data_disk(&directory, options);

    disk.fill();
    let text = "a data directory is not writable";
    monitored.expect_finding("disk-errors", text, ClientAccess::ReadWrite);
}

#[test]
fn unreachable_share_is_a_disk_error_until_it_is_back() {
    let directory = TemporaryDirectory::new();
    let (server, monitored) = start_standalone(&directory, Options::test_defaults());

    let outage = Strace::fail_reads(server.process_id(), "EHOSTDOWN");
    const DOWN: Expectations = &[(Hlth, "warning all disk-errors."), (Status, "Host is down")];
    monitored.expect("the share is down", DOWN, || {});
    let refusal = try_reload(server.process_id());
    assert!(refusal.code == Some(1) && refusal.errors.contains("cannot reach"), "{refusal:?}");

    drop(outage);
    monitored.expect("the share is back", &[(Hlth, "well all.")], || {});
}
