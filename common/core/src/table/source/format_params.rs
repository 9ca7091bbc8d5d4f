//! Reads and checks the parameters that say how files are read.
use std::fmt::Write as _;

use chrono::{DateTime, NaiveDate, NaiveDateTime};
use encoding_rs::Encoding;
use serde_norway::Value;

use super::{
    FileFormat, Location,
    data_format::{Format, GEOJSON, format_name},
    json_path::{JSON_PATH, JsonPath},
    options::{
        Compression, CsvDialect, HAS_HEADER, JSON_COLUMN, NULL_PADDING, ReadOptions, SKIP_AFTER_HEADER, SKIP_FOOTER,
    },
};
use crate::{
    table::fields::{Fields, KeyPath, Problems, scalar},
    values::convert::TextRules,
};

/// The values of `file_format`.
const FORMATS: &[&str] = &["parquet", "csv", "tsv", "jsonl", "json", "ndjson", GEOJSON, "vortex", "snapshot"];

/// Longest value of an option, in bytes.
const MAX_VALUE: usize = 256;

/// Most strings for NULL. Each field is compared with each.
const MAX_NULLS: usize = 32;

/// Keys, what they are for, and the formats that take them.
const SCOPES: [(&[&str], &str, &[Format]); 6] = [
    (
        &[
            "csv_delimiter",
            "csv_quote",
            "csv_escape",
            "csv_comment",
            "csv_schema_infer_max_records",
            "csv_allow_quoted_nulls",
            "csv_null",
            "csv_skip_rows",
            SKIP_AFTER_HEADER,
            SKIP_FOOTER,
            NULL_PADDING,
            "csv_decimal_separator",
        ],
        "CSV",
        &[Format::Csv],
    ),
    (&["csv_has_header"], "CSV", &[Format::Csv, Format::Jsonl]),
    (&["tsv_has_header"], "TSV", &[Format::Csv]),
    (&[JSON_PATH, JSON_COLUMN], "JSON", &[Format::Jsonl]),
    (
        &["file_compression_type", "csv_encoding", "csv_date_format", "csv_timestamp_format"],
        "CSV and JSON Lines",
        &[Format::Csv, Format::Jsonl],
    ),
    (
        &["file_extension", "hive_partitioning_enabled"],
        "data files",
        &[Format::Parquet, Format::Csv, Format::Jsonl, Format::Vortex],
    ),
];

pub(super) fn read_format(
    params: &mut Fields<'_>,
    from: Option<&Location>,
    column_types: Vec<(String, String)>,
    problems: &mut Problems,
) -> Option<FileFormat> {
    let mut options = ReadOptions { column_types, ..read_options(params, problems) };
    let rows_to_infer = checked(params, "csv_schema_infer_max_records", problems, |text| {
        text.parse::<usize>().ok().filter(|rows| *rows > 0).ok_or("write a whole number of at least 1")
    });
    let footer = checked(params, SKIP_FOOTER, problems, |text| {
        text.parse::<usize>().ok().filter(|lines| *lines <= 10_000).ok_or("write a number of lines from 0 to 10000")
    });
    options.footer_lines = footer.unwrap_or(0);
    options.pads_rows = params.boolean(NULL_PADDING, problems).is_some_and(|(_, pads)| pads);
    let nulls = read_nulls(params, &options.csv, problems);
    // An empty field is NULL by default, so the empty string counts only beside another.
    if let Some(first) = nulls.iter().find(|null| !null.is_empty()) {
        options.more_nulls = nulls.iter().filter(|null| *null != first).cloned().collect();
        options.csv.null = Some(first.clone());
    }
    let below_header = checked(params, SKIP_AFTER_HEADER, problems, |text| {
        text.parse::<usize>().map_err(|_| "write a number of rows, 0 or more")
    });
    options.rows_after_header = below_header.unwrap_or(0);
    options.json_path = checked(params, JSON_PATH, problems, JsonPath::parse);
    options.json_column = checked(params, JSON_COLUMN, problems, |name| {
        Some(name.to_owned()).filter(|name| !name.is_empty()).ok_or("write the name of a column")
    });
    let is_json = options.json_path.is_some() || options.json_column.is_some();
    let tsv_has_header = params.boolean("tsv_has_header", problems);
    let stated = params.get("file_format").is_some();
    let name = if stated {
        params.one_of("file_format", FORMATS, problems)?
    } else {
        let inferred = format_name(from?.path()).or_else(|| format_name(options.extension.as_deref()?));
        let inferred = inferred.or(is_json.then_some("json"));
        if inferred.is_none() {
            let advice = match from?.path().to_ascii_lowercase().rsplit('.').next() {
                Some("xlsx" | "xlsm") => {
                    "no format reads a workbook: load the file with `ancho import`, or save it as CSV"
                }
                Some("xls" | "xlsb" | "ods") => "no format reads this workbook: save it as CSV",
                Some("zip") => "no format reads an archive: load the file with `ancho import`, or unpack it",
                _ => "missing: write `parquet`, `csv`, `tsv`, `jsonl` or `vortex`",
            };
            problems.add(&params.path("file_format"), advice);
        }
        inferred?
    };
    let format = Format::named(name);
    refuse_inapplicable(params, format, problems);
    let Some(format) = format else { return Some(FileFormat::Snapshot) };
    options.format = format;
    options.is_geojson = name == GEOJSON;
    options.detects_header = format == Format::Csv && detects_header(params);
    if name == "tsv" {
        let delimiter = *options.csv.delimiter.get_or_insert(b'\t');
        if stated && delimiter != b'\t' {
            problems.add(&params.path("csv_delimiter"), "TSV is delimited by tabs: remove it, or use the format `csv`");
        }
    }
    if let Some((path, has_header)) = tsv_has_header.filter(|_| format == Format::Csv) {
        if options.csv.delimiter != Some(b'\t') {
            problems.add(&path, "this is a setting for TSV, but the files are CSV: write `csv_has_header`");
        } else if params.get("csv_has_header").is_some() && options.csv.has_header != has_header {
            problems.add(&path, "it contradicts `csv_has_header`, which is the same setting: keep one of them");
        }
        options.csv.has_header = has_header;
    }
    if options.rows_after_header > 0 && !options.csv.has_header {
        problems.add(&params.path(SKIP_AFTER_HEADER), "the files have no header: write `csv_skip_rows`");
    }
    Some(FileFormat::of(options, rows_to_infer))
}

