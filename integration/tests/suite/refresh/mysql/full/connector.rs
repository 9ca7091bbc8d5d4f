//! The connector by itself: names, refusals, filters, consistency, TLS and passwords.
use std::time::Duration;

use ancho_core::{
    error::ErrorKind,
    source::{
        Secret,
        remote::{Remote, RemoteKind},
    },
};
use ancho_integration::{mysql::Mysql, run, wait_until};
use anyhow::{Context, bail, ensure};
use arrow::array::RecordBatch;
use datafusion::{logical_expr::TableProviderFilterPushDown as Pushdown, prelude::SessionContext};
use futures::TryStreamExt;

use super::{UNUSUAL_SETTINGS, types};
use crate::refresh::postgres::{
    full::{Source, scan},
    texts,
};

const ZERO_DATES_AS_NULL: (&str, &str) = ("mysql_zero_date_behavior", "null");

fn remote(mysql: &Mysql, table: &str, more: &[(&str, &str)]) -> Remote {
    let url = format!("mysql://root@127.0.0.1:{}/test?ssl-mode=disabled", mysql.port());
    let common = [("mysql_connection_string", url.as_str())];
    let params = common.iter().chain(more).map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
    Remote { kind: RemoteKind::Mysql, from: format!("mysql:{table}"), params }
}

async fn check_fails(remote: Remote, kind: ErrorKind, cause: &str) -> anyhow::Result<()> {
    let error = scan(remote).await.err().with_context(|| format!("no error for {cause}"))?;
    ensure!(error.kind == kind && error.message.contains(cause) && !error.message.contains("hunter2"), "{error:?}");
    Ok(())
}

#[test]
fn the_connector_reads_exactly_whatever_the_settings_of_the_server() {
    run(async {
        let mut mysql = Mysql::start().await?;
        mysql.execute(UNUSUAL_SETTINGS).await?;
        names_stay_names(&mysql).await.context("names")?;
        inexact_values_are_refused_by_column(&mysql).await.context("values")?;
        pushed_filters_keep_the_rows_that_ancho_keeps(&mysql).await.context("filters")?;
        a_slow_scan_sees_one_state(&mysql).await.context("a slow scan")?;
        ranges_of_keys_are_read_only_on_request(&mysql).await.context("ranges")?;
        certificates_and_passwords_are_checked(&mut mysql).await.context("TLS")
    });
}

