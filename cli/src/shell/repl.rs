//! The interactive loop: reads statements over several lines, runs them, and keeps going after errors.
use std::{
    fs,
    io::{self, IsTerminal, Write},
    path::PathBuf,
    process::Command,
};

use ancho_sql::redact::redacted;
use anyhow::Context;
use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch, StringArray},
    datatypes::Schema,
};
use datafusion::common::TableReference;
use rustyline::{CompletionType, Config, Editor, error::ReadlineError, history::FileHistory};
use tokio::runtime::Handle;

use super::{
    catalog,
    complete::{Names, PromptHelper},
    hints::caret,
    render::{Expanded, Format, Renderer},
    runner::{self, Extras, Settings},
    split::split,
};
use crate::{
    connection::{Connection, Outcome},
    output::{escaped, one_line},
};

/// The shell's own commands: name, arguments, what it does.
pub const COMMANDS: [(&str, &str, &str); 7] = [
    ("\\d", "[NAME]", "list tables, or describe one"),
    ("\\timing", "[on|off]", "tell how long statements take"),
    ("\\x", "[on|off|auto]", "write rows as blocks of name and value"),
    ("\\format", "table|csv|json", "how rows are written"),
    ("\\refresh", "", "read the names for completion again"),
    ("\\?", "", "this list"),
    ("\\q", "", "leave (also Ctrl-D)"),
];

/// The length of [`COMMANDS`] is released.
const MORE_COMMANDS: [(&str, &str, &str); 4] = [
    ("\\i", "FILE", "run the statements of a file"),
    ("\\e", "", "edit the last statement in $EDITOR"),
    ("\\maxrows", "N|all", "how many rows a table shows"),
    ("\\dn", "", "list schemas"),
];

