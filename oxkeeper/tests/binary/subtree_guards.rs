//! `import` and `find -delete` refuse the slips that would destroy a subtree.

use crate::shell::Fixture;

/// Returns a server with these znodes, whose data is their path.
fn fixture(paths: &[&str]) -> Fixture {
    let fixture = Fixture::new();
    create(&fixture, paths.iter().map(|path| (*path).to_owned()));
    fixture
}

fn create(fixture: &Fixture, paths: impl Iterator<Item = String>) {
    let script: String = paths.map(|path| format!("create {path} {path}\n")).collect();
    fixture.write("stdin", script.as_bytes());
    fixture.cli("", 0);
}

#[test]
fn import_opens_acls_only_with_the_long_option_and_counts_them() {
    fixture(&["/app", "/app/a"]).expect(&[
        ("setAcl /app/a ip:127.0.0.1:cdrwa", 0, ""),
        ("export /app f", 0, ""),
        ("import -n -f f /app", 1, "--dry-run for a preview, or --open-acls"),
        ("import -fn f /app", 1, "--open-acls"),
        ("import -f --open-acls --dry-run f /app", 0, "replace 1, change 1 ACLs"),
        ("getAcl /app/a", 0, "127.0.0.1"),
        ("import -f --open-acls f /app", 0, "replaced 1, changed 1 ACLs"),
        ("getAcl /app/a", 0, "anyone"),
        ("--json import -f f /app", 0, "\"aclsChanged\":1"),
    ]);
}

#[test]
fn import_changes_no_existing_znode_if_the_paths_are_nested() {
    let fixture = fixture(&["/app", "/app/db", "/app/db/url", "/apple"]);
    fixture.expect(&[("export /app app", 0, ""), ("export /app/db db", 0, "")]);
    let before = fixture.cli("export /", 0);

    let chroot = format!("-server {}/app", fixture.server.address);
    fixture.expect(&[
        ("import -f app /app/db", 1, "--allow-nested"),
        ("import --skip-existing --delete app /app/db", 1, "replace 0 znodes and delete 1"),
        ("import -f db /app", 1, "--allow-nested"),
        ("import -f db /", 1, "--allow-nested"),
        (&format!("{chroot} import -f db /"), 1, "/app/db and the target /app are nested"),
        ("import -f --delete --dry-run app /app/db", 1, "delete   /app/db/url"),
        ("import -f --dry-run app /app/db", 1, "would be refused"),
    ]);
    assert_eq!(fixture.cli("export /", 0), before);

    fixture.expect(&[
        (&format!("{chroot} import -f --delete db /db"), 0, "replaced 0"),
        ("import -f app /apple", 0, "replaced 1"),
        ("import -f --delete app /app/copy", 0, "Imported 3 znodes"),
        ("import -f --delete app /app/copy", 0, "kept 3"),
        ("import -f --allow-nested app /app/db", 0, "replaced 1"),
    ]);
}

#[test]
fn import_deletes_at_most_half_of_a_subtree_with_over_ten_znodes() {
    for (exported, added, code) in [(1, 9, 0), (6, 6, 0), (5, 6, 1), (1, 10, 1)] {
        let fixture = fixture(&["/app"]);
        create(&fixture, (1..exported).map(|number| format!("/app/old{number}")));
        fixture.cli("export /app f", 0);
        create(&fixture, (0..added).map(|number| format!("/app/new{number}")));

        let listed = fixture.cli("import --delete --dry-run f /app", code);
        assert_eq!(listed.matches("delete   /app/new").count(), added, "{listed}");

        // Ephemeral znodes do not count.
        fixture.write("stdin", b"create -e /app/e1\ncreate -e /app/e2\nimport --delete f /app\n");
        let output = fixture.cli("", code);
        if code == 1 {
            assert!(output.contains(&format!("delete {added} of the 11 znodes")), "{output}");
            fixture.expect(&[
                ("import --delete --max-delete 5 f /app", 1, "more than 5"),
                ("import --max-delete 10 f /app", 1, "needs --delete"),
                ("import --delete --max-delete -1 f /app", 1, "Invalid value"),
                ("import --delete --max-delete=10 f /app", 0, &format!("Deleted {added} znodes")),
            ]);
        }
    }
}

#[test]
fn import_deletes_nothing_with_a_file_that_lacks_its_root() {
    let fixture = fixture(&["/app", "/app/a"]);
    let header = r#"{"format":"oxkeeper-export","version":1,"root":"/app"}"#;
    fixture.write("f", format!("{header}\n{{\"end\":0,\"complete\":true}}\n").as_bytes());
    fixture.expect(&[
        ("import --delete f /app", 1, "lacks the exported znode itself"),
        ("ls /app", 0, "[a]"),
    ]);
}

#[test]
fn find_refuses_an_acl_pattern_that_cannot_match() {
    let fixture = fixture(&["/app", "/app/a"]);
    for pattern in ["wrold:anyone:r", "World:anyone:r", "world:anybody:r", "ip:localhost:r"] {
        for action in ["", "-delete"] {
            let output = fixture.cli(&format!("find /app ! -acl {pattern} {action}"), 1);
            assert!(output.starts_with("Invalid value for -acl"), "{output}");
        }
    }
    for pattern in ["digest:app:", "sasl:app:", "x509:CN=app:", "ip:10.*:", "*:nobody:"] {
        assert_eq!(fixture.cli(&format!("find /app -acl {pattern}"), 0), "");
    }
    assert_eq!(fixture.cli("find /app", 0), "/app\n/app/a\n");
}

#[test]
fn find_spares_an_old_parent_whose_children_may_have_changed_recently() {
    let fixture = fixture(&["/q", "/q/busy", "/q/full", "/q/full/item", "/q/unused"]);
    fixture.expect(&[("create /q/busy/item", 0, ""), ("delete /q/busy/item", 0, "")]);

    // Every znode is over 0 s old, but no later change shows that for the delete.
    let output = fixture.cli("find /q -mtime +0s -delete", 1);
    assert!(output.contains("Skipped /q/busy: its children may have changed"), "{output}");
    assert_eq!(fixture.cli("find /q -mtime +0s", 0), "/q\n/q/busy\n");

    fixture.expect(&[
        ("find /q -name busy -delete --dry-run", 0, "Would delete 1"),
        ("create /q/later", 0, ""),
        ("find /q -name busy -mtime +0s -delete", 0, "Deleted 1"),
    ]);
}
