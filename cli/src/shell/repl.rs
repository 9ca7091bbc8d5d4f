//! The interactive loop: reads statements over several lines, runs them, and keeps going after errors.
mod tables;

use std::{
    fs,
    io::{self, IsTerminal},
    path::PathBuf,
    process::Command,
};

use ancho_sql::redact::{cut_before_secrets, redacted};
use anyhow::Context;
use rustyline::{CompletionType, Config, Editor, error::ReadlineError, history::FileHistory};
use tokio::runtime::Handle;

use super::{
    catalog,
    complete::{Names, PromptHelper},
    hints::caret,
    render::{Expanded, Format},
    runner::{self, Settings},
    split::split,
};
use crate::{connection::Connection, output::one_line};

/// The shell's own commands: name, arguments, what it does.
pub(super) const COMMANDS: [(&str, &str, &str); 11] = [
    ("\\i", "FILE", "run the statements of a file"),
    ("\\e", "", "edit the last statement in $EDITOR"),
    ("\\maxrows", "N|all", "how many rows a table shows"),
    ("\\dn", "", "list schemas"),
    ("\\d", "[NAME]", "list tables, or describe one"),
    ("\\timing", "[on|off]", "tell how long statements take"),
    ("\\x", "[on|off|auto]", "write rows as blocks of name and value"),
    ("\\format", "table|csv|json", "how rows are written"),
    ("\\refresh", "", "read the names for completion again"),
    ("\\?", "", "this list"),
    ("\\q", "", "leave (also Ctrl-D)"),
];

const MAX_ROWS: u64 = 100;
const PROMPT: &str = "ancho> ";
const IN_TRANSACTION: &str = "ancho*> ";
const IN_FAILED_TRANSACTION: &str = "ancho!> ";
const CONTINUED: &str = "   ... ";
const HISTORY_ENTRIES: usize = 5000;

/// A session at the prompt.
pub struct Repl {
    connection: Connection,
    settings: Settings,
    names: Names,
    handle: Handle,
    last_statement: String,
    /// What the next prompt starts with.
    draft: String,
    is_transaction_failed: bool,
}

/// Whether the loop goes on.
#[derive(PartialEq, Eq)]
enum Next {
    Prompt,
    Leave,
}

impl Repl {
    /// A session over a connection. `handle` is the runtime that runs the statements.
    #[must_use]
    pub fn new(connection: Connection, settings: Settings, handle: Handle) -> Self {
        Self {
            connection,
            settings,
            names: Names::default(),
            handle,
            last_statement: String::new(),
            draft: String::new(),
            is_transaction_failed: false,
        }
    }

