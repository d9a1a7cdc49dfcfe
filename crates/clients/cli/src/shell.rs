//! Reads and runs commands until `quit`, `exit` or the end of the input. On a terminal there is a
//! line editor that completes commands and paths. A single command from the command line runs here,
//! too.

pub(crate) mod editor;
pub(crate) mod invocation;
pub mod manual;
pub(crate) mod suggestion;

use crate::commands::{self, CommonOptions, Context};
use crate::formats::failure::{EXIT_INTERRUPTED, Failure, Origin};
use crate::formats::text;
use crate::formats::tokens::{self, Line};
use crate::session::{Session, Target};
use crate::shell::editor::LineEditor;
use crate::terminal::console::Console;
use crate::terminal::interrupt;
use crate::top;
use oxkeeper_java_text::{Zone, bounded, os_error_text};
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// An interactive or scripted session of commands.
pub(crate) struct Shell {
    target: Target,
    session: Arc<Session>,
    console: Arc<Console>,
    zone: Zone,
    version: String,
    /// The lines that were entered, by command number. They are not decoded, so that `redo` finds
    /// the same flaws.
    history: BTreeMap<i32, Vec<u8>>,
    command_count: i32,
    /// Tokens of the last line that was not empty.
    last_tokens: Option<Vec<String>>,
    exit_code: u8,
    /// Whether standard input and standard output are both a terminal.
    is_terminal: bool,
    /// Set if an option before the command was ignored.
    refusal_of_changes: Option<Failure>,
    /// Whether the current line was refused, although zkCli makes no such refusal.
    is_line_skipped: bool,
}

/// Number of lines that `history` prints before the current one.
const HISTORY_SHOWN: i32 = 10;
/// Number of skipped lines that the end of a script names.
const MAX_NAMED_LINES: usize = 20;

impl Shell {
    /// Creates a shell for a session.
    pub(crate) fn new(
        target: Target,
        session: Session,
        console: Arc<Console>,
        version: String,
        is_terminal: bool,
    ) -> Self {
        Self {
            target,
            session: Arc::new(session),
            console,
            zone: Zone::local(),
            version,
            history: BTreeMap::new(),
            command_count: 0,
            last_tokens: None,
            exit_code: 0,
            is_terminal,
            refusal_of_changes: None,
            is_line_skipped: false,
        }
    }

    /// Runs a single command, and returns the exit code.
    pub(crate) fn run_single(mut self, tokens: Vec<String>) -> u8 {
        let _ = self.run(Line { tokens, flaw: None });
        self.console.flush();
        self.exit_code
    }

    /// Runs lines until the end of the input, and returns the exit code.
    pub(crate) fn run_lines(mut self, refusal_of_changes: Option<Failure>) -> u8 {
        self.refusal_of_changes = refusal_of_changes;
        if !self.console.is_json() {
            self.console.line("Welcome to ZooKeeper!");
            // Scripts look for this line of Java's client, which tells whether there is a prompt.
            self.console.line(if self.is_terminal {
                "JLine support is enabled"
            } else {
                "JLine support is disabled"
            });
            self.console.flush();
        }

        if self.is_terminal {
            self.edit_lines()
        } else {
            self.read_lines()
        }
        self.console.flush();
        self.exit_code
    }

    /// Runs a script, which fails if it has skipped a line.
    fn read_lines(&mut self) {
        let mut skipped = Vec::new();
        for number in 1u64.. {
            // The lock is not kept: `import -` and `set --file -` read the rest of the input.
            let read = bounded::read_line(std::io::stdin().lock());
            let line = match read {
                Ok(line) if line.is_empty() => break,
                Ok(line) => line,
                // The script cannot continue, because the next line may never begin.
                Err(error) => {
                    let message = format!("Cannot read standard input: {}", os_error_text(&error));
                    let _ = self.report(&Failure::refused(message));
                    break;
                }
            };

            let end = line
                .iter()
                .rposition(|byte| !matches!(byte, b'\n' | b'\r'))
                .map_or(0, |last| last + 1);
            let flow = self.run_line(&line[..end]);
            if std::mem::take(&mut self.is_line_skipped) {
                skipped.push(number);
            }
            if flow.is_break() {
                break;
            }
        }

        // A person who types the lines has seen each refusal.
        if !skipped.is_empty() && !std::io::stdin().is_terminal() {
            let _ = self.report(&skipped_lines_failure(&skipped));
        }
    }

