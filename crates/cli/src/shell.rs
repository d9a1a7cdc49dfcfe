//! Reads and runs commands until `quit`, `exit` or the end of the input. On a terminal there is a
//! line editor that completes commands and paths. A single command from the command line runs here,
//! too.

use crate::commands::{self, Context};
use crate::console::{Console, EditedLine};
use crate::failure::Failure;
use crate::session::{Session, Target, sort};
use crate::{path, text, tokens, top};
use oxkeeper_base::unpoisoned;
use oxkeeper_java_text::Zone;
use rustix::termios::tcgetwinsize;
use rustyline::completion::{Completer, Pair};
use rustyline::hint::Hinter;
use rustyline::{CompletionType, Config, Editor};
use std::collections::BTreeMap;
use std::io::BufRead;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

/// An interactive or scripted session of commands.
pub struct Shell {
    target: Target,
    session: Shared,
    console: Arc<Console>,
    zone: Zone,
    version: String,
    /// Lines by their numbers.
    history: BTreeMap<i32, String>,
    command_count: i32,
    /// Tokens of the last line that was not empty.
    last_tokens: Option<Vec<String>>,
    exit_code: u8,
    /// Whether a user sits at a terminal.
    is_terminal: bool,
}

/// The session, which `connect` replaces and the completion of paths uses.
type Shared = Arc<Mutex<Arc<Session>>>;

fn current(shared: &Shared) -> Arc<Session> {
    unpoisoned(shared.lock()).clone()
}

/// Number of lines that `history` prints before the current one.
const HISTORY_SHOWN: i32 = 10;

impl Shell {
    /// Creates a shell for a session.
    pub fn new(
        target: Target,
        session: Session,
        console: Arc<Console>,
        version: String,
        is_terminal: bool,
    ) -> Self {
        Self {
            target,
            session: Arc::new(Mutex::new(Arc::new(session))),
            console,
            zone: Zone::local(),
            version,
            history: BTreeMap::new(),
            command_count: 0,
            last_tokens: None,
            exit_code: 0,
            is_terminal,
        }
    }

    /// Runs a single command, and returns the exit code.
    pub fn run_single(mut self, tokens: Vec<String>) -> u8 {
        let _ = self.run(tokens);
        self.console.flush();
        self.exit_code
    }

