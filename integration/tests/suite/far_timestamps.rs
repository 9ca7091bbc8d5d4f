//! The first and last days of the calendar, which history tables use for "always" and "for ever", from files to queries.
use std::fs;

use ancho_integration::{client::first_column, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

const HISTORY: &str = "id,v,d\n\
    1,0001-01-01 00:00:00.0000000,0001-01-01\n\
    2,2024-02-29 12:00:00,2024-02-29\n\
    3,2999-12-31 00:00:00,2999-12-31\n\
    4,9999-12-31 23:59:59,9999-12-31\n\
    5,,\n";

/// A condition and the IDs that meet it.
const CONDITIONS: [(&str, &str); 11] = [
    ("v > now()", "3 4"),
    ("d > now()", "3 4"),
    ("now() >= d", "1 2"),
    ("now() BETWEEN TIMESTAMP '0001-01-01 00:00:00' AND v", "3 4"),
    ("v = TIMESTAMP '2999-12-31 00:00:00'", "3"),
    ("d = TIMESTAMP '2999-12-31 00:00:00'", "3"),
    ("v = TIMESTAMP '9999-12-31 23:59:59'", "4"),
    ("v = '0001-01-01'", "1"),
    ("v < DATE '9999-12-31'", "1 2 3"),
    ("v > d", "2 4"),
    ("v IS NULL", "5"),
];

#[test]
fn i14_both_ends_of_the_calendar_are_loaded_and_compared() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        let folder = cluster.dir().join("files");
        fs::create_dir(&folder)?;
        fs::write(folder.join("history.csv"), HISTORY)?;
        let [csv, parquet] = ["csv", "parquet"].map(|format| format!("file://{}/history.{format}", folder.display()));
        for statement in [
            // A partition for each row, so that statistics decide which files are read.
            "CREATE TABLE declared (id INT, v TIMESTAMP(6), d DATE) PARTITION BY (id)".to_owned(),
            format!("COPY declared FROM '{csv}'"),
            format!("COPY declared TO '{parquet}'"),
            format!("CREATE TABLE inferred AS SELECT * FROM read_csv('{csv}')"),
            format!("CREATE TABLE typed AS SELECT * FROM read_parquet('{parquet}')"),
        ] {
            client.update(&statement).await?;
        }
        for table in ["declared", "inferred", "typed", format!("read_parquet('{parquet}')").as_str()] {
            let values = first_column(&client.query(&format!("SELECT v FROM {table} ORDER BY id")).await?)?;
            let expected =
                ["0001-01-01T00:00:00", "2024-02-29T12:00:00", "2999-12-31T00:00:00", "9999-12-31T23:59:59", "NULL"];
            ensure!(values == expected, "{table}: {values:?}");
            for (condition, expected) in CONDITIONS {
                let answer = client.query(&format!("SELECT id FROM {table} WHERE {condition} ORDER BY id")).await?;
                let ids = first_column(&answer)?.join(" ");
                ensure!(ids == expected, "{table} WHERE {condition}: {ids}");
            }
        }
        cluster.stop().await
    });
}
