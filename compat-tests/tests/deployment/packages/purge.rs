//! Purges Debian's ZooKeeper packages after a takeover, with the real dpkg and maintainer scripts
//! but without servers. `purge.sh` defines the steps; `migration` has the complete packages.

use std::process::Command;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;
use oxkeeper_compat_tests::servers::tools::run;
use oxkeeper_compat_tests::support::paths::workspace;

/// Enters a disposable overlay of this machine, with an empty package database.
const ENTER: &str = r#"
mkdir layers root
mount -t tmpfs tmpfs layers
mkdir layers/upper layers/work
mount -t overlay overlay -o lowerdir=/,upperdir=layers/upper,workdir=layers/work root
for directory in dev run var/lib/dpkg var/log; do mount -t tmpfs tmpfs "root/$directory"; done
touch root/dev/null
mount --bind /dev/null root/dev/null
cp -r "$1" /var/lib/dpkg/info/zookeeper.* root/run
exec chroot root env -C /run bash -exc "$2"
"#;

fn check(_case: &str, customisation: &str, steps: &str) {
    let script = format!(
        "{}\n{customisation}\nstate >before\n{steps}\nstate >after\ndiff before after",
        include_str!("purge.sh")
    );
    run_in_overlay(&script);
}

/// Runs a Bash script that must succeed, in a directory with a copy of `packaging`.
pub(super) fn run_in_overlay(script: &str) {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "sh", "-ec", ENTER, "sh"]);
    command.arg(workspace().join("packaging")).arg(script);
    let outcome = run(command, &TemporaryDirectory::new().path, "");
    assert_eq!(outcome.code, Some(0), "{}{}", outcome.errors, outcome.output);
}

const LINKED_FILES: &str = "cp -rs $SAMPLE /etc/zookeeper/conf_prod
    update-alternatives --install $CONF zookeeper-conf /etc/zookeeper/conf_prod 50
    mv $SAMPLE/zoo.cfg /run; ln -s /run/zoo.cfg $SAMPLE";
const LINKED_DIRECTORIES: &str = "mv $SAMPLE '/run/my conf'; ln -s '/run/my conf' $SAMPLE
    mv /etc/zookeeper /run/etc; ln -s /run/etc /etc/zookeeper";

cases!(
    configuration_and_data_survive,
    check,
    [
        purge_and_rollback("", "remove; dpkg -i new.deb; purge; roll_back --force-confold"),
        #[ignore = "part of the release check"]
        purge_before_postinst("", "remove; dpkg --unpack new.deb; purge; dpkg --configure -a"),
        #[ignore = "part of the release check"]
        removal_after_preinst("", "dpkg -i new.deb; purge"),
        #[ignore = "part of the release check"]
        repeated_takeover(
            "",
            "dpkg -i new.deb; roll_back; dpkg -i new.deb; dpkg -i new.deb; purge"
        ),
        #[ignore = "part of the release check"]
        purge_script("", "dpkg -i new.deb; sh packaging/deb/purge-zookeeper; dpkg -P oxkeeper"),
        #[ignore = "part of the release check"]
        linked_files(LINKED_FILES, "remove; dpkg -i new.deb; purge"),
        #[ignore = "part of the release check"]
        linked_directories(LINKED_DIRECTORIES, "remove; dpkg -i new.deb; purge"),
        #[ignore = "part of the release check"]
        local_diversion(
            "dpkg-divert --local --no-rename $SAMPLE/zoo.cfg",
            "dpkg -i new.deb; purge; dpkg -r oxkeeper; dpkg-divert --list | grep ^local"
        ),
    ]
);
