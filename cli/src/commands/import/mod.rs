//! `ancho import`: files on this machine into a table, as one write.
//!
//! The files are read here by the cluster's own connector, and their rows are sent by Flight SQL bulk ingestion.
mod additions;
mod bad_rows;
mod keys;
mod options;
mod paths;
mod read;
mod report;
mod scratch;
pub(super) mod send;
mod table;
mod unpack;
mod workbook;

use std::{
    io::{self, Write},
    path::PathBuf,
    time::Instant,
};

use ancho_connectors::file::Splits;
use ancho_control::state::TableName;
use ancho_core::{
    error::{Error, ErrorKind},
    table_options::{ON_CONFLICT, TIME_COLUMN},
};
use ancho_files::{Columns, Sieve};
use ancho_scheduler::ingested_table;
use anyhow::{Context, bail, ensure};
use arrow::datatypes::{FieldRef, Schema};
use arrow_flight::sql::{CommandStatementIngest, TableDefinitionOptions, TableExistsOption, TableNotExistOption};
use datafusion::common::TableReference;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::oneshot;

pub(super) use self::options::show_flags_in_messages;
use self::{
    additions::Additions,
    bad_rows::Report,
    keys::Keys,
    options::FileOptions,
    scratch::Scratch,
    unpack::{UnpackOptions, Unpacked},
};
use crate::{
    commands::connect_args::ConnectArgs,
    connection::Connection,
    names,
    output::{counted, escaped, time},
    progress::Progress,
};

/// What to import, and into which table.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Files, directories or quoted patterns, all of one format; `-` is standard input. They are loaded together or not at all
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// The table; by default named after the first file. It is created if it is missing, else the rows are appended
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// Replace the table atomically: its rows, columns, partitioning, key and options
    #[arg(long)]
    replace: bool,
    /// Partition a new table by these columns or expressions, such as "region, bucket(8, id)"
    #[arg(long, value_name = "LIST")]
    partition_by: Vec<String>,
    /// Primary key columns of a new table
    #[arg(long, value_name = "LIST")]
    primary_key: Vec<String>,
    /// What a repeated primary key does in a new table, now and later: fail, which is the default, or replace the earlier row
    #[arg(long, value_name = "ACTION", value_parser = ["error", "replace"])]
    on_conflict: Option<String>,
    /// The version column of a new table: of rows with one primary key, the one with the greatest value stays
    #[arg(long, value_name = "COLUMN")]
    time_column: Option<String>,
    /// SQL type of a column of a new table, such as zip=VARCHAR, instead of the inferred one; may be repeated
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = table::column_type)]
    types: Vec<(String, String)>,
    /// Append only to these columns of an existing table, and skip the other columns of the files
    #[arg(long, value_name = "LIST", value_delimiter = ',', conflicts_with = "replace")]
    columns: Vec<String>,
    /// Add the columns and struct fields that the files have and an existing table lacks
    #[arg(long, conflicts_with_all = ["replace", "columns", "no_header"])]
    add_columns: bool,
    /// Show the columns, the notes and the first rows, check all rows, and load nothing
    #[arg(long)]
    dry_run: bool,
    /// Load the good rows of CSV or JSON, and write the others to this new file, as JSON Lines with file, line and reason
    #[arg(long, value_name = "FILE")]
    bad_rows: Option<PathBuf>,
    #[command(flatten)]
    target: ConnectArgs,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    unpack: UnpackOptions,
}

/// Loads the files and says how many rows they had.
///
/// # Errors
/// A file cannot be read or does not fit the table, or the cluster refuses the rows. No table has changed then.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let files = args.files.iter().map(|path| paths::absolute(path)).collect::<anyhow::Result<Vec<_>>>()?;
    if args.bad_rows.is_none() && !files.iter().any(|path| unpack::is_stream(path) || unpack::is_packed(path)) {
        return Box::pin(import(args, files, PathBuf::new())).await;
    }
    let dir = ancho_core::private::temporary("ancho-import-").context("create a directory in TMPDIR")?;
    // The signal's default would leave the directory behind.
    tokio::select! {
        ended = Box::pin(import(args, files, dir.path().canonicalize()?)) => ended,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
    }
}

async fn import(mut args: Args, files: Vec<PathBuf>, scratch_dir: PathBuf) -> anyhow::Result<()> {
    let start = Instant::now();
    let mut connection = args.target.connect().await?;
    let target = Target::of(&mut connection, &args, &files).await?;
    args.unpack.cells = args.options.of_sheets();
    let (options, (sender, receiver)) = (args.unpack.clone(), oneshot::channel());
    // Not a task of the runtime, which would wait for standard input at its end.
    std::thread::spawn(move || {
        let mut scratch = Scratch::new(scratch_dir, options.max_unpacked_mb);
        let _ = sender.send(Unpacked::of(&files, &options, &mut scratch).map(|unpacked| (unpacked, scratch)));
    });
    let (unpacked, mut scratch) = receiver.await.context("the input cannot be unpacked")??;
    if unpacked.sheets > 0 {
        args.options.read_sheets()?;
    }
    let progress = Progress::new();
    let mut report = args.bad_rows.clone().map(Report::new);
    let loaded = load(&mut connection, &args, target, (unpacked, &mut scratch), report.as_mut(), &progress).await;
    progress.clear();
    let is_unknown =
        |error: &anyhow::Error| error.downcast_ref::<Error>().is_some_and(|own| own.kind == ErrorKind::Unknown);
    // After an unknown outcome, the other rows may be in the table.
    if let Some(report) = &mut report
        && loaded.as_ref().err().is_none_or(is_unknown)
    {
        report.keep();
    }
    let summary = loaded.map_err(|mut error| {
        if let Some(own) = error.downcast_mut::<Error>() {
            own.message = scratch.with_names(&own.message);
        }
        error
    })?;
    Ok(writeln!(io::stdout().lock(), "{summary} in {}", time(start.elapsed()))?)
}