    /// Reads and runs until the end. Blocks, so it has a thread of its own.
    ///
    /// # Errors
    /// The terminal cannot be read or written.
    pub fn run(mut self) -> anyhow::Result<()> {
        let config = Config::builder()
            .completion_type(CompletionType::List)
            .max_history_size(HISTORY_ENTRIES)?
            .history_ignore_space(true)
            .build();
        let mut editor: Editor<PromptHelper, FileHistory> = Editor::with_config(config)?;
        editor.set_helper(Some(PromptHelper::new(self.names.clone())));
        let history = history_path();
        if let Some(path) = history.as_ref().filter(|path| path.exists())
            && let Err(error) = editor.load_history(path)
        {
            eprintln!("the history in {} cannot be read: {error}", path.display());
        }
        println!("ancho {}, connected to {}", env!("CARGO_PKG_VERSION"), self.connection.url());
        println!("End statements with `;`. \\? lists commands, \\q leaves.");
        self.refresh_names();
        self.settings.width = Some(terminal_width());
        self.settings.max_rows = io::stdout().is_terminal().then_some(MAX_ROWS);
        let mut pending = String::new();
        loop {
            let prompt = match self.connection.in_transaction() {
                _ if !pending.is_empty() => CONTINUED,
                true if self.is_transaction_failed => IN_FAILED_TRANSACTION,
                true => IN_TRANSACTION,
                false => PROMPT,
            };
            match editor.readline_with_initial(prompt, (&std::mem::take(&mut self.draft), "")) {
                Ok(line) => {
                    if line.trim() == "\\e" && !pending.is_empty() && !split(&pending).open {
                        self.last_statement = std::mem::take(&mut pending);
                    }
                    let text = std::mem::take(&mut pending) + &line;
                    let (next, rest, is_recalled) = self.take(&text);
                    // A statement with a secret is left out: recalled with `***`, it would make that the password.
                    if is_recalled && !text.trim().is_empty() && redacted(&text) == text {
                        editor.add_history_entry(text.trim_end())?;
                        if let Some(path) = &history {
                            // A history that cannot be kept is no reason to stop.
                            let _ = editor.append_history(path);
                        }
                    }
                    if next == Next::Leave {
                        break;
                    }
                    pending = rest;
                }
                Err(ReadlineError::Interrupted) => pending.clear(),
                Err(ReadlineError::Eof) => {
                    println!();
                    break;
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.handle.block_on(self.connection.leave_transaction());
        Ok(())
    }

    /// Runs what is complete in a text. Gives the rest to be continued, and whether the text may enter the history.
    fn take(&mut self, text: &str) -> (Next, String, bool) {
        let text = match text.trim().trim_end_matches(';').to_ascii_lowercase().as_str() {
            "quit" | "exit" => "\\q",
            "help" | "?" => "\\?",
            _ => text,
        };
        if text.trim_start().starts_with('\\') {
            let next = self.command(text.trim().trim_end_matches(';')).unwrap_or_else(|error| {
                eprintln!("error: {}", one_line(&error));
                Next::Prompt
            });
            return (next, String::new(), true);
        }
        let found = split(text);
        for statement in &found.statements {
            if !self.statement(&statement.sql) {
                // The mistake may be in the quotes of a password.
                return (Next::Prompt, String::new(), cut_before_secrets(text) == text);
            }
        }
        match found.rest {
            Some(rest) => (Next::Prompt, rest.sql + "\n", false),
            None if found.open => (Next::Prompt, text.to_owned() + "\n", false),
            None => (Next::Prompt, String::new(), true),
        }
    }

    /// Runs one statement; Ctrl-C ends it. Tells errors itself; `false` means that those behind it are left out.
    fn statement(&mut self, sql: &str) -> bool {
        self.settings.width = self.settings.width.map(|_| terminal_width());
        let handle = self.handle.clone();
        let ran = handle.block_on(async {
            let mut out = io::stdout();
            tokio::select! {
                ran = runner::run(&mut self.connection, sql, &self.settings, &mut out) => Some(ran),
                _ = tokio::signal::ctrl_c() => None,
            }
        });
        self.last_statement = format!("{sql};\n");
        let is_in_doubt = self.is_transaction_failed || !matches!(ran, Some(Ok(_)));
        self.is_transaction_failed = is_in_doubt && self.connection.in_transaction() && !self.takes_queries();
        match ran {
            Some(Ok(ran)) => {
                if ran.changed {
                    self.refresh_names();
                }
                true
            }
            Some(Err(error)) => {
                eprintln!("error: {}", one_line(&error));
                if let Some(place) = caret(sql, &error) {
                    eprintln!("{place}");
                }
                false
            }
            None => {
                eprintln!("cancelled");
                false
            }
        }
    }

    /// Not every error aborts a transaction, and Flight SQL does not tell its state.
    fn takes_queries(&self) -> bool {
        self.handle.block_on(self.connection.clone().query_all("SELECT 1")).is_ok()
    }

    fn include(&mut self, file: &str) -> anyhow::Result<()> {
        anyhow::ensure!(!file.is_empty(), "\\i needs a file");
        let found = split(&fs::read_to_string(file).with_context(|| format!("read {file}"))?);
        anyhow::ensure!(!found.open, "{file} ends inside quotes or a comment");
        for statement in found.statements.into_iter().chain(found.rest) {
            anyhow::ensure!(
                self.statement(&statement.sql),
                "{file} stopped at the statement in line {}",
                statement.line
            );
        }
        Ok(())
    }

    /// The text goes to the prompt, so that leaving the editor runs nothing.
    fn edit(&mut self) -> anyhow::Result<()> {
        let file = tempfile::Builder::new().suffix(".sql").tempfile()?;
        fs::write(file.path(), &self.last_statement)?;
        let status = Command::new("sh").args(["-c", r#"${VISUAL:-${EDITOR:-vi}} "$0""#]).arg(file.path()).status()?;
        anyhow::ensure!(status.success(), "the editor failed ({status}); set EDITOR");
        fs::read_to_string(file.path())?.trim_end().clone_into(&mut self.draft);
        Ok(())
    }

    /// Carries one backslash command out, without a prompt. Blocks.
    ///
    /// # Errors
    /// It is unknown, or fails.
    pub fn run_command(mut self, line: &str) -> anyhow::Result<()> {
        let done = self.command(line);
        let was_open = self.handle.block_on(self.connection.leave_transaction());
        anyhow::ensure!(done.is_err() || !was_open, "the file ends inside a transaction, which was rolled back");
        done.map(drop)
    }

    fn command(&mut self, line: &str) -> anyhow::Result<Next> {
        let (name, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let argument = argument.trim();
        match name {
            "\\q" => return Ok(Next::Leave),
            "\\?" | "\\h" => {
                for (name, arguments, what) in COMMANDS {
                    println!("{:<26} {what}", format!("{name} {arguments}"));
                }
                println!("{:<26} cancels the running statement", "Ctrl-C");
            }
            "\\d" | "\\dt" if argument.is_empty() => self.list_tables()?,
            "\\d" => self.describe(argument)?,
            "\\dt" | "\\dn" | "\\e" if !argument.is_empty() => anyhow::bail!("{name} takes no argument"),
            "\\copy" => anyhow::bail!("`\\copy` is no command; use `ancho import`, or `ancho sql --format csv`"),
            "\\dn" => {
                let sql = "SELECT schema_name FROM information_schema.schemata ORDER BY 1";
                self.handle.block_on(runner::run(&mut self.connection, sql, &self.settings, &mut io::stdout()))?;
            }
            "\\i" => self.include(argument.trim_matches('\''))?,
            "\\e" => self.edit()?,
            "\\maxrows" if argument == "all" => self.settings.max_rows = None,
            "\\maxrows" => {
                self.settings.max_rows = Some(argument.parse::<u64>().ok().context("\\maxrows takes a number, or all")?)
            }
            "\\timing" => {
                self.settings.timing = on_or_off(argument, !self.settings.timing)?;
                println!("timing is {}", if self.settings.timing { "on" } else { "off" });
            }
            "\\x" => {
                self.settings.expanded = match argument {
                    "on" => Expanded::On,
                    "off" => Expanded::Off,
                    "auto" => Expanded::Auto,
                    "" if self.settings.expanded == Expanded::On => Expanded::Auto,
                    "" => Expanded::On,
                    other => anyhow::bail!("\\x takes on, off or auto, not `{other}`"),
                };
                println!("blocks are {}", format!("{:?}", self.settings.expanded).to_lowercase());
            }
            "\\format" => {
                self.settings.format = match argument {
                    "table" => Format::Table,
                    "csv" => Format::Csv,
                    "json" => Format::Json,
                    other => anyhow::bail!("\\format takes table, csv or json, not `{other}`"),
                };
            }
            "\\refresh" => self.refresh_names(),
            other => anyhow::bail!("`{other}` is no command; \\? lists them"),
        }
        Ok(Next::Prompt)
    }

    /// Completion without names is no failure, so errors are kept silent. On a clone, so that a lost session is
    /// left for the next statement to report.
    fn refresh_names(&mut self) {
        let handle = self.handle.clone();
        if let Ok(tables) = handle.block_on(catalog::tables(&mut self.connection.clone(), None)) {
            self.names.set(&tables);
        }
    }
}

fn on_or_off(argument: &str, otherwise: bool) -> anyhow::Result<bool> {
    match argument {
        "" => Ok(otherwise),
        "on" => Ok(true),
        "off" => Ok(false),
        other => anyhow::bail!("write on or off, not `{other}`"),
    }
}

/// Width of the terminal in columns. Some do not tell it and say 0.
#[must_use]
pub fn terminal_width() -> usize {
    comfy_table::Table::new().width().filter(|width| *width > 0).map_or(120, usize::from)
}

/// `$XDG_STATE_HOME/ancho/sql_history`, or the same under `~/.local/state`; its folder is made.
fn history_path() -> Option<PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state = set("XDG_STATE_HOME").or_else(|| set("HOME").map(|home| home.join(".local/state")))?;
    let folder = state.join("ancho");
    ancho_core::private::directory(&folder).ok()?;
    Some(folder.join("sql_history"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_is_on_or_off() {
        assert!(on_or_off("maybe", true).is_err());
    }
}
