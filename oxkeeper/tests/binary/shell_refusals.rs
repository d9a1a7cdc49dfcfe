//! The shell does all that it was told, or exits with 1.

use crate::shell::Fixture;
use std::fs::File;
use std::process::Command;

/// Returns a server with `/a`, `/a/child` and `/b`, which all have data version 0.
fn fixture() -> Fixture {
    let fixture = Fixture::new();
    script(&fixture, b"create /a old\ncreate /a/child old\ncreate /b old\n", 0);
    fixture
}

fn script(fixture: &Fixture, lines: &[u8], code: i32) -> String {
    fixture.write("stdin", lines);
    fixture.cli("", code)
}

#[test]
fn malformed_changes_are_refused_and_change_nothing() {
    const SURPLUS: &str = "Too many arguments";
    let fixture = fixture();
    let state = || ["export /", "export /zookeeper"].map(|line| fixture.cli(line, 0));
    let before = state();

    for (line, message) in [
        (&b"create /c data world:anyone:r more"[..], SURPLUS),
        (b"set /a hello world", SURPLUS),
        (b"set /a hello 0 0", SURPLUS),
        (b"delete /b /a/child", SURPLUS),
        (b"deleteall /a /b", SURPLUS),
        (b"rmr /a /b", SURPLUS),
        (b"setAcl /a world:anyone:r ip:127.0.0.1:a", SURPLUS),
        (b"setquota -n 5 /a /b", SURPLUS),
        (b"delquota /a /b", SURPLUS),
        (b"reconfig -remove 1 2", SURPLUS),
        (b"removewatches /a /b", SURPLUS),
        (b"addauth digest alice:wonder land", SURPLUS),
        (b"export /a a.json b.json", SURPLUS),
        (b"reconfig -remove 1 -remove 2", "-remove may be given only once"),
        (b"set /a --file stdin --file other", "--file may be given only once"),
        (b"removewatches /a -c -d", "only one of"),
        (b"set -v 0 /a new 1", "different versions"),
        (b"create -p /c/d data world:anyone:rx", "Unknown perm type: x"),
        (b"setAcl /a world:anyone:r,ip:127.0.0.1", "does not have the form"),
        (b"setAcl -R /a world:anyone:r,ip:127.0.0.1", "does not have the form"),
        (b"setquota -n 0 /a", "must be greater than zero"),
        (b"set /a \"new", "Unclosed quote"),
        (b"set /a old\n'", "Unclosed quote"),
        (b"set /a old\nredo 0\n'", "Unclosed quote"),
        (b"set /a caf\xe9", "not valid UTF-8"),
        (b"set /a caf\xe9\nredo 0", "not valid UTF-8"),
    ] {
        let output = script(&fixture, line, 1);
        assert!(output.contains(message), "{}: {output}", line.escape_ascii());
        assert_eq!(state(), before, "{}", line.escape_ascii());
    }
}

#[test]
fn script_fails_and_names_a_line_that_zkcli_would_not_refuse() {
    let fixture = fixture();
    for line in [
        "set /a v2 # new limit",
        "deleteall /a > /dev/null",
        "delete -v 0 -v 1 /b",
        "removewatches /a -c -d",
        "setAcl /a world:anyone:r,ip",
        "create /c data world:anyone:rx",
        "setAcl --add auth::r /a",
        "set /a --file missing",
        "setAcl --remove world:anyone: /a",
        "export /a >a.json",
        "export /a 1>a.json",
        "export /a &",
        "export --auth-file auth.txt /a a.json",
        "top --bad",
        "top -i soon",
        "import -n a.json /a",
        "find /a -acl world:anybody:r",
    ] {
        let output = script(&fixture, format!("ls /\n\n{line}\nls /\nquit\n").as_bytes(), 1);
        assert!(output.contains("skipped line 3;"), "{line}: {output}");
    }
    assert!(!fixture.directory.path().join(">a.json").exists());

    for line in [
        "create /a",
        "delete /missing",
        "find /missing -empty -delete",
        "rmr /missing",
        "deleteall -n /a",
        "setAcl /a nonsense",
        "# a comment",
        "create /colour #fff",
    ] {
        script(&fixture, format!("{line}\nls /\n").as_bytes(), 0);
    }
    assert_eq!(fixture.cli("get --value /colour", 0), "#fff");
}

