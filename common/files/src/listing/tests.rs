//! Which files a location names.
use ancho_core::error::ErrorKind;
use object_store::{PutPayload, memory::InMemory};

use super::*;

const FILES: [&str; 17] = [
    "pq/_temporary/t.parquet",
    "pq/.hidden.parquet",
    "ps/_x_3.parquet",
    "ps/_year=2026/h.parquet",
    "ps/.year=2024/i.parquet",
    "top.parquet",
    "pq/a.parquet",
    "pq/b.parquet",
    "pq/c.csv",
    "pq/deep/d.parquet",
    "pr/e.parquet",
    "ps/x_1.parquet",
    "ps/x_12.parquet",
    "ps/year=2024/f.parquet",
    "ps/year=2025/g.parquet",
    "odd %[1]/h i%20.parquet",
    "ps.parquet/j.parquet",
];

async fn listed(from: &str) -> Result<Vec<String>> {
    let store = InMemory::new();
    for file in FILES {
        store.put(&Path::parse(file).unwrap(), PutPayload::from_static(b"x")).await.unwrap();
    }
    let from = Location::parse(&format!("s3://lake/{from}")).unwrap();
    let files = list(&store, &from, &ReadOptions::new(Format::Parquet)).await?;
    Ok(files.into_iter().map(|f| f.location.to_string()).collect())
}

#[tokio::test]
async fn folders_names_and_patterns_name_their_files_and_no_others() {
    for (from, expected) in [
        (
            "ps/",
            &[
                "ps/_year=2026/h.parquet",
                "ps/x_1.parquet",
                "ps/x_12.parquet",
                "ps/year=2024/f.parquet",
                "ps/year=2025/g.parquet",
            ][..],
        ),
        ("pq/.hidden.parquet", &["pq/.hidden.parquet"]),
        ("pq/.h*", &["pq/.hidden.parquet"]),
        ("p?/_x*.parquet", &["ps/_x_3.parquet"]),
        ("pq/_temporary/", &["pq/_temporary/t.parquet"]),
        ("pq/_temp*/*", &["pq/_temporary/t.parquet"]),
        ("pq/*/*.parquet", &["pq/deep/d.parquet"]),
        ("pq/c.csv", &["pq/c.csv"]),
        ("p[q]/*.parquet", &["pq/a.parquet", "pq/b.parquet"]),
        ("p[q]/*", &["pq/a.parquet", "pq/b.parquet"]),
        ("p[!q]/e.parquet", &["pr/e.parquet"]),
        ("*/x_?.parquet", &["ps/x_1.parquet"]),
        ("*.parquet", &["top.parquet"]),
        ("ps/year=*/*.parquet", &["ps/year=2024/f.parquet", "ps/year=2025/g.parquet"]),
        ("*/d*/?.parquet", &["pq/deep/d.parquet"]),
        ("pq/**", &["pq/a.parquet", "pq/b.parquet", "pq/deep/d.parquet"]),
        (
            "p?/**/?.parquet",
            &[
                "pq/a.parquet",
                "pq/b.parquet",
                "pq/deep/d.parquet",
                "pr/e.parquet",
                "ps/_year=2026/h.parquet",
                "ps/year=2024/f.parquet",
                "ps/year=2025/g.parquet",
            ],
        ),
        ("odd %[[]1]/*", &["odd %[1]/h i%20.parquet"]),
    ] {
        assert_eq!(listed(from).await.unwrap(), expected, "{from}");
    }
}

#[tokio::test]
async fn what_names_no_file_is_an_error_with_its_name() {
    for from in ["nothing/", "pq/z*.parquet", "*/*/*/*.parquet", "pq", "pq/deep/*.csv", "p[x]/**"] {
        let error = listed(from).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotFound, "{from}");
        assert!(error.message.contains(&format!("s3://lake/{from}")), "{error}");
    }
    let error = listed("p[q/*.parquet").await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Invalid, "{error}");
}

/// Lists `from` among files whose content is `x`, or what follows a colon. `Ok` has the paths, `Err` a part of the message.
async fn check(options: &ReadOptions, files: &str, from: &str, expected: Result<&str, &str>) {
    let store = InMemory::new();
    for file in files.split(' ') {
        let (path, content) = file.split_once(':').unwrap_or((file, "x"));
        store.put(&Path::parse(path).unwrap(), PutPayload::from(content.to_owned())).await.unwrap();
    }
    let location = Location::parse(&format!("s3://lake/{from}")).unwrap();
    match (list(&store, &location, options).await, expected) {
        (Ok(found), Ok(paths)) => {
            let found: Vec<String> = found.iter().map(|file| file.location.to_string()).collect();
            assert_eq!(found.join(" "), paths, "{from} among {files}");
        }
        (Err(error), Err(part)) => {
            assert_eq!(error.kind, ErrorKind::Invalid, "{from} among {files}");
            assert!(error.message.contains(part), "{from} among {files}: {error}");
        }
        (found, expected) => panic!("{from} among {files}: {found:?}, not {expected:?}"),
    }
}

