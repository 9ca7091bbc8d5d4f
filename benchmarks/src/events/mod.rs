//! The event analytics benchmarks: three suites of queries, each on its own fact table in time order.

mod generate;
mod queries;

use crate::tpch::Query;

pub(crate) use generate::generate_tables;
pub use generate::{DEFAULT_BUCKETS, generate};
pub use queries::QUERIES;

/// A set of tables with its queries. No two suites share a query number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    Shop,
    Web,
    Log,
}

impl Suite {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Shop => "shop",
            Self::Web => "web",
            Self::Log => "log",
        }
    }

    /// Their numbers are consecutive.
    pub fn queries(self) -> &'static [Query] {
        match self {
            Self::Shop => &QUERIES,
            Self::Web => &queries::WEB,
            Self::Log => &queries::LOG,
        }
    }

    /// The fact table and its key.
    const fn fact(self) -> (&'static str, &'static str) {
        match self {
            Self::Shop => ("events", "event_id"),
            Self::Web => ("pageviews", "view_id"),
            Self::Log => ("requests", "request_id"),
        }
    }
}

pub(crate) fn query(number: usize) -> Option<&'static Query> {
    [Suite::Shop, Suite::Web, Suite::Log].into_iter().flat_map(Suite::queries).find(|query| query.number == number)
}
