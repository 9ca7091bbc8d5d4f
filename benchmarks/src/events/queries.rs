//! The queries, in SQL that Ancho, DuckDB and ClickHouse all run.

use crate::compare::SortKey;
use crate::tpch::Query;

const fn asc(column: usize) -> SortKey {
    SortKey::ascending(column)
}

const fn desc(column: usize) -> SortKey {
    SortKey::descending(column)
}

/// Builds one entry of [`QUERIES`]. Every `ORDER BY` breaks all ties, so a `LIMIT` leaves no choice of rows.
macro_rules! query {
    ($number:literal, $title:literal, order: [$($key:expr),*], approximate: [$($column:literal),*]) => {
        Query {
            number: $number,
            title: $title,
            sql: include_str!(concat!("../../queries/events/q", $number, ".sql")),
            order: &[$($key),*],
            limit: None,
            approximate: &[$($column),*],
        }
    };
}

/// All queries in the order of their numbers.
#[rustfmt::skip]
pub static QUERIES: [Query; 20] = [
    query!(1, "filtered sum", order: [], approximate: []),
    query!(2, "group by few keys", order: [asc(0), asc(1)], approximate: [4]),
    query!(3, "group by many keys", order: [desc(2), asc(0)], approximate: []),
    query!(4, "group by a string", order: [desc(1), asc(0)], approximate: []),
    query!(5, "group by day", order: [asc(0)], approximate: []),
    query!(6, "distinct count", order: [], approximate: []),
    query!(7, "distinct count per group", order: [asc(0)], approximate: []),
    query!(8, "LIKE", order: [asc(0)], approximate: []),
    query!(9, "one hour", order: [asc(0)], approximate: []),
    query!(10, "one week with a dimension", order: [desc(2), asc(0)], approximate: []),
    query!(11, "latest rows", order: [desc(1), desc(0)], approximate: []),
    query!(12, "top-k by a measure", order: [desc(10), asc(0)], approximate: []),
    query!(13, "latest row per key", order: [asc(0)], approximate: []),
    query!(14, "top 3 per group", order: [asc(0), asc(3)], approximate: []),
    query!(15, "star join, selective dimension last", order: [asc(0), asc(1)], approximate: []),
    query!(16, "star join of all rows", order: [desc(2), asc(0), asc(1)], approximate: []),
    query!(17, "self-join, selective dimension last", order: [asc(0), asc(1)], approximate: []),
    query!(18, "anti join", order: [asc(0)], approximate: []),
    query!(19, "CTE used twice", order: [desc(1), asc(0)], approximate: []),
    query!(20, "correlated average", order: [], approximate: []),
];
