//! The line editor of the interactive shell, which completes commands and paths.

use crate::commands;
use crate::formats::path;
use crate::formats::tokens::Flaw;
use crate::session::{Session, sort};
use crate::terminal::console::{Console, EditedLine};
use crate::terminal::files;
use crate::terminal::interrupt;
use oxkeeper_kernel::process::preserving_action;
use rustix::termios::tcgetwinsize;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Editor};
use signal_hook::consts::SIGINT;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// After a completion has waited this long for the server, any key cancels it. A signal cannot
/// cancel it, because Ctrl-C is an ordinary key while a line is edited.
const COMPLETION_WAIT: Duration = Duration::from_secs(1);

/// Reads lines from the terminal.
pub(crate) struct LineEditor(Editor<PathHelper, DefaultHistory>);

impl LineEditor {
    /// Returns `None` if the terminal cannot be set up.
    pub(crate) fn new() -> Option<Self> {
        let config =
            Config::builder().completion_type(CompletionType::List).auto_add_history(true).build();
        // The editor's own handler would swallow Ctrl-C while a command runs.
        preserving_action(SIGINT, || Editor::with_config(config)).ok().map(Self)
    }

    /// Discards what was typed or pasted ahead. The terminal does that on Ctrl-C, but the editor
    /// has its own buffer and no way to clear it.
    pub(crate) fn discard_input(mut self) -> Option<Self> {
        let history = std::mem::take(self.0.history_mut());
        preserving_action(SIGINT, || drop(self));
        let mut editor = Self::new()?;
        *editor.0.history_mut() = history;
        Some(editor)
    }

    /// Reads a line, or several pasted ones. The text is empty after Ctrl-C.
    /// Returns `None` at the end of the input.
    pub(crate) fn read(
        &mut self,
        prompt: &str,
        session: &Arc<Session>,
        console: &Arc<Console>,
    ) -> Option<Result<String, Flaw>> {
        let helper = PathHelper {
            session: session.clone(),
            console: console.clone(),
            prompt: prompt.to_owned(),
            columns: tcgetwinsize(std::io::stdout()).map_or(0, |size| usize::from(size.ws_col)),
        };

        console.flush();
        helper.line_changed("", 0);
        self.0.set_helper(Some(helper));

        let read = self.0.readline(prompt);
        console.edit(None);
        match read {
            Err(ReadlineError::Interrupted) => {
                console.error("To leave the shell, type quit or press Ctrl-D.");
                Some(Ok(String::new()))
            }
            Err(ReadlineError::Io(error)) if error.kind() == ErrorKind::InvalidData => {
                Some(Err(Flaw::InvalidText))
            }
            read => read.ok().map(Ok),
        }
    }
}

/// Completes commands and paths, and tells the console which line is being edited.
#[derive(rustyline::Helper, rustyline::Highlighter)]
struct PathHelper {
    session: Arc<Session>,
    console: Arc<Console>,
    prompt: String,
    columns: usize,
}

/// Accepts every line, and clears a pending SIGINT. The editor calls this on Enter, while Ctrl-C is
/// still an ordinary key. A signal from before this point was therefore not meant for the new
/// command, and any later signal is.
impl Validator for PathHelper {
    fn validate(&self, _: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        interrupt::reset();
        Ok(ValidationResult::Valid(None))
    }
}

/// Gives no hints. The editor calls this after each change of the line.
impl Hinter for PathHelper {
    type Hint = String;

    fn hint(&self, line: &str, position: usize, _: &rustyline::Context<'_>) -> Option<String> {
        self.line_changed(line, position);
        None
    }
}

impl Completer for PathHelper {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let typed = &line[..position];
        let start = typed.rfind([' ', '\t']).map_or(0, |at| at + 1);
        let token = &typed[start..];
        if !token.starts_with('/') {
            let names =
                commands::names().into_iter().filter(|name| start == 0 && name.starts_with(token));
            let candidate =
                |name: &str| Pair { display: name.to_owned(), replacement: format!("{name} ") };
            return Ok((start, names.map(candidate).collect()));
        }

        let (parent, prefix) = token.rsplit_once('/').unwrap_or(("", token));
        let parent = if parent.is_empty() { "/" } else { parent };
        Ok((start, self.children(parent, prefix)))
    }
}

impl PathHelper {
    fn line_changed(&self, line: &str, cursor: usize) {
        self.console.edit(Some(EditedLine {
            prompt: self.prompt.clone(),
            line: line.to_owned(),
            cursor,
            columns: self.columns,
        }));
    }

    /// Returns the children whose names begin with `prefix`. The list is empty without a
    /// connection, since the completion must not wait for one.
    fn children(&self, parent: &str, prefix: &str) -> Vec<Pair> {
        let session = self.session.clone();
        if !session.state().is_connected() {
            return Vec::new();
        }

        interrupt::reset();
        let path = parent.to_owned();
        let list = move || session.call(&path, |zk| zk.children(&path, false));
        let start = Instant::now();
        let is_cancelled =
            || start.elapsed() >= COMPLETION_WAIT && files::has_input(Duration::ZERO);
        let Some(Ok((mut names, _))) = interrupt::run_until(list, is_cancelled) else {
            return Vec::new();
        };

        // The editor prints the names without the console's escaping, so drop those with control
        // characters. No valid name is lost, because servers refuse such characters in paths.
        names.retain(|name| name.starts_with(prefix) && !name.contains(char::is_control));
        sort(&mut names);
        names
            .into_iter()
            .map(|name| Pair { replacement: path::child(parent, &name), display: name })
            .collect()
    }
}
