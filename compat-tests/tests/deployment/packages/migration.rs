//! Migrates one member of a ZooKeeper ensemble with the packages and rolls it back, under a booted
//! systemd and with the commands of `docs/start/migrate-packages.md`. The other two members stay on
//! ZooKeeper.

use std::cell::Cell;

use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, oxkeeper_binary};

use super::root::{DebianRoot, Network};
use super::{build_into, entries, text};

const ENSEMBLE: &str = "tickTime=2000\ninitLimit=30\nsyncLimit=15\nadmin.enableServer=false\n\
                        server.1=127.0.0.1:2881:3881\nserver.2=127.0.0.1:2882:3882\n\
                        server.3=127.0.0.1:2883:3883";
const JAVA: &str = "/usr/bin/java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp \
                    /usr/share/java/zookeeper.jar org.apache.zookeeper.server.quorum.QuorumPeerMain";
const PREFLIGHT: &str = "/usr/share/zookeeper/bin/zkServer.sh preflight";
const INSTALL_DEB: &str = "apt-get install ./oxkeeper_*.deb ./oxkeeper-bin_*.deb 2>&1";

/// The commands of a package manager.
struct PackageManager {
    install: &'static str,
    select: &'static str,
    upgrade: &'static str,
    purge: &'static str,
}

const APT: PackageManager = PackageManager {
    install: INSTALL_DEB,
    select: "update-alternatives --install /etc/zookeeper/conf zookeeper-conf \
             /opt/zookeeper/conf 50; update-alternatives --set zookeeper-conf /opt/zookeeper/conf",
    upgrade: "dpkg -i oxkeeper-bin_*.deb oxkeeper_*.deb 2>&1",
    purge: "apt-get purge oxkeeper oxkeeper-bin 2>&1",
};

/// Debian's rpm knows none of the installed packages, but runs the scriptlets.
const RPM: PackageManager = PackageManager {
    install: "rpm -i --nodeps oxkeeper-[0-9]*.rpm 2>&1",
    select: "ln -sfnT /opt/zookeeper/conf /etc/zookeeper/conf",
    upgrade: "rpm -U --replacepkgs --nodeps oxkeeper-[0-9]*.rpm 2>&1",
    purge: "rpm -e oxkeeper 2>&1",
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    ZooKeeper,
    Oxkeeper,
}

/// The machine of member 1, on which the other members run as well.
struct Machine {
    root: DebianRoot,
    writes: Cell<usize>,
}

impl Machine {
    fn boot() -> Self {
        let out = TemporaryDirectory::new();
        build_into(&out.path, &["deb", "rpm", "--program", text(&oxkeeper_binary())]);
        let mut root = DebianRoot::create();
        root.copy_in(&[entries(&out.path, ".deb"), entries(&out.path, ".rpm")].concat());
        root.run_ok(
            "apt-get -qq update; apt-get -qq install default-jre libzookeeper-java rpm
            apt-get -qq --download-only install zookeeper zookeeperd
            dpkg-deb -x oxkeeper-bin_*.deb client; useradd --system hadoop",
        );
        root.boot(Network::Private);
        Self { root, writes: Cell::new(0) }
    }

    fn start_other_members(&self) {
        for id in [2, 3] {
            self.root.run_ok(&format!(
                "mkdir /var/tmp/{id}; cd /var/tmp/{id}; echo {id} >myid
                printf '{ENSEMBLE}\ndataDir=/var/tmp/{id}\nclientPort=218{id}\n' >zoo.cfg
                systemd-run --unit=member{id} {JAVA} /var/tmp/{id}/zoo.cfg"
            ));
        }
    }

    #[track_caller]
    fn expect(&self, script: &str, text: &str) {
        let output = self.root.run_ok(script);
        assert!(output.contains(text), "{script} lacks {text:?}: {output}");
    }

    fn state(&self) -> String {
        self.root.run("client/usr/bin/oxkeeper 4lw srvr 127.0.0.1:2181").output
    }

