//! What PostgreSQL cannot show of foreign keys: Ancho's own statements, loads, privileges, and writers that race.
use std::sync::Arc;

use ancho_integration::{Client, client::first_column, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Result, ensure};
use arrow::array::{ArrayRef, AsArray, Int32Array, RecordBatch};
use arrow_flight::sql::{CommandGetImportedKeys, client::FlightSqlServiceClient};
use tonic::transport::Channel;

use super::constraints::check;

const TABLES: &[(&str, &str)] = &[
    ("CREATE TABLE p (id INT PRIMARY KEY, code TEXT UNIQUE) PARTITION BY (bucket(3, id))", "0"),
    ("CREATE TABLE c (p INT CONSTRAINT link REFERENCES p (id))", "0"),
    ("INSERT INTO c VALUES (9)", "!23503 (p) = (9) is not in table p"),
    ("INSERT INTO p VALUES (1, 'a'), (2, 'b'), (3, 'c')", "3"),
    ("INSERT INTO c VALUES (1)", "1"),
];

const STATEMENTS: &[(&str, &str)] = &[
    ("INSERT OVERWRITE c VALUES (9)", "!23503 link"),
    ("INSERT OVERWRITE p VALUES (2, 'b')", "!23503 (id) = (1) is still referenced"),
    ("INSERT OVERWRITE p SELECT id, upper(code) FROM p", "3"),
    ("INSERT OVERWRITE c SELECT p + 1 FROM c", "1"),
    ("DELETE FROM p WHERE id = 1", "1"),
    ("RESTORE TABLE c TO VERSION 1", "!23503 (p) = (1)"),
    ("RESTORE TABLE p TO VERSION 1", "3"),
    ("CREATE OR REPLACE TABLE p (id INT PRIMARY KEY)", "!2BP01 link"),
    ("ALTER TABLE p SET (pk_conflict_detection = 'none')", "!2BP01 link"),
    ("CREATE TABLE coded (code TEXT REFERENCES p (code))", "0"),
    ("INSERT INTO coded VALUES ('a')", "1"),
    ("ALTER TABLE p SET (on_conflict = 'replace')", "0"),
    ("INSERT INTO p VALUES (1, 'z')", "!23503 (code) = (a)"),
    ("INSERT OR REPLACE INTO p VALUES (1, 'z')", "!23503 (code) = (a)"),
    ("INSERT INTO p VALUES (2, 'z')", "1"),
    ("DROP TABLE coded", "0"),
    ("CREATE MATERIALIZED VIEW m AS SELECT id FROM p", "3"),
    ("CREATE TABLE viewed (id INT REFERENCES m (id))", "!0A000 NOT ENFORCED"),
    ("DROP MATERIALIZED VIEW m", "0"),
    ("CREATE TABLE free (p INT CONSTRAINT loose REFERENCES p ON DELETE CASCADE DEFERRABLE NOT ENFORCED)", "0"),
    ("INSERT INTO free VALUES (1), (3), (9)", "3"),
    ("DELETE FROM p WHERE id = 3", "1"),
    ("ALTER TABLE free VALIDATE CONSTRAINT loose", "!55000 ENFORCED"),
    ("ALTER TABLE free ALTER CONSTRAINT loose ENFORCED", "!23503 loose"),
    ("DELETE FROM free WHERE p > 1", "2"),
    ("ALTER TABLE free ALTER CONSTRAINT loose ENFORCED", "0"),
    (
        "SELECT is_deferrable, enforced FROM information_schema.table_constraints WHERE constraint_name = 'loose'",
        "YES YES",
    ),
    ("DELETE FROM p WHERE id = 1", "1"),
    ("SELECT count(*) FROM free", "0"),
    ("ALTER TABLE free ALTER CONSTRAINT loose NOT ENFORCED", "0"),
    ("INSERT INTO free VALUES (9)", "1"),
    ("INSERT INTO p VALUES (1, 'a'), (3, 'c')", "2"),
    ("CREATE TABLE partly (p INT, FOREIGN KEY (p) REFERENCES p MATCH PARTIAL)", "!0A000 MATCH PARTIAL"),
    ("CREATE TABLE back (p INT CONSTRAINT again REFERENCES p) WITH (undo_retention = '1h')", "0"),
    ("INSERT INTO p VALUES (5, 'e')", "1"),
    ("INSERT INTO back VALUES (5)", "1"),
    ("DROP TABLE back", "0"),
    ("DELETE FROM p WHERE id = 5", "1"),
    ("UNDROP TABLE back", "0"),
    ("INSERT INTO back VALUES (6)", "!23503 again"),
    ("ALTER TABLE back VALIDATE CONSTRAINT again", "!23503 (p) = (5)"),
    ("DROP TABLE back", "0"),
    ("CREATE TABLE twice (id INT NOT NULL, p INT) WITH (undo_retention = '1h')", "0"),
    ("INSERT INTO twice VALUES (1, 1), (1, 2)", "2"),
    ("DELETE FROM twice WHERE p = 2", "1"),
    ("ALTER TABLE twice ADD PRIMARY KEY (id)", "0"),
    ("ALTER TABLE twice SET (on_conflict = 'replace')", "0"),
    ("ALTER TABLE twice ADD FOREIGN KEY (p) REFERENCES p", "0"),
    ("RESTORE TABLE twice TO VERSION 1", "!23505 key"),
    ("SELECT * FROM twice", "1 1"),
    ("DROP TABLE twice", "0"),
    ("CREATE TABLE wide (id INT PRIMARY KEY)", "0"),
    ("CREATE TABLE narrow (w SMALLINT CONSTRAINT small REFERENCES wide ON UPDATE CASCADE)", "0"),
    ("INSERT INTO wide VALUES (1)", "1"),
    ("INSERT INTO narrow VALUES (1)", "1"),
    ("UPDATE wide SET id = 100000", "!22003 foreign key small of table narrow (w)"),
    ("DROP TABLE narrow", "0"),
    ("DROP TABLE wide", "0"),
];

