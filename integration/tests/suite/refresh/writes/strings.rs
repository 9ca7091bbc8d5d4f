//! Types of PostgreSQL that arrive as strings compare as they do there, or `apply` names their columns.
use super::*;

const TABLES: &str = "CREATE EXTENSION citext; CREATE TYPE priority AS ENUM ('low', 'medium', 'high'); \
    CREATE DOMAIN code AS char(4); CREATE DOMAIN urgency AS priority; \
    CREATE TABLE t (id code PRIMARY KEY, state char(6), tags char(3)[]); \
    INSERT INTO t VALUES ('a', 'open', '{x}'), ('b', 'closed', '{y}'); \
    CREATE TABLE old (id char(4) PRIMARY KEY, v int); INSERT INTO old VALUES ('a', 1); \
    CREATE TABLE other (plain text, p priority, u urgency[], took interval[], mail citext, \
    name text COLLATE \"und-x-icu\", unused inet)";

#[test]
fn char_loses_its_padding_and_other_types_get_a_warning() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres.execute(TABLES).await?;
        let shown = warnings(&client, &spec(&postgres, "t", THROUGH, "")).await?;
        ensure!(!shown.contains("byte by byte"), "{shown}");
        postgres.execute("INSERT INTO t VALUES ('c', 'open', '{z}')").await?;
        changes(&client, "DELETE FROM t WHERE state <> 'open'", 1).await?;
        changes(&client, "UPDATE t SET state = 'done' WHERE id = 'c' AND tags[1] = 'z'", 1).await?;
        expect(&client, &postgres, "SELECT id || state || length(state) FROM t", &["aopen4", "cdone4"]).await?;
        let direct = spec(&postgres, "t", ("", "enabled: false"), "").replace("name: t", "name: direct");
        client.apply(&direct).await?;
        ensure!(here(&client, "SELECT id FROM direct WHERE state = 'open'").await? == ["a"]);

        // `keep` stores the definition that earlier releases did.
        let silent = spec(&postgres, "old", THROUGH, "");
        let stating = |padding: &str| silent.replace("pg_host", &format!("pg_char_padding: {padding}, pg_host"));
        client.apply(&stating("keep")).await?;
        let shown = warnings(&client, &silent).await?;
        ensure!(shown.contains("`id`") && shown.contains("pg_char_padding: trim"), "{shown}");
        changes(&client, "UPDATE old SET v = 2", 1).await?;
        ensure!(here(&client, "SELECT concat(id, v) FROM old").await? == ["a   2"]);
        for spec in [stating("trim"), silent.clone()] {
            client.apply(&spec).await?;
            ensure!(here(&client, "SELECT concat(id, v) FROM old").await? == ["a2"]);
        }
        ensure!(client.apply(&stating("pad")).await.is_err_and(|failure| failure.kind() == ErrorKind::Invalid));

        let selection = "refresh_sql: 'SELECT plain, p, u, took, mail, name FROM other'";
        let shown = warnings(&client, &spec(&postgres, "other", ("", selection), "")).await?;
        for (columns, cause) in [
            ("`p`, `u`", "sorts in the enum's order"),
            ("`took`", "compares by value"),
            ("`mail`", "ignores case"),
            ("`name`", "sorts by a collation"),
        ] {
            ensure!(shown.contains(&format!("compares {columns} byte by byte, but the source {cause}")), "{shown}");
        }
        ensure!(!shown.contains("`plain`") && !shown.contains("`unused`"), "{shown}");
        cluster.stop().await
    });
}

#[test]
fn dml_on_padded_rows_changes_what_postgres_would() {
    const FILL: &str = "(id char(4) PRIMARY KEY, state char(6), note text, n int); \
        INSERT INTO {t} VALUES ('a', 'open', 'x ', 0), ('b', 'closed', 'x', 0), ('c', NULL, NULL, 0)";
    const CONDITIONS: [&str; 21] = [
        "state <> 'open'",
        "state <> 'open  '",
        "state::text = 'open'",
        "id = 'a'",
        "state NOT IN ('open', 'new')",
        "state BETWEEN 'd' AND 'open'",
        "state NOT IN (SELECT 'open')",
        "id IN (SELECT id FROM {t} o WHERE o.state = 'open')",
        "NOT EXISTS (SELECT 1 FROM (VALUES ('open')) v (s) WHERE s = state)",
        "CASE state WHEN 'open' THEN false ELSE true END",
        "upper(state) || id = 'OPENa'",
        "'a' NOT IN (SELECT id FROM {t})",
        "'open' <> (SELECT max(state) FROM {t})",
        "id IN (SELECT k FROM (SELECT id AS k, state AS s FROM {t}) x WHERE x.s <> 'open')",
        "CASE WHEN n >= 0 THEN state END <> 'open'",
        "state LIKE '%n'",
        "note <> 'x'",
        "id IN (SELECT id FROM (SELECT id, note AS state FROM {t}) x WHERE state = 'x')",
        "id IN (SELECT id FROM {t} JOIN (SELECT 'open' AS state) s USING (state))",
        "'open' IN (SELECT state FROM {t} UNION SELECT id FROM {t})",
        "id IN (SELECT min(id) FROM {t} GROUP BY state HAVING state <> 'open')",
    ];
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        for table in ["t", "twin"] {
            postgres.execute(&format!("CREATE TABLE {table} {FILL}").replace("{t}", table)).await?;
        }
        client.apply(&spec(&postgres, "t", THROUGH, "").replace("pg_host", "pg_char_padding: keep, pg_host")).await?;
        let updates = CONDITIONS.map(|condition| format!("UPDATE {{t}} SET n = n + 1 WHERE {condition}"));
        for sql in updates.iter().map(String::as_str).chain([
            "MERGE INTO {t} x USING (SELECT 'a' AS k) s ON x.id = s.k WHEN MATCHED AND state = 'open' THEN UPDATE SET n = 50",
            "DELETE FROM {t} WHERE state <> 'open'",
        ]) {
            client.update(&sql.replace("{t}", "t")).await.with_context(|| sql.to_owned())?;
            postgres.execute(&sql.replace("{t}", "twin")).await?;
            let same = "DO $$ BEGIN ASSERT ARRAY(SELECT t::text FROM t ORDER BY id) = \
                ARRAY(SELECT twin::text FROM twin ORDER BY id); END $$";
            postgres.execute(same).await.with_context(|| sql.to_owned())?;
        }
        ensure!(here(&client, "SELECT concat(id, n) FROM t WHERE n = 50").await? == ["a   50"]);
        cluster.stop().await
    });
}
