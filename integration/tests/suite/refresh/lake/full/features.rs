//! Iceberg's row-level deletes, format version 3 and partition transforms; types that arrive as text.
use ancho_integration::client::{single_integer, sorted_rows};

use super::*;

#[test]
fn deletes_defaults_and_transforms() {
    run(async {
        let _turn = turns::shared().await?;
        let lake = Lake::create("iceberg_features", "iceberg").await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        lake.check_tables(&client, &["equality", "vectors", "letters", "many_keys"], &[]).await?;
        for filter in ["side = 'a'", "side IS NULL", "id > 2 AND later IS NULL"] {
            lake.compare(&client, "direct_equality", "equality", filter).await?;
        }
        lake.compare(&client, "direct_vectors", "vectors", "c6 = 'ü' AND id > 60000").await?;

        let cases: Vec<(String, String, usize, i64)> =
            serde_json::from_slice(&fs::read(lake.dir.path().join("filters.json"))?)?;
        let mut failures = Vec::new();
        for (table, filter, files, rows) in cases {
            client.apply(&spec(&table, &lake.source(&table), "acceleration: {enabled: false}")).await?;
            let sql = format!("SELECT count(*) FROM {table} WHERE {filter}");
            let found = single_integer(&client.query(&sql).await?)?;
            let plan = sorted_rows(&client.query(&format!("EXPLAIN {sql}")).await?)?.concat().concat();
            let splits = plan.split("splits=").nth(1).and_then(|rest| rest.split(',').next()?.parse::<usize>().ok());
            // Before 1970, each of two time transforms keeps a period more.
            let allowed = files + if filter.contains("1969") { 2 } else { 0 };
            if found != rows || splits.is_none_or(|splits| splits > allowed) {
                failures.push(format!("{filter}: {found} rows instead of {rows} from {files} files: {plan}"));
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));

        let puffin = lake.dir.path().join("vectors/data/deletes.puffin");
        let mut bytes = fs::read(&puffin)?;
        bytes[100] ^= 1;
        for damaged in [&bytes[..], &bytes[..50]] {
            fs::write(&puffin, damaged)?;
            refused(&client, &lake.source("vectors"), COPY, "deletes.puffin is corrupt or truncated").await?;
        }
        cluster.stop().await
    });
}

#[test]
fn variants_and_geometries_arrive_as_text() {
    run(async {
        let _turn = turns::shared().await?;
        let lake = Lake::create("as_text", "iceberg").await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        for name in ["iceberg", "delta_lake"] {
            let from = format!("{name}:{}/t", lake.dir.path().display());
            refused(&client, &from, COPY, "unsupported_type_action: string").await?;
            client.apply(&spec(name, &from, "unsupported_type_action: string, acceleration: {enabled: false}")).await?;
            let sql = format!("SELECT id, v FROM {name} WHERE (v >= '5' OR v IS NULL) AND n IS NULL");
            assert_eq!(sorted_rows(&client.query(&sql).await?)?, [["1", r#"{"a":7}"#], ["2", "5"], ["3", "NULL"]]);
        }
        assert_eq!(single_integer(&client.query("SELECT id FROM iceberg WHERE g = '01ff'").await?)?, 1);
        cluster.stop().await
    });
}
