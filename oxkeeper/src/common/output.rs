//! The standard output and standard error of the tools.
//!
//! Logs, snapshots and answers of servers contain text that clients have chosen, and a terminal
//! would obey the escape sequences in it. So on a terminal control characters are shown as
//! `\u001b`. Files and pipes get the bytes unchanged, as from ZooKeeper's tools.

use oxkeeper_base::failure::Failure;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::process::ExitCode;

/// A stream that escapes control characters if it leads to a terminal.
pub(crate) struct EscapingWriter<W> {
    stream: W,
    is_terminal: bool,
}

/// Returns standard output.
pub(crate) fn stdout() -> EscapingWriter<io::Stdout> {
    wrap_stdout(io::stdout())
}

/// Wraps a stream that writes to standard output.
pub(crate) fn wrap_stdout<W>(stream: W) -> EscapingWriter<W> {
    EscapingWriter { stream, is_terminal: io::stdout().is_terminal() }
}

/// Returns buffered standard output, for long texts. The caller must call `flush`.
pub(crate) fn buffered_stdout() -> EscapingWriter<BufWriter<io::StdoutLock<'static>>> {
    wrap_stdout(BufWriter::with_capacity(64 << 10, io::stdout().lock()))
}

/// Returns standard error.
pub(crate) fn stderr() -> EscapingWriter<io::Stderr> {
    EscapingWriter { stream: io::stderr(), is_terminal: io::stderr().is_terminal() }
}

/// Prints a tool's error, if any, and returns its exit code.
pub(crate) fn to_exit_code(result: Result<u8, Failure>) -> ExitCode {
    match result {
        Ok(code) => ExitCode::from(code),
        Err(Failure { exit_code, message }) => {
            if !message.is_empty() {
                // Without standard error there is no way to report anything.
                let _ = writeln!(stderr(), "{message}");
            }
            ExitCode::from(exit_code)
        }
    }
}

impl<W: Write> Write for EscapingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.stream.write(bytes);
        }
        let escaped = oxkeeper_cli::for_terminal(&String::from_utf8_lossy(bytes));
        self.stream.write_all(escaped.as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
