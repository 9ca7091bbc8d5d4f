//! Rows are reduced before they are joined or grouped. The SQL corpus checks the answers.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{JOIN, output_rows, plan, rows_in};

const SEMI_JOINS: &str = "ancho_push_semi_joins";
const KEYS: &str = "ancho_push_keys_below_aggregates";
const EAGER: &str = "ancho_aggregate_below_joins";

/// 2,000 sales of 10 lines each, for 1,000 items. Ten sales are flagged, and ten items have each color.
const TABLES: [&str; 6] = [
    "CREATE TABLE line (sale INT, item INT, amount INT) PARTITION BY (bucket(4, sale))",
    "CREATE TABLE sale (id INT, flag INT) PARTITION BY (bucket(4, id))",
    "CREATE TABLE item (id INT, color INT)",
    "INSERT INTO line SELECT value % 2000, value % 1000, value % 7 FROM generate_series(1, 20000)",
    "INSERT INTO sale SELECT value, value % 200 FROM generate_series(0, 1999)",
    "INSERT INTO item SELECT value, value % 100 FROM generate_series(0, 999)",
];

/// Join filters would remove some of the same rows in the scans.
async fn check_saving(client: &Client, rule: &str, sql: &str, operator: &str) -> anyhow::Result<()> {
    let others = "ancho_join_filters, ancho_push_keys_to_scans, ancho_push_dynamic_filters";
    let with = output_rows(client, others, sql, operator).await?;
    let without = output_rows(client, &format!("{others}, {rule}"), sql, operator).await?;
    ensure!(with * 4 < without, "{operator} makes {with} rows with {rule}, and {without} without it: {sql}");
    Ok(())
}

async fn semi_joins_move_down(client: &Client) -> anyhow::Result<()> {
    let flagged = "SELECT max(l.amount), max(s.flag) FROM sale s JOIN line l ON l.sale = s.id \
                   WHERE s.id IN (SELECT id FROM sale WHERE flag = 7)";
    check_saving(client, SEMI_JOINS, flagged, JOIN).await?;

    // The join keeps 200 lines. Below it, the semi join would make nearly 20,000 rows.
    let selective = "SELECT max(l.amount), max(i.id) FROM item i JOIN line l ON l.item = i.id WHERE i.color = 7 \
                     AND l.sale IN (SELECT id FROM sale WHERE flag <> 8)";
    let rows = output_rows(client, "ancho_join_filters, ancho_push_dynamic_filters", selective, JOIN).await?;
    ensure!(rows < 2_000, "the joins make {rows} rows");
    Ok(())
}

async fn keys_restrict_an_aggregate(client: &Client) -> anyhow::Result<()> {
    let below_average = |filter: &str| {
        format!(
            "SELECT l.sale FROM line l JOIN item i ON l.item = i.id \
             WHERE {filter} AND l.amount < (SELECT avg(amount) FROM line WHERE item = i.id)"
        )
    };
    check_saving(client, KEYS, &below_average("i.color = 7"), "AggregateExec").await?;
    for filter in ["i.color <> 7", "i.color + random() < 1"] {
        let plan = plan(client, "", &below_average(filter)).await?;
        ensure!(!plan.contains("__ancho_key"), "{filter}\n{plan}");
    }
    Ok(())
}

async fn groups_form_below_a_join(client: &Client) -> anyhow::Result<()> {
    for join in ["JOIN", "LEFT JOIN"] {
        let sql = format!(
            "SELECT i.color, count(*), count(l.sale), sum(l.amount) FROM item i {join} line l ON l.item = i.id \
             GROUP BY i.color"
        );
        check_saving(client, EAGER, &sql, JOIN).await?;
    }
    let rollup = "SELECT i.color, avg(l.amount), sum(CASE WHEN j.color > 7 THEN l.amount * 1.5 END) \
                  FROM line l LEFT JOIN item i ON l.item = i.id LEFT JOIN item j ON l.item = j.id \
                  GROUP BY ROLLUP (i.color)";
    check_saving(client, EAGER, rollup, JOIN).await
}

async fn inequalities_form_no_pairs(client: &Client) -> anyhow::Result<()> {
    for sql in [
        "SELECT (SELECT avg(b.color) FROM item b WHERE b.id < a.id) FROM item a",
        "SELECT (SELECT b.color FROM item b WHERE b.id < a.id ORDER BY b.id DESC LIMIT 1) FROM item a",
        "SELECT a.id FROM item a LEFT JOIN item b ON b.id > a.id WHERE b.id IS NULL",
    ] {
        let rows = output_rows(client, "", sql, JOIN).await?;
        ensure!(rows < 5_000, "the joins make {rows} rows: {sql}");
    }
    Ok(())
}

async fn one_of_several_keys_colocates_a_join(client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT count(s.id), count(l.sale) FROM sale s FULL JOIN \
               (SELECT sale, max(amount) AS most FROM line GROUP BY sale) l ON l.sale = s.id AND l.most = s.flag";
    let plan = plan(client, "", sql).await?;
    ensure!(!plan.contains("NetworkShuffleExec") && rows_in(&plan, JOIN)? == 3_990, "{plan}");
    Ok(())
}

#[test]
fn rows_are_reduced_before_joins_and_aggregates() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for statement in TABLES {
            client.update(statement).await?;
        }
        super::collect_statistics(&client).await?;
        semi_joins_move_down(&client).await?;
        keys_restrict_an_aggregate(&client).await?;
        groups_form_below_a_join(&client).await?;
        inequalities_form_no_pairs(&client).await?;
        one_of_several_keys_colocates_a_join(&client).await?;
        cluster.stop().await?;
        Ok(())
    });
}
