//! Endless files and input lines are refused.

use crate::shell::Fixture;
use std::fs::File;
use std::process::Command;

const REFUSAL: &str = "is too large: the limit is 64 MiB";

#[test]
fn endless_files_are_refused() {
    let fixture = Fixture::new();
    let tls = "-Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=/dev/zero ls /";
    fixture.expect(&[
        ("reconfig -file /dev/zero", 1, REFUSAL),
        ("-client-configuration /dev/zero ls /", 2, REFUSAL),
        ("-Djava.security.auth.login.config=/dev/zero ls /", 2, REFUSAL),
        (tls, 2, REFUSAL),
    ]);

    fixture.write("zoo.cfg", b"dataDir=data\ndynamicConfigFile=/dev/zero\n");
    for line in ["server /dev/zero", "server zoo.cfg", "locate /dev/zero"] {
        let output = fixture.run(line, 2);
        assert!(output.contains(REFUSAL), "{line}: {output}");
    }
}

#[test]
fn endless_lines_are_refused() {
    let fixture = Fixture::new();
    for arguments in [&["cli", "-server", &fixture.server.address.to_string()][..], &["digest"]] {
        let mut command = Command::new(crate::binary());
        let output = command.args(arguments).stdin(File::open("/dev/zero").unwrap()).output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(REFUSAL), "{output:?}");
    }
}
