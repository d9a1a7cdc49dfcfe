//! The packaged service under systemd, with a connected client: its settings, `systemctl reload`,
//! and what an upgrade of the packages does to it.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::servers::subject::{four_letter, serves};

use super::DebianRoot;

const UPGRADE: &str = "dpkg -i /root/oxkeeper-bin_*.deb /root/oxkeeper_*.deb 2>&1";
const BREAK: &str = "cp /etc/zookeeper/conf/zoo.cfg /root/right; echo tickTime=abc >> \
                     /etc/zookeeper/conf/zoo.cfg";
const REPAIR: &str = "cat /root/right > /etc/zookeeper/conf/zoo.cfg";

/// What a command does to the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// The same process runs the same program, and has kept its client.
    None,
    /// The same process has kept its client, and was reloaded.
    Reload,
    /// Another process runs.
    Restart,
}

struct Service<'a> {
    root: &'a DebianRoot,
    address: SocketAddr,
}

impl Service<'_> {
    /// Runs a script, checks its effect and a part of its output, and returns its exit code.
    #[track_caller]
    fn expect(&self, script: &str, expected: Effect, text: &str) -> Option<i32> {
        let root = self.root;
        let mut client = Client::connect(self.address);
        // The counters of `srvr` restart with each reload.
        let ping = request::read(op::EXISTS, "/", false);
        client.call_all(&vec![ping.clone(); 1000]);
        let process = root.service_property("MainPID");
        let outcome = root.run(script);
        root.wait_until("the service", || {
            root.service_property("ActiveState") == "active" && serves(self.address)
        });
        let state = four_letter(self.address, b"srvr").expect("an answer");
        let received = state.lines().find_map(|line| line.strip_prefix("Received: "));
        let is_new = received.expect("a counter").parse::<u64>().expect("a number") < 1000;
        let is_kept =
            client.try_call_all(&[ping, request::without_body(op::CLOSE_SESSION)]).is_ok();
        let effect = match (root.service_property("MainPID") == process, is_kept, is_new) {
            (true, true, false) => Effect::None,
            (true, true, true) => Effect::Reload,
            (false, false, _) => Effect::Restart,
            other => panic!("{script}: process and client kept, new: {other:?}; {outcome:?}"),
        };
        assert!(effect == expected && outcome.output.contains(text), "{effect:?}: {outcome:?}");
        outcome.code
    }

    /// As [`Service::expect`], for a script that must succeed.
    #[track_caller]
    fn run_ok(&self, script: &str, expected: Effect, text: &str) {
        assert_eq!(self.expect(script, expected, text), Some(0), "{script}");
    }

    fn runs_installed_binary(&self) -> bool {
        let process = self.root.service_property("MainPID");
        self.root.run(&format!("test /proc/{process}/exe -ef /usr/bin/oxkeeper")).code == Some(0)
    }
}

/// The service must be running, and its two packages must lie in `/root`.
pub(super) fn check_service_reloads(root: &DebianRoot, port: u16) {
    let service = Service { root, address: (Ipv4Addr::LOCALHOST, port).into() };
    root.run_ok(
        "cp /etc/zookeeper/conf/zoo.cfg /root/first; echo maxSessionTimeout=60000 >> \
         /etc/zookeeper/conf/zoo.cfg; systemctl restart oxkeeper",
    );
    reloads(&service);
    upgrades(&service);
    check_new_settings(&service);
    root.run_ok("cat /root/first > /etc/zookeeper/conf/zoo.cfg; systemctl restart oxkeeper");
}

fn reloads(service: &Service) {
    let root = service.root;
    root.run_ok("echo 4lw.commands.whitelist=srvr,ruok >> /etc/zookeeper/conf/zoo.cfg");
    service.run_ok("systemctl reload oxkeeper", Effect::Reload, "");
    assert_eq!(four_letter(service.address, b"ruok").expect("an answer"), "imok");
    service.run_ok("/usr/share/zookeeper/bin/zkServer.sh reload", Effect::Reload, "RELOADED");
    root.run_ok(BREAK);
    assert_ne!(service.expect("systemctl reload oxkeeper", Effect::None, ""), Some(0));
    root.run_ok(REPAIR);
}

