//! Columns in the names of Hive directories, as in `year=2024/region=north/part-0.parquet`.
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// What Hive and Spark write for NULL.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A `key=value` directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Directory {
    pub(super) key: String,
    /// `None` is NULL. So is an empty value, unless the column has strings.
    pub(super) value: Option<String>,
}

/// The Hive directories in the path of a file, from the top. Of a key that occurs twice the lower one counts.
pub(super) fn directories(path: &str) -> Vec<Directory> {
    let parents = path.rsplit_once('/').map_or("", |(parents, _)| parents);
    let mut found: Vec<Directory> = Vec::new();
    for (key, value) in parents.split('/').filter_map(|name| name.split_once('=')).filter(|(key, _)| !key.is_empty()) {
        let key = decoded(key);
        found.retain(|above| above.key != key);
        found.push(Directory { key, value: (value != NULL).then(|| decoded(value)) });
    }
    found
}

/// The name of the directory for a value, with its `/`.
pub(super) fn directory_name(key: &str, value: Option<&str>) -> String {
    let value = match value {
        None => NULL.to_owned(),
        // DuckDB takes both for NULL, unless a letter is escaped.
        Some(text) if text == NULL || text.eq_ignore_ascii_case("null") => {
            format!("%{:02X}{}", text.as_bytes()[0], &text[1..])
        }
        Some(text) => utf8_percent_encode(text, ESCAPED).to_string(),
    };
    format!("{}={value}/", utf8_percent_encode(key, ESCAPED))
}

/// Escapes that do not give UTF-8 are kept as written.
fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8().map_or_else(|_| text.to_owned(), |text| text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_give_keys_and_values() {
        for (path, expected) in [
            ("t/year=2025/region=a%2Fb%20c/x.csv", &[("year", Some("2025")), ("region", Some("a/b c"))][..]),
            ("k=__HIVE_DEFAULT_PARTITION__/e=/x.csv", &[("k", None), ("e", Some(""))]),
            ("a%20b=x=y+z/plain/=1/x.csv", &[("a b", Some("x=y+z"))]),
            ("k=100%/l=%FF/x.csv", &[("k", Some("100%")), ("l", Some("%FF"))]),
            ("k=1/k=2/x.csv", &[("k", Some("2"))]),
            ("k=1.csv", &[]),
        ] {
            let found = directories(path);
            let found: Vec<_> = found.iter().map(|d| (d.key.as_str(), d.value.as_deref())).collect();
            assert_eq!(found, expected, "{path}");
        }
    }
}
