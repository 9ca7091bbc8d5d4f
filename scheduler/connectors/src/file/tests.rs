//! Files opened as tables and scanned.
use ancho_exec::plan::file_scan::FileScanExec;
use arrow::{
    datatypes::{DataType, Field},
    util::display::array_value_to_string,
};
use datafusion::{
    logical_expr::{LogicalPlanBuilder, col, lit},
    prelude::SessionContext,
};
use tempfile::TempDir;

use super::*;

async fn open(source: &SourceSpec, columns: Columns) -> Result<FileTable> {
    open_all(source, std::slice::from_ref(&source.from), columns, &[]).await
}

async fn table(source: &SourceSpec) -> Result<Arc<dyn TableProvider>> {
    Listing::of(source).await?.open(Columns::Inferred { declared: Vec::new(), stored: None }).await
}

fn hive() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (path, content) in [
        ("year=2024/region=north/a.csv", "id,v\n1,x\n"),
        ("year=2025/region=a%2Fb%20c/b.csv", "V,id\ny,2\n"),
        ("year=2025/region=__HIVE_DEFAULT_PARTITION__/c.csv", "id,late\n3,z\n"),
        ("year=2025/empty.csv", ""),
    ] {
        let path = directory.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    directory
}

fn source(directory: &TempDir, path: &str, params: &[(&str, &str)]) -> SourceSpec {
    let params = params.iter().chain(&[("file_format", "csv")]).map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    SourceSpec::of(&format!("file://{}/{path}", directory.path().display()), params).unwrap()
}

/// Values separated by commas, NULL as nothing.
async fn rows(table: Arc<dyn TableProvider>, sql: &str) -> Vec<String> {
    let context = SessionContext::new();
    context.register_table("t", table).unwrap();
    let mut rows = Vec::new();
    for batch in context.sql(sql).await.unwrap().collect().await.unwrap() {
        for row in 0..batch.num_rows() {
            let values: Vec<String> = batch.columns().iter().map(|c| array_value_to_string(c, row).unwrap()).collect();
            rows.push(values.join(","));
        }
    }
    rows
}

#[tokio::test]
async fn the_value_that_keeps_a_column_from_a_type_is_named() {
    let seconds = DataType::Timestamp(arrow::datatypes::TimeUnit::Second, None);
    for (rows, stored, expected) in [
        ("2024-01-01 11:00:00,2\nlate,3\n", None, &["2.csv", "line 3", "`late`"][..]),
        ("1,2\nlate,3\n", None, &["line 3", "`late` is not a BIGINT"]),
        ("2024-01-01 10:00:00,1\n2024-01-01 11:00:00+05:00,2\n", None, &["line 3", "without an offset"]),
        ("9/30/2024,2\n30/9/2024,3\n", None, &["line 2", "csv_date_format"]),
        ("", None, &["no value"]),
        ("2024-01-01 11:00:00.123,2\n", Some(&seconds), &["2.csv", "line 2", "TIMESTAMP(0) does not keep"]),
    ] {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("2.csv"), format!("t,v\n{rows}")).unwrap();
        let files = table(&source(&directory, "", &[])).await.unwrap();
        let why = match stored {
            Some(stored) => first_misfit(files.as_ref(), "t", stored).await,
            None => why_no_time(files.as_ref(), "t", None).await,
        };
        let why = why.unwrap().unwrap();
        assert!(expected.iter().all(|part| why.contains(part)), "{why}");
    }
}

#[tokio::test]
async fn files_and_their_directories_are_one_table() {
    let directory = hive();
    let all = "SELECT * FROM t ORDER BY id";
    for (path, params, sql, expected) in [
        ("", &[][..], all, &["1,x,,2024,north", "2,y,,2025,a/b c", "3,,z,2025,"][..]),
        ("", &[], "SELECT region FROM t WHERE year = 2025 AND id < 3", &["a/b c"]),
        ("", &[], "SELECT count(*) FROM t", &["3"]),
        ("", &[], "SELECT count(*) FROM (SELECT id FROM t LIMIT 2)", &["2"]),
        ("", &[("hive_partitioning_enabled", "false")], all, &["1,x,", "2,y,", "3,,z"]),
        ("year=2024/*/*.csv", &[], all, &["1,x,2024,north"]),
        ("year=2024/region=north/a.csv", &[], all, &["1,x"]),
    ] {
        let table = table(&source(&directory, path, params)).await.unwrap();
        assert_eq!(rows(table, sql).await, expected, "{path}: {sql}");
    }
}

