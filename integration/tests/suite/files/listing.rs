//! Which files are read, and the columns that directories give.
use serde_json::json;

use super::{
    case::{Case, case},
    data::{batch, ids, integers, parquet},
};

/// Three files in Hive's layout, with the ids 1 to 3.
fn partitioned(name: &str, format: &str) -> Case {
    let directories =
        ["year=2024/region=north", "year=2025/region=a%2Fb%20c", "year=2025/region=__HIVE_DEFAULT_PARTITION__"];
    let mut case = case(&format!("Hive {format}: {name}")).format(format).file("_SUCCESS", "");
    for (id, directory) in (1..).zip(directories) {
        let content = if format == "csv" { format!("id\n{id}\n").into_bytes() } else { ids(&[id]) };
        case = case.file(&format!("{directory}/data_0.{format}"), content);
    }
    case
}

pub fn hive() -> Vec<Case> {
    const COLUMNS: &str = "id INT, year INT, region TEXT";
    const ROWS: &[&str] = &["1|2024|north", "2|2025|a/b c", "3|2025|NULL"];
    let mut cases = Vec::new();
    for format in ["parquet", "csv"] {
        cases.extend([
            partitioned("a directory", format)
                .dataset()
                .copy(COLUMNS)
                .holds(ROWS)
                .gives("SELECT sum(year), count(region) FROM $t", &["6074|2"]),
            partitioned("a pattern", format).at(&format!("*/*/*.{format}")).dataset().copy(COLUMNS).holds(ROWS),
            partitioned("switched off", format)
                .option("hive_partitioning_enabled", "false")
                .dataset()
                .holds(&["1", "2", "3"]),
        ]);
    }
    cases.extend([
        partitioned("every level", "parquet").at("**").dataset().function("read_parquet").holds(ROWS),
        partitioned("a table without these columns", "parquet").copy("id INT").holds(&["1", "2", "3"]),
        partitioned("as partition and primary key", "parquet")
            .acceleration("partition_by", json!(["year"]))
            .acceleration("primary_key", json!(["id", "year"]))
            .dataset()
            .holds(ROWS)
            .gives("SELECT id FROM $t WHERE year = 2025", &["2", "3"]),
        case("Hive: a column that the file has too")
            .file("year=2024/a.parquet", parquet(&batch([("id", integers(&[1])), ("year", integers(&[2024]))])))
            .file("year=2025/a.parquet", parquet(&batch([("id", integers(&[2])), ("year", integers(&[2025]))])))
            .format("parquet")
            .dataset()
            .copy("id INT, year INT")
            .holds(&["1|2024", "2|2025"]),
        case("Hive: values are typed as in CSV")
            .file("zip=01234/day=2024-01-31/a.csv", "id\n1\n")
            .file("zip=98765/day=2024-02-29/a.csv", "id\n2\n")
            .format("csv")
            .dataset()
            .holds(&["1|01234|2024-01-31", "2|98765|2024-02-29"])
            .gives("SELECT DISTINCT arrow_typeof(day) FROM $t", &["Date32"]),
    ]);
    cases
}

pub fn names() -> Vec<Case> {
    let both = |name: &str| case(name).dataset().copy("id BIGINT");
    let pair = |name: &str, first: &str, second: &str| both(name).file(first, ids(&[1])).file(second, ids(&[2]));
    let tsv = |name: &str| {
        let files = case(name).file("a.tsv", "id\tv\n1\ta,b\n").file("b.tsv", "id\tv\n2\tc\n");
        files.format("csv").option("csv_delimiter", "\t").dataset().copy("id INT, v TEXT").holds(&["1|a,b", "2|c"])
    };
    let below = |directory: &str| {
        pair(&format!("a pattern below {directory}"), &format!("{directory}/a.parquet"), "other/b.parquet")
            .at(&format!("{directory}/*.parquet"))
            .gives("SELECT id FROM $t", &["1"])
    };
    let two = &["1", "2"];
    vec![
        both("an extension in capitals")
            .file("a.csv", "id\n1\n")
            .file("B.CSV", "id\n2\n")
            .format("csv")
            .holds(two)
            .or_fails(&["B.CSV"]),
        pair("the extension parq", "a.parquet", "b.parq").format("parquet").holds(two).or_fails(&["b.parq"]),
        pair("one file without an extension", "a.parquet", "000001_0")
            .format("parquet")
            .holds(two)
            .or_fails(&["000001_0"]),
        pair("file_extension", "a.parquet", "b.parq").format("parquet").option("file_extension", ".parq").holds(&["2"]),
        pair("a Delta table", "part-0.parquet", "part-1.parquet")
            .file("_delta_log/00000000000000000000.json", "{\"add\":{\"path\":\"part-0.parquet\"}}\n")
            .format("parquet")
            .fails(&["Delta"]),
        below("München"),
        below("r=a%2Fb"),
        below("my files (2)"),
        both("brackets in a file's name").file("report[1].csv", "id\n1\n").holds(&["1"]),
        tsv("a pattern of TSV files").at("*.tsv"),
        tsv("a directory of TSV files"),
        pair("a directory of files without extensions", "000000_0", "000001_0").format("parquet").holds(two),
        pair("a pattern of files without extensions", "000000_0", "000001_0").at("*").format("parquet").holds(two),
    ]
}
