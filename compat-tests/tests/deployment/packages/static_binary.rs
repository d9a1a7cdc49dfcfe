//! The default image with the static binary, and what only that binary does differently.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::servers::subject::{
    TemporaryDirectory, four_letter, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::{Outcome, run};
use oxkeeper_testkit::{ChildGuard, wait_until};

use super::{build_into, entries, run_ok, text, wait_until_serving};

pub(super) fn glibc_version() -> String {
    run_ok("dpkg-query", &["--show", "--showformat=${source:Version}", "libc6-dev"])
}

/// The unpacked default image.
struct Image {
    root: PathBuf,
    directory: TemporaryDirectory,
}

impl Image {
    fn build() -> Self {
        let directory = TemporaryDirectory::new();
        let out = directory.path.join("out");
        build_into(&out, &["image", "--build-static", "--program", text(&oxkeeper_binary())]);

        let layout = &entries(&out, "-image")[0];
        let manifest = fs::read(layout.join("manifest.json")).expect("there");
        let manifest: serde_json::Value = serde_json::from_slice(&manifest).expect("JSON");
        let layer = layout.join(manifest[0]["Layers"][0].as_str().expect("a layer"));

        let root = directory.path.join("root");
        fs::create_dir_all(root.join("proc")).expect("writable");
        run_ok("tar", &["xzf", text(&layer), "-C", text(&root)]);
        Self { root, directory }
    }

    /// Returns a command that runs in the image, with `/proc` as in a container.
    fn command(&self, arguments: &[&str]) -> Command {
        let script = r#"mount -t proc proc "$0/proc" && exec chroot "$0" "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", script]).arg(&self.root).args(arguments);
        command.env_clear().env("PATH", "/usr/bin:/usr/sbin:/bin:/sbin");
        command
    }

    fn oxkeeper(&self, arguments: &[&str]) -> Outcome {
        run(self.command(&[&["oxkeeper"], arguments].concat()), &self.directory.path, "")
    }
}

#[test]
#[ignore = "the binary is built once more; part of the release check"]
fn default_image_reloads_resolves_all_hosts_lines_and_reads_the_clock_directly() {
    let image = Image::build();
    let record = fs::read_to_string(image.root.join("var/lib/dpkg/status.d/libc6")).expect("there");
    assert!(record.contains(&format!("\nVersion: {}\n", glibc_version())), "{record}");

    let port = free_port();
    let configure = |more: &str| {
        let lines = format!(
            "dataDir=/data\nadmin.enableServer=false\nclientPort={port}\n\
             clientPortAddress=127.0.0.1\n{more}"
        );
        fs::write(image.root.join("conf/zoo.cfg"), lines).expect("writable");
    };
    configure("");
    let log = image.directory.path.join("log");
    let file = fs::File::create(&log).expect("writable");
    let mut start = image.command(&["/docker-entrypoint.sh", "zkServer.sh", "start-foreground"]);
    let server = ChildGuard::spawn(start.stdout(file.try_clone().expect("a file")).stderr(file));
    wait_until_serving(port, || fs::read_to_string(&log).unwrap_or_default());

    let (address, pid) = ((Ipv4Addr::LOCALHOST, port).into(), server.id().to_string());
    let mut client = Client::connect(address);
    configure("4lw.commands.whitelist=srvr,ruok\n");
    let reload = image.oxkeeper(&["reload", "--pid", &pid]);
    assert_eq!(reload.code, Some(0), "{reload:?}");
    assert_eq!(four_letter(address, b"ruok").expect("an answer"), "imok");

    // Nothing listens at the address of the first line.
    let hosts = "127.0.0.9 member.example\n127.0.0.1 member.example\n";
    fs::write(image.root.join("etc/hosts"), hosts).expect("writable");
    let status = image.oxkeeper(&["status", &format!("member.example:{port}")]);
    assert_eq!(status.code, Some(0), "{status:?}");

    let trace = image.directory.path.join("trace");
    let mut strace = Command::new("strace");
    strace.args(["-fq", "-e", "trace=clock_gettime,epoll_wait,epoll_pwait", "-p", &pid, "-o"]);
    let _strace = ChildGuard::spawn(strace.arg(&trace));
    let count = |call: &str| fs::read_to_string(&trace).unwrap_or_default().matches(call).count();
    wait_until("traced reads", || {
        client.call_ok(&request::read(op::EXISTS, "/", false));
        count("epoll_") >= 200
    });
    assert_eq!(count("CLOCK_MONOTONIC"), 0, "this host's clock source may have no vDSO");
}

#[test]
#[ignore = "the binary is built once more; part of the release check"]
fn kerberos_is_refused_even_where_its_library_exists() {
    let image = Image::build();
    let file = |name: &str, content: &str| {
        let path = image.directory.path.join(name);
        fs::write(&path, content).expect("writable");
        path.display().to_string()
    };
    let login = format!(
        "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
         keyTab=\"{}\" principal=\"zookeeper/localhost@X.TEST\";",
        file("keytab", "\x05\x02")
    );
    let jaas = file("jaas.conf", &format!("Server {{ {login} }};\nClient {{ {login} }};\n"));
    let flag = format!("-Djava.security.auth.login.config={jaas}");
    let port = free_port();
    let config = file(
        "zoo.cfg",
        &format!(
            "dataDir=data\nadmin.enableServer=false\nclientPort={port}\n\
             authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
        ),
    );

    // Outside the image, because this machine has the library.
    let server = format!("127.0.0.1:{port}");
    for (arguments, logs_in) in [
        (&["preflight", &flag, &config][..], true),
        (&["server", &flag, &config], true),
        (&["cli", &flag, "-server", &server, "ls", "/"], true),
        (&["status", &flag, &server], false),
    ] {
        let mut command = Command::new(image.root.join("usr/bin/oxkeeper"));
        command.args(arguments);
        let Outcome { code, output, errors, .. } = run(command, &image.directory.path, "");

        let text = output + &errors;
        let is_refused = text.contains("libgssapi_krb5.so.2") && text.contains("-kerberos image");
        assert!(code.is_some_and(|code| code != 0), "{arguments:?}: {code:?}");
        assert_eq!(is_refused, logs_in, "{arguments:?}: {text}");
    }
}
