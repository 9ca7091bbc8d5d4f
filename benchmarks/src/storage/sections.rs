//! The sections of `ancho bench storage`.

use futures::future::LocalBoxFuture;

use super::bench::StorageBench;

/// A part of the benchmark that can run alone. It fails on a wrong answer.
#[derive(Debug)]
pub struct Section {
    /// For `--only`.
    pub name: &'static str,
    /// One line of help.
    pub about: &'static str,
    pub(super) run: fn(&mut StorageBench) -> LocalBoxFuture<'_, anyhow::Result<()>>,
}

/// All sections, in the order in which they run.
pub const SECTIONS: &[Section] = &[
    // Beside other engines.
    Section {
        name: "peers",
        about: "Loads, size on disk, upserts, deletes, inserts and look-ups, beside DuckDB and SQLite",
        run: |bench| Box::pin(super::cluster::run(bench)),
    },
    // Each feature beside Ancho without it.
    Section {
        name: "transactions",
        about: "Serializable transactions on disjoint keys, beside snapshot isolation",
        run: |bench| Box::pin(super::transactions::run(bench)),
    },
    Section {
        name: "keys",
        about: "A load with a foreign key, beside one without it; with a primary key, beside --baseline",
        run: |bench| Box::pin(super::keys::run(bench)),
    },
    Section {
        name: "write-back",
        about: "Commits with write-back to a PostgreSQL server that is 50 ms away, beside commits without a source",
        run: |bench| Box::pin(super::write_back::run(bench)),
    },
    Section {
        name: "aggregates",
        about: "A GROUP BY from a maintained aggregate with updates between queries, beside the scan",
        run: |bench| Box::pin(super::aggregates::run(bench)),
    },
    Section {
        name: "cold-tier",
        about: "Queries and a move of a table with ten times its local limit, beside the same table on disk",
        run: |bench| Box::pin(super::cold_tier::run(bench)),
    },
    Section {
        name: "scrub",
        about: "Scans while the scrub reads at its default rate, beside scans without it",
        run: |bench| Box::pin(super::scrub::run(bench)),
    },
    Section {
        name: "index-joins",
        about: "Joins of 100 keys with a large table by secondary index, beside a scan",
        run: |bench| Box::pin(super::index_joins::run(bench)),
    },
    Section {
        name: "clustering",
        about: "The bytes that a query reads after following the clustering advice, beside those before",
        run: |bench| Box::pin(super::clustering::run(bench)),
    },
];
