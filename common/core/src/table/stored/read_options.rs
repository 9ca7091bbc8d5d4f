//! The options of files. Those without a field here are entries of `column_types`: an empty name, and `key=value`.
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::{
    table::source::{self, Compression, CsvDialect, Format, json_path::JsonPath},
    values::convert::TextRules,
};

#[derive(Serialize, Deserialize)]
#[serde(default)]
struct ReadOptions {
    format: Format,
    compression: Option<Compression>,
    extension: Option<String>,
    hive_partitioning: bool,
    encoding: Option<String>,
    csv: CsvDialect,
    text: TextRules,
    column_types: Vec<(String, String)>,
}

impl Default for ReadOptions {
    fn default() -> Self {
        Self::of(source::ReadOptions::default())
    }
}

impl ReadOptions {
    fn of(options: source::ReadOptions) -> Self {
        let source::ReadOptions {
            format,
            compression,
            extension,
            hive_partitioning,
            encoding,
            csv,
            text,
            mut column_types,
            detects_header,
            pads_rows,
            footer_lines,
            rows_after_header,
            more_nulls,
            json_path,
            json_column,
            is_geojson,
            is_sheet,
            infers_only_strings,
        } = options;
        let count = |count: usize| (count > 0).then(|| count.to_string());
        let mut entries = vec![("csv_skip_footer", count(footer_lines)), ("csv_null_padding", count(pads_rows.into()))];
        entries.extend(more_nulls.into_iter().map(|null| ("more_null", Some(null))));
        entries.extend([
            ("csv_skip_after_header", count(rows_after_header)),
            ("json_path", json_path.map(|path| path.to_string())),
            ("json_column", json_column),
            ("geojson", count(is_geojson.into())),
            ("csv_has_header", count(detects_header.into())),
            ("sheet", count(is_sheet.into())),
            ("all_varchar", count(infers_only_strings.into())),
        ]);
        for (key, value) in entries {
            column_types.extend(value.map(|value| (String::new(), format!("{key}={value}"))));
        }
        Self { format, compression, extension, hive_partitioning, encoding, csv, text, column_types }
    }
}

/// `None` if the entry is unknown or malformed.
fn apply(options: &mut source::ReadOptions, entry: &str) -> Option<()> {
    match entry.split_once('=')? {
        ("csv_skip_footer", lines) => options.footer_lines = lines.parse().ok()?,
        ("csv_null_padding", "1") => options.pads_rows = true,
        ("more_null", null) => options.more_nulls.push(null.to_owned()),
        ("csv_skip_after_header", rows) => options.rows_after_header = rows.parse().ok()?,
        ("json_path", path) => options.json_path = Some(JsonPath::parse(path).ok()?),
        ("json_column", name) => options.json_column = Some(name.to_owned()),
        ("geojson", "1") => options.is_geojson = true,
        ("csv_has_header", "1") => options.detects_header = true,
        ("sheet", "1") => options.is_sheet = true,
        ("all_varchar", "1") => options.infers_only_strings = true,
        _ => return None,
    }
    Some(())
}

impl Serialize for source::ReadOptions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ReadOptions::of(self.clone()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for source::ReadOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let ReadOptions { format, compression, extension, hive_partitioning, encoding, csv, text, column_types } =
            ReadOptions::deserialize(deserializer)?;
        let mut options = Self { compression, extension, hive_partitioning, encoding, csv, text, ..Self::new(format) };
        for (name, value) in column_types {
            if !name.is_empty() {
                options.column_types.push((name, value));
            } else if apply(&mut options, &value).is_none() {
                return Err(D::Error::custom(format!("unknown file option `{value}`")));
            }
        }
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn options_without_a_field_keep_their_entries_and_their_order() {
        let options = source::ReadOptions {
            column_types: vec![("zip".to_owned(), "TEXT".to_owned())],
            detects_header: true,
            pads_rows: true,
            footer_lines: 3,
            rows_after_header: 2,
            more_nulls: vec![String::new(), "a=b".to_owned()],
            json_path: JsonPath::parse("$.data.items").ok(),
            json_column: Some("doc".to_owned()),
            is_geojson: true,
            is_sheet: true,
            infers_only_strings: true,
            ..source::ReadOptions::new(Format::Csv)
        };
        let entries = "csv_skip_footer=3 csv_null_padding=1 more_null= more_null=a=b csv_skip_after_header=2 \
                       json_path=data.items json_column=doc geojson=1 csv_has_header=1 sheet=1 all_varchar=1";
        let expected = [("zip", "TEXT")].into_iter().chain(entries.split(' ').map(|entry| ("", entry)));
        let stored = json!(options);
        assert_eq!(stored["column_types"], json!(Vec::from_iter(expected)));
        assert_eq!(serde_json::from_value::<source::ReadOptions>(stored).unwrap(), options);
        assert!(serde_json::from_value::<source::ReadOptions>(json!({"column_types": [["", "later=1"]]})).is_err());
    }
}
