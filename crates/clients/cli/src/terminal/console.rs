//! Writes to standard output and standard error from all threads, in order. If an event comes while
//! the user edits a line, that line is drawn again below it.
//!
//! Data, ACLs and names are chosen by other clients, and a terminal would obey the escape sequences
//! in them. So a stream that leads to a terminal passes [`text::for_terminal`]. Files and pipes get
//! the bytes unchanged, as from Java's client.

use crate::formats::failure::Failure;
use crate::formats::text;
use crate::terminal::interrupt;
use oxkeeper_base::unpoisoned;
use oxkeeper_driver::Event;
use oxkeeper_java_text::os_error_text;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::io::{BufWriter, ErrorKind, IsTerminal, Stdout, Write};
use std::process;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;

/// The bytes that go to a terminal between two checks for Ctrl-C.
const CHUNK_BYTES: usize = 4096;

/// Whether the process continues after the reader of standard output has finished.
static CONTINUES_WITHOUT_READER: AtomicBool = AtomicBool::new(false);
/// Whether the reader of standard output has finished.
static HAS_LOST_READER: AtomicBool = AtomicBool::new(false);

/// Standard output and standard error.
pub(crate) struct Console {
    streams: Mutex<Streams>,
    /// Whether to print watch events, as set by `printwatches`.
    pub prints_watches: AtomicBool,
    is_json: AtomicBool,
    /// Whether standard output is a terminal.
    pub prints_to_terminal: bool,
}

struct Streams {
    out: BufWriter<Stdout>,
    /// Line that the user is editing.
    editing: Option<EditedLine>,
    /// Receiver of events, which are then not printed.
    events: Option<Sender<Event>>,
}

impl Console {
    /// Creates the output of this process.
    pub(crate) fn new(is_json: bool) -> Self {
        let streams =
            Streams { out: BufWriter::new(std::io::stdout()), editing: None, events: None };
        Self {
            streams: Mutex::new(streams),
            prints_watches: AtomicBool::new(true),
            is_json: AtomicBool::new(is_json),
            prints_to_terminal: std::io::stdout().is_terminal(),
        }
    }

    /// Returns whether to print JSON instead of text.
    pub(crate) fn is_json(&self) -> bool {
        self.is_json.load(Ordering::Relaxed)
    }

    /// Returns whether events of the session, such as `AuthFailed`, are printed.
    pub(crate) fn prints_session_events(&self) -> bool {
        self.prints_watches.load(Ordering::Relaxed) && !self.is_json()
    }

    /// Returns whether both output streams are a terminal, so that no script depends on them.
    pub(crate) fn is_read_by_a_person(&self) -> bool {
        self.prints_to_terminal && std::io::stderr().is_terminal()
    }

    /// Discards the output instead of exiting once its reader has finished, as Java's client does.
    /// Otherwise `| head` or `| grep -q` would stop a script's writes, with exit code 0.
    pub(crate) fn continue_without_reader(&self) {
        CONTINUES_WITHOUT_READER.store(true, Ordering::Relaxed);
    }

    /// Returns whether the output is being discarded.
    pub(crate) fn has_lost_reader(&self) -> bool {
        HAS_LOST_READER.load(Ordering::Relaxed)
    }

    /// Chooses JSON or text.
    pub(crate) fn set_json(&self, is_json: bool) {
        self.is_json.store(is_json, Ordering::Relaxed);
    }

    fn with_streams<T>(&self, work: impl FnOnce(&mut Streams) -> T) -> T {
        work(&mut unpoisoned(self.streams.lock()))
    }

