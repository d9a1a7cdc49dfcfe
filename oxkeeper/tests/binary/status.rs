//! `status` on a running ensemble: its table, and the login that it shares with the other tools.

use crate::ensemble::Ensemble;
use oxkeeper_testkit::wait_for_ok;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread;

/// Waits until `status --cluster` has these rows, given as id, vote and lag, and this fault
/// tolerance. `named` are the servers on its command line.
fn expect(ensemble: &Ensemble, named: &[usize], rows: &[(usize, &str)], fault_tolerance: &str) {
    let mut command = Command::new(crate::binary());
    command.args(["status", "--cluster"]);
    command.args(named.iter().map(|id| ensemble.address(*id).to_string()));

    wait_for_ok(fault_tolerance, || {
        let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
        let has_row = |(id, cells): &(usize, &str)| {
            text.lines().any(|line| {
                let words: Vec<&str> = line.split_whitespace().collect();
                words[0] == ensemble.address(*id).to_string() && words[2..5].join(" ") == *cells
            })
        };

        let is_expected = text.starts_with("ADDRESS ")
            && rows.iter().all(has_row)
            && text.contains(&format!("\nfault tolerance: {fault_tolerance}\n"));
        if is_expected { Ok(()) } else { Err(text) }
    });
}

#[test]
fn table_follows_the_start_and_the_removal_of_a_voter() {
    let mut ensemble = Ensemble::new();
    for id in [1, 2, 3] {
        ensemble.configure(id, 3, "reconfigEnabled=true\nskipACL=yes");
    }

    ensemble.spawn(1);
    ensemble.spawn(2);
    let rows = [(1, "1 yes 0"), (2, "2 yes 0"), (3, "3 yes -")];
    expect(&ensemble, &[1], &rows, "0 more voters may fail (2 of 3 in sync)");

    ensemble.spawn(3);
    expect(&ensemble, &[1], &[(3, "3 yes 0")], "1 more voter may fail (3 of 3 in sync)");

    ensemble.connect(1).reconfig(None, Some("3"), None, -1).unwrap();
    expect(&ensemble, &[1, 3], &[(3, "3 no -")], "0 more voters may fail (2 of 2 in sync)");
}

/// Returns the address of a relay that makes a server look like ZooKeeper, which has no `hlth`.
fn without_hlth(server: SocketAddr) -> String {
    let relay = move |mut client: TcpStream| -> io::Result<()> {
        let mut start = [0; 4];
        client.read_exact(&mut start)?;
        if start == *b"hlth" {
            return Ok(());
        }

        let mut server = TcpStream::connect(server)?;
        server.write_all(&start)?;
        let mut requests = client.try_clone()?;
        let mut receiver = server.try_clone()?;
        thread::spawn(move || io::copy(&mut requests, &mut receiver));
        io::copy(&mut server, &mut client)?;
        client.shutdown(Shutdown::Both)
    };

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || relay(client));
        }
    });
    address
}

#[test]
fn sessions_of_the_tools_use_the_login_and_report_its_rejection() {
    const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let mut ensemble = Ensemble::new();
    let login = |name: &str, password: &str| {
        let file = ensemble.directory.path().join(name);
        let text = format!(
            "Server {{ {MODULE} user_ops=\"secret\"; }};\n\
             Client {{ {MODULE} username=\"ops\" password=\"{password}\"; }};"
        );
        std::fs::write(&file, text).unwrap();
        format!("-Djava.security.auth.login.config={}", file.display())
    };
    let right = login("right", "secret");
    let wrong = login("wrong", "other");
    let missing = format!("{right}.missing");

    let options = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
                   sessionRequireClientSASLAuth=true\n4lw.commands.whitelist=srvr";
    for id in [1, 2] {
        ensemble.configure(id, 2, options);
        ensemble.spawn_with(id, &[&right, "-Dzookeeper.fips-mode=false"]);
    }
    for id in [1, 2] {
        ensemble.expect(id, "srvr", "Mode: ");
    }

    let first = without_hlth(ensemble.address(1));
    let second = ensemble.address(2).to_string();
    for (arguments, code, part) in [
        (&["status", &right, "--cluster", &first][..], 0, second.as_str()),
        (&["status", &wrong, "--cluster", &first], 1, "SASL authentication failed"),
        (&["status", &missing, "--cluster", &first], 1, "No such file"),
        (&["status", &missing, &first], 0, first.as_str()),
        (&["bench", &wrong, &first], 1, "SASL authentication failed"),
        (&["cli", &wrong, "-server", &first, "-waitforconnection", "ls", "/"], 1, "= AuthFailed"),
    ] {
        let output = Command::new(crate::binary()).args(arguments).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && text.contains(part), "{arguments:?}: {text}");
    }
}
