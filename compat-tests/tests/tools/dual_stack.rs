//! The address family that the tools use for a name with an IPv4 and an IPv6 address. Each tool
//! gets its own `/etc/hosts` in a mount namespace, which needs root.

use std::fs;
use std::process::Command;

use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::{Outcome, run};

const IPV4: &str = "127.0.0.1";
const IPV6: &str = "0:0:0:0:0:0:0:1";
const PREFER_IPV6: &str = "-Djava.net.preferIPv6Addresses=true";
const IPV4_ONLY: &str = "-Djava.net.preferIPv4Stack=true";

/// Runs a four-letter command and a shell command that both print the client's address.
fn run_tools(server: &Server, flags: &[&str]) -> [Outcome; 2] {
    let address = format!("zk.test:{}", server.port);
    let tools: [(&str, &[&str]); 2] =
        [("4lw", &["cons", &address]), ("cli", &["-server", &address, "whoami"])];
    tools.map(|(tool, arguments)| {
        fs::write(server.directory.join("hosts"), "::1 zk.test\n127.0.0.1 zk.test\n").unwrap();
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", r#"mount --bind hosts /etc/hosts; exec "$@""#, "sh"]);
        command.arg(oxkeeper_binary()).arg(tool).args(flags).args(arguments);
        run(command, &server.directory, "")
    })
}

#[test]
fn tools_try_the_preferred_family_and_fall_back_to_the_other() {
    for (listeners, flags, expected) in [
        (&[IPV4, IPV6][..], &[][..], Some(IPV4)),
        (&[IPV4, IPV6], &[PREFER_IPV6], Some(IPV6)),
        (&[IPV4, IPV6], &[PREFER_IPV6, IPV4_ONLY], Some(IPV4)),
        (&[IPV4], &[PREFER_IPV6], Some(IPV4)),
        (&[IPV6], &[], Some(IPV6)),
        (&[IPV6], &[IPV4_ONLY], None),
    ] {
        let directories = [(); 2].map(|()| TemporaryDirectory::new());
        let options = Options::test_defaults().line("clientPort", &free_port().to_string());
        let mut servers = Vec::new();
        for (listener, directory) in listeners.iter().zip(&directories) {
            let options = options.clone().line("clientPortAddress", listener);
            let server = Server::spawn_in(Subject::Oxkeeper, &options, &directory.path);
            server.wait_for_log("Serving on");
            servers.push(server);
        }

        for outcome in run_tools(&servers[0], flags) {
            let used = [IPV4, IPV6].into_iter().find(|address| outcome.output.contains(address));
            assert_eq!(used, expected, "{listeners:?} {flags:?}: {outcome:?}");
            assert_eq!(outcome.errors.contains("refused"), expected.is_none(), "{outcome:?}");
        }
    }
}
