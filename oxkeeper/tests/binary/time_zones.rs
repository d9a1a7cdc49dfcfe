//! The time zone in which the tools read and print times.

use crate::shell::Fixture;
use std::process::Command;

/// The commands that choose a state by time. The time follows, and then the data directory.
const COMMANDS: [&[&str]; 3] = [
    &["restore", "--check", "--to-time"],
    &["history", "/", "--until"],
    &["history", "/", "--export", "--at"],
];

/// Returns the exit code, standard output and standard error.
fn run(arguments: &[&str], variable: (&str, &str)) -> (Option<i32>, String, String) {
    let mut command = Command::new(crate::binary());
    let output = command.args(arguments).env("TZ", "No/Where").envs([variable]).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

#[test]
fn local_time_needs_a_known_zone_which_is_printed() {
    let fixture = Fixture::new();
    fixture.cli("create /a", 0);
    let data = fixture.directory.path().join("data").display().to_string();

    for command in COMMANDS {
        let choose = |time, variable| run(&[command, &[time, "--from", &data]].concat(), variable);
        for (variable, origin) in [
            (("TZ", "No/Where"), "(TZ=No/Where)"),
            (("JVMFLAGS", "-Duser.timezone=Else/Where"), "(user.timezone=Else/Where)"),
        ] {
            for time in ["2099-01-02 14:30", "20990102", "today 14:30"] {
                let (code, _, errors) = choose(time, variable);
                assert!(code == Some(2) && errors.contains(origin), "{command:?}: {errors}");
            }
            for time in ["2099-01-02T14:30Z", "2099-01-02 14:30 +08:00", "now"] {
                let (code, _, errors) = choose(time, variable);
                assert!(code == Some(0) && !errors.contains("time zone"), "{command:?}: {errors}");
            }
        }

        let (code, _, errors) = choose("2099-01-02 14:30", ("TZ", "GMT+8"));
        let has_both = ["14:30:00.000+08:00", "14:30:00.000-08:00"].map(|it| errors.contains(it));
        assert!(code == Some(2) && has_both == [true; 2], "{command:?}: {errors}");

        for variable in [
            ("TZ", "CST-8"),
            ("JVMFLAGS", "-Duser.timezone=GMT+8"),
            ("SERVER_JVMFLAGS", "-Duser.timezone=GMT+8"),
        ] {
            let (code, _, errors) = choose("2099-01-02 14:30", variable);
            assert_eq!(code, Some(0), "{command:?}: {errors}");
            assert!(errors.contains("2099-01-02T14:30:00.000+08:00"), "{command:?}: {errors}");
        }
    }
}

#[test]
fn tools_in_the_image_obey_user_timezone_in_java_env() {
    let fixture = Fixture::new();
    fixture.write("java.env", b"JVMFLAGS=-Duser.timezone=GMT+08:00\n");
    let mut command = Command::new(crate::binary());
    command.args(["cli", "-server", &fixture.server.address.to_string(), "stat", "/"]);
    command.envs(["ZOO_CONF_DIR", "ZOO_DATA_DIR"].map(|name| (name, fixture.directory.path())));
    let output = command.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("GMT+08:00"), "{output:?}");
}

#[test]
fn shell_and_java_tools_obey_user_timezone() {
    const FLAG: &str = "-Duser.timezone=GMT+08:00";
    let fixture = Fixture::new();
    fixture.cli("create /a", 0);
    let server = fixture.server.address.to_string();
    let log = fixture.directory.path().join("data/version-2/log.1").display().to_string();
    let other = ("JVMFLAGS", "-Duser.timezone=GMT+1");

    for (arguments, variable) in [
        (&["cli", "-server", &server, "stat", "/a"][..], ("CLIENT_JVMFLAGS", FLAG)),
        (&["cli", FLAG, "-server", &server, "stat", "/a"], other),
        (&[FLAG, "org.apache.zookeeper.server.persistence.TxnLogToolkit", &log], other),
        (&["txnlog", &log], ("JAVA_TOOL_OPTIONS", FLAG)),
        (&["txnlog", &log], ("TZ", "GMT+8")),
        (&["cli", "-server", &server, "stat", "/a"], ("TZ", "UTC-8")),
    ] {
        let (_, output, errors) = run(arguments, variable);
        assert!(output.contains("GMT+08:00"), "{arguments:?}: {output}{errors}");
    }
}
