//! A reload replaces a long replay by a snapshot, if there is space for one.

use std::fs;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;

use crate::reload::Standalone;
use crate::reload::pause::PausedReload;
use crate::reload::sessions::connect;

fn reload_with_long_log(_name: &str, disk_mib: u32, force_sync: &str, takes_snapshot: bool) {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::with_size(directory.path.join("small"), disk_mib);
    let Standalone { server, installation, .. } = &Standalone::start(|options| {
        options.line("dataDir", &disk.path.display().to_string()).line("forceSync", force_sync)
    });
    let mut client = connect(server.address());
    client.call_ok(&request::create("/state", ""));
    let value = vec![7; 500_000];
    for version in 0..120 {
        client.call_ok(&request::set_data("/state", Some(&value), version));
    }
    let bytes_read = || -> u64 {
        let io = fs::read_to_string(format!("/proc/{}/io", server.process_id())).expect("runs");
        let count = io.lines().find_map(|line| line.strip_prefix("rchar: "));
        count.expect("listed").parse().expect("a number")
    };

    let snapshots = || {
        let files = fs::read_dir(disk.path.join("version-2")).expect("our files").flatten();
        files.filter(|file| file.file_name().to_string_lossy().contains("snapshot")).count()
    };

    let pause = PausedReload::begin(server, installation);
    assert_eq!(snapshots(), 1 + usize::from(takes_snapshot), "{}", server.log_tail());
    let before = bytes_read();
    assert_eq!(pause.resume().code, Some(0));
    let read = bytes_read() - before;
    assert!(read < if takes_snapshot { 20_000_000 } else { 140_000_000 }, "{read}");
    client.call_ok(&request::set_data("/state", None, 120));

    if takes_snapshot {
        // The second reload gives a startup snapshot of the first the time to appear.
        for _ in 0..2 {
            assert_eq!(PausedReload::begin(server, installation).resume().code, Some(0));
        }
        assert_eq!(snapshots(), 2, "a short replay needs no snapshot");
    }
}

cases!(
    a_reload_with_a_long_log,
    reload_with_long_log,
    [takes_a_snapshot(200, "yes", true), leaves_scarce_space_to_the_log(100, "no", false)]
);