    /// Checks that this server is a member, has all earlier writes, and replicates a new one.
    #[track_caller]
    fn assert_member(&self, server: Server) {
        let root = &self.root;
        root.wait_until("member 1 has a role", || self.state().contains("Mode: "));
        let state = self.state();
        assert!(state.contains("Mode: follower") || state.contains("Mode: leader"), "{state}");
        assert_eq!(state.contains("version: 3.8."), server == Server::ZooKeeper, "{state}");
        let count = self.writes.get() + 1;
        self.writes.set(count);
        let client = "client/usr/bin/oxkeeper cli -server 127.0.0.1";
        root.run_ok(&format!("{client}:2181 create -s /write"));
        for port in [2181, 2182] {
            let children = root.run_ok(&format!("{client}:{port} sync /; {client}:{port} ls /"));
            assert_eq!(children.matches("write0").count(), count, "{children}");
        }
    }

    fn assert_not_started(&self) {
        assert_eq!(self.root.service_property("ActiveState"), "inactive");
        assert_eq!(self.root.service_property("UnitFileState"), "disabled");
    }

    fn set_unit(&self, settings: &str) {
        self.root.run_ok(&format!(
            "mkdir -p /etc/systemd/system/oxkeeper.service.d; cd /etc/systemd/system/oxkeeper.service.d
            printf '[Service]\nUser=hadoop\nGroup=hadoop\n{settings}\n' >override.conf
            systemctl daemon-reload"
        ));
    }

    /// A member from Apache's tarball, with its own user and unit.
    fn migrate_from_a_tarball(&self, manager: &PackageManager, data: &str) {
        let root = &self.root;
        root.run_ok(&format!(
            "mkdir -p /opt/zookeeper/conf {data}; echo 1 >{data}/myid; chown -R hadoop: {data}
            printf '{ENSEMBLE}\ndataDir={data}\nclientPort=2181\n' >/opt/zookeeper/conf/zoo.cfg
            echo 'JVMFLAGS=\"-verbose:gc --add-opens a/b=c\"' >/opt/zookeeper/conf/java.env
            printf '[Service]\nUser=hadoop\nExecStart={JAVA} /opt/zookeeper/conf/zoo.cfg\n\
                [Install]\nWantedBy=multi-user.target\n' \
                >/etc/systemd/system/zookeeper.service
            systemctl daemon-reload; systemctl enable --now zookeeper"
        ));
        self.assert_member(Server::ZooKeeper);
        let owners = format!("stat -c '%n %U %G %a' {data} /opt/zookeeper/conf/*");
        let before = root.run_ok(&owners);
        self.expect(manager.install, "Move from a tarball");
        root.run_ok(manager.upgrade);
        root.run_ok("systemd-tmpfiles --create || true; test ! -e /etc/zookeeper/conf");
        self.assert_not_started();
        assert_eq!(root.run_ok(&owners), before);
        self.assert_member(Server::ZooKeeper);

        root.run_ok(manager.select);
        self.preflight_sees_the_unit(data);
        root.run_ok("systemctl disable --now zookeeper; systemctl enable --now oxkeeper");
        self.assert_member(Server::Oxkeeper);
        self.expect(manager.upgrade, "Reloaded");
        self.assert_member(Server::Oxkeeper);

        root.run_ok("systemctl disable --now oxkeeper; systemctl enable --now zookeeper");
        self.assert_member(Server::ZooKeeper);
        root.run_ok(manager.upgrade);
        self.assert_not_started();
        root.run_ok(manager.purge);
        assert_eq!(root.run_ok(&owners), before);
        root.run_ok(&format!("test -d {data}/version-2; systemctl restart zookeeper"));
        self.assert_member(Server::ZooKeeper);
        root.run_ok(&format!(
            "systemctl disable --now zookeeper; update-alternatives --remove-all zookeeper-conf || :
            rm -rf /etc/systemd/system/zookeeper.service /etc/systemd/system/oxkeeper.service.d
            rm -rf /opt/zookeeper /etc/zookeeper /var/lib/zookeeper /var/log/alternatives.log {data}
            systemctl daemon-reload"
        ));
    }