    /// Escapes control characters if standard output is a terminal.
    fn escape<'a>(&self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        if self.prints_to_terminal {
            text::for_terminal(&String::from_utf8_lossy(bytes)).into_bytes().into()
        } else {
            bytes.into()
        }
    }

    /// Writes to standard output. A signal truncates a long text on a terminal, which may be slow.
    fn write(&self, streams: &mut Streams, bytes: &[u8]) {
        // If a signal is already pending, this text is the interrupted command's report, which must
        // not be truncated.
        if !self.prints_to_terminal || interrupt::is_pending() {
            return ok_or_exit(streams.out.write_all(&self.escape(bytes)));
        }

        for chunk in self.escape(bytes).chunks(CHUNK_BYTES) {
            ok_or_exit(streams.out.write_all(chunk));
            if interrupt::is_pending() {
                break;
            }
        }
    }

    /// Prints text without a newline. It may stay in a buffer until [`Self::flush`].
    pub(crate) fn print(&self, text: &str) {
        self.bytes(text.as_bytes());
    }

    /// Prints bytes that need not be text.
    pub(crate) fn bytes(&self, bytes: &[u8]) {
        self.with_streams(|streams| self.write(streams, bytes));
    }

    /// Prints a line.
    pub(crate) fn line(&self, text: &str) {
        self.with_streams(|streams| {
            self.write(streams, text.as_bytes());
            ok_or_exit(streams.out.write_all(b"\n"));
        });
    }

    /// Prints a value as a line of JSON.
    pub(crate) fn value(&self, value: &Value) {
        self.line(&text::escape_controls(&value.to_string()));
    }

    /// Prints a line on standard error.
    pub(crate) fn error(&self, text: &str) {
        let text = match (std::io::stderr().is_terminal(), self.is_json()) {
            (true, _) => Cow::Owned(text::for_terminal(text)),
            (false, true) => Cow::Owned(text::escape_controls(text)),
            (false, false) => Cow::Borrowed(text),
        };

        self.with_streams(|streams| {
            ok_or_exit(streams.out.flush());
            // Without standard error there is no way to report anything.
            let _ = writeln!(std::io::stderr(), "{text}");
        });
    }

    /// Prints a failure on standard error, as text or as JSON.
    pub(crate) fn failure(&self, failure: &Failure) {
        let message = failure.message();
        let text = match failure {
            Failure::Reported => return,
            _ if !self.is_json() => message,
            Failure::Refused { error: Some((code, path)), .. } => {
                json!({"error": code.name(), "code": code.0, "path": path, "message": message})
                    .to_string()
            }
            _ => json!({"error": null, "message": message}).to_string(),
        };
        self.error(&text);
    }

    /// Writes buffered output.
    pub(crate) fn flush(&self) {
        self.with_streams(|streams| ok_or_exit(streams.out.flush()));
    }

    /// Sets or removes the line that the user is editing.
    pub(crate) fn edit(&self, editing: Option<EditedLine>) {
        self.with_streams(|streams| streams.editing = editing);
    }

    /// Redirects events to a channel, or prints them again with `None`.
    pub(crate) fn redirect_events(&self, events: Option<Sender<Event>>) {
        self.with_streams(|streams| streams.events = events);
    }

    /// Prints or redirects an event. The client's thread calls this.
    pub(crate) fn event(&self, event: Event) {
        self.with_streams(|streams| {
            if let Some(receiver) = &streams.events {
                let _ = receiver.send(event);
                return;
            }

            // In JSON output, only changes of watched znodes appear.
            if !self.prints_watches.load(Ordering::Relaxed)
                || (self.is_json() && event.kind == text::SESSION_EVENT)
            {
                return;
            }

            let text = if self.is_json() {
                text::escape_controls(&format!("{}\n", event_json(&event)))
            } else {
                format!("\nWATCHER::\n\n{}\n", text::event(&event))
            };

            if let Some(editing) = &mut streams.editing {
                text::update_prompt(&mut editing.prompt, event.state);
            }
            let (before, after) =
                streams.editing.as_ref().map_or_else(Default::default, EditedLine::around);
            let text = self.escape(text.as_bytes());
            ok_or_exit(
                streams.out.write_all(&[before.as_bytes(), &text, after.as_bytes()].concat()),
            );
            ok_or_exit(streams.out.flush());
        });
    }
}

/// The line that the user is editing.
#[derive(Clone, Debug)]
pub(crate) struct EditedLine {
    /// Prompt in front of it.
    pub prompt: String,
    /// Text typed so far.
    pub line: String,
    /// Position of the cursor in the text, bytes.
    pub cursor: usize,
    /// Width of the terminal.
    pub columns: usize,
}

impl EditedLine {
    /// Returns what to print before and after other output: the line is erased and drawn again
    /// below. One that is wider than the terminal is not erased.
    fn around(&self) -> (String, String) {
        let width = |text: &str| text.chars().count();
        let is_short = width(&self.prompt) + width(&self.line) < self.columns;
        let back = width(&self.line[self.cursor..]);
        let back = if back == 0 { String::new() } else { format!("\x1b[{back}D") };
        let before = if is_short { "\r\x1b[J" } else { "\n" };
        (before.to_owned(), format!("{}{}{back}", self.prompt, self.line))
    }
}

/// Formats an event as JSON.
pub(crate) fn event_json(event: &Event) -> Value {
    let path =
        if event.kind == text::SESSION_EVENT { Value::Null } else { event.path.clone().into() };
    let zxid = if event.zxid < 0 { Value::Null } else { format!("{:#x}", event.zxid).into() };
    json!({
        "event": text::event_type(event.kind),
        "state": text::event_state(event.state),
        "path": path,
        "zxid": zxid,
    })
}

/// Exits if the output cannot be written. The exit code is 0 if its reader has finished (`oxkeeper
/// cli ls -R / | head`), as with Java's client, and 1 for other errors such as a full disk. See also
/// [`Console::continue_without_reader`].
fn ok_or_exit(written: std::io::Result<()>) {
    match written {
        Ok(()) => {}
        // Ctrl-C also kills the reader of a pipe. Exiting here would lose the interrupted command's
        // report on standard error, and its exit status.
        Err(_) if interrupt::is_pending() => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {
            if !CONTINUES_WITHOUT_READER.load(Ordering::Relaxed) {
                process::exit(0);
            }
            HAS_LOST_READER.store(true, Ordering::Relaxed);
        }
        Err(error) => {
            let _ =
                writeln!(std::io::stderr(), "Cannot write the output: {}", os_error_text(&error));
            process::exit(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_line_is_redrawn_after_output() {
        let mut editing = EditedLine {
            prompt: "> ".to_owned(),
            line: "get /ü".to_owned(),
            cursor: 4,
            columns: 80,
        };
        assert_eq!(editing.around(), ("\r\x1b[J".to_owned(), "> get /ü\x1b[2D".to_owned()));
        editing.columns = 8;
        editing.cursor = editing.line.len();
        assert_eq!(editing.around(), ("\n".to_owned(), "> get /ü".to_owned()));
    }
}