pub(super) fn commands() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    MORE_COMMANDS.into_iter().chain(COMMANDS)
}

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
    pub(crate) extras: Extras,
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
            extras: Extras::default(),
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
        self.extras.max_rows = io::stdout().is_terminal().then_some(MAX_ROWS);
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
                    let (next, rest, complete) = self.take(&text);
                    // A statement with a secret is left out: recalled with `***`, it would make that the password.
                    if complete && !text.trim().is_empty() && redacted(&text) == text {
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

    /// Runs what is complete in a text. Gives the rest to be continued, and whether everything was taken.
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
                return (Next::Prompt, String::new(), true);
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
        self.settings.width = Some(terminal_width());
        let handle = self.handle.clone();
        let ran = handle.block_on(async {
            let mut out = io::stdout();
            tokio::select! {
                ran = runner::run_with(&mut self.connection, sql, &self.settings, self.extras, &mut out) => Some(ran),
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
        self.handle.block_on(async {
            match self.connection.clone().run("SELECT 1").await {
                Ok(Outcome::Rows(rows)) => rows.collect().await.is_ok(),
                _ => false,
            }
        })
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
                for (name, arguments, what) in commands() {
                    println!("{:<26} {what}", format!("{name} {arguments}"));
                }
                println!("{:<26} cancels the running statement", "Ctrl-C");
            }
            "\\d" | "\\dt" if argument.is_empty() => self.list_tables()?,
            "\\d" => self.describe(argument)?,
            "\\dn" => {
                let sql = "SELECT schema_name FROM information_schema.schemata ORDER BY 1";
                self.handle.block_on(runner::run(&mut self.connection, sql, &self.settings, &mut io::stdout()))?;
            }
            "\\i" => self.include(argument.trim_matches('\''))?,
            "\\e" if argument.is_empty() => self.edit()?,
            "\\e" => anyhow::bail!("\\e takes no argument"),
            "\\maxrows" if argument == "all" => self.extras.max_rows = None,
            "\\maxrows" => {
                self.extras.max_rows = Some(argument.parse::<u64>().ok().context("\\maxrows takes a number, or all")?)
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

    fn list_tables(&mut self) -> anyhow::Result<()> {
        let handle = self.handle.clone();
        let tables = handle.block_on(catalog::tables(&mut self.connection, None))?;
        let tables: Vec<_> = tables.iter().filter(|t| !t.is_system()).collect();
        if tables.is_empty() {
            println!("there are no tables yet");
            return Ok(());
        }
        let column = |text: fn(&catalog::TableEntry) -> String| -> ArrayRef {
            std::sync::Arc::new(StringArray::from_iter_values(tables.iter().map(|t| text(t))))
        };
        show(RecordBatch::try_from_iter([
            ("schema", column(|t| t.schema.clone())),
            ("name", column(|t| t.name.clone())),
            ("type", column(|t| t.kind.to_lowercase())),
            ("columns", column(|t| t.columns.fields().len().to_string())),
        ])?)
    }

    fn describe(&mut self, name: &str) -> anyhow::Result<()> {
        let handle = self.handle.clone();
        let tables = handle.block_on(catalog::tables(&mut self.connection, None))?;
        let Some(table) = find(&tables, name) else {
            anyhow::bail!("there is no table {}; \\d lists those there are", TableReference::parse_str(name).table());
        };
        let key = handle.block_on(catalog::primary_key(&mut self.connection, table)).unwrap_or_default();
        println!("{} {}.{}", table.kind.to_lowercase(), table.schema, escaped(&table.name));
        show(columns_of(&table.columns)?)?;
        if !key.is_empty() {
            println!("primary key: {}", escaped(&key.join(", ")));
        }
        let status = handle.block_on(self.connection.cluster_status());
        let name =
            if table.schema == "public" { table.name.clone() } else { format!("{}.{}", table.schema, table.name) };
        if let Some(found) = status.ok().and_then(|s| s.tables.into_iter().find(|t| t.name == name)) {
            println!(
                "{} in {}, {}",
                crate::output::counted(found.rows, "row"),
                crate::output::counted(found.partitions, "partition"),
                crate::output::size(found.bytes)
            );
        }
        Ok(())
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

fn columns_of(schema: &Schema) -> anyhow::Result<RecordBatch> {
    let fields = schema.fields();
    let names: ArrayRef = std::sync::Arc::new(StringArray::from_iter_values(fields.iter().map(|f| f.name().as_str())));
    let types: ArrayRef =
        std::sync::Arc::new(StringArray::from_iter_values(fields.iter().map(|f| catalog::sql_type(f.data_type()))));
    let nullable: ArrayRef =
        std::sync::Arc::new(fields.iter().map(|f| Some(f.is_nullable())).collect::<BooleanArray>());
    Ok(RecordBatch::try_from_iter([("column", names), ("type", types), ("nullable", nullable)])?)
}

fn show(batch: RecordBatch) -> anyhow::Result<()> {
    let mut out = io::stdout();
    let mut renderer = Renderer::new(&mut out, Format::Table, Expanded::Off, Some(terminal_width()), batch.schema())?;
    renderer.add(&batch)?;
    renderer.finish()?;
    Ok(out.flush()?)
}

/// The table with exactly this name, else the one that SQL would read, else the name in lower case; `public` first.
fn find<'t>(tables: &'t [catalog::TableEntry], name: &str) -> Option<&'t catalog::TableEntry> {
    let readings =
        [TableReference::bare(name), TableReference::parse_str(name), TableReference::parse_str(&name.to_lowercase())];
    // Quotes keep the case.
    let readings = &readings[..if name.contains('"') { 2 } else { 3 }];
    readings.iter().find_map(|wanted| {
        let named = tables.iter().filter(|t| t.name == wanted.table() && wanted.schema().is_none_or(|s| s == t.schema));
        named.min_by_key(|t| (t.schema != "public", t.schema.clone()))
    })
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
    fs::create_dir_all(&folder).ok()?;
    Some(folder.join("sql_history"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exact_name_comes_before_the_folded_one() {
        let tables = ["orders", "Mixed", "mixed", "a.b", "Odd\"Name"].map(|name| catalog::TableEntry {
            catalog: None,
            schema: "public".into(),
            name: name.into(),
            kind: "TABLE".into(),
            columns: Schema::empty(),
        });
        for (written, found) in [
            ("Orders", Some("orders")),
            ("PUBLIC.orders", Some("orders")),
            ("\"Orders\"", None),
            ("Mixed", Some("Mixed")),
            ("MIXED", Some("mixed")),
            ("a.b", Some("a.b")),
            ("\"a.b\"", Some("a.b")),
            ("public.\"a.b\"", Some("a.b")),
            ("\"Odd\"\"Name\"", Some("Odd\"Name")),
            ("system.orders", None),
        ] {
            assert_eq!(find(&tables, written).map(|table| table.name.as_str()), found, "{written}");
        }
        assert!(on_or_off("maybe", true).is_err());
    }
}