#[test]
fn no_change_runs_with_an_ignored_option() {
    let fixture = fixture();
    let server = fixture.server.address;
    for option in ["-n", "-h", "-i", "--dryrun", "-Dry-run", "-DdryRun=true", "-D"] {
        for change in ["deleteall /a", "set /a new", "find /a -name child -delete"] {
            fixture.expect(&[(&format!("{option} {change}"), 2, "unknown or incomplete")]);
        }
    }
    fixture.run(&format!("-n org.apache.zookeeper.ZooKeeperMain -server {server} rmr /a"), 2);
    for option in ["-n", "-Dry-run", "-DdryRun=true"] {
        let line = format!("{option} org.apache.zookeeper.server.PurgeTxnLog data -n 3");
        assert!(fixture.run(&line, 2).contains("nothing was run"), "{option}");
    }

    fixture.write("stdin", b"deleteall /a\nredo 0\nls /a\n");
    for option in ["-n", "-timeout"] {
        fixture.expect(&[(option, 1, "skipped line 1, line 2;")]);
    }
    fixture.expect(&[
        ("-n ls /a", 0, "[child]"),
        ("-n get --value /a", 0, "old"),
        ("-Xmx256m -ea -Dproc_zkcli -r -waitforconnection -- deleteall /a", 0, ""),
    ]);
}

#[test]
fn exports_and_authenticated_reads_run_with_an_ignored_option() {
    let fixture = fixture();
    script(&fixture, b"addauth digest u:p\ncreate /secret hidden auth::r\n", 0);

    fixture.write("stdin", b"addauth digest u:p\nget /secret\n");
    fixture.expect(&[
        ("-unknown", 0, "hidden"),
        ("-unknown export /a", 0, "oxkeeper-export"),
        ("-unknown export -e /a -", 0, "oxkeeper-export"),
        ("-unknown export /a a.json", 2, "unknown or incomplete"),
    ]);
}

#[test]
fn script_continues_after_a_refusal_and_reads_stay_lenient() {
    let lines =
        b"set /a two words\nset /a 'open\nset /a \xff\nset /a it's\nget \"/a\ngetAcl /a /b\n";
    let output = script(&fixture(), lines, 1);
    assert!(output.contains("it's\n'world,'anyone"), "{output}");
    assert!(output.contains("skipped line 1, line 2, line 3;"), "{output}");
}

#[test]
fn set_and_delete_honour_the_version_operand() {
    fixture().expect(&[
        ("set /b new 0", 0, ""),
        ("set /b stale 0", 1, "version No is not valid"),
        ("delete /b 0", 1, "version No is not valid"),
        ("get --value /b", 0, "new"),
        ("set /b any -1", 0, ""),
        ("set /b any -v -1", 0, ""),
        ("delete /b 3", 0, "has been deprecated"),
        ("delete /a/child -1", 0, ""),
        ("ls -R /a", 0, "/a\n"),
    ]);
}

#[test]
fn incomplete_commands_exit_with_1() {
    let mut fixture = fixture();
    fixture.expect(&[
        ("create /a/locked data world:anyone:r", 0, ""),
        ("create /a/z", 0, ""),
        ("setAcl -R /a ip:127.0.0.1:cdrwa", 1, "KeeperErrorCode = NoAuth for /a/locked"),
        ("getAcl /a/z", 0, "127.0.0.1"),
        ("addauth nosuch x", 1, "AuthFailed"),
        ("addauth digest alice:wonder", 0, ""),
    ]);
    assert!(script(&fixture, b"sync /\nclose\nset /a new\n", 1).contains("Not connected"));
    script(&fixture, b"sync /\nclose\nclose\n", 0);
    script(&fixture, b"delete /b\nredo 0\n", 1);
    script(&fixture, b"get /b\ncreate /b\nredo 0\n", 0);

    fixture.server.kill();
    fixture
        .expect(&[("sync /", 1, "Sync has failed"), ("addauth digest a:b", 1, "ConnectionLoss")]);
}

#[test]
fn changes_are_made_after_the_reader_of_the_output_has_finished() {
    let fixture = fixture();
    fixture.write("stdin", b"get /a\nwatch /a\ncreate /scripted\n");
    for arguments in [&["create", "/single"][..], &[]] {
        let (_, writer) = std::io::pipe().unwrap();
        let mut command = Command::new(crate::binary());
        command.args(["cli", "-server", &fixture.server.address.to_string()]).args(arguments);
        command.stdin(File::open(fixture.directory.path().join("stdin")).unwrap()).stdout(writer);
        assert!(command.output().unwrap().status.success());
    }
    fixture.expect(&[("ls /", 0, "scripted, single")]);
}