/// The user sees no row of `hidden`, and cannot read `p`.
const PRIVILEGES: &[(&str, &str)] = &[
    ("CREATE TABLE hidden (id INT PRIMARY KEY)", "0"),
    ("INSERT INTO hidden VALUES (1), (2)", "2"),
    ("CREATE TABLE notes (p INT REFERENCES p, h INT REFERENCES hidden ON DELETE CASCADE)", "0"),
    ("CREATE TABLE secret (h INT REFERENCES hidden ON DELETE CASCADE)", "0"),
    ("INSERT INTO secret VALUES (1), (2)", "2"),
    ("CREATE ROLE ann", "0"),
    ("GRANT INSERT, ALTER, SELECT ON notes TO ann", "0"),
    ("GRANT SELECT, DELETE ON hidden TO ann", "0"),
    ("ALTER TABLE hidden ENABLE ROW LEVEL SECURITY", "0"),
    ("CREATE POLICY one ON hidden USING (id = 1)", "0"),
    ("SET ROLE ann", "0"),
    ("INSERT INTO notes VALUES (1, 1), (2, 2)", "2"),
    ("INSERT INTO notes VALUES (77, 2)", "!23503 a key is not in table p"),
    ("ALTER TABLE notes ADD FOREIGN KEY (p) REFERENCES hidden", "!42501 NOT ENFORCED"),
    ("DELETE FROM hidden", "1"),
    ("RESET ROLE", "0"),
    ("SELECT h FROM notes UNION ALL SELECT h FROM secret", "2, 2"),
    ("DROP TABLE notes, secret, hidden", "0"),
];

async fn loads_are_checked(client: &Client) -> Result<()> {
    let rows = |last: i32| {
        let keys = Int32Array::from_iter_values((0..5000).map(|n| n % 2 + 1).chain([last]));
        RecordBatch::try_from_iter([("p", Arc::new(keys) as ArrayRef)])
    };
    let refused = client.append("c", rows(9)?).await.err().map(|failure| failure.error.sqlstate().to_owned());
    ensure!(refused.as_deref() == Some("23503"), "{refused:?}");
    ensure!(client.append("c", rows(1)?).await? == 5001);
    ensure!(client.update_bound("INSERT INTO c VALUES ($1)", rows(9)?.slice(4999, 2)).await.is_err());
    check(client, &[("SELECT count(*), max(p) FROM c", "5003 2"), ("TRUNCATE c", "5003")]).await
}

