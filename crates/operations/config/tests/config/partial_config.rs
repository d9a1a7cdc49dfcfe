//! Tests that the tools find the same directories and client port as the server, and that messages
//! quote zoo.cfg as it was written.

use std::fs;
use std::path::{Path, PathBuf};

use oxkeeper_config::args::Request;
use oxkeeper_config::{Failure, LoadedConfig, PartialConfig, PortSource};
use tempfile::TempDir;

/// Makes these directories and files (a name with `=` has the text behind it), and a zoo.cfg in
/// which `@` stands for the directory of all of them.
fn installation(entries: &[&str], zoo_cfg: &str) -> (TempDir, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    for entry in entries {
        let (name, text) = entry.split_once('=').map_or((*entry, None), |(n, t)| (n, Some(t)));
        let path = home.path().join(name);
        fs::create_dir_all(if text.is_some() { path.parent().unwrap() } else { &path }).unwrap();
        if let Some(text) = text {
            fs::write(path, text).unwrap();
        }
    }
    let file = home.path().join("zoo.cfg");
    fs::write(&file, zoo_cfg.replace('@', home.path().to_str().unwrap())).unwrap();
    (home, file)
}

fn load(file: &Path) -> Result<LoadedConfig, Failure> {
    oxkeeper_config::load(&Request::from_file(file, |_| None))
}

#[test]
fn server_and_tools_resolve_the_same_data_directory() {
    for (line, entries, chosen, warning) in [
        ("dataDir = @/d \r", &[][..], "d", ""),
        ("dataDir:@/d", &[], "d", ""),
        ("dataDir @/\\\n  d", &[], "d", ""),
        ("dataDir=@/old\ndataDir=@/d", &[], "d", "the last one wins"),
        ("dataDir=@/d=e", &[], "d=e", ""),
        ("dataDir=@/\\u76ee", &[], "目", ""),
        ("dataDir=@/d # c", &[], "d # c", "the text after it are part of the path"),
        ("dataDir=@/d # 目录", &["d"], "d", "# 目录: inline comments are not supported; read"),
        // A script has made the longer one, and no server has run there.
        ("dataDir=@/d # c", &["d/version-2", "d # c/zookeeper_server.pid=1"], "d", "read as"),
        ("dataDir=@/d # c", &["d/myid=1", "d # c"], "d", "read as"),
        // ZooKeeper, or Oxkeeper 0.1.0 behind its script, has run in the longer one.
        (
            "dataDir=@/d # c",
            &["d", "d # c/version-2"],
            "d # c",
            "the text after it are part of the path",
        ),
        (
            "dataDir=@/d # c",
            &["d/version-2", "d # c/version-2"],
            "d # c",
            "/d also contains server data",
        ),
        ("dataDir=@/ä", &["ä"], "Ã¤", "/ä: the file is read as ISO-8859-1"),
        ("dataDir=@/ä", &["ä/version-2", "Ã¤/version-2"], "Ã¤", "/Ã¤, but"),
        ("dataDir=@/ä", &["ä/version-2"], "ä", "read as UTF-8"),
        ("dataDir=@/目 # 录", &["目/myid=1"], "目", "read as UTF-8"),
    ] {
        let (home, file) = installation(entries, &format!("clientPort=2181\n{line}\n"));
        let (loaded, chosen) = (load(&file).unwrap(), home.path().join(chosen));
        assert_eq!(loaded.config.data_dir, chosen, "{line} {entries:?}");
        assert_eq!(
            PartialConfig::read(&file).unwrap().data_dir,
            Some(chosen),
            "{line} {entries:?}"
        );
        let messages: String =
            loaded.notices.iter().map(|notice| notice.message.as_str()).collect();
        assert!(messages.contains(warning), "{line} {entries:?}: {messages}");
    }
}

#[test]
fn client_port_is_found_despite_other_configuration_errors() {
    use PortSource::{ClientPort, DynamicLine, SecureClientPort, StaticLine};
    for (lines, expected) in [
        ("clientPort = 1 # 端口\ntickTime=soon", Some((None, 1, ClientPort))),
        ("clientPort=1\nclientPortAddress=[::1]", Some((Some("::1"), 1, ClientPort))),
        ("clientPort=1\nclientPortAddress=no.invalid", Some((Some("no.invalid"), 1, ClientPort))),
        ("clientPort=1\nserver.2=h:3:4;10.0.0.2:1", Some((Some("10.0.0.2"), 1, ClientPort))),
        ("clientPort=1\ndynamicConfigFile=@/missing", Some((None, 1, ClientPort))),
        ("server.1=wrong\nserver.2 = h:3:4;5\nserver.22=h:3:4;6", Some((None, 5, StaticLine))),
        ("server.2=h\\:3\\:4;[\\:\\:1]\\:5", Some((Some("::1"), 5, StaticLine))),
        ("dynamicConfigFile=@/dynamic", Some((Some("0.0.0.0"), 7, DynamicLine))),
        ("secureClientPort=8 # TLS\nserver.2=h:3:4", Some((None, 8, SecureClientPort))),
        ("server.2=h:3:4", None),
    ] {
        let entries = ["d/myid=2\r\n", "dynamic=server.2=h:3:4:participant;0.0.0.0:7\n"];
        let (_home, file) = installation(&entries, &format!("dataDir=@/d\n{lines}\n"));
        let found = PartialConfig::read(&file).unwrap().client_port;
        let found = found.as_ref().map(|found| (found.host.as_deref(), found.port, found.source));
        assert_eq!(found, expected, "{lines}");
    }
}

#[test]
fn ensemble_members_are_distinguished_from_standalone_servers() {
    for (lines, is_member) in [
        ("server.1=h:1:2", false),
        ("standaloneEnabled=true # not false", false),
        ("standaloneEnabled=FALSE", true),
        ("server.1=h:1:2\nserver.2=h:3:4", true),
        ("dynamicConfigFile=@/missing", true),
    ] {
        let (_home, file) = installation(&[], lines);
        assert_eq!(PartialConfig::read(&file).unwrap().is_member, is_member, "{lines}");
    }
}

#[test]
fn messages_quote_zoo_cfg_text_as_written() {
    let text = "dataDir=@/ä\ntickTime=两千\ninitLimit=5 # 注意\nserver.1=h:1:2 # 第一\n端口=1\n";
    let (_home, file) = installation(&[], text);
    let message = load(&file).unwrap_err().message;
    for part in ["tickTime=两千 is invalid", "2 # 第一 is not a port", "unknown option 端口"]
    {
        assert!(message.contains(part), "{part}: {message}");
    }
    let (_home, file) = installation(&[], "dataDir=@\nclientPort=1 # 注意\n");
    let notices = load(&file).unwrap().notices;
    assert!(notices.iter().any(|notice| notice.message.contains("=1 # 注意:")), "{notices:?}");
}
