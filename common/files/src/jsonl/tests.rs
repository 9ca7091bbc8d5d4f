//! Files from their bytes to rows.
use ancho_core::{
    error::Result,
    source::{Format, ReadOptions, SourceSpec},
};
use arrow::datatypes::{DataType, Field};

use super::inspect_with_notes;
use crate::{
    Values,
    columns::Known,
    text::{
        MAX_COLUMNS,
        testing::{INFER, file, inspected, load},
    },
};

async fn rows(text: &str, types: &[DataType]) -> Result<String> {
    load(text.as_bytes(), &ReadOptions::new(Format::Jsonl), &INFER, types).await
}

fn with(params: &[(&str, &str)]) -> ReadOptions {
    let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    SourceSpec::of("file:///t.json", params).unwrap().read_options().unwrap()
}

#[tokio::test]
async fn the_members_of_an_object_can_be_its_rows() {
    for (text, path, expected) in [
        (r#"{"k0":{"n":0,"s":"x"},"k1":{"n":1}}"#, "$.*", "key|n|s / k0|0|x / k1|1|NULL"),
        ("{\r\n \"a\\\"\" : {\"n\": 1} ,\r\n \"b\": null\r\n}\r\n", "*", "key|n / a\"|1 / b|NULL"),
        (r#"{"ok":true,"data":{"a":1,"b":2}} {"data":{"c":3}} {"data":{}}"#, "data.*", "key|value / a|1 / b|2 / c|3"),
        (r#"[{"a":{"key":1,"key_1":2}}]"#, "*", "key|key_1_1|key_1 / a|1|2"),
    ] {
        let found = load(text.as_bytes(), &with(&[("json_path", path)]), &INFER, &[]).await;
        assert_eq!(found.unwrap(), expected, "{text}");
    }
    let whole = with(&[("json_path", "*"), ("json_column", "doc")]);
    assert_eq!(load(br#"{"a":{"n":1}}"#, &whole, &INFER, &[]).await.unwrap(), r#"key|doc / a|{"n":1}"#);
    for (text, cause) in [
        (r#"{"a" 1}"#, "expected `:`"),
        (r#"{"a":}"#, "expected a value"),
        (r#"{"a":1"#, "ends inside"),
        ("7", "no document has"),
    ] {
        let error = load(text.as_bytes(), &with(&[("json_path", "*")]), &INFER, &[]).await.unwrap_err();
        assert!(error.message.contains(cause), "{text}: {error}");
    }
}

#[tokio::test]
async fn an_object_with_a_key_for_each_row_names_its_path() {
    let keyed = |count: usize| {
        let members: Vec<String> = (0..count).map(|n| format!(r#""k{n}":{{"n":{n},"s":"x"}}"#)).collect();
        format!("{{{}}}", members.join(","))
    };
    let nested = format!(r#"{{"total":3,"data":{}}}"#, keyed(3));
    for (text, stated, advised, loads) in [
        (keyed(300), None, Some("$.*"), true),
        (keyed(1001), None, Some("$.*"), false),
        (keyed(MAX_COLUMNS + 1), None, Some("$.*"), false),
        (nested.clone(), None, Some("data.*"), true),
        (nested, Some("data"), Some("data.*"), true),
        (r#"{"a":{"x":1},"b":{"y":1},"c":{"z":1}}"#.to_owned(), None, None, true),
        (format!("{0}\n{0}\n", keyed(3)), None, None, true),
    ] {
        let (file, options) = (file(text.as_bytes()).await, with(stated.map(|path| ("json_path", path)).as_slice()));
        let found = inspect_with_notes(&file, &options, &INFER, &Known::default()).await;
        assert_eq!(found.is_ok(), loads, "{advised:?}");
        let said: String =
            found.map_or_else(|error| error.message, |found| found.1.notes.into_iter().map(|note| note.text).collect());
        let path =
            said.split_once("for a row for each key, set json_path to ").map(|(_, path)| path.trim_matches('\''));
        assert_eq!(path, advised, "{said}");
    }
}

fn struct_of(name: &str, data_type: DataType) -> DataType {
    DataType::Struct(vec![Field::new(name, data_type, true)].into())
}

#[tokio::test]
async fn lines_and_arrays_give_the_same_rows() {
    for text in [
        "{\"a\":1}\n{\"b\":\"}\\\"\",\"a\":null}\n{}\n",
        "\u{feff}\r\n { \"a\" : 1 }\r\n  \r\n{\"\\u0062\":\"}\\\"\"}\r\n{}",
        "{\r\n \"a\": 1\r\n}\r\n{\n \"b\": \"}\\\"\"\n}{}\n",
        " [{\"a\":1},\r\n {\n  \"b\": \"}\\\"\"\n },{}\n]\n",
    ] {
        assert_eq!(rows(text, &[]).await.unwrap(), "a|b / 1|NULL / NULL|}\" / NULL|NULL", "{text:?}");
    }
    for text in ["", "\n", "[]"] {
        assert_eq!(rows(text, &[]).await.unwrap(), "", "{text:?}");
    }
}

#[tokio::test]
async fn rows_are_found_at_a_path_whatever_surrounds_them() {
    let at = async |path: &str, text: &str| {
        let source = SourceSpec::of("file:///t.json", [("json_path".to_owned(), path.to_owned())]).unwrap();
        load(text.as_bytes(), &source.read_options().unwrap(), &INFER, &[]).await
    };
    for (path, text) in [
        ("data", r#"{"s":"é\"é]é\\é{é é é é é é é","data":[{"a":1},{"a":2}],"z":{"data":[{"a":9}]},"n":-1.5}"#),
        ("data", "{\"data\":[{\"a\":1}]}\r\n{\"data\":null}\r\n{}\r\n{\"d\\u0061ta\":{\"a\":2}}"),
        ("$.r[*].rows", r#"{"r":[{"rows":[{"a":1}]},7,{"rows":[]},{"rows":[{"a":2}]}]}"#),
        ("[1]", r#"[{"page":[1]},[{"a":1},{"a":2}],[{"a":9}]]"#),
        ("t", r#"{"t":[["a"],[1],[2]]}"#),
    ] {
        assert_eq!(at(path, text).await.unwrap(), "a / 1 / 2", "{text}");
    }
    for (text, cause) in [
        (r#"{"rows":[{"a":1}]}"#, "set json_path to 'rows'"),
        (r#"{"data":7}"#, "neither an array nor an object"),
        (r#"{"data":[{"a":1}],"next":"cut"#, "ends inside"),
    ] {
        let error = at("data", text).await.unwrap_err();
        assert!(error.message.contains(cause), "{text}: {error}");
    }
}

#[tokio::test]
async fn rows_may_be_arrays_or_plain_values() {
    for (text, expected) in [
        (r#"[["name","n"],["Ohio","5"]]"#, "name|n / Ohio|5"),
        ("[\"name\",\"n\"]\n[\"Ohio\",5]\n", "name|n / Ohio|5"),
        (r#"[["Ohio","5"],["Utah",null]]"#, "column_1|column_2 / Ohio|5 / Utah|NULL"),
        ("[1, 2]", "json / 1 / 2"),
        (r#"[{"a":1}] [{"a":2}]"#, "a / 1 / 2"),
    ] {
        assert_eq!(rows(text, &[]).await.unwrap(), expected, "{text}");
    }
}

#[tokio::test]
async fn keys_that_differ_in_case_are_one_unless_an_object_has_both() {
    for (text, expected) in
        [("{\"amount\":5}\n{\"Amount\":7}", "amount / 5 / 7"), ("{\"a\":1}\n{\"A\":2,\"a\":3}", "a|A / 1|NULL / 3|2")]
    {
        assert_eq!(rows(text, &[]).await.unwrap(), expected, "{text}");
    }
    let nested = rows("{\"v\":{\"k\":5}}\n{\"V\":{\"K\":7}}", &[struct_of("k", DataType::Int64)]).await;
    assert_eq!(nested.unwrap(), "v / {k: 5} / {k: 7}");
}

#[tokio::test]
async fn types_hold_all_values() {
    for (first, second, expected) in [
        ("null", "null", DataType::Null),
        ("null", "true", DataType::Boolean),
        ("1", "9007199254740993", DataType::Int64),
        ("1", "1.5", DataType::Float64),
        ("1", "12E3", DataType::Float64),
        ("1", "12345678901234567.89", DataType::Decimal128(38, 2)),
        ("\"1\"", "\"2\"", DataType::Utf8),
        ("\"2024-01-01\"", "\"2024-02-29\"", DataType::Date32),
        ("\"2024-01-01\"", "\"soon\"", DataType::Utf8),
        ("1", "[1]", DataType::Utf8),
        ("{}", "{}", DataType::Utf8),
        ("[]", "[1,null]", DataType::new_list(DataType::Int64, true)),
        ("{}", "{\"k\":true}", struct_of("k", DataType::Boolean)),
    ] {
        let text = format!("{{\"v\":{first}}}\n{{\"v\":{second}}}\n");
        let inspection = inspected(text.as_bytes(), &ReadOptions::new(Format::Jsonl)).await.unwrap();
        let found = match &inspection.columns[0].values {
            Values::Json => DataType::Utf8,
            Values::Typed { data_type, .. } | Values::Nested { data_type, .. } => data_type.clone(),
            Values::Text(guess) => guess.data_type().unwrap(),
        };
        assert_eq!(found, expected, "{text}");
    }
}

#[tokio::test]
async fn values_are_read_as_given_types() {
    let list = DataType::new_list(struct_of("k", DataType::Int32), true);
    for (text, to, expected) in [
        ("{\"v\":12345678901234567.89}", DataType::Decimal128(20, 2), "v / 12345678901234567.89"),
        ("{\"v\":1.50}\n{\"v\":{\"k\":[1]}}\n{\"v\":\"x\"}", DataType::Utf8, "v / 1.50 / {\"k\":[1]} / x"),
        ("{\"v\":[{\"K\":1},{}]}\n{}\n{\"v\":[]}", list, "v / [{k: 1}, {k: NULL}] / NULL / []"),
        ("{\"\":1}", DataType::Int8, "column_1 / 1"),
    ] {
        assert_eq!(rows(text, &[to]).await.unwrap(), expected, "{text}");
    }
}

#[tokio::test]
async fn faults_name_their_line() {
    let deep = format!("{{\"v\":{}{}}}", "[".repeat(1000), "]".repeat(1000));
    let keys: Vec<String> = (0..=MAX_COLUMNS).map(|key| format!("\"{key}\":0")).collect();
    let wide = format!("{{{}}}", keys.join(","));
    for (text, place, cause) in [
        ("{}\n\n{\"v\":{\"k\":\"x\"}}", "line 3, column v.k:", "x"),
        ("{}\n{\"v\":{\"z\":1}}", "line 2, column v:", "key \"z\""),
        ("{\"v\":7}", "line 1, column v:", "expected a JSON object"),
        ("{}\n{\"v\":null,\"v\":null}", "line 2:", "twice"),
        (r#"{"v":{"k":"\ud83d"}}"#, "line 1, column v.k:", "half of a character"),
        ("{}\n7", "line 2:", "expected a JSON object"),
        ("{} {}", "line 1:", "invalid JSON"),
        ("{\"v\":null}\n{\n}", "line 2:", "one whole object"),
        ("{\n\"v\":null}\n{\n", "line 3:", "ends inside the JSON object"),
        ("{\"v\":NaNa}", "line 1:", "invalid JSON"),
        ("[{},\n{\n\"v\":nul}]", "line 3:", "invalid JSON"),
        ("[{},\n{}", "line 2:", "ends inside"),
        ("[{}]\n7", "line 2:", "expected a JSON object"),
        ("[{},\n]", "line 2:", "expected a value"),
        (deep.as_str(), "line 1, column v:", "nested deeper"),
        (wide.as_str(), "line 1:", "limit of 10000"),
    ] {
        let error = rows(text, &[struct_of("k", DataType::Int32)]).await.unwrap_err();
        assert!(error.message.starts_with(&format!("file t at {place}")), "{cause}: {error}");
        assert!(error.message.contains(cause), "{cause}: {error}");
    }
}
