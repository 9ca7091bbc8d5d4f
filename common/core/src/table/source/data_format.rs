//! The formats of data files.
use std::fmt;

use serde::{Deserialize, Serialize};

use super::Compression;

/// A value of `file_format`: JSON whose rows are features.
pub(super) const GEOJSON: &str = "geojson";

/// The format of a data file. TSV is CSV with a tab as its delimiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    /// Apache Parquet.
    Parquet,
    /// Delimited text.
    Csv,
    /// One JSON object per line.
    Jsonl,
    /// Vortex.
    Vortex,
}

impl Format {
    /// By the extension, in any case, also before that of a compression. Not for `GeoJSON`, which is skipped
    /// beside other files, and whose URL is read as an API.
    #[must_use]
    pub fn of_path(path: &str) -> Option<Self> {
        format_name(path).filter(|name| *name != GEOJSON).and_then(Self::named)
    }

    /// By a value of `file_format`.
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "parquet" => Some(Self::Parquet),
            "csv" | "tsv" => Some(Self::Csv),
            "jsonl" | "json" | "ndjson" | GEOJSON => Some(Self::Jsonl),
            "vortex" => Some(Self::Vortex),
            _ => None,
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Parquet => "Parquet",
            Self::Csv => "CSV",
            Self::Jsonl => "JSON Lines",
            Self::Vortex => "Vortex",
        })
    }
}

/// Whether the name of a file, without its directory, says that it is `GeoJSON`.
#[must_use]
pub fn is_geojson_name(name: &str) -> bool {
    name.to_lowercase().contains(".geojson")
}

/// The value of `file_format` that the extension of a path stands for.
pub(super) fn format_name(path: &str) -> Option<&'static str> {
    let path = if Compression::of_path(path) == Compression::None { path } else { path.rsplit_once('.')?.0 };
    match path.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
        "parquet" | "parq" | "pq" => Some("parquet"),
        "csv" => Some("csv"),
        "tsv" => Some("tsv"),
        "jsonl" | "json" | "ndjson" => Some("jsonl"),
        GEOJSON | "geojsonl" => Some(GEOJSON),
        "vortex" => Some("vortex"),
        _ => None,
    }
}
