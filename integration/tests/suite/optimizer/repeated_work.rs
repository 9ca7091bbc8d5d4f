//! Only the first rows of each group are sorted, and a repeated subplan runs once. The SQL corpus checks the answers.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{SCAN, analyzed, output_rows, plan};

const TOP_N: &str = "ancho_top_n_per_group";
const SHARE: &str = "ancho_share_subplans";

const TABLES: [&str; 2] = [
    "CREATE TABLE visit (id INT, guest INT, amount INT) PARTITION BY (bucket(4, id))",
    "INSERT INTO visit SELECT value, value % 20, value % 97 FROM generate_series(1, 4000)",
];

async fn only_the_first_rows_are_sorted(client: &Client) -> anyhow::Result<()> {
    let ranked = |functions: &str, filter: &str| {
        format!(
            "SELECT * FROM (SELECT id, {functions} FROM visit WINDOW w AS (PARTITION BY guest ORDER BY id DESC)) \
             WHERE {filter}"
        )
    };
    for (function, filter, rows) in [("row_number", "n = 1", 20), ("row_number", "n < 3", 40), ("rank", "n <= 3", 60)] {
        let sql = ranked(&format!("{function}() OVER w AS n"), filter);
        let with = output_rows(client, "", &sql, "WindowAggExec").await?;
        let without = output_rows(client, TOP_N, &sql, "WindowAggExec").await?;
        ensure!((with, without) == (rows, 4000), "{with} rows with the rule, {without} without it: {sql}");
    }
    let plan = plan(client, "", &ranked("row_number() OVER w AS n, lead(id) OVER w AS later", "n = 1")).await?;
    ensure!(!plan.contains("GroupTopNExec"), "{plan}");
    Ok(())
}

async fn a_repeated_subplan_runs_once(client: &Client) -> anyhow::Result<()> {
    let totals = "WITH t AS (SELECT guest, sum(amount) AS total FROM visit GROUP BY guest)";
    let best = format!("{totals} SELECT guest FROM t WHERE total = (SELECT max(total) FROM t)");
    let shown = analyzed(client, "", &best, "shared_subplan").await?;
    ensure!(shown.contains("uses=2") && shown.contains("actual_rows=20"), "{shown}");
    ensure!(output_rows(client, "", &best, SCAN).await? == 0);
    ensure!(output_rows(client, SHARE, &best, SCAN).await? == 4000);

    let slices = "WITH t AS (SELECT a.guest, count(*) AS n FROM visit a JOIN visit b ON a.amount = b.id GROUP BY 1) \
                  SELECT n FROM t WHERE guest = 1 UNION ALL SELECT n FROM t WHERE guest > 17";
    let shown = analyzed(client, "", slices, "shared_subplan").await?;
    ensure!(shown.contains("actual_rows=3"), "{shown}");

    for cheaper_apart in [
        "SELECT total FROM t WHERE guest = 1 UNION ALL SELECT total FROM t WHERE guest = 2",
        "SELECT a.total, b.total FROM visit v JOIN t a ON a.guest = v.guest JOIN t b ON b.guest = v.amount WHERE id = 5",
        "SELECT total FROM t UNION ALL SELECT guest FROM t UNION ALL SELECT amount FROM visit",
    ] {
        let sql = format!("{totals} {cheaper_apart}");
        let plan = plan(client, "", &sql).await?;
        ensure!(plan.contains(SCAN) && !plan.contains("DataSourceExec"), "{plan}");
    }
    let several = format!("{totals} SELECT guest FROM t WHERE guest > 18 AND guest = (SELECT guest FROM t)");
    let refused = analyzed(client, "", &several, "shared_subplan").await;
    ensure!(refused.is_err_and(|error| format!("{error:#}").contains("a scalar subquery returned")));
    Ok(())
}

#[test]
fn windows_and_repeated_subplans_do_less_work() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for statement in TABLES {
            client.update(statement).await?;
        }
        super::collect_statistics(&client).await?;
        only_the_first_rows_are_sorted(&client).await?;
        a_repeated_subplan_runs_once(&client).await?;
        cluster.stop().await?;
        Ok(())
    });
}
