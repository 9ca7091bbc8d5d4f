//! `ancho import`: files on this machine into a table, as one write.
//!
//! The files are read here by the cluster's own connector, and their rows are sent by Flight SQL bulk ingestion.
mod options;
mod paths;
mod read;
pub(super) mod send;
mod table;

use std::{
    io::{self, Write},
    path::PathBuf,
    time::Instant,
};

use ancho_connectors::{Columns, file::Splits};
use anyhow::{Context, ensure};
use arrow_flight::sql::{CommandStatementIngest, TableDefinitionOptions, TableExistsOption, TableNotExistOption};
use datafusion::common::TableReference;

use self::options::FileOptions;
use crate::{
    commands::connect_args::ConnectArgs,
    names,
    output::{counted, escaped, time},
    progress::Progress,
};

/// What to import, and into which table.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Files, directories or quoted patterns, all of one format. They are loaded together or not at all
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
    /// Primary key columns of a new table; of rows with one key the last is kept
    #[arg(long, value_name = "LIST")]
    primary_key: Vec<String>,
    /// SQL type of a column of a new table, such as zip=VARCHAR, instead of the inferred one; may be repeated
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = table::column_type)]
    types: Vec<(String, String)>,
    /// Append only to these columns of an existing table, and skip the other columns of the files
    #[arg(long, value_name = "LIST", value_delimiter = ',', conflicts_with = "replace")]
    columns: Vec<String>,
    #[command(flatten)]
    target: ConnectArgs,
    #[command(flatten)]
    options: FileOptions,
}

/// Loads the files and says how many rows they had.
///
/// # Errors
/// A file cannot be read or does not fit the table, or the cluster refuses the rows. No table has changed then.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let start = Instant::now();
    let files = args.files.iter().map(|path| paths::absolute(path)).collect::<anyhow::Result<Vec<_>>>()?;
    let sources = paths::sources(&files, &args.options)?;
    let mut connection = args.target.connect().await?;
    let name = match &args.table {
        Some(written) => names::table(&mut connection, written).await?,
        None => {
            let name = files.first().and_then(|path| table::default_name(path));
            TableReference::bare(name.context("the file's name gives no table name: use --table")?)
        }
    };
    let shown = name.table();
    let declared = table::declared(&mut connection, &args.types).await?;
    let existing = if args.replace { None } else { table::columns(&mut connection, &name).await? };
    let (columns, if_exists, if_missing, done) = match &existing {
        Some(schema) => {
            let fields = table::targets(shown, schema, &args.columns, &declared)?;
            let strict = args.columns.is_empty() || args.options.no_header;
            let exact = Some(table::exact(schema, &declared));
            let columns = Columns::Given { fields, strict, skip_empty_rows: true, exact };
            (columns, TableExistsOption::Append, TableNotExistOption::Fail, "appended to")
        }
        None => {
            ensure!(args.columns.is_empty(), "--columns needs an existing table, and there is no table {shown}");
            let (if_exists, done) = if args.replace {
                (TableExistsOption::Replace, "replaced")
            } else {
                (TableExistsOption::Fail, "created")
            };
            (Columns::Inferred { declared, stored: None }, if_exists, TableNotExistOption::Create, done)
        }
    };

    let progress = Progress::new();
    progress.phase("inspecting files for", shown, None);
    let opened = Splits::open(&sources.spec, &sources.locations, columns).await;
    let Splits { schema, files, splits } = opened.map_err(|e| args.options.with_flags(e))?;
    ensure!(!schema.fields().is_empty(), "the files have none of the columns of table {shown} that are to be loaded");
    if let Some(missing) = args.columns.iter().find(|column| table::column(&schema, column.trim()).is_none()) {
        anyhow::bail!("--columns: the files have no column `{missing}`");
    }
    let layout = table::layout(&args.partition_by, &args.primary_key, existing.as_ref().unwrap_or(schema.as_ref()))?;
    let command = CommandStatementIngest {
        table_definition_options: Some(TableDefinitionOptions {
            if_not_exist: if_missing.into(),
            if_exists: if_exists.into(),
        }),
        catalog: name.catalog().map(str::to_owned),
        schema: name.schema().map(str::to_owned),
        table: shown.to_owned(),
        options: layout.options(),
        ..CommandStatementIngest::default()
    };
    let written = send::ingest(&mut connection, command, schema, read::in_order(splits, shown, progress.clone())).await;
    progress.clear();
    let rows = counted(written.map_err(|e| args.options.with_flags(e))?, "row");
    let (files, took) = (counted(files as u64, "file"), time(start.elapsed()));
    Ok(writeln!(io::stdout().lock(), "{done} {}: {rows} from {files} in {took}", escaped(shown))?)
}
