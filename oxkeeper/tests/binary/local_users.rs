//! Other local users read neither data nor passwords.

use crate::ensemble::Ensemble;
use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_testkit::wait_for;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/bin");

/// Returns a path and everything below it.
fn walk(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten();
    entries.flat_map(|entry| walk(&entry.unwrap().path())).chain([path.to_owned()]).collect()
}

fn run(directory: &Path, arguments: &str) -> String {
    let mut command = Command::new(crate::binary());
    let output = command.args(arguments.split(' ')).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn assert_closed(path: &Path) {
    for path in walk(path) {
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o7, 0, "{}", path.display());
    }
}

#[test]
fn new_data_is_closed_to_other_users_and_has_no_login_without_a_colon() {
    let mut ensemble = Ensemble::new();
    let options = "dataDir=data\ndataLogDir=logs\naudit.enable=true\nauditlog.file=audit";
    ensemble.configure(1, 1, options);
    let home = ensemble.home(1);
    run(&home, "initialize --configfile=zoo.cfg --myid=1");
    ensemble.spawn(1);

    let client = ensemble.connect(1);
    client.add_auth("digest", b"CANARY").unwrap();
    client.create("/audited", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    let audit = wait_for("the audit entry", || {
        fs::read_to_string(home.join("audit")).ok().filter(|text| text.contains("/audited"))
    });
    assert!(audit.contains("***") && !audit.contains("CANARY"), "{audit}");
    ensemble.kill(1);
    for name in ["data/version-2", "logs/version-2", "audit"] {
        assert_closed(&home.join(name));
    }

    // `zkServer.sh status` needs these two. What the umask leaves of them shows in a new directory.
    fs::create_dir(home.join("default")).unwrap();
    let others = |name: &str| fs::metadata(home.join(name)).unwrap().permissions().mode() & 0o7;
    let allowed = others("default");
    assert_eq!([others("data"), others("data/myid")], [allowed & 0o5, allowed & 0o4]);

    // Copies are closed even if their source is not.
    let is_reported = || run(&home, "preflight --offline zoo.cfg").contains("every local user");
    assert!(!is_reported());
    for path in walk(ensemble.directory.path()) {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    assert!(is_reported());
    run(&home, "backup --config zoo.cfg --to backup --once");
    run(&home, "restore --from backup --to restored");
    for name in ["backup", "restored/version-2"] {
        assert_closed(&home.join(name));
    }
    assert_eq!(others("restored"), allowed & 0o5);
}

#[test]
fn scripts_keep_passwords_out_of_the_command_line() {
    let home = tempfile::tempdir().unwrap();
    let at = |name: &str| home.path().join(name);
    // Stands in for the binary, and records what it is given.
    let recorder = "#!/bin/sh\n[ \"$1\" != locate ] || exec \"$REAL\" \"$@\"\n\
                    echo \"$*\" >arguments\necho \"$SERVER_JVMFLAGS$_JAVA_OPTIONS\" >variables\n";
    fs::write(at("recorder"), recorder).unwrap();
    fs::set_permissions(at("recorder"), Permissions::from_mode(0o755)).unwrap();
    fs::write(at("zoo.cfg"), "dataDir=data\nclientPort=2181\n").unwrap();
    let secrets = [
        "-Dzookeeper.ssl.keyStore.password=CANARY'\\\"$x",
        "CANARY-after-a-space",
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:CANARY",
        "-Dproxy=http://user:CANARY@host",
        "-javaagent:agent.jar=Password=CANARY",
    ];
    let flags = format!("-Dproxy=overridden {} -Djute.maxbuffer=7", secrets.join(" "));

    let run_script = |command: &str| {
        let _ = fs::remove_file(at("arguments"));
        let mut bash = Command::new("bash");
        let mut words = command.split(' ');
        bash.arg(Path::new(SCRIPTS).join(words.next().unwrap())).args(words);
        bash.env("OXKEEPER", at("recorder")).env("REAL", crate::binary());
        bash.env("ZOOCFGDIR", home.path()).env("ZOO_LOG_DIR", home.path());
        bash.env("JVMFLAGS", &flags).env_remove("_JAVA_OPTIONS").current_dir(&home);
        bash.output().unwrap();

        let arguments = fs::read_to_string(at("arguments")).unwrap();
        assert!(!arguments.contains("CANARY"), "{command}: {arguments}");
        arguments
    };

    for command in ["start-foreground", "preflight", "status"] {
        let arguments = run_script(&format!("zkServer.sh {command}"));
        assert!(arguments.contains("-Djute.maxbuffer=7") && !arguments.contains("overridden"));

        let variables = fs::read_to_string(at("variables")).unwrap();
        let passed = oxkeeper_config::args::split_flags("SERVER_JVMFLAGS", &variables);
        assert!(passed.ends_with(&secrets.map(str::to_owned)), "{command}: {variables}");
    }
    for script in [
        "zkCleanup.sh",
        "zkCli.sh",
        "zkSnapShotToolkit.sh",
        "zkSnapshotComparer.sh",
        "zkSnapshotRecursiveSummaryToolkit.sh",
        "zkTxnLogToolkit.sh",
    ] {
        run_script(script);
    }
}