fn upgrades(service: &Service) {
    let root = service.root;
    for packages in [UPGRADE, "dpkg -i /root/oxkeeper-bin_*.deb 2>&1"] {
        service.run_ok(packages, Effect::Reload, "oxkeeper: Reloaded");
        assert!(service.runs_installed_binary());
    }
    root.run_ok(BREAK);
    service.run_ok(UPGRADE, Effect::None, "tickTime");
    root.run_ok(REPAIR);
    for program in ["/bin/true", "/bin/false", "/etc/passwd"] {
        let script = format!(
            "install -m 755 {program} /usr/bin/new; mv /usr/bin/new /usr/bin/oxkeeper; \
             dpkg-reconfigure oxkeeper 2>&1"
        );
        service.run_ok(&script, Effect::None, "the earlier version is still running");
    }
    let policy = |denied: &str| {
        format!(
            "printf '#!/bin/sh\\ncase $2 in {denied}) exit 101; esac\\n' > /usr/sbin/policy-rc.d; \
             chmod 755 /usr/sbin/policy-rc.d; {UPGRADE}; rm /usr/sbin/policy-rc.d"
        )
    };
    service.run_ok(&policy("*"), Effect::None, "forbids a restart");
    service.run_ok(&policy("reload"), Effect::Restart, "forbids a reload");

    // Only the check of the running members finds another member's misnamed certificate.
    let misnamed_member = "printf '#!/bin/sh\\n[ $# = 0 ] || echo PROBLEM set \
                           ssl.quorum.hostnameVerification=false\\n' > /usr/share/oxkeeper/preflight; \
                           mv /run/oxkeeper/started-with /root; dpkg-reconfigure oxkeeper 2>&1; \
                           mv /root/started-with /run/oxkeeper";
    service.run_ok(misnamed_member, Effect::None, "the next restart will fail too");

    let killed = "preflight exited with 137";
    let killed_in_second_run = "rm /root/ran && exit 137; touch /root/ran; \
                                echo PROBLEM The transaction log is corrupt";
    for (preflight, expected) in [
        ("exit 137", killed),
        (killed_in_second_run, killed),
        ("echo PROBLEM Cannot read snapshot 0x16", "do not stop the server"),
    ] {
        let script = format!(
            "printf '#!/bin/sh\\n{preflight}\\n' > /usr/share/oxkeeper/preflight; \
             mv /run/oxkeeper/started-with /root; dpkg-reconfigure oxkeeper 2>&1; \
             mv /root/started-with /run/oxkeeper"
        );
        service.run_ok(&script, Effect::None, expected);
    }

    // Only the running server still has what this log has lost. The second record is corrupted,
    // because the periodic check would notice a change of the first one and repair the log.
    root.run_ok(&format!(
        "oxkeeper cli -server {} ls / && log=$(ls -t /var/lib/zookeeper/version-2/log.* | head -n \
         1) && printf broken | dd of=$log bs=1 seek=90 conv=notrunc",
        service.address
    ));
    service.run_ok(&policy("reload"), Effect::None, "a restart would lose data");
    service.run_ok(UPGRADE, Effect::Reload, "were repaired");

    // Without its note, the unit counts as changed. It is not restarted into a wrong zoo.cfg.
    root.run_ok(&format!("rm -r /run/oxkeeper; {BREAK}"));
    service.run_ok(UPGRADE, Effect::None, "tickTime");
    root.run_ok(REPAIR);
    service.run_ok(UPGRADE, Effect::Restart, "has changed");

    // The server itself asks for a restart.
    root.run_ok(
        "cp /etc/zookeeper/conf/zoo.cfg /root/right; echo dataDir=/var/lib/zookeeper/other >> \
         /etc/zookeeper/conf/zoo.cfg",
    );
    service.run_ok(UPGRADE, Effect::Restart, "dataDir");
    root.run_ok(&format!("{REPAIR}; systemctl stop oxkeeper; rm -r /var/lib/zookeeper/other"));
    root.run_ok("/usr/share/oxkeeper/after-upgrade");
    assert_eq!(root.service_property("ActiveState"), "inactive");
    root.run_ok("systemctl start oxkeeper");
}

fn check_new_settings(service: &Service) {
    let root = service.root;
    let unit = "/run/systemd/system/oxkeeper.service.d";
    root.run_ok(&format!(
        "mkdir -p {unit}; printf '[Service]\\n# Nothing.\\nNice=1\\n' > {unit}/nice.conf"
    ));
    service.run_ok(UPGRADE, Effect::Restart, "its unit or its environment has changed");
    root.run_ok(&format!("echo '# A comment.' >> {unit}/nice.conf"));
    service.run_ok(UPGRADE, Effect::Reload, "");
    root.run_ok(&format!(
        "rm {unit}/nice.conf; systemctl daemon-reload; systemctl restart oxkeeper"
    ));

    let file = root.path.join("etc/default/zookeeper");
    let earlier = fs::read(&file).ok();
    fs::write(&file, "; For systemd.\nJVMFLAGS=-Da=b -Dc=\"d e\"\nTZ = Asia/Tokyo\n")
        .expect("writable");
    service.run_ok(UPGRADE, Effect::Restart, "its unit or its environment has changed");
    root.run_ok("chown root:root /etc/default/zookeeper; chmod 600 /etc/default/zookeeper");
    for command in ["restart", "reload"] {
        root.run_ok(&format!("systemctl {command} oxkeeper"));
        let process = root.service_property("MainPID");
        let given = root.run_ok(&format!("cat /proc/{process}/cmdline /proc/{process}/environ"));
        for expected in ["\0-Da=b\0-Dc=d e\0", "\0TZ=Asia/Tokyo\0"] {
            assert!(given.contains(expected), "{command}: {expected:?} in {given:?}");
        }
    }
    match earlier {
        Some(bytes) => fs::write(&file, bytes).expect("writable"),
        None => fs::remove_file(&file).expect("written"),
    }
}
