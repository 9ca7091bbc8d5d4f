//! Rows of a table or a query into one file, or into the files of a directory.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    object_stores::NewFile,
    source::{Compression, Format, ReadOptions, SourceSpec},
    text_types::TextType,
};
use ancho_files::write::{Style, write_file};
use ancho_frontend::caller::Caller;
use ancho_planner::attempt::Attempt;
use ancho_sql::{logical::text_types::of_columns, parse::parse_query, passes::of_query};
use arrow::{
    datatypes::{Field, Schema, SchemaRef},
    record_batch::RecordBatch,
};
use datafusion::logical_expr::{
    LogicalPlan,
    sqlparser::ast::{Expr, Query, SelectItem, SetExpr},
};
use futures::FutureExt;

use super::{Copy, What, directory::NewDirectory, parquet_types, style};
use crate::context::StatementContext;

impl StatementContext {
    /// Writes the rows to a new file or directory, and says how many they were.
    pub(super) async fn copy_to(&self, copy: &Copy, parameters: Option<&RecordBatch>, caller: &Caller) -> Result<u64> {
        let query = match &copy.what {
            What::Query(query) => query.clone(),
            What::Table(name, columns) => {
                let mut query = parse_query(&format!("SELECT * FROM {name}"))?;
                if let SetExpr::Select(select) = query.body.as_mut()
                    && !columns.is_empty()
                {
                    select.projection =
                        columns.iter().cloned().map(Expr::Identifier).map(SelectItem::UnnamedExpr).collect();
                }
                query
            }
        };
        let (query, options) = (&query, &write_options(&copy.files)?);
        let reader = self.only_reading(true);
        let doing = &format!("copying to {}", copy.files.from);
        if NewDirectory::is_named_by(&copy.files.from) || !copy.partition_by.is_empty() {
            let directory = caller.unless_gone(Box::pin(NewDirectory::create(&copy.files, options))).await?;
            let target = &directory;
            let written = Box::pin(reader.attempts(|_, attempt| async move {
                let (plan, schema) =
                    caller.unless_gone(self.exported(&attempt, query, parameters, options.format).boxed()).await?;
                caller.unless_gone(Box::pin(target.write(&attempt, plan, schema, copy))).await
            }))
            .await;
            // If this is cancelled, dropping the directory removes its files.
            let failure = written.as_ref().err().cloned();
            let left = "the files are removed, unless their manifest was being written";
            let finished = caller.await_store_leaving(left, directory.finish(written).boxed()).await;
            return finished.map_err(|error| failure.unwrap_or(error).context(doing));
        }
        reader
            .attempts(|_, attempt| async move {
                let file = caller.unless_gone(NewFile::create(&copy.files)).await?;
                let (plan, schema) =
                    caller.unless_gone(self.exported(&attempt, query, parameters, options.format).boxed()).await?;
                // If this is cancelled, dropping the file removes its parts.
                let work = async move {
                    let rows = attempt.stream(plan).await.map_err(|failure| failure.error)?;
                    write_file(file, rows, schema, options, copy.style).await
                };
                Ok(caller.unless_gone(work).await.map_err(|e| e.context(doing))?)
            })
            .await
    }

    /// The plan of the rows, and their columns in a file.
    async fn exported(
        &self,
        attempt: &Attempt,
        query: &Query,
        parameters: Option<&RecordBatch>,
        format: Format,
    ) -> Result<(LogicalPlan, SchemaRef)> {
        let plan = attempt.logical(of_query(Box::new(query.clone()))?, parameters).await?;
        let schema = with_text_types(attempt.announced(&plan)?.as_ref(), &plan);
        if format != Format::Parquet {
            return Ok((plan, schema));
        }
        let (portable, notices) = parquet_types::portable(&schema);
        for notice in notices {
            self.request.notices.add(notice);
        }
        Ok((plan, portable))
    }
}

