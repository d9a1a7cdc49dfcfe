//! Schedules a backup as `docs/operate/backup.md` describes it, under a booted systemd.

use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;
use oxkeeper_testkit::manual::Page;

use super::root::{DebianRoot, Network};
use super::{entries, package_into};

fn guide_blocks(language: &str) -> Vec<String> {
    let page = Page::read("docs/operate/backup.md");
    let blocks = page.blocks.into_iter().filter(|block| block.section == "Back up");
    blocks.filter(|block| block.language == language).map(|block| block.text).collect()
}

#[test]
#[ignore = "a debootstrap is fetched; part of the release check"]
fn scheduled_backup_is_restorable_and_fails_without_its_disk() {
    let out = TemporaryDirectory::new();
    package_into(&out.path, &["deb"]);
    let mut root = DebianRoot::create();
    root.copy_in(&entries(&out.path, ".deb"));
    root.boot(Network::Private);
    root.run_ok("apt-get install ./oxkeeper_*.deb ./oxkeeper-bin_*.deb; oxkeeper cli create /kept");
    let property = |unit: &str, name: &str| {
        root.run_ok(&format!("systemctl show -P {name} oxkeeper-backup.{unit}")).trim().to_owned()
    };
    assert_eq!(property("timer", "UnitFileState"), "disabled");

    let [_, prepare, enable] = guide_blocks("sh").try_into().expect("three blocks");
    let drop_in = guide_blocks("ini").concat();
    root.run_ok(&format!(
        "mkdir /backup; mount -t tmpfs -o size=256m backup /backup; {prepare}
        mkdir /etc/systemd/system/oxkeeper-backup.service.d
        echo '{drop_in}' >/etc/systemd/system/oxkeeper-backup.service.d/override.conf
        systemctl daemon-reload; {enable}"
    ));
    assert_eq!(property("timer", "ActiveState"), "active");
    root.run_ok("oxkeeper restore --from /backup --check");
    let history = root.run_ok("oxkeeper history --from /backup /kept");
    assert!(history.contains("create"), "{history}");

    // A removal stops the timer. An upgrade leaves it as the administrator has left it.
    root.run_ok("apt-get remove oxkeeper; apt-get install ./oxkeeper_*.deb");
    assert_eq!(property("timer", "ActiveState"), "active");
    root.run_ok("systemctl stop oxkeeper-backup.timer; dpkg -i ./oxkeeper_*.deb");
    assert_eq!(property("timer", "ActiveState"), "inactive");
    root.run_ok("systemctl start oxkeeper-backup oxkeeper-backup.timer");

    // The alert needs the state `failed`.
    root.run_ok("umount /backup; systemctl start oxkeeper-backup || true");
    assert_eq!(property("service", "ActiveState"), "failed");

    // Units in `/etc` are the administrator's, and outlive the package.
    root.run_ok(
        "cp /lib/systemd/system/oxkeeper-backup.* /etc/systemd/system
        systemctl reenable oxkeeper-backup.timer; apt-get purge oxkeeper",
    );
    assert_eq!(property("timer", "ActiveState"), "active");
    assert_eq!(property("timer", "UnitFileState"), "enabled");
}
