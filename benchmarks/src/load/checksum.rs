//! The row count of a loaded `lineitem` and a sum for each of its columns, by one query for all engines.

use crate::runner::SqlEngine;
use anyhow::Context;
use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use serde::{Deserialize, Serialize};

/// Equal for tables with the same rows, whichever numeric types an engine inferred.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum(Vec<i64>);

impl Checksum {
    /// Of the table `lineitem` of an engine.
    ///
    /// # Errors
    /// The query fails.
    pub async fn of(engine: &mut dyn SqlEngine) -> anyhow::Result<Self> {
        let batches = engine.run(&query()).await?;
        let row = batches.iter().find(|batch| batch.num_rows() > 0).context("the checksum has no row")?;
        let sums = row.columns().iter().map(|column| Some(column.as_primitive_opt::<Int64Type>()?.value(0)));
        sums.collect::<Option<_>>().map(Self).context("the checksum has a column that is not a BIGINT")
    }

    /// The number of rows.
    pub fn rows(&self) -> u64 {
        self.0.first().map_or(0, |rows| rows.unsigned_abs())
    }
}

/// Each value is weighted by its row's key, so that values in the wrong rows change the sums.
pub(super) fn query() -> String {
    let keys = ["l_orderkey", "l_partkey", "l_suppkey", "l_linenumber"].map(|c| format!("{c} % 1000003"));
    let amounts = ["l_quantity", "l_extendedprice", "l_discount", "l_tax"].map(|c| format!("round({c} * 100)"));
    let dates = ["l_shipdate", "l_commitdate", "l_receiptdate"]
        .map(|c| format!("extract(year FROM {c}) * 400 + extract(doy FROM {c})"));
    let strings = ["l_returnflag", "l_linestatus", "l_shipinstruct", "l_shipmode", "l_comment"]
        .map(|c| format!("length({c}) * 128 + ascii({c})"));
    let values = keys.iter().chain(&amounts).chain(&dates).chain(&strings);
    let sums = values.enumerate().map(|(n, value)| {
        format!(", CAST(sum(CAST({value} AS BIGINT) * (l_orderkey % 13 + l_linenumber)) AS BIGINT) AS sum_{n}")
    });
    format!("SELECT count(*){} FROM lineitem", sums.collect::<String>())
}