/// Marks exactly the `JSON` and `UUID` columns of the plan. A function sets no mark, and a cast to text leaves one.
fn with_text_types(schema: &Schema, plan: &LogicalPlan) -> SchemaRef {
    let mut traced = of_columns(plan).into_iter();
    let fields = schema.fields().iter().map(|field| {
        let plain = || Field::new(field.name(), field.data_type().clone(), field.is_nullable());
        match (traced.next().flatten(), TextType::of(field)) {
            (Some(text_type), _) => text_type.mark(Field::clone(field)),
            (None, Some(_)) => plain(),
            (None, None) => Field::clone(field),
        }
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}

/// Refuses the options that have no effect on writing these files.
pub(super) fn check(files: &SourceSpec, style: Style, is_partitioned: bool) -> Result<()> {
    write_options(files)?;
    if NewDirectory::is_named_by(&files.from) || is_partitioned { style::check_for_directory(style) } else { Ok(()) }
}

/// The options of a file to be written, with the compression that its name implies.
///
/// # Errors
/// `Invalid`, naming an option that has no effect on writing.
fn write_options(target: &SourceSpec) -> Result<ReadOptions> {
    let mut options = target.read_options().ok_or_else(|| Error::internal("a snapshot was to be written as a file"))?;
    let for_reading = [
        ("file_extension", options.extension.is_some()),
        ("hive_partitioning_enabled (hive_partitioning)", !options.hive_partitioning),
        ("csv_has_header (header) 'auto'", options.detects_header),
        ("an empty csv_quote (quote)", options.csv.quote == ancho_core::source::CsvDialect::NO_QUOTE),
        ("csv_null_padding (null_padding)", options.pads_rows),
        ("csv_skip_footer (skip_footer)", options.footer_lines > 0),
        ("a list for csv_null (null)", !options.more_nulls.is_empty()),
        ("csv_skip_after_header (skip_after_header)", options.rows_after_header > 0),
        ("csv_skip_rows (skip)", options.csv.skip_rows.is_some()),
        ("csv_date_format (date_format)", options.text.date_format.is_some()),
        ("csv_timestamp_format (timestamp_format)", options.text.timestamp_format.is_some()),
        ("csv_decimal_separator (decimal_separator)", options.text.decimal_comma.is_some()),
        ("json_path", options.json_path.is_some()),
        ("json_column", options.json_column.is_some()),
    ];
    if let Some((name, _)) = for_reading.iter().find(|(_, given)| *given) {
        return Err(Error::invalid(format!("{name} is an option for reading files; remove it from COPY TO")));
    }
    if options.is_geojson {
        return Err(Error::unsupported("writing GeoJSON is not supported; use the format jsonl, parquet or csv"));
    }
    let is_utf8 = |label: &str| ["utf-8", "utf8"].iter().any(|utf8| label.eq_ignore_ascii_case(utf8));
    if !options.encoding.as_deref().is_none_or(is_utf8) {
        return Err(Error::invalid("csv_encoding (encoding): COPY TO writes UTF-8 only; remove the option"));
    }
    if matches!(options.format, Format::Csv | Format::Jsonl) && options.compression.is_none() {
        options.compression = Some(Compression::of_path(target.from.path()));
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(name: &str, params: &[(&str, &str)]) -> Result<ReadOptions> {
        let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        write_options(&SourceSpec::of(&format!("file:///d/{name}"), params).unwrap())
    }

    #[test]
    fn text_is_compressed_as_the_option_or_else_the_name_says() {
        for (name, option, expected) in [
            ("a.csv", None, Some(Compression::None)),
            ("a.tsv.GZ", None, Some(Compression::Gzip)),
            ("a.jsonl.zst", None, Some(Compression::Zstd)),
            ("a.csv.gz", Some("zstd"), Some(Compression::Zstd)),
            ("a.parquet.gz", None, None),
        ] {
            let option = option.map(|value| ("file_compression_type", value));
            assert_eq!(options(name, option.as_slice()).unwrap().compression, expected, "{name}");
        }
    }

    #[test]
    fn options_for_reading_are_refused_by_name() {
        for (name, value) in [
            ("file_extension", "csv"),
            ("hive_partitioning_enabled", "false"),
            ("csv_skip_rows", "0"),
            ("csv_skip_after_header", "1"),
            ("csv_date_format", "%d.%m.%Y"),
            ("csv_timestamp_format", "%d.%m.%Y %H:%M"),
            ("csv_decimal_separator", ","),
            ("csv_encoding", "windows-1252"),
        ] {
            assert!(options("a.csv", &[(name, value)]).unwrap_err().message.starts_with(name), "{name}");
        }
        assert!(options("a.csv", &[("csv_encoding", "UTF8")]).is_ok());
    }
}
