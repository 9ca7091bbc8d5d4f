//! A query of either benchmark, as the suite runs it.

use crate::{tpcds, tpch};

#[derive(Clone, Copy)]
pub(super) enum Case<'a> {
    Tpch(&'a tpch::Query),
    Tpcds(&'a tpcds::Query),
}

impl<'a> Case<'a> {
    pub(super) fn number(self) -> usize {
        match self {
            Case::Tpch(query) => query.number,
            Case::Tpcds(query) => query.number,
        }
    }

    pub(super) fn title(self) -> String {
        match self {
            Case::Tpch(query) => query.title.to_owned(),
            Case::Tpcds(query) => format!("query {}", query.number),
        }
    }

    pub(super) fn sql(self) -> &'a str {
        match self {
            Case::Tpch(query) => query.sql,
            Case::Tpcds(query) => &query.sql,
        }
    }
}