/// The table, and what it needs of the files.
struct Target {
    name: TableReference,
    /// Of a table that the rows are appended to.
    existing: Option<Schema>,
    key: Vec<String>,
    declared: Vec<FieldRef>,
    columns: Columns,
}

/// What an append to a table with this schema needs of the files.
fn appended(args: &Args, shown: &str, schema: &Schema, declared: &[FieldRef]) -> anyhow::Result<Columns> {
    let new = if args.add_columns { additions::new_columns(schema, declared) } else { Vec::new() };
    let schema = &Schema::new([schema.fields().to_vec(), new].concat());
    let fields = table::targets(shown, schema, &args.columns, declared)?;
    let strict = args.columns.is_empty() || args.options.no_header;
    Ok(Columns::Given { fields, strict, is_copy: false, exact: Some(table::exact(schema, declared)) })
}

impl Target {
    async fn of(connection: &mut Connection, args: &Args, files: &[PathBuf]) -> anyhow::Result<Self> {
        let name = match &args.table {
            Some(written) => names::table(connection, written).await?,
            None => {
                let name =
                    files.first().filter(|path| !unpack::is_stream(path)).and_then(|path| table::default_name(path));
                TableReference::bare(name.context("the file's name gives no table name: use --table")?)
            }
        };
        let (shown, declared) = (name.table(), table::declared(connection, &args.types).await?);
        let existing = if args.replace { None } else { table::columns(connection, &name).await? };
        let (key, columns) = match &existing {
            Some(schema) => {
                let columns = appended(args, shown, schema, &declared)?;
                (table::key(connection, &name).await?, columns)
            }
            None => {
                ensure!(args.columns.is_empty(), "--columns needs an existing table, and there is no table {shown}");
                (table::key_names(&args.primary_key), Columns::Inferred { declared: declared.clone(), stored: None })
            }
        };
        Ok(Self { name, existing, key, declared, columns })
    }

    /// The columns that take no NULL.
    fn required(&self) -> Vec<String> {
        let fields =
            self.existing.iter().flat_map(|schema| schema.fields().iter()).filter(|field| !field.is_nullable());
        fields.map(|field| field.name()).chain(&self.key).cloned().collect()
    }

    /// How many rows a load of these keys would bring together with the stored ones, and how many keys they have.
    async fn count_keys(&self, connection: &mut Connection, keys: Option<Keys>) -> anyhow::Result<(u64, u64)> {
        let mut keys = keys.context("the files lack a column of the key")?;
        if self.existing.is_some() {
            keys.check_limit(table::rows(connection, &self.name).await.unwrap_or(0))?;
            let mut batches = table::scan(connection, &self.name, &self.key).await?;
            while let Some(batch) = batches.try_next().await? {
                keys.add(&batch)?;
            }
        }
        Ok((keys.rows(), keys.distinct()?))
    }

    /// The note on the rows that a load of these keys would replace. Fails if the table would refuse them.
    async fn repeats(
        &self,
        connection: &mut Connection,
        args: &Args,
        keys: Option<Keys>,
    ) -> anyhow::Result<Option<String>> {
        let asked = args.on_conflict.as_ref().map_or(args.time_column.is_some(), |action| action == "replace");
        let replaces =
            if self.existing.is_some() { table::replaces_rows(connection, &self.name).await? } else { Some(asked) };
        let Some(replaces) = replaces else { return Ok(None) };
        let (all, kept) = match self.count_keys(connection, keys).await {
            Ok(counts) => counts,
            Err(error) => return Ok(Some(format!("repeated keys are not counted: {error}"))),
        };
        let (repeats, left) = (counted(all - kept, "row"), counted(kept, "row"));
        let remedy = match self.existing {
            Some(_) => format!("ALTER TABLE {} SET ({ON_CONFLICT} = 'replace')", self.name),
            None => "import with --on-conflict replace".to_owned(),
        };
        ensure!(replaces || kept == all, "{repeats} would repeat a primary key. To replace rows by key, {remedy}");
        let note = format!("{repeats} would be replaced by another with the same key, so the table would have {left}");
        Ok((kept < all).then_some(note))
    }
}