    /// Runs lines until the end of the input, and returns the exit code.
    pub fn run_lines(mut self) -> u8 {
        if !self.console.is_json {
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
            match read {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
            let end = line
                .iter()
                .rposition(|byte| !matches!(byte, b'\n' | b'\r'))
                .map_or(0, |last| last + 1);
            let text = text::data(&line[..end]).into_owned();
            if self.line(&text).is_break() {
                return;
            }
        }
    }

    fn edit_lines(&mut self) {
        let config =
            Config::builder().completion_type(CompletionType::List).auto_add_history(true).build();
        let Ok(mut editor) = Editor::<PathHelper, _>::with_config(config) else {
            return self.read_lines();
        };
        let console = self.console.clone();
        editor.set_helper(Some(PathHelper {
            session: self.session.clone(),
            console,
            prompt: String::new(),
            columns: 0,
        }));
        loop {
            let prompt = format!(
                "[zk: {}({}) {}] ",
                self.target.servers,
                text::prompt_state(current(&self.session).state()),
                self.command_count
            );
            self.console.flush();
            if let Some(helper) = editor.helper_mut() {
                helper.prompt.clone_from(&prompt);
                helper.columns =
                    tcgetwinsize(std::io::stdout()).map_or(0, |size| usize::from(size.ws_col));
                helper.line_changed("", 0);
            }
            let read = editor.readline(&prompt);
            self.console.edit(None);
            match read {
                Ok(line) if self.line(&line).is_continue() => {}
                _ => return,
            }
        }
    }

    /// Runs a line, and returns whether to continue.
    fn line(&mut self, line: &str) -> ControlFlow<()> {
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
    fn run(&mut self, tokens: Vec<String>) -> ControlFlow<()> {
        match self.dispatch(tokens) {
            Ok(flow) => {
                if flow.is_continue() {
                    self.exit_code = 0;
                }
                flow
            }
            Err(failure) => self.report(&failure),
        }
    }

    fn report(&mut self, failure: &Failure) -> ControlFlow<()> {
        self.exit_code = failure.exit_code();
        if let (true, Failure::Refused { error: Some((code, path)), .. }) =
            (self.console.is_json, failure)
        {
            let value = serde_json::json!({"error": code.name(), "code": code.0, "path": path, "message": failure.message()});
            self.console.error(&value.to_string());
        } else if self.console.is_json {
            self.console.error(
                &serde_json::json!({"error": null, "message": failure.message()}).to_string(),
            );
        } else {
            self.console.error(&failure.message());
        }
        match failure {
            // Java's client ends with the exception. On a terminal the user can try again.
            Failure::Uncaught(_) if !self.is_terminal => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn dispatch(&mut self, tokens: Vec<String>) -> Result<ControlFlow<()>, Failure> {
        let name = tokens.first().map_or("", String::as_str);
        match name {
            "help" => {
                self.console.line(&commands::help());
                return Ok(ControlFlow::Continue(()));
            }
            "top" => {
                top::run(
                    &self.target.servers,
                    &tokens[1..],
                    &self.target.properties,
                    self.is_terminal,
                )?;
                return Ok(ControlFlow::Continue(()));
            }
            _ if !commands::is_known(name) => {
                self.console.error(&commands::java_usage());
                return Err(Failure::unknown_command(name));
            }
            "quit" | "exit" => {
                current(&self.session).close();
                return Ok(ControlFlow::Break(()));
            }
            _ => {}
        }
        if let Some(flow) = self.built_in(name, &tokens)?
            && flow.is_break()
        {
            return Ok(flow);
        }
        // zkCli checks this after built-in commands, too.
        let session = current(&self.session);
        if !session.is_alive() {
            self.console.line("Not connected");
            return Ok(ControlFlow::Continue(()));
        }
        if let Some(command) = commands::find(name) {
            let context = Context {
                session: &session,
                console: &self.console,
                zone: &self.zone,
                version: &self.version,
                is_terminal: self.is_terminal,
            };
            command.run(&context, tokens)?;
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Runs a built-in command. `None` if it is another one.
    fn built_in(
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
                current(&self.session).close();
                if let Some(servers) = argument {
                    self.target.servers.clone_from(servers);
                }
                let session = Arc::new(Session::open(&self.target, &self.console)?);
                *unpoisoned(self.session.lock()) = session;
            }
            _ => return Ok(None),
        }
        Ok(Some(ControlFlow::Continue(())))
    }

    fn redo(&mut self, number: &str) -> Result<ControlFlow<()>, Failure> {
        let number = text::decode_number(number)?;
        let line = self.history.get(&number).filter(|_| number < self.command_count).cloned();
        let line = line.ok_or_else(|| Failure::refused("Command index out of range"))?;
        let tokens = self.tokenize(&line)?;
        if tokens.first().is_some_and(|name| name == "redo") {
            return Err(Failure::refused("No redoing redos"));
        }
        self.history.insert(self.command_count, line);
        Ok(self.run(tokens))
    }
}

/// Completes commands and paths, and tells the console which line is being edited.
#[derive(rustyline::Helper, rustyline::Highlighter, rustyline::Validator)]
struct PathHelper {
    session: Shared,
    console: Arc<Console>,
    prompt: String,
    columns: usize,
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
            return Ok((
                start,
                names
                    .map(|name| Pair { display: name.to_owned(), replacement: format!("{name} ") })
                    .collect(),
            ));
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

    /// Returns the children whose names begin with `prefix`. None without a connection, since the
    /// completion must not wait.
    fn children(&self, parent: &str, prefix: &str) -> Vec<Pair> {
        let session = current(&self.session);
        if !session.state().is_connected() {
            return Vec::new();
        }
        let Ok((mut names, _)) = session.call(parent, |zk| zk.children(parent, false)) else {
            return Vec::new();
        };
        // The editor prints them itself. Servers refuse control characters in paths.
        names.retain(|name| name.starts_with(prefix) && !name.contains(char::is_control));
        sort(&mut names);
        names
            .into_iter()
            .map(|name| Pair { replacement: path::child(parent, &name), display: name })
            .collect()
    }
}
