//! The queries of each benchmark, as the suite runs them.

use crate::dataset::Benchmark;
use crate::{events, tpcds, tpch};
use anyhow::Context;

/// A benchmark with its queries.
#[derive(Debug, Clone, Copy)]
pub enum Workload<'a> {
    Tpch,
    /// No answers are stored: the judging peer runs [`tpcds::Query::reference`], which is written for DuckDB.
    Tpcds(&'a [tpcds::Query]),
    Events,
}

impl<'a> Workload<'a> {
    pub(super) fn benchmark(self) -> Benchmark {
        match self {
            Workload::Tpch => Benchmark::Tpch,
            Workload::Tpcds(_) => Benchmark::Tpcds,
            Workload::Events => Benchmark::Events,
        }
    }

    pub(super) fn case(self, number: usize) -> anyhow::Result<Case<'a>> {
        let case = match self {
            Workload::Tpch => tpch::query(number).map(Case::Builtin),
            Workload::Tpcds(queries) => queries.iter().find(|query| query.number == number).map(Case::Tpcds),
            Workload::Events => events::query(number).map(Case::Builtin),
        };
        case.with_context(|| format!("there is no {} query {number}", self.benchmark().title()))
    }
}

#[derive(Clone, Copy)]
pub(super) enum Case<'a> {
    /// A query whose text is in this crate.
    Builtin(&'a tpch::Query),
    Tpcds(&'a tpcds::Query),
}

impl<'a> Case<'a> {
    pub(super) fn number(self) -> usize {
        match self {
            Case::Builtin(query) => query.number,
            Case::Tpcds(query) => query.number,
        }
    }

    pub(super) fn title(self) -> String {
        match self {
            Case::Builtin(query) => query.title.to_owned(),
            Case::Tpcds(query) => format!("query {}", query.number),
        }
    }

    pub(super) fn sql(self) -> &'a str {
        match self {
            Case::Builtin(query) => query.sql,
            Case::Tpcds(query) => &query.sql,
        }
    }
}