/// Without a format the source is a snapshot.
fn refuse_inapplicable(params: &mut Fields<'_>, format: Option<Format>, problems: &mut Problems) {
    let actual = format.map_or_else(|| "the source is a snapshot".to_owned(), |f| format!("the files are {f}"));
    // It suits any format, so `ancho import` gives it before it knows one.
    let exempt = detects_header(params).then_some(HAS_HEADER);
    for (keys, purpose, formats) in SCOPES {
        if format.is_some_and(|format| formats.contains(&format)) {
            continue;
        }
        for (path, _) in keys.iter().filter(|key| Some(**key) != exempt).filter_map(|&key| params.get(key)) {
            problems.add(&path, format!("this is a setting for {purpose}, but {actual}: remove it"));
        }
    }
}

/// All but the format, the column types and the strings for NULL.
fn read_options(params: &mut Fields<'_>, problems: &mut Problems) -> ReadOptions {
    let compression = checked(params, "file_compression_type", problems, |text| {
        Ok(match text.to_ascii_lowercase().as_str() {
            "auto" => None,
            "none" | "uncompressed" => Some(Compression::None),
            "gzip" => Some(Compression::Gzip),
            "zstd" => Some(Compression::Zstd),
            _ => return Err("write `gzip`, `zstd`, `none` or `auto`"),
        })
    });
    let extension = checked(params, "file_extension", problems, |text| match text.trim().trim_start_matches('.') {
        name if name.is_empty() || name.contains(['/', '*', '?']) => Err("write an extension such as `.csv`"),
        name => Ok(format!(".{name}")),
    });
    let encoding = checked(params, "csv_encoding", problems, |text| {
        Encoding::for_label_no_replacement(text.as_bytes())
            .map(|_| text.trim().to_owned())
            .ok_or("write an encoding such as `utf-8`, `utf-16le`, `windows-1252`, `iso-8859-2` or `shift_jis`")
    });
    ReadOptions {
        compression: compression.flatten(),
        extension,
        hive_partitioning: params.boolean("hive_partitioning_enabled", problems).is_none_or(|(_, enabled)| enabled),
        encoding,
        csv: read_dialect(params, problems),
        text: read_text_rules(params, problems),
        ..ReadOptions::default()
    }
}

fn detects_header(params: &mut Fields<'_>) -> bool {
    params.get(HAS_HEADER).is_some_and(|(_, value)| value.as_str() == Some("auto"))
}

fn read_dialect(params: &mut Fields<'_>, problems: &mut Problems) -> CsvDialect {
    let delimiter = read_char(params, "csv_delimiter", problems);
    let quote = match params.get("csv_quote") {
        Some((_, value)) if value.as_str() == Some("") => CsvDialect::NO_QUOTE,
        _ => read_char(params, "csv_quote", problems).unwrap_or(b'"'),
    };
    CsvDialect {
        has_header: detects_header(params)
            || params.boolean("csv_has_header", problems).is_none_or(|(_, has_header)| has_header),
        delimiter,
        quote,
        escape: read_char(params, "csv_escape", problems),
        comment: read_char(params, "csv_comment", problems),
        null: None,
        skip_rows: checked(params, "csv_skip_rows", problems, |text| {
            text.parse::<usize>().map_err(|_| "write a number of lines, 0 or more")
        }),
        quoted_is_null: params.boolean("csv_allow_quoted_nulls", problems).is_some_and(|(_, allowed)| allowed),
    }
}