    fn edit_lines(&mut self) {
        let Some(mut editor) = LineEditor::new() else { return self.read_lines() };
        interrupt::set_interactive();

        loop {
            let state = self.session.state_for_prompt();
            let prompt = text::prompt(&self.target.servers, state, self.command_count);
            let text = match editor.read(&prompt, &self.session, &self.console) {
                None => return,
                Some(Ok(text)) => text,
                Some(Err(flaw)) => {
                    let _ = self.report(&Failure::refused(flaw.to_string()));
                    // The rest of the line must not run as a command.
                    let Some(cleared) = editor.discard_input() else { return };
                    editor = cleared;
                    continue;
                }
            };

            for line in tokens::split_commands(&text) {
                if self.run_line(line.as_bytes()).is_break() {
                    return;
                }
                // Ctrl-C also cancels the commands that were pasted or typed ahead.
                if self.exit_code == EXIT_INTERRUPTED {
                    let Some(cleared) = editor.discard_input() else { return };
                    editor = cleared;
                    break;
                }
            }
        }
    }

    /// Runs a line, and returns whether to continue.
    fn run_line(&mut self, bytes: &[u8]) -> ControlFlow<()> {
        if bytes.is_empty() {
            return ControlFlow::Continue(());
        }

        self.history.insert(self.command_count, bytes.to_owned());
        let flow = match self.tokenize(bytes) {
            Ok(line) => self.run(line),
            Err(failure) => self.report(&failure),
        };
        self.command_count += 1;
        self.console.flush();
        flow
    }

    /// Splits a line into tokens. As in zkCli, a line without tokens (a lone quote) gets those of
    /// the previous command. Its flaw keeps it from repeating a change.
    fn tokenize(&mut self, bytes: &[u8]) -> Result<Line, Failure> {
        let Line { tokens, flaw } = tokens::parse(bytes);
        if !tokens.is_empty() {
            self.last_tokens = Some(tokens);
        }
        match self.last_tokens.clone() {
            Some(tokens) => Ok(Line { tokens, flaw }),
            None => Err(Failure::uncaught("NullPointerException", "no command")),
        }
    }

    /// Runs a command, sets the exit code, and returns whether to continue.
    fn run(&mut self, mut line: Line) -> ControlFlow<()> {
        let options = CommonOptions::take(&mut line.tokens);
        if let Some(help) = manual::requested_help(&line.tokens, options.wants_help) {
            self.console.line(&help);
            self.exit_code = 0;
            return ControlFlow::Continue(());
        }

        let was_json = self.console.is_json();
        self.console.set_json(was_json || options.is_json);
        let flow = self.run_interruptibly(line);
        self.console.set_json(was_json);
        flow
    }

    fn run_interruptibly(&mut self, line: Line) -> ControlFlow<()> {
        // The command that `redo` repeats sets the exit code.
        let is_redo = matches!(&line.tokens[..], [name, _, ..] if name == "redo");

        interrupt::begin_command();
        let result = interrupt::check().map_err(Failure::from).and_then(|()| self.dispatch(line));
        self.console.flush();
        let changes = self.session.take_changes();

        let flow = match result {
            result if interrupt::is_pending() => {
                if std::io::stderr().is_terminal() {
                    // The terminal has echoed ^C.
                    self.console.error("");
                }
                // Print the command's own failure only if it is the error of a request. Other
                // failures are consequences of the signal, which the summary explains.
                if let Err(failure @ Failure::Refused { error: Some(_), .. }) = &result {
                    let _ = self.report(failure);
                }
                let flow = self.report(&Failure::Interrupted(changes.summary()));
                result.unwrap_or(flow)
            }
            Ok(flow) => {
                if flow.is_continue() && !is_redo {
                    self.exit_code = 0;
                }
                flow
            }
            Err(failure) => self.report(&failure),
        };

        interrupt::reset();
        flow
    }