#[tokio::test]
async fn text_files_are_read_skipped_or_refused() {
    for (files, from, expected) in [
        ("a/x.csv a/sub/y.csv a/note.txt", "a/", Err("s3://lake/a/**")),
        ("a/x.csv a/sub/y.csv a/note.txt", "a/**", Ok("a/sub/y.csv a/x.csv")),
        ("a/x.csv a/sub/y.csv a/note.txt", "a/*.csv", Ok("a/x.csv")),
        ("a/x.csv a/docs/notes a/old/y.csv.bz2", "a/", Ok("a/x.csv")),
        ("a/0 a/sub/1", "a/", Err("/a/sub/1")),
        ("a/a.csv a/B.CSV a/c.csv.gz a/d.csv.zst", "a/", Ok("a/B.CSV a/a.csv a/c.csv.gz a/d.csv.zst")),
        ("a/x.csv a/README a/README.md a/_SUCCESS a/.x.csv.crc a/empty: a/all.zip", "a/", Ok("a/x.csv")),
        ("a/x.csv a/000000_0 a/000001_0.gz", "a/", Ok("a/000000_0 a/000001_0.gz a/x.csv")),
        ("a/x.tsv a/note.txt", "a/", Ok("a/x.tsv")),
        ("a/x.csv a/y.tsv", "a/", Err("/a/y.tsv")),
        ("a/x.tsv a/y.psv", "a/*", Err("file_extension")),
        ("a/x.csv a/y.tsv", "a/*.csv", Ok("a/x.csv")),
        ("a/x.csv a/y.dat a/z.txt", "a/", Ok("a/x.csv")),
        ("a/x.txt a/README.txt", "a/*", Ok("a/x.txt")),
        ("a/x.log a/y.csv", "a/*.log", Ok("a/x.log")),
        ("a/x.csv a/y.csv.bz2", "a/", Err("/a/y.csv.bz2")),
        ("a/x.csv a/y.csv.bz2", "a/*", Err("/a/y.csv.bz2")),
        ("a/x.csv a/y.csv.bz2", "a/y.csv.bz2", Err("/a/y.csv.bz2")),
        ("a/x.csv a/y.csv.bz2", "a/*.csv", Ok("a/x.csv")),
        ("a/0 a/1.deflate", "a/", Err("/a/1.deflate")),
        ("report[1].csv report1.csv", "report[1].csv", Ok("report[1].csv")),
        ("report1.csv", "report[1].csv", Ok("report1.csv")),
        ("a[1]/x.csv", "a[1]/", Ok("a[1]/x.csv")),
        ("München/r=a%2Fb/x.csv", "München/r=a%2Fb/*.csv", Ok("München/r=a%2Fb/x.csv")),
    ] {
        check(&ReadOptions::new(Format::Csv), files, from, expected).await;
    }
    let mut options = ReadOptions::new(Format::Csv);
    options.extension = Some(".log".into());
    check(&options, "a/x.LOG a/y.log.gz a/z.csv a/0", "a/", Ok("a/x.LOG a/y.log.gz")).await;
    let options = ReadOptions::new(Format::Jsonl);
    check(&options, "a/x.json a/y.ndjson.gz a/z.csv", "a/", Ok("a/x.json a/y.ndjson.gz")).await;
}

#[tokio::test]
async fn parquet_files_are_read_skipped_or_refused() {
    for (files, from, expected) in [
        ("a/a.parquet a/b.parq a/c.PQ a/d.csv", "a/", Ok("a/a.parquet a/b.parq a/c.PQ")),
        ("a/000000_0 a/000001_0", "a/*", Ok("a/000000_0 a/000001_0")),
        ("a/x.parquet a/0:PAR1 a/notes:text", "a/", Ok("a/0 a/x.parquet")),
        ("a/x.parquet a/y.parquet.gz", "a/", Err("/a/y.parquet.gz")),
        ("a/x.parquet a/y.parquet.gz", "a/*.parquet", Ok("a/x.parquet")),
        ("a/x.parquet.gzip:PAR1", "a/", Ok("a/x.parquet.gzip")),
        ("a/t.parquet: a/t.parquet/x.parquet", "a/**", Ok("a/t.parquet/x.parquet")),
        ("t/x.parquet t/_delta_log/0.json", "t/", Err("a Delta table")),
        ("t/x.parquet t/_delta_log/0.json", "t/*.parquet", Err("a Delta table")),
        ("t/x.parquet t/_delta_log/0.json", "t/x.parquet", Ok("t/x.parquet")),
        ("t/k=1/x.parquet t/_delta_log/0.json", "*/*/*.parquet", Err("a Delta table")),
        ("t/k=1/x.parquet t/_delta_log/0.json", "t/k=1/", Err("a Delta table")),
        ("a/x.parquet t/_delta_log/0.json", "**", Ok("a/x.parquet")),
        ("t/data/x.parquet t/metadata/v1.metadata.json", "t/", Err("an Iceberg table")),
        ("t/data/x.parquet t/metadata/v1.metadata.json", "t/data/", Err("an Iceberg table")),
        ("t/x.parquet t/metadata/notes.json", "t/", Ok("t/x.parquet")),
        ("t/x.parquet t/.hoodie/hoodie.properties", "t/", Err("a Hudi table")),
    ] {
        check(&ReadOptions::new(Format::Parquet), files, from, expected).await;
    }
}
