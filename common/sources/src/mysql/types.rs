//! The MySQL types that can be read, their Arrow types, and the expressions that read them.
use ancho_core::source::remote::{Remote, mapping::reads_unsupported_as_text};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, TimeUnit};

use super::quote;
use crate::comparison::Difference;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MysqlType {
    /// `TINYINT(1)` too, since it can hold more than 0 and 1.
    Integer(DataType),
    Bit,
    Year,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Text(Charset),
    /// `ENUM`, `SET`, MySQL's `JSON`, MariaDB's `UUID` and `INET6`: sent as text, but with comparisons of their own.
    Label(Charset),
    Binary,
    /// Another type, such as a geometry or a vector: its stored bytes in hexadecimal.
    Hex,
    Date,
    Time,
    /// With this many decimal places of seconds.
    DateTime(u8),
    Timestamp(u8),
}

/// How a character set relates to Unicode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Charset {
    /// It has every character.
    Utf8mb4,
    /// It has ASCII, and each of its characters is in Unicode.
    Subset,
    /// It may store codes that Unicode lacks.
    Legacy,
}

impl Charset {
    fn of(collation: Option<&str>) -> Self {
        match collation.and_then(|collation| collation.split('_').next()) {
            None | Some("utf8mb4") => Self::Utf8mb4,
            Some("utf8" | "utf8mb3" | "ucs2" | "utf16" | "utf16le" | "utf32" | "latin1") => Self::Subset,
            Some(_) => Self::Legacy,
        }
    }
}

impl MysqlType {
    /// A type as `SHOW FULL COLUMNS` writes it, such as `decimal(5,2) unsigned`; `None` if it is not supported.
    pub(super) fn parse(declared: &str, collation: Option<&str>) -> Option<Self> {
        let declared = declared.to_ascii_lowercase();
        let name = declared.split(|character: char| !character.is_ascii_alphanumeric()).next()?;
        let arguments = declared[name.len()..].strip_prefix('(').and_then(|rest| rest.split(')').next());
        let argument = |at: usize| arguments?.split(',').nth(at)?.trim().parse::<u8>().ok();
        let is_unsigned = declared.split(' ').any(|word| word == "unsigned");
        let integer = |signed, unsigned| Self::Integer(if is_unsigned { unsigned } else { signed });
        Some(match name {
            "tinyint" => integer(DataType::Int8, DataType::UInt8),
            "smallint" => integer(DataType::Int16, DataType::UInt16),
            "mediumint" | "int" => integer(DataType::Int32, DataType::UInt32),
            "bigint" => integer(DataType::Int64, DataType::UInt64),
            "bit" => Self::Bit,
            "year" => Self::Year,
            "float" => Self::Float,
            "double" => Self::Double,
            "decimal" => {
                let (precision, scale) = (argument(0)?, argument(1).unwrap_or(0));
                ((1..=76).contains(&precision) && scale <= precision).then_some(Self::Decimal { precision, scale })?
            }
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => Self::Text(Charset::of(collation)),
            "enum" | "set" if collation == Some("binary") => Self::Binary,
            "enum" | "set" | "json" | "uuid" | "inet4" | "inet6" => Self::Label(Charset::of(collation)),
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Self::Binary,
            "date" => Self::Date,
            "time" => Self::Time,
            "datetime" => Self::DateTime(argument(0).unwrap_or(0).min(6)),
            "timestamp" => Self::Timestamp(argument(0).unwrap_or(0).min(6)),
            _ => return None,
        })
    }

    /// What the types that are not supported are read as.
    pub(super) fn fallback(remote: &Remote) -> Option<Self> {
        reads_unsupported_as_text(remote).then_some(Self::Hex)
    }

