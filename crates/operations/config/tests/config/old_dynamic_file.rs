//! A start with a zoo.cfg that names a dynamic file from before the membership record.

use oxkeeper_config::args::{self, Invocation};
use oxkeeper_zab::{Config, MembershipRecord};
use std::fs;

/// Returns the version of the configuration whose quorum the server needs besides the old one.
fn awaited_version(has_current_file: bool) -> Option<u64> {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let old_file = path("zoo.cfg.dynamic.100000000");
    fs::write(&old_file, "server.1=a:1:2;2181\nserver.2=b:1:2;2181\n").unwrap();

    // Every address has changed since.
    let current = "server.1=c:1:2;2181\nserver.2=d:1:2;2181\nserver.3=e:1:2;2181\n";
    let record =
        MembershipRecord::new(Config::parse(&format!("{current}version=20000001f")).unwrap());
    fs::create_dir(path("version-2")).unwrap();
    fs::write(path("version-2").join(MembershipRecord::NAME), record.to_text()).unwrap();
    if has_current_file {
        fs::write(path("zoo.cfg.dynamic.20000001f"), current).unwrap();
    }

    let text = format!(
        "dataDir={}\ninitLimit=5\nsyncLimit=5\nreconfigEnabled=true\ndynamicConfigFile={}\n",
        directory.path().display(),
        old_file.display()
    );
    fs::write(path("zoo.cfg"), text).unwrap();
    fs::write(path("myid"), "1").unwrap();

    let arguments = [path("zoo.cfg").display().to_string()];
    let Ok(Invocation::Serve(request)) = args::parse(arguments, |_| None) else { panic!() };
    let loaded = oxkeeper_config::load(&request).unwrap();
    let notice = loaded.notices.iter().find(|it| it.message.contains("zoo.cfg.dynamic.20000001f"));
    assert!(notice.unwrap().message.contains("--new-members"));
    loaded.config.ensemble.unwrap().known_configs().last_seen.map(|config| config.version)
}

#[test]
fn the_server_waits_for_the_current_members_even_if_all_addresses_have_changed() {
    assert_eq!(awaited_version(true), Some(0x2_0000_001f));
}

/// Without that file, the data directory may be a copy from another ensemble.
#[test]
fn the_record_alone_does_not_make_the_server_contact_other_members() {
    assert_eq!(awaited_version(false), None);
}