async fn names_stay_names(mysql: &Mysql) -> anyhow::Result<()> {
    mysql
        .execute(
            r"CREATE DATABASE `a.B`;
              CREATE TABLE `a.B`.`x``; -- '\` (`it's :a ``?`` \` int, b int, p point, PRIMARY KEY (b, `it's :a ``?`` \`));
              INSERT INTO `a.B`.`x``; -- '\` VALUES (7, 8, NULL), (9, 10, NULL);
              CREATE VIEW nothing AS SELECT p FROM `a.B`.`x``; -- '\`",
        )
        .await?;
    let odd = Source::open(remote(mysql, r#""a.B".`x``; -- '\`"#, &[])).await?;
    ensure!(odd.table.primary_key() == ["b", r"it's :a `?` \"]);
    let unsupported = odd.table.unsupported_columns();
    ensure!(matches!(&unsupported[..], [column] if column.name == "p" && column.source_type == "point"));
    ensure!(texts(&odd.scan(&[odd.filter(r#""it's :a `?` \" = 9"#)?]).await?, 1)? == ["10"]);
    ensure!(texts(&odd.read(odd.splits(&[], Some(1)).await?).await?, 0)? == ["7"]);
    ensure!(scan(remote(mysql, "nothing", &[])).await?[0].num_rows() == 2, "rows without columns");
    check_fails(remote(mysql, "missing", &[]), ErrorKind::NotFound, "missing").await?;
    check_fails(remote(mysql, "nothing", &[("mysql_db", "absent")]), ErrorKind::NotFound, "absent").await?;
    check_fails(remote(mysql, "nothing", &[("mysql_db", "")]), ErrorKind::Invalid, "mysql_db").await
}

async fn inexact_values_are_refused_by_column(mysql: &Mysql) -> anyhow::Result<()> {
    // A view that goes through a temporary table has the same values.
    mysql.execute(&types::create_table()).await?;
    mysql.execute("CREATE ALGORITHM = TEMPTABLE VIEW copied AS SELECT * FROM typed").await?;
    types::check(&scan(remote(mysql, "copied", &[])).await?)?;

    for (at, (declared, value, cause)) in [
        ("date", "'0000-00-00'", "a zero"),
        ("date", "'2026-02-30'", "a zero"),
        ("datetime", "'2026-00-01 12:00'", "a zero"),
        ("timestamp NULL", "0", "a zero"),
        ("time", "'24:00:00'", "a TIME"),
        ("time", "'838:59:59'", "a TIME"),
        ("time(6)", "'-00:00:00.000001'", "a TIME"),
        ("text charset cp1250", "x'81'", "a character"),
    ]
    .into_iter()
    .enumerate()
    {
        let table = format!("odd{at}");
        mysql.execute(&format!("CREATE TABLE {table} (odd {declared}); INSERT INTO {table} VALUES ({value})")).await?;
        check_fails(remote(mysql, &table, &[]), ErrorKind::OutOfRange, &format!("`odd` has {cause}")).await?;
        if cause == "a zero" {
            ensure!(texts(&scan(remote(mysql, &table, &[ZERO_DATES_AS_NULL])).await?, 0)? == ["NULL"], "{value}");
        }
    }
    Ok(())
}

async fn pushed_filters_keep_the_rows_that_ancho_keeps(mysql: &Mysql) -> anyhow::Result<()> {
    mysql
        .execute(
            r"CREATE TABLE t (id smallint PRIMARY KEY, s varchar(9), l char(3) charset latin1, e enum('2','1'), f float,
                d decimal(5,2), u bigint unsigned, y year, born date, seen timestamp NULL, KEY (s), KEY (e), KEY (seen));
              INSERT INTO t VALUES
                (1, 'a', 'é', '1', 0.1, -0.05, 18446744073709551615, 2020, '2026-01-01', '2026-01-01 00:00:00'),
                (2, 'A', 'e', '2', 0, 1, 0, 1999, '0000-00-00', '2026-01-01 00:00:01'),
                (3, 'B''; \\', '', '2', -1, 999.99, 1, 0, '2026-01-02', '2025-12-31 23:00:00');
              INSERT INTO t (id, s) VALUES (4, 'a '), (5, NULL)",
        )
        .await?;
    let source = Source::open(remote(mysql, "t", &[ZERO_DATES_AS_NULL])).await?;
    let all = source.scan(&[]).await?;
    for (sql, expected) in [
        ("id < 100000 AND id NOT IN (1, 5, 6, 7)", Pushdown::Exact),
        ("u > 9223372036854775807", Pushdown::Exact),
        ("s = 'a'", Pushdown::Inexact),
        ("s <> 'a'", Pushdown::Exact),
        ("s < 'a'", Pushdown::Exact),
        (r"s = 'B''; \'", Pushdown::Inexact),
        ("l = ''", Pushdown::Inexact),
        ("l = 'é' OR l = '😀'", Pushdown::Exact),
        ("e = '1'", Pushdown::Exact),
        ("f > 0.05", Pushdown::Unsupported),
        ("d <= CAST(-0.05 AS DECIMAL(9, 3))", Pushdown::Exact),
        ("y > 20", Pushdown::Exact),
        ("born < DATE '2026-01-02'", Pushdown::Inexact),
        ("born IS NULL", Pushdown::Unsupported),
        ("seen < '2026-01-01T00:00:00.4Z'", Pushdown::Inexact),
        ("y = 0 OR s IS NULL", Pushdown::Exact),
        ("id > 1 AND length(s) = 1", Pushdown::Inexact),
    ] {
        let filter = source.filter(sql)?;
        ensure!(source.table.pushdown(&filter) == expected, "{sql} as {filter}");
        let kept = SessionContext::new().read_batches(all.clone())?.filter(filter.clone())?.collect().await?;
        let (mut kept, mut sent) = (texts(&kept, 0)?, texts(&source.scan(&[filter]).await?, 0)?);
        kept.sort();
        sent.sort();
        ensure!(!kept.is_empty() && kept.iter().all(|id| sent.contains(id)), "{sql}: {sent:?} lacks some of {kept:?}");
        ensure!(expected != Pushdown::Exact || sent == kept, "{sql}: {sent:?} is not {kept:?}");
        ensure!(expected == Pushdown::Unsupported || sent.len() < 5, "{sql} was not sent");
    }
    Ok(())
}

async fn a_slow_scan_sees_one_state(mysql: &Mysql) -> anyhow::Result<()> {
    mysql
        .execute(
            "CREATE TABLE big (id int PRIMARY KEY, n int); INSERT INTO big SELECT seq, 1 FROM seq_1_to_5000;
             CREATE VIEW wide AS SELECT n, REPEAT('x', 16000) AS pad FROM big;
             CREATE VIEW endless AS SELECT seq FROM seq_1_to_1000000000000;
             SET GLOBAL net_write_timeout = 1, GLOBAL max_statement_time = 1;
             SET GLOBAL TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
        )
        .await?;
    let start = |name: &'static str| async move {
        let remote = remote(mysql, name, &[]);
        let source = Source::open(remote.clone()).await?;
        let split = source.splits(&[], None).await?.remove(0);
        ancho_sources::read(&remote, split, source.table.schema(), 1000).await
    };
    let running = "SELECT TIME FROM information_schema.PROCESSLIST WHERE COMMAND = 'Execute'";

    // The rows exceed the sockets' buffers, so the server waits for longer than both of its limits.
    let stalled = start("wide").await?;
    mysql.execute("UPDATE big SET n = 2; DELETE FROM big WHERE id > 4000").await?;
    wait_until("the scan outlasts the limits", Duration::from_secs(60), || async move {
        Ok(mysql.first_column(&format!("{running} AND TIME >= 3")).await?.pop())
    })
    .await?;
    let batches: Vec<RecordBatch> = stalled.try_collect().await?;
    ensure!(texts(&batches, 0)? == vec!["1"; 5000]);
    ensure!(batches.iter().all(|batch| batch.num_rows() < 600), "wide rows end a batch early");

    let mut abandoned = start("endless").await?;
    ensure!(abandoned.try_next().await?.is_some_and(|batch| batch.num_rows() == 1000));
    drop(abandoned);
    wait_until("the dropped scan ends", Duration::from_secs(60), || async move {
        Ok(mysql.first_column(running).await?.is_empty().then_some(()))
    })
    .await?;

    // A result that is cut off is an error, not a shorter table.
    let cut = start("wide").await?;
    let ids = mysql.first_column("SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Execute'").await?;
    mysql.execute(&format!("KILL {}", ids.first().context("the scan's connection")?)).await?;
    let error = cut.try_collect::<Vec<_>>().await.err().context("the scan was killed")?;
    ensure!(error.kind == ErrorKind::Unavailable, "{error:?}");
    Ok(())
}

async fn ranges_of_keys_are_read_only_on_request(mysql: &Mysql) -> anyhow::Result<()> {
    ensure!(Source::open(remote(mysql, "big", &[])).await?.splits(&[], None).await?.len() == 1);
    let parallel = [("mysql_parallel_reads", "3")];
    let source = Source::open(remote(mysql, "big", &parallel)).await?;
    let splits = source.splits(&[source.filter("id <> 7")?], None).await?;
    ensure!(splits.len() == 3);
    mysql.execute("INSERT INTO big VALUES (-5, 1), (9000, 1)").await?;
    let stored = mysql.first_column("SELECT id FROM big WHERE id <> 7 ORDER BY id").await?;
    ensure!(stored.len() == 4001 && texts(&source.read(splits).await?, 0)? == stored);
    check_fails(remote(mysql, "wide", &parallel), ErrorKind::Invalid, "mysql_parallel_reads").await
}

async fn certificates_and_passwords_are_checked(mysql: &mut Mysql) -> anyhow::Result<()> {
    mysql
        .execute(
            "CREATE VIEW own AS SELECT VARIABLE_VALUE <> '' AS encrypted FROM information_schema.SESSION_STATUS
                WHERE VARIABLE_NAME = 'Ssl_cipher';
             CREATE USER ann@'%' IDENTIFIED BY 'it''s right'; GRANT SELECT (id) ON t TO ann@'%'",
        )
        .await?;
    let (ann, right) = (("mysql_user", "ann"), ("mysql_pass", "it's right"));
    let permitted = scan(remote(mysql, "t", &[ann, right])).await?;
    ensure!(permitted[0].num_columns() == 1 && permitted[0].num_rows() == 5);
    check_fails(remote(mysql, "big", &[ann, right]), ErrorKind::Invalid, "1142").await?;
    check_fails(remote(mysql, "t", &[ann, ("mysql_pass", "hunter2")]), ErrorKind::Invalid, "mysql_pass").await?;

    ensure!(texts(&scan(remote(mysql, "own", &[("mysql_sslmode", "preferred")])).await?, 0)? == ["0"]);
    check_fails(remote(mysql, "own", &[("mysql_sslmode", "required")]), ErrorKind::Invalid, "offer TLS").await?;
    mysql.kill();
    check_fails(remote(mysql, "own", &[]), ErrorKind::Unavailable, "connect to 127.0.0.1").await?;

    let root = mysql.restart_with_tls().await?.display().to_string();
    // Whether the connection is encrypted; `None` if it is refused.
    for (host, mode, root, expected) in [
        ("127.0.0.1", "disabled", "", Some("0")),
        ("127.0.0.1", "preferred", "", Some("1")),
        ("127.0.0.1", "preferred", root.as_str(), None),
        ("localhost", "required", "", None),
        ("127.0.0.1", "required", root.as_str(), None),
        ("localhost", "required", root.as_str(), Some("1")),
        ("localhost", "verify_identity", root.as_str(), Some("1")),
    ] {
        let params = [("mysql_host", host), ("mysql_sslmode", mode), ("mysql_sslrootcert", root)];
        match (scan(remote(mysql, "own", &params)).await, expected) {
            (Ok(batches), Some(encrypted)) => ensure!(texts(&batches, 0)? == [encrypted], "{params:?}"),
            (Err(error), None) => {
                ensure!(error.kind == ErrorKind::Invalid && error.message.contains("mysql_sslmode"), "{error}");
            }
            (outcome, _) => bail!("{params:?}: {outcome:?}"),
        }
    }
    Ok(())
}
