//! Holds a reload at the moment when the old binary is gone and the new one has not begun.
//!
//! The binary on the disk is replaced by a script that runs the real one. Only when it finds
//! itself in the server's own process, and not in that of the check, it first waits for a line
//! from a named pipe.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread::JoinHandle;

use oxkeeper_compat_tests::servers::reload::{Installation, try_reload};
use oxkeeper_compat_tests::servers::subject::{Server, TemporaryDirectory, oxkeeper_binary};
use oxkeeper_compat_tests::servers::tools::Outcome;

pub(super) struct PausedReload {
    fifo: PathBuf,
    command: JoinHandle<Outcome>,
    _directory: TemporaryDirectory,
}

impl PausedReload {
    /// Begins a reload, and waits until the old binary is gone.
    pub(super) fn begin(server: &Server, installation: &Installation) -> PausedReload {
        PausedReload::begin_with(server, installation, "")
    }

    /// The same with a binary that does not announce that it can import TLS connections.
    pub(super) fn begin_without_tls(server: &Server, installation: &Installation) -> PausedReload {
        let hide = format!("{:?} \"$@\" | sed 's/\"tls\"/\"other\"/'; exit", oxkeeper_binary());
        PausedReload::begin_with(server, installation, &format!("else {hide}; "))
    }

    /// `in_check` is the script's `else` branch, which runs in the process of the check.
    fn begin_with(server: &Server, installation: &Installation, in_check: &str) -> PausedReload {
        let directory = TemporaryDirectory::new();
        let [fifo, reached] = ["gate", "reached"].map(|name| directory.path.join(name));
        assert!(Command::new("mkfifo").arg(&fifo).status().expect("mkfifo runs").success());
        let process = server.process_id();
        let script = format!(
            "#!/bin/bash\nif [ $$ = {process} ]; then : >{reached:?}; read -r _ <{fifo:?}; \
             {in_check}fi\nexec -a \"$0\" {:?} \"$@\"\n",
            oxkeeper_binary()
        );
        installation.write(script.as_bytes(), 0o755);
        let command = std::thread::spawn(move || try_reload(process));
        server.wait_until("the pause", || reached.exists() || command.is_finished());
        assert!(reached.exists(), "{:?}\n{}", command.join(), server.log_tail());
        installation.link(&oxkeeper_binary());
        PausedReload { fifo, command, _directory: directory }
    }

    /// Lets the new binary begin, and returns the result of the reload.
    pub(super) fn resume(self) -> Outcome {
        fs::write(&self.fifo, "\n").expect("the script reads it");
        self.outcome()
    }

    /// Waits for the result of the reload.
    pub(super) fn outcome(self) -> Outcome {
        self.command.join().expect("no panic")
    }
}