#[tokio::test]
async fn an_empty_directory_value_is_an_empty_string() {
    let directory = tempfile::tempdir().unwrap();
    for (id, path) in ["s=/n=", "s=a/n=7", "s=__HIVE_DEFAULT_PARTITION__/n=8"].into_iter().enumerate() {
        std::fs::create_dir_all(directory.path().join(path)).unwrap();
        std::fs::write(directory.path().join(path).join("a.csv"), format!("id\n{id}\n")).unwrap();
    }
    let table = table(&source(&directory, "", &[])).await.unwrap();
    for (filter, id) in [("s = ''", "0"), ("s IS NULL", "2"), ("n = ''", "0"), ("n = '7'", "1")] {
        assert_eq!(rows(Arc::clone(&table), &format!("SELECT id FROM t WHERE {filter}")).await, [id], "{filter}");
    }
}

#[tokio::test]
async fn filters_prune_directories() {
    let (directory, session) = (hive(), SessionContext::new().state());
    let table = table(&source(&directory, "", &[])).await.unwrap();
    for (filter, files) in
        [(col("year").eq(lit(2024_i64)), 1), (col("region").is_not_null(), 2), (col("id").is_null(), 3)]
    {
        let scan = table.scan(&session, Some(&vec![0]), &[filter], None).await.unwrap();
        assert_eq!(scan.downcast_ref::<FileScanExec>().unwrap().files().count(), files);
    }
}

#[tokio::test]
async fn a_directory_value_of_another_type_names_file_and_column() {
    let directory = hive();
    let fields = vec![Arc::new(Field::new("region", DataType::Int32, true))];
    let error = open(&source(&directory, "", &[]), Columns::copied(fields, false)).await.unwrap_err();
    assert!(error.message.contains("region=north/a.csv") && error.message.contains("`region`"), "{error}");
}

#[tokio::test]
async fn text_files_can_be_kept_in_order() {
    let directory = hive();
    let table = table(&source(&directory, "", &[])).await.unwrap();
    let plan = LogicalPlanBuilder::scan("t", provider_as_source(table), None).unwrap().build().unwrap();
    let LogicalPlan::TableScan(scan) = in_file_order(plan).unwrap() else { panic!("not a scan") };
    let table = source_as_provider(&scan.source).unwrap();
    let files = &FileTable::of(table.as_ref()).unwrap().files;
    assert_eq!(files.iter().filter(|file| file.in_order).count(), 3);
}

#[tokio::test]
async fn a_caller_decides_on_unsupported_types() {
    let directory = hive();
    let columns = Columns::Inferred { declared: Vec::new(), stored: None };
    let mut table = open(&source(&directory, "year=2024/region=north/a.csv", &[]), columns).await.unwrap();
    table.unsupported.insert("id".to_owned(), DataType::FixedSizeBinary(1));
    let chosen = with_unsupported_types(table.into_provider(), |schema| {
        assert_eq!(schema.field(0).data_type(), &DataType::FixedSizeBinary(1));
        Ok(Arc::new(schema.project(&[1])?))
    });
    assert_eq!(rows(chosen.unwrap(), "SELECT * FROM t").await, ["x"]);
}

#[tokio::test]
async fn given_columns_come_from_the_directories_of_a_single_file() {
    let directory = hive();
    let fields = ["id", "year"].map(|name| Arc::new(Field::new(name, DataType::Int64, true))).to_vec();
    let source = source(&directory, "year=2024/region=north/a.csv", &[]);
    let table = open(&source, Columns::copied(fields, false)).await.unwrap();
    assert_eq!(rows(Arc::new(table), "SELECT * FROM t").await, ["1,2024"]);
}

#[tokio::test]
async fn empty_files_have_no_rows_for_copy_and_are_an_error_otherwise() {
    let directory = tempfile::tempdir().unwrap();
    let params = [("file_format".to_owned(), "json".to_owned())];
    let source = SourceSpec::of(&format!("file://{}/a.json", directory.path().display()), params).unwrap();
    let fields = vec![Arc::new(Field::new("v", DataType::Int64, false))];
    for content in ["", "[]\n"] {
        std::fs::write(directory.path().join("a.json"), content).unwrap();
        let table = open(&source, Columns::copied(fields.clone(), true)).await.unwrap();
        assert_eq!(rows(Arc::new(table), "SELECT count(*) FROM t").await, ["0"]);
        let error = open(&source, Columns::Inferred { declared: Vec::new(), stored: None }).await.unwrap_err();
        assert!(error.message.contains("empty files only"), "{error}");
    }
}

#[tokio::test]
async fn a_part_without_a_header_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("a.csv"), "id,v\n1,2\n").unwrap();
    std::fs::write(directory.path().join("b.csv"), "3,4\n5,6\n").unwrap();
    let columns = Columns::Inferred { declared: Vec::new(), stored: None };
    let error = open(&source(&directory, "", &[]), columns).await.unwrap_err();
    assert!(error.message.contains("b.csv") && error.message.contains("csv_has_header"), "{error}");
}