/// Says what it decides, and returns the summary.
async fn load(
    connection: &mut Connection,
    args: &Args,
    mut target: Target,
    (Unpacked { paths, mut notes, .. }, scratch): (Unpacked, &mut Scratch),
    report: Option<&mut Report>,
    progress: &Progress,
) -> anyhow::Result<String> {
    let shown = &target.name.table().to_owned();
    progress.phase("inspecting files for", shown, None);
    let mut sources = paths::sources(&paths, &args.options)?;
    if let Some(report) = report {
        let sieve =
            Sieve { columns: target.columns.clone(), required: target.required(), adds_columns: args.add_columns };
        if let Some(note) = Box::pin(bad_rows::set_aside(&mut sources, &sieve, report, scratch)).await? {
            sources.spec.format = paths::sources(&paths, &args.options.for_plain_text())?.spec.format;
            notes.push(note);
        }
    }
    let additions = Box::pin(Additions::plan(args, &sources, &mut target)).await?;
    let (Splits { schema, files, splits }, mut found) =
        Splits::open_with_notes(&sources.spec, &sources.locations, target.columns.clone(), &target.key).await?;
    additions.add_notes(&mut found);
    notes.extend(found.iter().map(|note| scratch.with_names(note)));
    ensure!(!schema.fields().is_empty(), "the files have none of the columns of table {shown} that are to be loaded");
    if let Some(missing) = args.columns.iter().find(|column| table::column(&schema, column.trim()).is_none()) {
        bail!("--columns: the files have no column `{missing}`");
    }
    let columns = target.existing.as_ref().unwrap_or(schema.as_ref());
    let mut layout = table::layout(&args.partition_by, &args.primary_key, columns)?;
    layout.params.extend(args.on_conflict.clone().map(|action| (ON_CONFLICT.to_owned(), action)));
    if let Some(written) = &args.time_column {
        let column = table::column(columns, written)
            .with_context(|| format!("--time-column: there is no column `{written}`"))?;
        layout.params.insert(TIME_COLUMN.to_owned(), column.name().clone());
    }
    if target.existing.is_none() {
        target.key.clone_from(&layout.primary_key);
        if args.dry_run {
            ingested_table(TableName::public(shown), &schema, layout.clone())?;
        }
    }
    let (if_exists, if_missing, done) = match (&target.existing, args.replace) {
        (Some(_), _) => (TableExistsOption::Append, TableNotExistOption::Fail, "appended to"),
        (None, true) => (TableExistsOption::Replace, TableNotExistOption::Create, "replaced"),
        (None, false) => (TableExistsOption::Fail, TableNotExistOption::Create, "created"),
    };
    let summary = |rows: u64| {
        format!("{done} {}: {} from {}", escaped(shown), counted(rows, "row"), counted(files as u64, "file"))
    };
    if let Some(stored) = target.existing.as_ref().filter(|_| args.columns.is_empty()) {
        notes.extend(table::lacking(stored, &schema));
    }
    notes.extend(additions.summary(args.dry_run));
    if !args.dry_run {
        Box::pin(additions.apply(connection, &target, &splits, progress)).await?;
    }
    let batches = read::in_order(splits, target.required().into(), shown, progress.clone());
    if args.dry_run {
        let mut keys = Keys::new(&target.key, target.existing.as_ref().unwrap_or(&schema), &schema);
        let batches = batches.map(|batch| {
            let batch = batch?;
            keys.iter_mut().try_for_each(|keys| keys.add(&batch)).map(|()| batch)
        });
        let preview = report::preview(&schema, batches.boxed()).await;
        if preview.is_ok() && !target.key.is_empty() {
            notes.extend(target.repeats(connection, args, keys).await?);
        }
        progress.clear();
        report::decisions(io::stdout().lock(), &schema, &notes)?;
        let (first, rows) = preview?;
        return Ok(format!("{first}\nnothing is loaded; it would have {}", summary(rows)));
    }
    let command = CommandStatementIngest {
        table_definition_options: Some(TableDefinitionOptions {
            if_not_exist: if_missing.into(),
            if_exists: if_exists.into(),
        }),
        catalog: target.name.catalog().map(str::to_owned),
        schema: target.name.schema().map(str::to_owned),
        table: shown.clone(),
        options: layout.options(),
        ..CommandStatementIngest::default()
    };
    let before = match &target.existing {
        _ if target.key.is_empty() => None,
        Some(_) => table::rows(connection, &target.name).await,
        None => Some(0),
    };
    let rows = send::ingest(connection, command, table::announced(&schema), batches)
        .await
        .map_err(|error| additions.kept_after(error))?;
    if let Some(before) = before
        && let Some(after) =
            table::rows(connection, &target.name).await.filter(|after| (before..before + rows).contains(after))
    {
        let (replaced, all) = (counted(before + rows - after, "row"), counted(after, "row"));
        notes.push(format!("{replaced} replaced by another with the same key, so the table has {all}"));
    }
    progress.clear();
    // The rows are committed, so a closed standard error must not fail the command.
    let _ = report::decisions(io::stderr().lock(), &schema, &notes);
    Ok(summary(rows))
}
