//! The queries, in SQL that Ancho and DuckDB both run. ClickHouse runs all of the shop's too.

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

/// The shop's queries in the order of their numbers.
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

/// Web analytics on one wide table.
#[rustfmt::skip]
pub(super) static WEB: [Query; 30] = [
    query!(101, "filtered count", order: [], approximate: []),
    query!(102, "totals of several columns", order: [], approximate: []),
    query!(103, "dozens of sums over one column", order: [], approximate: []),
    query!(104, "histogram by conditional sums", order: [asc(0)], approximate: []),
    query!(105, "sums of 30 columns", order: [asc(0)], approximate: []),
    query!(106, "distinct sparse IDs", order: [], approximate: []),
    query!(107, "distinct long strings", order: [], approximate: []),
    query!(108, "distinct IDs per day", order: [asc(0)], approximate: []),
    query!(109, "distinct counts beside sums", order: [desc(1), asc(0)], approximate: []),
    query!(110, "distinct IDs per string", order: [desc(1), asc(0)], approximate: []),
    query!(111, "group by a sparse ID", order: [desc(1), asc(0)], approximate: []),
    query!(112, "groups of one row", order: [asc(0)], approximate: []),
    query!(113, "group by an ID and strings", order: [desc(3), asc(0), asc(1), asc(2)], approximate: []),
    query!(114, "group by a long string", order: [desc(1), asc(0)], approximate: []),
    query!(115, "group by few long strings", order: [desc(2), asc(0), asc(1)], approximate: []),
    query!(116, "visits by their length", order: [asc(0)], approximate: []),
    query!(117, "LIKE on long strings", order: [asc(0)], approximate: []),
    query!(118, "ILIKE", order: [asc(0)], approximate: []),
    query!(119, "regular expression", order: [asc(0)], approximate: []),
    query!(120, "string functions", order: [asc(0)], approximate: []),
    query!(121, "strftime of dates", order: [asc(0)], approximate: []),
    query!(122, "parts of timestamps", order: [asc(0), asc(1)], approximate: []),
    query!(123, "JSON with few values", order: [asc(0)], approximate: []),
    query!(124, "filtered top-k of all columns", order: [desc(22), asc(0)], approximate: []),
    query!(125, "top-k by a string", order: [desc(0), asc(1)], approximate: []),
    query!(126, "large offset of rows", order: [desc(0), asc(1)], approximate: []),
    query!(127, "offset of groups", order: [desc(2), asc(0), asc(1)], approximate: []),
    query!(128, "one sparse ID", order: [asc(0)], approximate: []),
    query!(129, "one site in one week", order: [desc(1), asc(0)], approximate: []),
    query!(130, "one day by the hour", order: [asc(0)], approximate: []),
];

/// Analysts' queries on a log of requests.
#[rustfmt::skip]
pub(super) static LOG: [Query; 32] = [
    query!(201, "join on a range of numbers", order: [asc(0)], approximate: []),
    query!(202, "outer join on a range of times", order: [desc(1), asc(0)], approximate: []),
    query!(203, "join on a key and a range", order: [asc(0)], approximate: []),
    query!(204, "overlapping intervals", order: [asc(0)], approximate: []),
    query!(205, "join on OR", order: [asc(0)], approximate: []),
    query!(206, "ASOF JOIN with a key", order: [asc(0)], approximate: []),
    query!(207, "outer ASOF JOIN without a key", order: [asc(0)], approximate: []),
    query!(208, "join on sparse IDs", order: [asc(0), asc(1)], approximate: []),
    query!(209, "failures without a later success", order: [asc(0)], approximate: []),
    query!(210, "recursive CTE", order: [asc(0)], approximate: []),
    query!(211, "ordered string_agg in many groups", order: [desc(1), asc(0)], approximate: []),
    query!(212, "ordered array_agg in many groups", order: [asc(0)], approximate: []),
    query!(213, "arg_max in many groups", order: [asc(0)], approximate: []),
    query!(214, "DISTINCT ON", order: [asc(0)], approximate: []),
    query!(215, "corr and regression", order: [asc(0)], approximate: []),
    query!(216, "moments in many groups", order: [], approximate: []),
    query!(217, "quantiles in few groups", order: [asc(0)], approximate: []),
    query!(218, "medians in many groups", order: [], approximate: []),
    query!(219, "filtered and boolean aggregates", order: [desc(1), asc(0)], approximate: []),
    query!(220, "rollup", order: [asc(0), asc(1), asc(2)], approximate: []),
    query!(221, "first_value", order: [asc(0)], approximate: []),
    query!(222, "RANGE frame", order: [asc(0)], approximate: []),
    query!(223, "sessions by lag", order: [], approximate: []),
    query!(224, "moving average of all rows", order: [], approximate: []),
    query!(225, "JSON fields", order: [asc(0)], approximate: []),
    query!(226, "filter on a JSON array", order: [asc(0)], approximate: []),
    query!(227, "strftime of timestamps", order: [asc(0)], approximate: []),
    query!(228, "ILIKE and regexp_extract", order: [desc(1), asc(0)], approximate: []),
    query!(229, "retention by cohort", order: [asc(0)], approximate: []),
    query!(230, "offset into the middle", order: [asc(0), asc(1)], approximate: []),
    query!(231, "six hours of failures", order: [desc(0)], approximate: []),
    query!(232, "fetch all rows", order: [], approximate: []),
];