/// The first row is an orphan, so an insert that checked the earlier rows again would fail.
async fn an_insert_checks_only_its_own_rows(client: &Client) -> Result<()> {
    client.update("CREATE TABLE lines (id INT PRIMARY KEY, p INT)").await?;
    let transaction = client.begin().await?;
    transaction.update("INSERT INTO lines VALUES (0, 77)").await?;
    transaction.update("ALTER TABLE lines ADD FOREIGN KEY (p) REFERENCES p NOT VALID").await?;
    // Enough for their files to be merged.
    for id in 1..=20 {
        transaction.update(&format!("INSERT INTO lines VALUES ({id}, 1)")).await?;
    }
    let bound = RecordBatch::try_from_iter([("id", Arc::new(Int32Array::from(vec![21])) as ArrayRef)])?;
    transaction.update_bound("INSERT INTO lines VALUES ($1, 2)", bound).await?;
    for sql in ["INSERT INTO lines VALUES (22, abs(-2)), (23, NULL)", "INSERT INTO lines VALUES (24, NULL)"] {
        transaction.update(sql).await?;
    }
    transaction.update("SAVEPOINT s").await?;
    for (sql, state) in
        [("INSERT INTO lines VALUES (25, 1), (26, 78)", "23503"), ("INSERT INTO lines VALUES (3, 1)", "23505")]
    {
        let refused = transaction.update(sql).await.err().map(|failure| failure.error.sqlstate().to_owned());
        ensure!(refused.as_deref() == Some(state), "{sql}: {refused:?}");
        transaction.update("ROLLBACK TO s").await?;
    }
    transaction.update("INSERT INTO lines VALUES (25, 1)").await?;
    transaction.commit().await?;
    check(client, &[("SELECT count(*), sum(p) FROM lines", "26 102"), ("DROP TABLE lines", "0")]).await
}

/// Each pair is allowed alone. The later commit fails, even under snapshot isolation.
async fn of_two_writers_one_fails(one: &Client, other: &Client) -> Result<()> {
    const SNAPSHOT: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ";
    for (open, meanwhile, commits) in [
        ("INSERT INTO c VALUES (1)", "DELETE FROM p WHERE id = 1", false),
        ("DELETE FROM p WHERE id = 2", "INSERT INTO c VALUES (2)", false),
        ("INSERT INTO free VALUES (8)", "DELETE FROM free; ALTER TABLE free ALTER CONSTRAINT loose ENFORCED", false),
        ("DELETE FROM p WHERE id = 3", "INSERT INTO free VALUES (3)", false),
        ("INSERT INTO c VALUES (3)", "UPDATE p SET code = 'y' WHERE id = 3; INSERT INTO p VALUES (4, 'd')", true),
    ] {
        let transaction = one.begin().await?;
        transaction.update(SNAPSHOT).await?;
        transaction.update(open).await?;
        for sql in meanwhile.split("; ") {
            other.update(sql).await?;
        }
        let state = transaction.commit().await.err().map(|failure| failure.error.sqlstate().to_owned());
        ensure!(state.as_deref() == (!commits).then_some("40001"), "{open}: {state:?}");
    }
    Ok(())
}

/// A request that overlaps its first run is no duplicate.
async fn a_repeated_request_is_applied_once(client: &Client) -> Result<()> {
    client.update("CREATE TABLE once (id INT PRIMARY KEY, p INT REFERENCES p)").await?;
    let named = client.clone().with_header("x-ancho-request-id", "linked")?;
    let sql = "INSERT INTO once VALUES (1, 1), (2, 1)";
    futures::try_join!(named.update(sql), named.update(sql), named.update(sql))?;
    check(client, &[("SELECT count(*) FROM once", "2"), ("DROP TABLE once", "0")]).await
}

async fn flight_sql_lists_the_key(client: &Client) -> Result<()> {
    let mut flight =
        FlightSqlServiceClient::new(Channel::from_shared(client.url().replace("grpc://", "http://"))?.connect_lazy());
    let info = flight.get_imported_keys(CommandGetImportedKeys { table: "c".into(), ..Default::default() }).await?;
    let keys = client.fetch(&info.endpoint[0]).await?;
    let names = [2, 3, 6, 7, 9].map(|column| keys[0].column(column).as_string::<i32>().value(0));
    ensure!(keys[0].num_rows() == 1 && names == ["p", "id", "c", "p", "link"], "{keys:?}");
    Ok(())
}

#[test]
fn every_way_to_write_is_checked() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        check(&client, &[TABLES, STATEMENTS, PRIVILEGES].concat()).await?;
        loads_are_checked(&client).await?;
        a_repeated_request_is_applied_once(&client).await?;
        an_insert_checks_only_its_own_rows(&client).await?;
        flight_sql_lists_the_key(&client).await?;
        of_two_writers_one_fails(&client, &cluster.client()?).await?;
        let shown = first_column(&client.query("SHOW CREATE TABLE c").await?)?.concat();
        ensure!(shown.contains("link FOREIGN KEY (p) REFERENCES p") && !shown.contains("ENFORCED"), "{shown}");
        cluster.stop().await
    });
}
