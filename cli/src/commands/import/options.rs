//! The flags that say how files are read, and their names in datasets, which the readers' errors use.
use std::path::Path;

use ancho_core::{
    error::{Error, Result},
    parameters::{Flags, WITH_HEADER},
    source::{FileFormat, ReadOptions, SourceSpec},
};

use super::workbook::SheetOptions;

#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "File options")]
pub(super) struct FileOptions {
    /// Format of the files; by default their extension decides (`file_format` in messages)
    #[arg(long, value_parser = ["parquet", "csv", "tsv", "jsonl", "json", "ndjson", "geojson", "vortex"])]
    format: Option<String>,
    /// Read only the files of directories and patterns that have this extension (`file_extension`)
    #[arg(long, value_name = "EXT")]
    extension: Option<String>,
    /// Compression of text files: gzip, zstd or none; detected by default (`file_compression_type`)
    #[arg(long, value_name = "NAME")]
    compression: Option<String>,
    /// Encoding of text files, such as windows-1252; by default a BOM decides, else UTF-8 (`csv_encoding`)
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Character between CSV fields, `\t` for a tab; detected by default (`csv_delimiter`)
    #[arg(long, value_name = "CHAR")]
    delimiter: Option<String>,
    /// Character around CSV fields; a double quote by default, and `''` for none (`csv_quote`)
    #[arg(long, value_name = "CHAR")]
    quote: Option<String>,
    /// Character before a quote inside quotes; by default the quote is doubled (`csv_escape`)
    #[arg(long, value_name = "CHAR")]
    escape: Option<String>,
    /// Character that starts a CSV line to skip (`csv_comment`)
    #[arg(long, value_name = "CHAR")]
    comment: Option<String>,
    /// The first CSV line holds values, not column names; detected by default (`csv_has_header`)
    #[arg(long)]
    pub(super) no_header: bool,
    /// The first CSV line names the columns, and no later line is a header (`csv_has_header`)
    #[arg(long, conflicts_with = "no_header")]
    header: bool,
    /// CSV field that means NULL; may be repeated (`csv_null`)
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    null: Vec<String>,
    /// Lines to skip above the CSV header; by default a title is detected (`csv_skip_rows`)
    #[arg(long, value_name = "N")]
    skip: Option<usize>,
    /// Rows to skip below the CSV header, such as one of units (`csv_skip_after_header`)
    #[arg(long, value_name = "N", conflicts_with = "no_header")]
    skip_after_header: Option<usize>,
    /// Lines to skip at the end of a CSV file (`csv_skip_footer`)
    #[arg(long, value_name = "N")]
    skip_footer: Option<usize>,
    /// The fields that a CSV row lacks at its end are NULL (`csv_null_padding`)
    #[arg(long)]
    null_padding: bool,
    /// Format of dates, such as %d.%m.%Y (`csv_date_format`)
    #[arg(long, value_name = "FORMAT")]
    date_format: Option<String>,
    /// Format of timestamps, such as "%d.%m.%Y %H:%M" (`csv_timestamp_format`)
    #[arg(long, value_name = "FORMAT")]
    timestamp_format: Option<String>,
    /// Decimal separator of CSV numbers: a point or a comma (`csv_decimal_separator`)
    #[arg(long, value_name = "CHAR")]
    decimal_separator: Option<String>,
    /// Where a JSON document has its rows, such as data or result.items (`json_path`)
    #[arg(long, value_name = "PATH")]
    json_path: Option<String>,
    /// Load each row of JSON whole, into a JSON column of this name (`json_column`)
    #[arg(long, value_name = "NAME")]
    json_column: Option<String>,
    /// Make no columns of `name=value` directories (`hive_partitioning_enabled`)
    #[arg(long)]
    no_hive_partitioning: bool,
    #[arg(skip)]
    reads_sheets: bool,
}

