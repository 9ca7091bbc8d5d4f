//! The released enums of file formats and of kinds of sources. They are exhaustive, so they get no new variant.
//!
//! Released structs have them as fields. For a newer variant such a field holds a stand-in, and the method of the same
//! name finds the real one. The product calls only those methods.
use serde::{Deserialize, Serialize};

use super::{data_format, remote::kind};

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

/// Which connector reads a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemoteKind {
    /// `postgres:schema.table`
    Postgres,
    /// `mysql:table`
    Mysql,
    /// `debezium:topic`
    Debezium,
    /// `delta_lake:location`
    DeltaLake,
    /// `iceberg:location`
    Iceberg,
    /// `http://…` or `https://…`
    Http,
    /// `mongodb:collection`
    Mongodb,
    /// `cdc:name`
    Cdc,
    /// `localpod:dataset`
    Localpod,
    /// `dynamodb:table`
    Dynamodb,
    /// `databricks:catalog.schema.table`
    Databricks,
    /// `flightsql:table` or `spice.ai/…`
    #[serde(rename = "flightsql")]
    FlightSql,
}

/// Converts between a released enum and the current one.
macro_rules! conversions {
    ($released:ident, $current:ty, $stand_in:ident, [$($variant:ident),*]) => {
        impl $released {
            const ALL: &[Self] = &[$(Self::$variant),*];

            fn exactly(current: $current) -> Option<Self> {
                Self::ALL.iter().copied().find(|released| <$current>::from(*released) == current)
            }
        }

        impl From<$released> for $current {
            fn from(released: $released) -> Self {
                match released {
                    $($released::$variant => Self::$variant,)*
                }
            }
        }

        impl From<$current> for $released {
            fn from(current: $current) -> Self {
                Self::exactly(current).unwrap_or(Self::$stand_in)
            }
        }
    };
}

// Whoever trusts a stand-in gets an error, not wrong rows: the file lacks Parquet's footer, or the URL its scheme.
conversions!(Format, data_format::Format, Parquet, [Parquet, Csv, Jsonl, Vortex]);
conversions!(
    RemoteKind,
    kind::RemoteKind,
    Http,
    [Postgres, Mysql, Debezium, DeltaLake, Iceberg, Http, Mongodb, Cdc, Localpod, Dynamodb, Databricks, FlightSql]
);

impl Format {
    /// By the extension, in any case, also before that of a compression. `None` for a format that the enum lacks.
    #[must_use]
    pub fn of_path(path: &str) -> Option<Self> {
        data_format::Format::of_path(path).and_then(Self::exactly)
    }
}

impl std::fmt::Display for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&data_format::Format::from(*self), f)
    }
}

impl RemoteKind {
    /// The connector that the value of `from` names, if it is a remote one that the enum has.
    #[must_use]
    pub fn of(from: &str) -> Option<Self> {
        kind::RemoteKind::of(from).and_then(Self::exactly)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        runtime::release::ClusterVersion,
        table::source::{FileFormat, Location, ReadOptions, SourceSpec, remote::Remote},
    };

    #[test]
    fn released_kinds_of_sources_are_stored_as_before() {
        let names =
            "postgres mysql debezium delta_lake iceberg http mongodb cdc localpod dynamodb databricks flightsql";
        assert_eq!(names.split(' ').count(), RemoteKind::ALL.len());
        for (name, &released) in names.split(' ').zip(RemoteKind::ALL) {
            let from = format!("{name}:t");
            let current = kind::RemoteKind::of(&from).unwrap();
            assert_eq!(RemoteKind::of(&from), Some(released));
            let stored = format!(r#"{{"kind":"{name}","from":"{from}","params":{{}}}}"#);
            let remote = Remote { kind: current.into(), from, params: Default::default() };
            assert_eq!(serde_json::to_string(&remote).unwrap(), stored);
            assert_eq!(serde_json::from_str::<Remote>(&stored).unwrap().kind(), current);
        }
    }

    #[test]
    fn the_field_decides_among_released_kinds_of_sources() {
        for (released, from) in [(RemoteKind::Http, "postgres:t"), (RemoteKind::Postgres, "added:t")] {
            let remote = Remote { kind: released, from: from.to_owned(), params: Default::default() };
            assert_eq!(remote.kind(), kind::RemoteKind::from(released));
        }
    }

    #[test]
    fn released_formats_are_stored_as_before() {
        for (name, &released) in ["parquet", "csv", "jsonl", "vortex"].into_iter().zip(Format::ALL) {
            let current = data_format::Format::of_path(&format!("a.{name}")).unwrap();
            assert_eq!([json!(released), json!(current)], [name; 2]);
            assert_eq!(ReadOptions::of(current), ReadOptions::new(released));
            assert_eq!(ReadOptions::new(released).format(), current);
        }
    }

    #[test]
    fn a_new_format_is_stored_and_gated() {
        let declared = vec![("zip".to_owned(), "VARCHAR".to_owned())];
        let mut options = ReadOptions { column_types: declared.clone(), ..ReadOptions::default() };
        options.set_format(data_format::Format::Added);
        let source = SourceSpec { from: Location::File("/a".into()), format: FileFormat::of(options, None), s3: None };
        let stored: SourceSpec = serde_json::from_value(json!(source)).unwrap();
        assert_eq!(stored.since(), ClusterVersion(99));

        let mut options = stored.read_options().unwrap();
        assert_eq!((options.format(), options.format), (data_format::Format::Added, Format::Parquet));
        assert_eq!(options.declared_types(), declared);
        options.set_format(data_format::Format::Csv);
        assert_eq!((options.format(), options.column_types), (data_format::Format::Csv, declared));
    }
}
