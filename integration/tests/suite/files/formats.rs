//! Every format with every compression.
use std::fmt::Write as _;

use arrow::datatypes::DataType;
use datafusion::datasource::file_format::file_compression_type::FileCompressionType;

use super::{
    case::{Case, case},
    data::{batch, compress, ids, integers, parquet, parsed, strings, vortex_file},
};

const CSV: &str = "id,name,price\n1,Zoë,1.5\n2,\"a,b\",-2.25\n";
const TSV: &str = "id\tname\tprice\n1\tZoë\t1.5\n2\ta,b\t-2.25\n";
const JSONL: &str = "{\"id\":1,\"name\":\"Zoë\",\"price\":1.5}\n{\"price\":-2.25,\"name\":\"a,b\",\"id\":2}\n";

/// A dataset and a `COPY` that give the two rows of the files above, each `times` times.
fn rows(name: &str, times: usize) -> Case {
    case(name)
        .dataset()
        .copy("id INT, name TEXT, price DOUBLE")
        .gives("SELECT id, name, CAST(price AS DOUBLE) FROM $t", &["1|Zoë|1.5", "2|a,b|-2.25"].repeat(times))
}

/// Cases for any store.
pub async fn compressed() -> anyhow::Result<Vec<Case>> {
    let typed = batch([
        ("id", integers(&[1, 2])),
        ("name", strings(&["Zoë", "a,b"])),
        ("price", parsed(&["1.5", "-2.25"], &DataType::Float64)),
    ]);
    let (parquet, vortex) = (parquet(&typed), vortex_file(typed).await?);
    let mut cases = vec![
        rows("data.parquet", 1).parquet(parquet.clone()).function("read_parquet"),
        rows("a directory of parquet", 2)
            .file("a.parquet", parquet.clone())
            .file("b.parquet", parquet)
            .format("parquet"),
        rows("data.vortex", 1).file("data.vortex", vortex.clone()).function("read_vortex"),
        rows("a directory of vortex", 2).file("a.vortex", vortex.clone()).file("b.vortex", vortex).format("vortex"),
        case("not Vortex").file("data.vortex", CSV).dataset().fails(&["data.vortex"]),
    ];
    for (format, text, function) in [("csv", CSV, "read_csv"), ("tsv", TSV, "read_csv"), ("jsonl", JSONL, "read_json")]
    {
        let gzip = compress(text, FileCompressionType::GZIP).await?;
        let zstd = compress(text, FileCompressionType::ZSTD).await?;
        let mut directory = rows(&format!("a directory of {format}"), 3).format(format);
        for (extension, content) in [("", text.as_bytes()), (".gz", gzip.as_slice()), (".zst", zstd.as_slice())] {
            let name = format!("data.{format}{extension}");
            cases.push(rows(&name, 1).file(&name, content).function(function));
            directory = directory.file(&name, content);
        }
        cases.push(directory);
        for (compression, content) in [("gzip", gzip), ("zstd", zstd)] {
            let name = format!("cut.{format}.{}", if compression == "gzip" { "gz" } else { "zst" });
            cases.push(case(&name).file(&name, &content[..content.len() - 6]).dataset().fails(&[name.as_str()]));
            cases.push(
                rows(&format!("{format} with file_compression_type {compression}"), 1)
                    .file("export", content)
                    .format(format)
                    .option("file_compression_type", compression),
            );
        }
    }
    Ok(cases)
}

/// Hive directories, named as a directory and by a pattern, for any store.
pub fn partitioned() -> Vec<Case> {
    let hive = |name: &str, format: &str, first: Vec<u8>, second: Vec<u8>| {
        case(name)
            .format(format)
            .file("_SUCCESS", "")
            .file(&format!("year=2024/part-1.{format}"), first)
            .file(&format!("year=2025/part-2.{format}"), second)
            .dataset()
            .holds(&["1|2024", "2|2025"])
    };
    vec![
        hive("a Hive directory", "parquet", ids(&[1]), ids(&[2])).function("read_parquet"),
        hive("a pattern of Hive directories", "csv", b"id\n1\n".to_vec(), b"id\n2\n".to_vec())
            .file("year=2025/other.csv", "id\n3\n")
            .at("*/part-?.csv")
            .function("read_csv"),
    ]
}

pub fn json_lines() -> Vec<Case> {
    let lines = |name: &str, text: &str| case(&format!("JSON Lines: {name}")).file("data.jsonl", text);
    let late = format!("{}{{\"id\":1.5,\"note\":\"late\"}}\n", "{\"id\":1}\n".repeat(2000));
    vec![
        lines("a key and a fraction in the last line", &late)
            .dataset()
            .gives("SELECT CAST(sum(id) AS DOUBLE), count(note) FROM $t", &["2001.5|1"]),
        lines(
            "nested values",
            "{\"id\":1,\"tags\":[\"a\",\"b\"],\"at\":{\"x\":1}}\n{\"id\":2,\"tags\":[],\"at\":null}\n",
        )
        .dataset()
        .copy("id INT, tags TEXT[], at STRUCT<x INT>")
        .holds(&["1|[a, b]|{x: 1}", "2|[]|NULL"]),
        lines("values that a double would change", "{\"id\":9007199254740993,\"zip\":\"01234\"}\n")
            .dataset()
            .holds(&["9007199254740993|01234"]),
        lines("as Windows saves it", "\u{feff}{\"id\":1}\r\n\r\n{\"id\":2}").dataset().holds(&["1", "2"]),
        lines("a line that is not JSON", "{\"id\":1}\n{\"id\":\n{\"id\":3}\n")
            .dataset()
            .fails(&["data.jsonl", "line 2"]),
        lines("a bad value", "{\"amount\":1}\n\n{\"amount\":1.9}\n").copy("amount INT").fails(&[
            "data.jsonl",
            "amount",
            "line 3",
        ]),
    ]
}

/// A file of 40 MiB, which is read in several splits. Two of three line breaks are in quotes, before text that looks
/// like a row.
pub fn large_csv() -> Vec<Case> {
    const ROWS: u64 = 80_000;
    const BAD: u64 = 79_000;
    let note = format!("{0}\n1,2,\"{0}\"\n3,4,z", "x".repeat(250));
    let quoted = note.replace('"', "\"\"");
    let mut text = String::from("id,amount,note\n");
    for id in 0..ROWS {
        writeln!(text, "{id},{},\"{quoted}\"", if id == BAD { "n/a" } else { "1" }).unwrap();
    }
    let totals = format!("{ROWS}|{}|{}|{}", ROWS * (ROWS - 1) / 2, note.len(), note.len());
    let line = format!("line {}", 2 + 3 * BAD);
    vec![
        case("a large CSV file")
            .csv(text.as_str())
            .dataset()
            .gives("SELECT count(*), sum(id), min(length(note)), max(length(note)) FROM $t", &[totals.as_str()])
            .gives("SELECT id, amount FROM $t WHERE amount <> '1'", &[format!("{BAD}|n/a").as_str()]),
        case("a bad value late in a large CSV file").csv(text).copy("id INT, amount INT, note TEXT").fails(&[
            "data.csv",
            "amount",
            line.as_str(),
        ]),
    ]
}