    fn preflight_sees_the_unit(&self, data: &str) {
        let assert_problem = |code: i32, text: &str| {
            let outcome = self.root.run(PREFLIGHT);
            assert!(outcome.code == Some(code) && outcome.output.contains(text), "{outcome:?}");
        };
        assert_problem(3, "Permission denied");
        self.set_unit(&format!("ReadOnlyPaths={data}"));
        assert_problem(3, "ReadWritePaths=");
        self.set_unit("Environment=SERVER_JVMFLAGS=-Djute.maxbuffer=10M");
        assert_problem(2, "jute.maxbuffer=10M");
        self.set_unit("");
        self.expect(&format!("{PREFLIGHT} --members || true"), "server.1 (this server)");
        self.expect(PREFLIGHT, "zoo.cfg can be read");
        assert_eq!(self.root.run_ok("find /run -name 'oxkeeper-preflight*'"), "");
    }

    /// A member from Debian's packages, whose configuration is in this directory.
    fn migrate_from_debian(&self, directory: &str) {
        let root = &self.root;
        root.run_ok(&format!(
            "apt-get install zookeeper zookeeperd; systemctl stop zookeeper; cd /etc/zookeeper
            if [ ! -e {directory} ]; then
                cp -a conf_example {directory}
                update-alternatives --install $PWD/conf zookeeper-conf $PWD/{directory} 50
            fi
            printf '{ENSEMBLE}\ndataDir=/var/lib/zookeeper\nclientPort=2181\n' >conf/zoo.cfg
            echo 1 >conf/myid; echo JAVA_OPTS=-XX:TieredStopAtLevel=1 >/etc/default/zookeeper
            systemctl start zookeeper"
        ));
        self.assert_member(Server::ZooKeeper);
        // dpkg puts its samples beside the files that it keeps.
        let configuration = "readlink -f /etc/zookeeper/conf; getent passwd zookeeper
            sha256sum /etc/zookeeper/conf/* /etc/default/zookeeper /var/lib/zookeeper/myid |
                grep -v dpkg-dist";
        let before = root.run_ok(configuration);
        let roll_back = |options: &str| {
            root.run_ok(&format!("apt-get {options} install zookeeper zookeeperd"));
            assert_eq!(root.run_ok(configuration), before);
            self.assert_member(Server::ZooKeeper);
        };

        self.expect(INSTALL_DEB, "zookeeper.postrm, which would delete the data");
        self.assert_member(Server::Oxkeeper);
        roll_back("");

        root.run_ok(INSTALL_DEB);
        root.run_ok("systemctl disable oxkeeper; systemctl enable zookeeper");
        assert_eq!(root.service_property("UnitFileState"), "enabled");
        root.run_ok("/usr/share/oxkeeper/purge-zookeeper");
        assert_eq!(root.run_ok("dpkg -l | grep -E '^.. +zookeeperd? ' || true"), "");
        assert_eq!(root.run_ok(configuration), before);
        root.run_ok("test -d /var/lib/zookeeper/version-2; systemctl restart zookeeper");
        self.assert_member(Server::Oxkeeper);
        roll_back("-o Dpkg::Options::=--force-confold");

        for purge in ["; apt-get purge '~c'", " --purge"] {
            root.run_ok(&format!("{INSTALL_DEB}{purge}; systemctl restart oxkeeper"));
            assert_eq!(root.run_ok(configuration), before);
            self.assert_member(Server::Oxkeeper);
            roll_back("-o Dpkg::Options::=--force-confold");
        }

        root.run_ok(&format!("{}; systemctl restart zookeeper", APT.purge));
        assert_eq!(root.run_ok(configuration), before);
        self.assert_member(Server::ZooKeeper);
    }

    /// dpkg removes a link to a data disk, and Debian's package replaces a link made by hand.
    fn keep_links(&self) {
        let root = &self.root;
        root.run_ok(
            "systemctl stop zookeeper; mv /var/lib/zookeeper /srv/data
            ln -s /srv/data /var/lib/zookeeper; systemctl start zookeeper",
        );
        self.assert_member(Server::ZooKeeper);
        self.expect(INSTALL_DEB, "If it was a link, restore it");
        assert_eq!(root.service_property("ActiveState"), "inactive");
        root.run_ok(
            "ln -sT /srv/data /var/lib/zookeeper; dpkg-reconfigure oxkeeper
            /usr/share/oxkeeper/purge-zookeeper; test -L /var/lib/zookeeper
            update-alternatives --remove-all zookeeper-conf; ln -s conf_prod /etc/zookeeper/conf
            systemctl enable oxkeeper; systemctl restart oxkeeper",
        );
        self.assert_member(Server::Oxkeeper);
        root.run_ok("apt-get -o Dpkg::Options::=--force-confold install zookeeper zookeeperd");
        self.assert_member(Server::ZooKeeper);
        root.run_ok(
            "systemctl stop zookeeper; rm /var/lib/zookeeper; mv /srv/data /var/lib/zookeeper
            systemctl start zookeeper",
        );
        self.assert_member(Server::ZooKeeper);
    }

    /// Purging Debian's packages and then ours keeps the configuration, the data and the user.
    fn purge_with_apt(&self) {
        self.root.run_ok(&format!("{INSTALL_DEB}; apt-get purge '~c'"));
        self.root.run_ok("test -d /var/lib/zookeeper/version-2; systemctl restart oxkeeper");
        self.assert_member(Server::Oxkeeper);
        self.root.run_ok(&format!("{}; test -d /var/lib/zookeeper/version-2", APT.purge));
        self.root.run_ok("grep server.1 /etc/zookeeper/conf/zoo.cfg; getent passwd zookeeper");
    }

    /// On an empty machine, the service starts with the sample, and its files survive a purge.
    fn install_without_zookeeper(&self, manager: &PackageManager, start: &str) {
        let root = &self.root;
        root.run_ok(&format!("{}; {start}", manager.install));
        assert!(self.state().contains("Mode: standalone"));
        self.expect(manager.upgrade, "Reloaded");
        self.expect(
            "cd /etc/zookeeper/conf; stat -c '%U:%G %a' . zoo.cfg /var/lib/zookeeper",
            "root:zookeeper 1775\nzookeeper:zookeeper 644\nzookeeper:zookeeper 755\n",
        );
        root.run_ok(&format!("{}; test -d /var/lib/zookeeper/version-2", manager.purge));
        assert_eq!(root.run_ok("find /etc/systemd /lib/systemd -name '*keeper.service'"), "");
        root.run_ok(
            "update-alternatives --remove-all zookeeper-conf || :
            rm -rf /etc/zookeeper /var/lib/zookeeper /var/log/alternatives.log",
        );
    }
}

#[test]
#[ignore = "a debootstrap and a JRE are fetched; part of the release check"]
fn a_member_is_migrated_and_rolled_back() {
    let machine = Machine::boot();
    machine.install_without_zookeeper(&APT, "true");
    machine.install_without_zookeeper(&RPM, "systemctl enable --now zookeeper");
    machine.start_other_members();
    machine.migrate_from_a_tarball(&APT, "/var/lib/zookeeper");
    machine.migrate_from_a_tarball(&APT, "/usr/local/zookeeper/data");
    machine.migrate_from_a_tarball(&RPM, "/var/lib/zookeeper");
    machine.migrate_from_a_tarball(&RPM, "/home/hadoop/zookeeper");
    machine.migrate_from_debian("conf_example");
    machine.migrate_from_debian("conf_prod");
    machine.keep_links();
    machine.purge_with_apt();
}