    pub(super) fn data_type(&self) -> DataType {
        match self {
            Self::Integer(data_type) => data_type.clone(),
            Self::Bit => DataType::UInt64,
            Self::Year => DataType::Int16,
            Self::Float => DataType::Float32,
            Self::Double => DataType::Float64,
            Self::Decimal { precision, scale } if *precision <= DECIMAL128_MAX_PRECISION => {
                DataType::Decimal128(*precision, scale.cast_signed())
            }
            Self::Decimal { precision, scale } => DataType::Decimal256(*precision, scale.cast_signed()),
            Self::Text(_) | Self::Label(_) | Self::Hex => DataType::Utf8,
            Self::Binary => DataType::Binary,
            Self::Date => DataType::Date32,
            Self::Time => DataType::Time64(TimeUnit::Microsecond),
            Self::DateTime(_) => DataType::Timestamp(TimeUnit::Microsecond, None),
            Self::Timestamp(_) => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        }
    }

    /// The expression that gives the values of the column `name`.
    pub(super) fn select(&self, name: &str) -> String {
        let name = quote::identifier(name);
        match self {
            // Views may send bits as decimal digits, and a comparison would take the year 20 for 2020.
            Self::Bit | Self::Year => format!("CAST({name} AS UNSIGNED)"),
            // The server silently converts a code that Unicode lacks to `?`. Such a value becomes invalid UTF-8 instead.
            Self::Text(Charset::Legacy) | Self::Label(Charset::Legacy) => format!(
                "IF(CHAR_LENGTH(REPLACE({name}, '?', '')) <> \
                 CHAR_LENGTH(REPLACE(CONVERT({name} USING utf8mb4), '?', '')), X'FF', {})",
                quote::utf8_bytes(&name)
            ),
            Self::Hex => format!("HEX({name})"),
            _ => name,
        }
    }
}

/// How the server's comparisons of a column differ from those of its strings.
pub(super) fn differences(declared: &str, collation: Option<&str>) -> Vec<Difference> {
    let of_type = match declared.split(['(', ' ']).next() {
        Some("enum" | "set") => Some(Difference::Enum),
        Some("json" | "uuid" | "inet4" | "inet6") => Some(Difference::Value),
        _ => None,
    };
    let of_collation = collation.filter(|name| *name != "binary" && !name.ends_with("_bin")).map(|name| {
        let is_insensitive = name.split('_').any(|part| matches!(part, "ci" | "ai"));
        if is_insensitive { Difference::Insensitive } else { Difference::Collation }
    });
    of_type.into_iter().chain(of_collation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_and_collations_with_comparisons_of_their_own_are_found() {
        assert_eq!(differences("varchar(9)", Some("utf8mb4_0900_ai_ci")), [Difference::Insensitive]);
        assert_eq!(differences("text", Some("utf8mb4_0900_as_cs")), [Difference::Collation]);
        assert_eq!(differences("enum('a')", Some("latin1_swedish_ci")), [Difference::Enum, Difference::Insensitive]);
        assert!(differences("text", Some("utf8mb4_bin")).is_empty() && differences("int", None).is_empty());
    }

    #[test]
    fn declarations_of_both_servers_are_understood() {
        for (declared, collation, expected) in [
            ("int unsigned", None, Some(MysqlType::Integer(DataType::UInt32))),
            ("tinyint(1)", None, Some(MysqlType::Integer(DataType::Int8))),
            ("decimal(65,30) unsigned zerofill", None, Some(MysqlType::Decimal { precision: 65, scale: 30 })),
            ("datetime(3) /* mariadb-5.3 */", None, Some(MysqlType::DateTime(3))),
            ("json", None, Some(MysqlType::Label(Charset::Utf8mb4))),
            ("enum('a)','é')", Some("sjis_bin"), Some(MysqlType::Label(Charset::Legacy))),
            ("set('a')", Some("binary"), Some(MysqlType::Binary)),
            ("point", None, None),
            ("vector(3)", None, None),
            ("", None, None),
        ] {
            assert_eq!(MysqlType::parse(declared, collation), expected, "{declared}");
        }
    }
}
