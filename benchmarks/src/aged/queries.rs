//! The queries, and the sections that only read. Each `LIMIT` has one right answer.

use super::{
    AgedBench,
    script::{Runs, Step},
};

/// The queries of `orders` that run before, during and after its changes.
pub(super) const OF_ORDERS: [(&str, &str); 9] = [
    ("count", "SELECT count(*) FROM orders"),
    (
        "two days",
        "SELECT status, count(*), sum(cents) FROM orders \
         WHERE ordered_on BETWEEN DATE '2025-03-01' AND DATE '2025-03-02' GROUP BY status",
    ),
    ("by status", "SELECT status, count(*), sum(quantity), sum(cents) FROM orders GROUP BY status"),
    ("open by day", "SELECT ordered_on, sum(cents) FROM orders WHERE status = 'open' GROUP BY ordered_on"),
    ("top items", "SELECT item, sum(cents) AS total FROM orders GROUP BY item ORDER BY total DESC, item LIMIT 10"),
    ("distinct users", "SELECT count(DISTINCT user_id) FROM orders"),
    ("one key", "SELECT * FROM orders WHERE id = 1234"),
    ("one user", "SELECT id, ordered_on, cents FROM orders WHERE user_id = 42"),
    ("search", "SELECT count(*), sum(cents) FROM orders WHERE note LIKE '%777%'"),
];

const SPILLING: [(&str, &str); 2] = [
    ("join on long strings", "SELECT count(*), sum(a.id + b.id) FROM texts a JOIN texts b ON a.body = b.body"),
    (
        "grouping by long strings",
        "SELECT count(*), max(n), sum(last_id) \
         FROM (SELECT body, count(*) AS n, max(id) AS last_id FROM texts GROUP BY body) AS g",
    ),
];

const TOP_ROWS: [(&str, &str); 2] = [
    ("filtered top-k of whole rows", "SELECT * FROM wide WHERE c5 LIKE '%7%' ORDER BY c1 DESC, id LIMIT 10"),
    (
        "last row of each user",
        "SELECT status, count(*), sum(id), sum(cents) FROM (SELECT *, row_number() OVER \
         (PARTITION BY user_id ORDER BY ordered_on DESC, id DESC) AS place FROM orders) AS r \
         WHERE place = 1 GROUP BY status",
    ),
];

/// The labels of [`OF_ORDERS`] in a phase.
pub(super) fn labels(phase: &str) -> Vec<String> {
    OF_ORDERS.iter().map(|(name, _)| format!("{phase}: {name}")).collect()
}

impl AgedBench<'_> {
    /// A join and a grouping of `texts`.
    ///
    /// # Errors
    /// A query fails, or the answers differ.
    pub async fn spills(&mut self) -> anyhow::Result<()> {
        self.each_in_turns(&SPILLING, 1.2).await
    }

    /// The first rows of `wide`, and of each user in `orders`.
    ///
    /// # Errors
    /// A query fails, or the answers differ.
    pub async fn top_rows(&mut self) -> anyhow::Result<()> {
        self.each_in_turns(&TOP_ROWS, 1.0).await
    }

    async fn each_in_turns(&mut self, queries: &[(&str, &str)], aim: f64) -> anyhow::Result<()> {
        for (label, sql) in queries {
            for _ in 0..=self.repeat {
                self.run(&[Step::query(label, sql)]).await?;
            }
            self.report_with_first(label, aim);
        }
        Ok(())
    }

    /// A first pass over [`OF_ORDERS`], and the later ones.
    pub(super) fn passes(&self, phase: &str) -> Vec<Step> {
        let pass = || labels(phase).into_iter().zip(OF_ORDERS).map(|(label, (_, sql))| Step::query(&label, sql));
        (0..=self.repeat).flat_map(|_| pass()).collect()
    }

    /// Runs and reports the passes of a phase without writes. The engines take turns.
    pub(super) async fn at_rest(&mut self, phase: &str, aim: Option<f64>) -> anyhow::Result<()> {
        for step in self.passes(phase) {
            self.run(&[step]).await?;
        }
        self.report_passes(phase, aim);
        Ok(())
    }

    pub(super) fn report_passes(&mut self, phase: &str, aim: Option<f64>) {
        self.report_phase(phase, Runs::Later, aim);
        self.report_mean(&format!("queries, {phase}, first runs"), &labels(phase), Runs::First, None);
    }

    /// Reports each query, and then their mean.
    pub(super) fn report_phase(&mut self, phase: &str, runs: Runs, aim: Option<f64>) {
        let labels = labels(phase);
        for label in &labels {
            self.report(&format!("  {label}"), label, runs, None);
        }
        self.report_mean(&format!("queries, {phase}"), &labels, runs, aim);
    }
}