    fn report(&mut self, failure: &Failure) -> ControlFlow<()> {
        self.exit_code = failure.exit_code();
        self.is_line_skipped |=
            matches!(failure, Failure::Refused { origin: Origin::Oxkeeper, .. });
        self.console.failure(failure);

        match failure {
            // Java's client exits with the exception. On a terminal the user can try again.
            Failure::Uncaught(_) if !self.is_terminal => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn dispatch(&mut self, Line { tokens, flaw }: Line) -> Result<ControlFlow<()>, Failure> {
        let name = tokens.first().map_or("", String::as_str);
        if let Some(flaw) = flaw
            && (commands::is_change(&tokens) || name == "redo")
        {
            return Err(Failure::skipped(flaw.to_string()));
        }
        if let Some(refusal) = &self.refusal_of_changes
            && commands::is_lasting_change(&tokens)
        {
            return Err(refusal.clone().into_skipped());
        }

        match name {
            "top" => {
                top::run(
                    &self.target.servers,
                    &tokens[1..],
                    &self.target.properties,
                    self.session.last_login().as_ref().or(self.target.credentials.as_ref()),
                    self.is_terminal,
                )?;
                return Ok(ControlFlow::Continue(()));
            }
            _ if commands::find(name).is_none() => return Err(self.unknown_command(name)),
            // zkCli's "Not connected" below goes to standard output, where a script would mistake
            // it for a result of these commands.
            "find" | "du" if !self.session.is_alive() => {
                return Err(Failure::refused("Not connected"));
            }
            "quit" | "exit" => {
                self.session.close();
                return Ok(ControlFlow::Break(()));
            }
            _ => {}
        }

        let built_in = self.run_built_in(name, &tokens)?;
        if built_in.is_some_and(|flow| flow.is_break()) {
            return Ok(ControlFlow::Break(()));
        }

        // zkCli checks this after built-in commands, too.
        if !self.session.is_alive() {
            self.console.line("Not connected");
            let is_done = built_in.is_some() || name == "close";
            return if is_done { Ok(ControlFlow::Continue(())) } else { Err(Failure::Reported) };
        }

        if let Some(command) = commands::find(name) {
            let context = Context {
                session: &self.session,
                target: &self.target,
                console: &self.console,
                zone: &self.zone,
                version: &self.version,
                is_terminal: self.is_terminal,
            };
            command.run(&context, tokens)?;
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Returns the failure for an unknown command. Scripts get zkCli's usage text and message.
    fn unknown_command(&self, name: &str) -> Failure {
        if self.console.is_read_by_a_person() {
            return Failure::unknown_command(suggestion::for_unknown_command(name));
        }

        self.console.error(&commands::java_usage());
        Failure::unknown_command(format!("Command not found: Command not found {name}"))
    }

    /// Runs a command that the shell implements itself. Returns `None` for any other command.
    fn run_built_in(
        &mut self,
        name: &str,
        tokens: &[String],
    ) -> Result<Option<ControlFlow<()>>, Failure> {
        let argument = tokens.get(1);
        match (name, argument) {
            ("redo", Some(number)) => return self.redo(number).map(Some),
            ("history", _) => {
                for number in (self.command_count - HISTORY_SHOWN).max(0)..=self.command_count {
                    let line =
                        self.history.get(&number).map_or("null".into(), |line| text::data(line));
                    self.console.line(&format!("{number} - {line}"));
                }
            }
            ("printwatches", None) => {
                let is_on = self.console.prints_watches.load(Ordering::Relaxed);
                self.console.line(&format!("printwatches is {}", if is_on { "on" } else { "off" }));
            }
            ("printwatches", Some(requested)) => {
                self.console.prints_watches.store(requested == "on", Ordering::Relaxed)
            }
            ("connect", _) => {
                self.session.close();
                if let Some(servers) = argument {
                    self.target.servers.clone_from(servers);
                }
                self.session = Arc::new(Session::open(&self.target, &self.console)?);
                let servers = &self.target.servers;
                self.session.summarize_changes(format!(
                    "The shell has left its session, and is connecting to {servers}"
                ));
            }
            _ => return Ok(None),
        }
        Ok(Some(ControlFlow::Continue(())))
    }

    fn redo(&mut self, number: &str) -> Result<ControlFlow<()>, Failure> {
        let number = text::decode_number(number)?;
        let is_earlier_command = number < self.command_count;
        let line = if is_earlier_command { self.history.get(&number).cloned() } else { None };
        let line = line.ok_or_else(|| Failure::refused("Command index out of range"))?;
        let repeated = self.tokenize(&line)?;
        if repeated.tokens.first().is_some_and(|name| name == "redo") {
            return Err(Failure::refused("No redoing redos"));
        }

        self.history.insert(self.command_count, line);
        Ok(self.run(repeated))
    }
}

fn skipped_lines_failure(numbers: &[u64]) -> Failure {
    let (named, others) = numbers.split_at(numbers.len().min(MAX_NAMED_LINES));
    let named: Vec<String> = named.iter().map(|number| format!("line {number}")).collect();
    let others =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Failure::refused(format!(
        "The script is incomplete: skipped {}{others}; see the errors above",
        named.join(", ")
    ))
}