/// `csv_null` is one string or a list.
fn read_nulls(params: &mut Fields<'_>, csv: &CsvDialect, problems: &mut Problems) -> Vec<String> {
    let check = |text: &str| -> Result<String, &'static str> {
        if text.bytes().any(|byte| matches!(byte, b'\n' | b'\r') || byte == csv.quote || Some(byte) == csv.delimiter) {
            return Err("the string for NULL cannot contain a line break, the delimiter or the quote");
        }
        Ok(text.to_owned())
    };
    let Some((path, Value::Sequence(items))) = params.get("csv_null") else {
        return checked(params, "csv_null", problems, check).into_iter().collect();
    };
    match items.iter().map(scalar).collect::<Option<Vec<String>>>().filter(|texts| texts.len() <= MAX_NULLS) {
        Some(texts) => texts.iter().filter_map(|text| checked_value(&path, text, problems, check)).collect(),
        None => {
            problems.add(&path, format!("write up to {MAX_NULLS} strings, each in quotes, as in ['-', 'NULL']"));
            Vec::new()
        }
    }
}

fn read_text_rules(params: &mut Fields<'_>, problems: &mut Problems) -> TextRules {
    TextRules {
        date_format: checked(params, "csv_date_format", problems, |format| {
            refuse_zone_name(format)?;
            example(format)
                .filter(|text| NaiveDate::parse_from_str(text, format).is_ok())
                .map(|_| format.to_owned())
                .ok_or("write a strftime format with year, month and day, such as `%d.%m.%Y`")
        }),
        timestamp_format: checked(params, "csv_timestamp_format", problems, |format| {
            refuse_zone_name(format)?;
            // Without a time, it serves a file with two formats of dates.
            let is_date = |text: &str| {
                !format.contains(['H', 'I', 'M', 'S', 'k', 'l']) && NaiveDate::parse_from_str(text, format).is_ok()
            };
            example(format)
                .filter(|text| NaiveDateTime::parse_from_str(text, format).is_ok() || is_date(text))
                .map(|_| format.to_owned())
                .ok_or("write a strftime format with a date and a time, such as `%d.%m.%Y %H:%M:%S`")
        }),
        decimal_comma: checked(params, "csv_decimal_separator", problems, |text| match text {
            "," => Ok(true),
            "." => Ok(false),
            _ => Err("write `.` or `,`"),
        }),
        lossless: false,
    }
}

/// The parser skips whatever stands at `%Z`, so times of different zones would be read as the same.
fn refuse_zone_name(format: &str) -> Result<(), &'static str> {
    if format.replace("%%", "").contains("%Z") {
        return Err("`%Z` would discard the time zone; use `%z` for an offset, or write the name literally");
    }
    Ok(())
}

/// Some instant in a strftime format, if the format is valid. A format that cannot read it back reads nothing.
fn example(format: &str) -> Option<String> {
    // `%#z` can be parsed but not printed.
    let printable = format.replace("%#z", "%z");
    let mut text = String::new();
    write!(text, "{}", DateTime::from_timestamp(1_700_000_000, 0)?.format(&printable)).ok()?;
    Some(text)
}

/// The value of a key, if `check` takes it. Its error says what to write instead.
fn checked<T>(
    params: &mut Fields<'_>,
    key: &'static str,
    problems: &mut Problems,
    check: impl FnOnce(&str) -> Result<T, &'static str>,
) -> Option<T> {
    let (path, text) = params.scalar(key, problems)?;
    checked_value(&path, &text, problems, check)
}

fn checked_value<T>(
    path: &KeyPath,
    text: &str,
    problems: &mut Problems,
    check: impl FnOnce(&str) -> Result<T, &'static str>,
) -> Option<T> {
    if text.len() > MAX_VALUE {
        problems.add(path, format!("the value is {} bytes long: the limit is {MAX_VALUE}", text.len()));
        return None;
    }
    check(text).map_err(|advice| problems.add(path, format!("`{text}` is not possible here: {advice}"))).ok()
}

/// One ASCII character; `\t` may be written as an escape.
fn read_char(params: &mut Fields<'_>, key: &'static str, problems: &mut Problems) -> Option<u8> {
    let (path, value) = params.get(key)?;
    match value.as_str().unwrap_or_default().as_bytes() {
        [b'\\', b't'] => Some(b'\t'),
        [one] if !matches!(*one, b'\n' | b'\r') => Some(*one),
        _ => {
            problems.add(&path, "write one ASCII character in quotes");
            None
        }
    }
}