#[tokio::test]
async fn json_integers_that_a_double_would_round_are_kept_or_refused() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("a.jsonl"), "{\"v\":0.5}\n").unwrap();
    std::fs::write(directory.path().join("b.jsonl"), "{\"v\":9007199254740993}\n").unwrap();
    let params = [("file_format".to_owned(), "jsonl".to_owned())];
    let source = SourceSpec::of(&format!("file://{}/", directory.path().display()), params).unwrap();
    let table = open(&source, Columns::Inferred { declared: Vec::new(), stored: None }).await.unwrap();
    assert_eq!(rows(Arc::new(table), "SELECT v FROM t ORDER BY v").await, ["0.5", "9007199254740993.0"]);

    let fields = vec![Arc::new(Field::new("v", DataType::Float64, true))];
    let given = Columns::Given { exact: Some(fields.clone()), fields, strict: true, is_copy: false };
    let error = open(&source, given).await.unwrap_err();
    assert!(error.message.contains("b.jsonl at line 1, column v") && error.message.contains("v=DOUBLE"), "{error}");
}

#[tokio::test]
async fn an_appended_value_that_would_change_names_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let source = source(&directory, "a.csv", &[]);
    for (data_type, kept, changed, advice) in [
        (DataType::Float32, "3.1415927", "3.14159265358979", "v=FLOAT"),
        (DataType::Int16, "7", "007", "v=SMALLINT"),
        (DataType::Int64, "7", "007", "v=BIGINT"),
        (DataType::Time32(arrow::datatypes::TimeUnit::Second), "10:00:00", "10:00:00.5", "COPY"),
    ] {
        let fields = vec![Arc::new(Field::new("v", data_type, true))];
        let given = |exact| Columns::Given { exact: Some(exact), fields: fields.clone(), strict: true, is_copy: false };
        std::fs::write(directory.path().join("a.csv"), format!("v\n{kept}\n")).unwrap();
        let table = open(&source, given(fields.clone())).await.unwrap();
        assert_eq!(rows(Arc::new(table), "SELECT v FROM t").await, [kept]);

        std::fs::write(directory.path().join("a.csv"), format!("v\n{kept}\n{changed}\n")).unwrap();
        let error = open(&source, given(fields.clone())).await.unwrap_err();
        let parts = ["a.csv at line 3, column v", changed, advice];
        assert!(parts.iter().all(|part| error.message.contains(part)), "{error}");
        // A declared type converts.
        Splits::of(open(&source, given(Vec::new())).await.unwrap()).check().await.unwrap();
    }
}

/// A file for each value, which has it as the column `v`.
fn json_files(values: &[&str]) -> (TempDir, SourceSpec) {
    let directory = tempfile::tempdir().unwrap();
    for (index, value) in values.iter().enumerate() {
        std::fs::write(directory.path().join(format!("{index}.jsonl")), format!("{{\"v\":{value}}}\n")).unwrap();
    }
    let params = [("file_format".to_owned(), "jsonl".to_owned())];
    let source = SourceSpec::of(&format!("file://{}/", directory.path().display()), params).unwrap();
    (directory, source)
}

#[tokio::test]
async fn appended_json_is_kept_or_refused_at_any_depth() {
    for (first, appended, kept) in [
        ("[1.5]", "[9007199254740992]", true),
        ("[1.5]", "[9007199254740993]", false),
        (r#"{"x":1.5}"#, r#"{"X":9007199254740993}"#, false),
        ("[1]", r#"["007"]"#, false),
        (r#"[{"z":1}]"#, r#"[{"z":"01234"}]"#, false),
        (r#"["a"]"#, r#"["007"]"#, true),
        (r#"["2024-01-01 00:00:01"]"#, r#"["2024-01-01 00:00:02"]"#, true),
        (r#"["2024-01-01 00:00:01"]"#, r#"["2024-01-01 00:00:01.5"]"#, false),
        ("12345678901234567.89", "0.125", false),
        ("[1.5]", r#"[12E3,"1"]"#, true),
    ] {
        let ((_old, old), (_new, new)) = (json_files(&[first]), json_files(&[appended]));
        let table = open(&old, Columns::Inferred { declared: Vec::new(), stored: None }).await.unwrap();
        let fields = table.schema.fields().to_vec();
        let given = Columns::Given { exact: Some(fields.clone()), fields, strict: true, is_copy: false };
        match open(&new, given).await {
            Ok(_) => assert!(kept, "{appended}"),
            Err(error) => {
                assert!(!kept && error.message.contains("0.jsonl at line 1, column v"), "{appended}: {error}")
            }
        }
    }
}

#[tokio::test]
async fn a_new_table_does_not_round_nested_numbers() {
    for values in [&["[0.5,9007199254740993]"][..], &["[0.5]", "[9007199254740993]"]] {
        let (_directory, source) = json_files(values);
        let table = open(&source, Columns::Inferred { declared: Vec::new(), stored: None }).await.unwrap();
        assert_eq!(table.schema.field(0).data_type(), &DataType::new_list(DataType::Decimal128(38, 1), true));
    }
}
