//! Materialized views of three joined tables, and their refreshes after small changes.

use std::time::Instant;

use anyhow::{Context, ensure};

use super::hashed_ids;
use crate::{
    aged::Keys,
    compare::{RowSet, diff},
    findings::Findings,
    runner::SqlEngine,
};

/// The rows that each change updates.
pub const CHANGED_ROWS: u64 = 1000;

const PRODUCTS: u64 = 20_000;
const JOINED: &str = "orders o JOIN customers c ON c.id = o.customer_id JOIN products p ON p.id = o.product_id";

/// A query over `orders`, `customers` and `products`.
#[derive(Debug, Clone, Copy)]
pub enum View {
    /// Sums for about a thousand groups.
    Totals,
    /// One row for each order.
    Rows,
}

impl View {
    pub const fn title(self) -> &'static str {
        match self {
            Self::Totals => "grouped view",
            Self::Rows => "ungrouped view",
        }
    }

    fn query(self) -> String {
        match self {
            Self::Totals => format!(
                "SELECT c.country, p.category, count(*) AS orders, sum(o.quantity) AS units, sum(o.cents) AS cents \
                 FROM {JOINED} GROUP BY c.country, p.category"
            ),
            Self::Rows => format!("SELECT o.id, c.country, p.category, o.quantity, o.cents FROM {JOINED}"),
        }
    }

    /// A query of the view `sales` whose answer depends on all its values.
    const fn checksum(self) -> &'static str {
        match self {
            Self::Totals => "SELECT * FROM sales",
            Self::Rows => {
                "SELECT country, category, count(*), sum(id), sum(id % 101 * quantity), sum(id % 103 * cents) \
                 FROM sales GROUP BY 1, 2"
            }
        }
    }
}

/// The table that is updated before a refresh.
#[derive(Debug, Clone, Copy)]
enum Change {
    Orders,
    /// Each customer has ten orders on average.
    Customers,
}

/// The milliseconds of each refresh of a view, after changes of one table.
pub struct Refreshes {
    pub of_orders: Vec<f64>,
    pub of_customers: Vec<f64>,
}

/// The three tables in Ancho, and in DuckDB, which gets the same changes and gives the right answers.
pub struct Shop<'a> {
    ancho: &'a mut dyn SqlEngine,
    duckdb: &'a mut dyn SqlEngine,
    orders: Keys,
    customers: Keys,
    /// Refreshes of each kind after its first.
    repeat: u16,
}

impl<'a> Shop<'a> {
    /// Creates the tables, with `rows` orders.
    ///
    /// # Errors
    /// A statement fails.
    pub async fn load(
        ancho: &'a mut dyn SqlEngine,
        duckdb: &'a mut dyn SqlEngine,
        rows: u64,
        repeat: u16,
    ) -> anyhow::Result<Self> {
        let customers = rows / 10;
        let of_orders = format!(
            "h % {customers} AS customer_id, h % 999983 % {PRODUCTS} AS product_id, h % 11 + 1 AS quantity, \
             h % 100003 AS cents"
        );
        let tables = [
            ("products", PRODUCTS, "category TEXT", "'category ' || CAST(h % 23 AS VARCHAR) AS category"),
            ("customers", customers, "country TEXT", "'c' || CAST(h % 41 AS VARCHAR) AS country"),
            (
                "orders",
                rows,
                "customer_id BIGINT, product_id BIGINT, quantity BIGINT, cents BIGINT",
                of_orders.as_str(),
            ),
        ];
        for (table, count, columns, values) in tables {
            let query = format!("SELECT id, {values} FROM ({}) AS hashed", hashed_ids(count));
            duckdb.run_update(&format!("CREATE TABLE {table} AS {query}")).await?;
            ancho.run_update(&format!("CREATE TABLE {table} (id BIGINT PRIMARY KEY, {columns}) AS {query}")).await?;
        }
        Ok(Self { ancho, duckdb, orders: Keys::new(rows), customers: Keys::new(customers), repeat })
    }

    /// Replaces the view `sales`. With `full`, each of its refreshes runs the whole query.
    ///
    /// # Errors
    /// A statement fails.
    pub async fn create(&mut self, view: View, full: bool) -> anyhow::Result<()> {
        let (query, options) = (view.query(), if full { "WITH (refresh_method = 'full')" } else { "" });
        self.duckdb.run_update(&format!("CREATE OR REPLACE VIEW sales AS {query}")).await?;
        self.ancho.run_update("DROP MATERIALIZED VIEW IF EXISTS sales").await?;
        self.ancho.run_update(&format!("CREATE MATERIALIZED VIEW sales {options} AS {query}")).await.map(drop)
    }

    /// Times the refreshes of a view without options. One that is not incremental gets a note.
    ///
    /// # Errors
    /// A statement fails, or the view has other rows than DuckDB's.
    pub async fn incremental(&mut self, view: View, findings: &mut Findings) -> anyhow::Result<Refreshes> {
        const WHY_FULL: &str = "SELECT reason FROM system.refreshes WHERE table_name = 'sales' AND mode = 'full' \
            AND end_time = (SELECT max(end_time) FROM system.refreshes WHERE table_name = 'sales')";
        let mut times = [Vec::new(), Vec::new()];
        for (change, times) in [Change::Orders, Change::Customers].into_iter().zip(&mut times) {
            for _ in 0..=self.repeat {
                times.push(self.refresh_after(change).await?);
                for reason in RowSet::from_batches(&self.ancho.run(WHY_FULL).await?)?.rows {
                    findings.note(format!("the {} was refreshed fully: {}", view.title(), RowSet::format_row(&reason)));
                }
            }
            self.verify(view).await?;
        }
        let [of_orders, of_customers] = times;
        Ok(Refreshes { of_orders, of_customers })
    }

    /// The milliseconds of each refresh of a view that was created as `full`.
    ///
    /// # Errors
    /// A statement fails, or the view has other rows than DuckDB's.
    pub async fn full(&mut self, view: View) -> anyhow::Result<Vec<f64>> {
        let mut times = Vec::new();
        for _ in 0..=self.repeat {
            times.push(self.refresh_after(Change::Orders).await?);
        }
        self.verify(view).await?;
        Ok(times)
    }

    /// Updates rows at scattered keys, so that their groups change, and times the refresh.
    async fn refresh_after(&mut self, change: Change) -> anyhow::Result<f64> {
        let update = match change {
            Change::Orders => format!(
                "UPDATE orders SET product_id = (product_id + 1) % {PRODUCTS}, cents = cents + 1 WHERE id IN ({})",
                self.orders.list(CHANGED_ROWS)
            ),
            Change::Customers => format!(
                "UPDATE customers SET country = CASE country WHEN 'c0' THEN 'c1' ELSE 'c0' END WHERE id IN ({})",
                self.customers.list(CHANGED_ROWS)
            ),
        };
        self.duckdb.run_update(&update).await?;
        let changed = self.ancho.run_update(&update).await?;
        ensure!(u64::try_from(changed)? == CHANGED_ROWS, "{changed} rows changed instead of {CHANGED_ROWS}");
        let started = Instant::now();
        self.ancho.run_update("REFRESH MATERIALIZED VIEW sales").await?;
        Ok(started.elapsed().as_secs_f64() * 1e3)
    }

    async fn verify(&mut self, view: View) -> anyhow::Result<()> {
        let expected = RowSet::from_batches(&self.duckdb.run(view.checksum()).await?)?;
        let found = RowSet::from_batches(&self.ancho.run(view.checksum()).await?)?;
        diff(&expected, &found).with_context(|| format!("the {} differs from DuckDB's", view.title()))
    }
}
