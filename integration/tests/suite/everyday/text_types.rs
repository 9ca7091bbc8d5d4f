//! `JSON` and `UUID` columns in definitions and on each write path, and files as tables. The corpus has their functions.
use std::{fs, sync::Arc};

use ancho_integration::{client::Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Result, ensure};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    util::display::array_value_to_string,
};

/// The UUID that ends in these two digits, as it is stored.
fn uuid(end: &str) -> String {
    format!("00000000-0000-0000-0000-0000000000{end}")
}

/// The same in another spelling.
fn spelled(end: &str) -> String {
    uuid(end).replace('-', "").to_uppercase()
}

/// All values of a query, joined by commas; nothing for another statement.
async fn outcome(client: &Client, sql: &str) -> Result<String> {
    if !["SELECT", "SHOW", "DESCRIBE"].iter().any(|word| sql.starts_with(*word)) {
        client.update(sql).await?;
        return Ok(String::new());
    }
    let mut values = Vec::new();
    for batch in client.query(sql).await?.batches {
        for row in 0..batch.num_rows() {
            for column in batch.columns() {
                values.push(array_value_to_string(column, row)?);
            }
        }
    }
    Ok(values.join(","))
}

/// Runs statements, each with its values or a part of its error.
pub(super) async fn check(client: &Client, steps: &[(&str, Result<&str, &str>)]) -> Result<()> {
    let mut failures = Vec::new();
    for (sql, expected) in steps {
        match (outcome(client, sql).await, *expected) {
            (Ok(found), Ok(expected)) if found == expected => {}
            (Err(error), Err(part)) if error.to_string().contains(part) => {}
            (found, _) => failures.push(format!("{sql}: {:?}", found.map_err(|error| error.to_string()))),
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn rows(id: &str, doc: &str) -> Result<RecordBatch> {
    let column = |value: &str| Arc::new(StringArray::from(vec![value])) as ArrayRef;
    Ok(RecordBatch::try_from_iter([("id", column(id)), ("doc", column(doc))])?)
}

#[test]
fn json_and_uuid_columns_are_checked_on_every_write_path() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, files) = (cluster.client()?, cluster.dir().join("files"));
        fs::create_dir_all(&files)?;
        fs::write(files.join("good.csv"), format!("id,doc\n{{{}}},[3]\n", spelled("cc")))?;
        fs::write(files.join("bad.csv"), format!("id,doc\n{},[3\n", uuid("cd")))?;
        let files = files.display();
        client.update("CREATE TABLE t (id UUID PRIMARY KEY, doc JSONB) PARTITION BY (bucket(4, id))").await?;

        client.append("t", rows(&spelled("aa"), "[1]")?).await?;
        for (id, doc, part) in [("x", "1", "not a valid UUID"), (uuid("ab").as_str(), "{", "not valid JSON")] {
            let refusal = client.append("t", rows(id, doc)?).await.err().map(|error| error.to_string());
            ensure!(refusal.as_ref().is_some_and(|text| text.contains(part)), "{id} {doc}: {refusal:?}");
        }
        let stored = ["aa", "bb", "cc"].map(uuid).join(",");
        check(
            &client,
            &[
                (&format!("INSERT INTO t VALUES ('{}', '[2]')", spelled("bb")), Ok("")),
                (&format!("COPY t FROM '{files}/good.csv'"), Ok("")),
                (&format!("COPY t FROM '{files}/bad.csv'"), Err("not valid JSON")),
                (&format!("INSERT INTO t SELECT * FROM '{files}/bad.csv'"), Err("not valid JSON")),
                (&format!("SELECT good.doc FROM '{files}/good.csv'"), Ok("[3]")),
                ("SELECT id FROM t ORDER BY id", Ok(stored.as_str())),
                (&format!("SELECT count(*) FROM t WHERE id = ANY(['{}'])", spelled("aa")), Ok("1")),
                (&format!("SELECT count(*) FROM t WHERE id <> ALL(['{}'])", spelled("aa")), Ok("2")),
                (&format!("SELECT count(*) FROM t WHERE id IN (SELECT '{}')", spelled("aa")), Ok("1")),
                ("SELECT id FROM t WHERE id = ANY(string_to_array('a,b', ','))", Err("not written out")),
                ("UPDATE t SET doc = 'oops'", Err("column doc")),
                (&format!("UPDATE t SET doc = json_array(doc) WHERE id = '{}'", spelled("bb")), Ok("")),
                (&format!("SELECT doc FROM t WHERE id = '{}'", spelled("bb")), Ok("[[2]]")),
                ("ALTER TABLE t ADD COLUMN parent UUID", Ok("")),
                ("ALTER TABLE t ALTER COLUMN parent TYPE JSON", Err("USING")),
                (&format!("UPDATE t SET parent = '{}'", spelled("aa")), Ok("")),
                ("SELECT count(*) FROM t a JOIN t b ON a.parent = b.id", Ok("3")),
                ("CREATE TABLE c AS SELECT id, doc->0 AS head, CAST(parent AS VARCHAR) AS parent FROM t", Ok("")),
                ("DESCRIBE c", Ok("id,UUID,YES,head,JSON,YES,parent,Utf8View,YES")),
                (
                    "SELECT data_type FROM information_schema.columns WHERE table_name = 'c' ORDER BY ordinal_position",
                    Ok("UUID,JSON,Utf8View"),
                ),
            ],
        )
        .await?;
        let definition = outcome(&client, "SHOW CREATE TABLE t").await?;
        ensure!(definition.contains(" JSON,") && definition.matches(" UUID").count() == 2, "{definition}");
        cluster.stop().await
    });
}
