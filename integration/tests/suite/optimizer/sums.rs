//! Arithmetic moves into the aggregate only if nothing but exact sums use it.
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::plan;

const RULE: &str = "ancho_inline_sum_arguments";

#[test]
fn shared_arithmetic_needs_no_projection_below_sums() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k INT, d DECIMAL(9, 2), f DOUBLE)").await?;
        client.update("INSERT INTO t VALUES (1, 1.25, 1), (2, NULL, 2), (NULL, 3, 3), (4, -2, 4)").await?;
        for (calls, moves) in [
            ("sum(k + 1), sum(k + 2)", true),
            ("sum(d * d), sum(d * d * (1 - d))", true),
            ("sum(d * d), max(d * d)", false),
            ("sum(f * f), avg(f * f)", false),
        ] {
            let sql = format!("SELECT {calls} FROM t");
            for (disabled, is_projected) in [("", !moves), (RULE, true)] {
                let plan = plan(&client, disabled, &sql).await?;
                ensure!(plan.contains(" as __common_expr") == is_projected, "{sql} without [{disabled}]\n{plan}");
            }
            let plain = client.query(&format!("/*+ disable_rules({RULE}, ancho_shared_sums) */ {sql}")).await?;
            ensure!(client.query(&sql).await?.batches == plain.batches, "{sql}");
        }
        cluster.stop().await?;
        Ok(())
    });
}