impl FileOptions {
    /// The dataset parameter, the flag and its value.
    fn settings(&self) -> [(&'static str, &'static str, Option<String>); 20] {
        let off = |flag: bool| flag.then(|| "false".to_owned());
        let header = match (self.header, self.no_header) {
            (true, _) => "true",
            (_, true) => "false",
            _ => "auto",
        };
        [
            ("file_format", "--format", self.format.clone()),
            ("file_extension", "--extension", self.extension.clone()),
            ("file_compression_type", "--compression", self.compression.clone()),
            ("csv_encoding", "--encoding", self.encoding.clone()),
            ("csv_delimiter", "--delimiter", self.delimiter.clone()),
            ("csv_quote", "--quote", self.quote.clone()),
            ("csv_escape", "--escape", self.escape.clone()),
            ("csv_comment", "--comment", self.comment.clone()),
            ("csv_has_header", "--no-header", Some(header.to_owned())),
            ("csv_null_padding", "--null-padding", self.null_padding.then(|| "true".to_owned())),
            ("csv_skip_footer", "--skip-footer", self.skip_footer.map(|lines| lines.to_string())),
            // A list, whose items `source` adds.
            ("csv_null", "--null", None),
            ("csv_skip_after_header", "--skip-after-header", self.skip_after_header.map(|rows| rows.to_string())),
            ("csv_skip_rows", "--skip", self.skip.map(|lines| lines.to_string())),
            ("csv_date_format", "--date-format", self.date_format.clone()),
            ("csv_timestamp_format", "--timestamp-format", self.timestamp_format.clone()),
            ("csv_decimal_separator", "--decimal-separator", self.decimal_separator.clone()),
            ("json_path", "--json-path", self.json_path.clone()),
            ("json_column", "--json-column", self.json_column.clone()),
            ("hive_partitioning_enabled", "--no-hive-partitioning", off(self.no_hive_partitioning)),
        ]
    }

    pub(super) fn of_sheets(&self) -> SheetOptions {
        let rows = |flag: Option<usize>| flag.map_or(0, |rows| u32::try_from(rows).unwrap_or(u32::MAX));
        let decimal_comma = self.decimal_separator.as_deref() == Some(",");
        SheetOptions { decimal_comma, skipped_rows: rows(self.skip), footer_rows: rows(self.skip_footer) }
    }

    /// Sets the dialect in which the sheets of workbooks are unpacked, without their footers.
    pub(super) fn read_sheets(&mut self) -> Result<()> {
        let dialect = [&self.format, &self.compression, &self.encoding, &self.delimiter, &self.quote, &self.escape];
        if dialect.iter().any(|flag| flag.is_some()) {
            return Err(Error::invalid(
                "a workbook has no format, compression, encoding, delimiter, quote or escape to state",
            ));
        }
        self.delimiter = Some(",".to_owned());
        self.skip_footer = None;
        self.reads_sheets = true;
        Ok(())
    }

    /// For copies of the files in uncompressed UTF-8, without their footers.
    pub(super) fn for_plain_text(&self) -> Self {
        Self { compression: None, encoding: None, skip_footer: None, ..self.clone() }
    }

    /// Whether the flags settle the format.
    pub(super) fn states_format(&self) -> bool {
        self.format.is_some() || self.extension.is_some()
    }

    /// The source for an absolute path, checked as a dataset's is.
    pub(super) fn source(&self, path: &Path) -> Result<SourceSpec> {
        let path = path.to_str().ok_or_else(|| Error::invalid(format!("{} is not valid UTF-8", path.display())))?;
        let params = self.settings().into_iter().filter_map(|(key, _, value)| Some((key.to_owned(), value?)));
        let nulls = self.null.iter().map(|null| (SourceSpec::NULL_ITEM.to_owned(), null.clone()));
        let mut source = SourceSpec::of(&format!("file://{path}"), params.chain(nulls))?;
        if let Some(options) = source.read_options().filter(|_| self.reads_sheets) {
            source.format = FileFormat::Files(Box::new(ReadOptions { is_sheet: true, ..options }));
        }
        Ok(source)
    }
}

/// Makes the readers' errors and notes show the flag beside each parameter, in the whole process.
pub(crate) fn show_flags_in_messages() {
    let parameters = FileOptions::default().settings().into_iter().map(|(key, flag, _)| (key, flag));
    let parameters = parameters.chain([(WITH_HEADER.0, "--header")]).collect();
    Flags { parameters, column_type: "--type COLUMN=TYPE" }.install();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_become_read_options() {
        let flags =
            FileOptions { delimiter: Some(";".into()), no_header: true, skip: Some(2), ..FileOptions::default() };
        let csv = flags.source(Path::new("/d/a.csv")).unwrap().read_options().unwrap().csv;
        assert_eq!((csv.delimiter, csv.has_header, csv.skip_rows), (Some(b';'), false, Some(2)));
        for header in [true, false] {
            let source = FileOptions { header, ..FileOptions::default() }.source(Path::new("/d/a.csv")).unwrap();
            let options = source.read_options().unwrap();
            assert_eq!((options.csv.has_header, options.detects_header), (true, !header));
        }
    }
}
