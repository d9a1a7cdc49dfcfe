//! Reads and runs commands until `quit`, `exit` or the end of the input. On a terminal there is a
//! line editor that completes commands and paths. A single command from the command line runs here,
//! too.

pub(crate) mod editor;
pub(crate) mod invocation;
pub mod manual;
pub(crate) mod suggestion;

use crate::commands::{self, CommonOptions, Context};
use crate::formats::failure::{EXIT_INTERRUPTED, Failure, Frontend};
use crate::formats::text;
use crate::formats::tokens;
use crate::session::{Session, Target};
use crate::shell::editor::LineEditor;
use crate::terminal::console::Console;
use crate::terminal::interrupt;
use crate::top;
use oxkeeper_java_text::Zone;
use std::collections::BTreeMap;
use std::io::{BufRead, IsTerminal};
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
    frontend: Frontend,
    /// The lines that were entered, by command number.
    history: BTreeMap<i32, String>,
    command_count: i32,
    /// Tokens of the last line that was not empty.
    last_tokens: Option<Vec<String>>,
    exit_code: u8,
    /// Whether standard input and standard output are both a terminal.
    is_terminal: bool,
}

/// Number of lines that `history` prints before the current one.
const HISTORY_SHOWN: i32 = 10;

impl Shell {
    /// Creates a shell for a session.
    pub(crate) fn new(
        target: Target,
        session: Session,
        console: Arc<Console>,
        version: String,
        frontend: Frontend,
        is_terminal: bool,
    ) -> Self {
        Self {
            target,
            session: Arc::new(session),
            console,
            zone: Zone::local(),
            version,
            frontend,
            history: BTreeMap::new(),
            command_count: 0,
            last_tokens: None,
            exit_code: 0,
            is_terminal,
        }
    }

    /// Runs a single command, and returns the exit code.
    pub(crate) fn run_single(mut self, tokens: Vec<String>) -> u8 {
        let _ = self.run(tokens);
        self.console.flush();
        self.exit_code
    }

    /// Runs lines until the end of the input, and returns the exit code.
    pub(crate) fn run_lines(mut self) -> u8 {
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

    fn read_lines(&mut self) {
        let mut line = Vec::new();
        loop {
            line.clear();
            // The lock is not kept: `import -` and `set --file -` read the rest of the input.
            let read = std::io::stdin().lock().read_until(b'\n', &mut line);
            if matches!(read, Ok(0) | Err(_)) {
                return;
            }

            let end = line
                .iter()
                .rposition(|byte| !matches!(byte, b'\n' | b'\r'))
                .map_or(0, |last| last + 1);
            let text = text::data(&line[..end]).into_owned();
            if self.run_line(&text).is_break() {
                return;
            }
        }
    }

    fn edit_lines(&mut self) {
        let Some(mut editor) = LineEditor::new() else { return self.read_lines() };
        interrupt::set_interactive();

        loop {
            let prompt = format!(
                "[zk: {}({}) {}] ",
                self.target.servers,
                text::prompt_state(self.session.state()),
                self.command_count
            );
            let Some(text) = editor.read(&prompt, &self.session, &self.console) else { return };

            for line in tokens::split_commands(&text) {
                if self.run_line(line).is_break() {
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
    fn run_line(&mut self, line: &str) -> ControlFlow<()> {
        if line.is_empty() {
            return ControlFlow::Continue(());
        }

        self.history.insert(self.command_count, line.to_owned());
        let flow = match self.tokenize(line) {
            Ok(tokens) => self.run(tokens),
            Err(failure) => self.report(&failure),
        };
        self.command_count += 1;
        self.console.flush();
        flow
    }

    /// Splits a line into tokens. As in zkCli, a line without tokens (a lone quote) repeats the
    /// previous command.
    fn tokenize(&mut self, line: &str) -> Result<Vec<String>, Failure> {
        let tokens = tokens::split(line);
        if !tokens.is_empty() {
            self.last_tokens = Some(tokens);
        }
        self.last_tokens
            .clone()
            .ok_or_else(|| Failure::uncaught("NullPointerException", "no command"))
    }

    /// Runs a command, sets the exit code, and returns whether to continue.
    fn run(&mut self, mut tokens: Vec<String>) -> ControlFlow<()> {
        let options = CommonOptions::take(&mut tokens);
        if let Some(help) = manual::requested_help(&tokens, options.wants_help) {
            self.console.line(&help);
            self.exit_code = 0;
            return ControlFlow::Continue(());
        }

        let was_json = self.console.is_json();
        self.console.set_json(was_json || options.is_json);
        let flow = self.run_interruptibly(tokens);
        self.console.set_json(was_json);
        flow
    }

    fn run_interruptibly(&mut self, tokens: Vec<String>) -> ControlFlow<()> {
        interrupt::begin_command();
        let result = interrupt::check().map_err(Failure::from).and_then(|()| self.dispatch(tokens));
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
                if flow.is_continue() {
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
        self.console.failure(failure);

        match failure {
            // Java's client exits with the exception. On a terminal the user can try again.
            Failure::Uncaught(_) if !self.is_terminal => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn dispatch(&mut self, tokens: Vec<String>) -> Result<ControlFlow<()>, Failure> {
        let name = tokens.first().map_or("", String::as_str);
        match name {
            "top" => {
                top::run(
                    &self.target.servers,
                    &tokens[1..],
                    &self.target.properties,
                    self.is_terminal,
                )?;
                return Ok(ControlFlow::Continue(()));
            }
            _ if commands::find(name).is_none() => return Err(self.unknown_command(name)),
            // zkCli's "Not connected" below has exit code 0. A script would mistake that for an
            // empty result of these commands, so they fail instead.
            "find" | "du" if !self.session.is_alive() => {
                return Err(Failure::refused("Not connected"));
            }
            "quit" | "exit" => {
                self.session.close();
                return Ok(ControlFlow::Break(()));
            }
            _ => {}
        }

        if let Some(flow) = self.run_built_in(name, &tokens)?
            && flow.is_break()
        {
            return Ok(flow);
        }

        // zkCli checks this after built-in commands, too.
        if !self.session.is_alive() {
            self.console.line("Not connected");
            return Ok(ControlFlow::Continue(()));
        }

        if let Some(command) = commands::find(name) {
            let context = Context {
                session: &self.session,
                target: &self.target,
                frontend: self.frontend,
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
                    let line = self.history.get(&number).map_or("null", String::as_str);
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
        let tokens = self.tokenize(&line)?;
        if tokens.first().is_some_and(|name| name == "redo") {
            return Err(Failure::refused("No redoing redos"));
        }

        self.history.insert(self.command_count, line);
        Ok(self.run(tokens))
    }
}
