//! Principals and host names, which must work as in Java.

use super::{KerberosFixture, assert_is_alice};
use oxkeeper_compat_tests::servers::subject::Options;
use oxkeeper_compat_tests::servers::tools::run;
use std::fs;

#[test]
fn unmapped_principal_keeps_its_name_unless_any_login_grants_access() {
    const ALLOW: &str = "oxkeeper.kerberos.allowUnmappedPrincipals";
    const REQUIRED: (&str, &str) = ("sessionRequireClientSASLAuth", "true");
    let fixture = KerberosFixture::new();
    for (lines, is_accepted) in [
        (&[][..], true),
        (&[REQUIRED], false),
        (&[("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "sasl")], false),
        (&[("letAnySaslUserDoX", "anyone")], false),
        (&[(ALLOW, "false")], false),
        (&[REQUIRED, (ALLOW, "true")], true),
    ] {
        let mut options = Options::default()
            .line("security.auth_to_local", "RULE:[2:$1]")
            .line("kerberos.removeRealmFromPrincipal", "true");
        for (key, value) in lines {
            options = options.line(key, value);
        }
        let mut server = fixture.spawn("0", options);
        server.wait_until_serving();

        let outcome = fixture.whoami(&server, &fixture.alice());
        let has_id = outcome.output.contains("sasl: alice@TEST.LOCAL");
        assert_eq!(has_id, is_accepted, "{lines:?}: {outcome:?}");
        if !is_accepted {
            server.wait_for_log(&format!("\"alice@TEST.LOCAL\"; set {ALLOW}=true"));
        }
        fs::remove_file(server.log_path()).unwrap();
    }
}

#[test]
fn keytab_names_match_in_any_letter_case() {
    let fixture = KerberosFixture::new();
    for (keytab, name) in [("zookeeper.keytab", &b"localhost"[..]), ("alice.keytab", b"alice")] {
        let mut bytes = fs::read(fixture.kdc.file(keytab)).unwrap();
        while let Some(at) = bytes.windows(name.len()).position(|it| it == name) {
            bytes[at].make_ascii_uppercase();
        }
        fs::write(fixture.kdc.file(keytab), bytes).unwrap();
    }
    let servers = fixture.ensemble(2);
    assert_is_alice(&fixture.whoami(&servers[0], &fixture.alice()), &servers[0]);
}

#[test]
fn canonical_host_name_is_tried_last() {
    let fixture = KerberosFixture::new();
    let server = fixture.standalone();
    let by_address = |canonicalizes: bool| {
        let mut cli = fixture.command("cli");
        cli.arg(format!("-Djava.security.auth.login.config={}", fixture.alice().display()));
        cli.arg(format!("-Dzookeeper.sasl.client.canonicalize.hostname={canonicalizes}"));
        cli.args(["-server", &format!("127.0.0.1:{}", server.port), "whoami"]);
        cli.env("KRB5_CONFIG", fixture.path("krb5.conf"));
        run(cli, &server.directory, "")
    };
    assert_is_alice(&by_address(true), &server);
    assert!(by_address(false).output.contains("state:AuthFailed"));

    // The server has no key for this name, which the KDC now knows.
    fixture.kdc.add_principal("zookeeper/127.0.0.1", "unused.keytab");
    assert!(by_address(true).output.contains("state:AuthFailed"));
}
