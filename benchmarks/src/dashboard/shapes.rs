//! The statements, in SQL that Ancho and DuckDB both run. Every `ORDER BY` breaks all ties, and no result is a float.

use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::Context;
use arrow::temporal_conversions::date32_to_datetime;

/// The tables cover these days: 2023-01-01 and the 729 after it.
const FIRST_DAY: u64 = 19_358;
const DAYS: u64 = 730;

/// A statement whose `$1` and `$2` are its first and last day.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) sql: &'static str,
    /// The fewest and the most days that it reads. Short ranges are more frequent.
    days: (u64, u64),
    filter: Filter,
}

/// The values of `$3`. The first ones are the most frequent, as in the tables.
#[derive(Debug)]
enum Filter {
    Below(u64),
    OneOf(&'static [&'static str]),
}

const CHANNELS: Filter = Filter::OneOf(&["store", "web", "app", "phone", "partner"]);
const REGIONS: Filter = Filter::OneOf(&["north", "south", "east", "west", "centre", "islands"]);
const CATEGORIES: Filter = Filter::OneOf(&["food", "clothes", "garden", "toys", "books", "audio", "sports", "office"]);

const fn panel(sql: &'static str, filter: Filter) -> Shape {
    Shape { sql, days: (5, 365), filter }
}

pub(super) static DASHBOARD: [Shape; 8] = [
    panel(
        "SELECT count(*), sum(amount), max(amount) FROM sales WHERE sold_on BETWEEN $1 AND $2 AND channel = $3",
        CHANNELS,
    ),
    panel(
        "SELECT sold_on, count(*), sum(amount) FROM sales WHERE sold_on BETWEEN $1 AND $2 AND store_id = $3 \
         GROUP BY sold_on ORDER BY sold_on",
        Filter::Below(400),
    ),
    panel(
        "SELECT item_id, sum(amount) AS revenue FROM sales WHERE sold_on BETWEEN $1 AND $2 AND quantity > $3 \
         GROUP BY item_id ORDER BY revenue DESC, item_id LIMIT 10",
        Filter::Below(15),
    ),
    panel(
        "SELECT sale_id, sold_on, customer_id, amount FROM sales WHERE sold_on BETWEEN $1 AND $2 AND item_id = $3 \
         ORDER BY amount DESC, sale_id LIMIT 20",
        Filter::Below(1000),
    ),
    panel(
        "SELECT channel, count(DISTINCT customer_id) FROM sales WHERE sold_on BETWEEN $1 AND $2 AND store_id < $3 + 5 \
         GROUP BY channel ORDER BY channel",
        Filter::Below(100),
    ),
    panel(
        "SELECT category, sum(quantity), sum(amount) FROM sales JOIN items USING (item_id) \
         WHERE sold_on BETWEEN $1 AND $2 AND channel = $3 GROUP BY category ORDER BY category",
        CHANNELS,
    ),
    panel(
        "SELECT brand, sum(amount) AS revenue FROM sales JOIN items USING (item_id) JOIN stores USING (store_id) \
         WHERE sold_on BETWEEN $1 AND $2 AND region = $3 GROUP BY brand ORDER BY revenue DESC, brand LIMIT 10",
        REGIONS,
    ),
    panel(
        "SELECT region, segment, count(*), sum(amount) FROM sales JOIN items USING (item_id) \
         JOIN stores USING (store_id) JOIN customers USING (customer_id) \
         WHERE sold_on BETWEEN $1 AND $2 AND category = $3 GROUP BY region, segment ORDER BY region, segment",
        CATEGORIES,
    ),
];

pub(super) static TWO_DAYS: [Shape; 1] = [Shape {
    sql: "SELECT status, count(*) FROM orders WHERE placed_on BETWEEN $1 AND $2 AND priority >= $3 \
          GROUP BY status ORDER BY status",
    days: (2, 2),
    filter: Filter::Below(3),
}];

pub(super) const JOINS: [&str; 6] = [
    "SELECT region, sum(amount) FROM sales JOIN stores USING (store_id) GROUP BY region ORDER BY region",
    "SELECT segment, category, sum(amount) FROM sales JOIN customers USING (customer_id) JOIN items USING (item_id) \
     GROUP BY segment, category ORDER BY segment, category",
    "SELECT brand, count(DISTINCT customer_id) AS buyers FROM sales JOIN items USING (item_id) \
     WHERE category = 'toys' GROUP BY brand ORDER BY buyers DESC, brand LIMIT 10",
    "SELECT segment, count(*) FROM customers c WHERE NOT EXISTS \
     (SELECT 1 FROM sales s WHERE s.customer_id = c.customer_id AND s.channel = 'partner') \
     GROUP BY segment ORDER BY segment",
    "SELECT a.channel, count(*), sum(b.amount) FROM sales a JOIN sales b ON a.replaces = b.sale_id \
     WHERE a.quantity > 12 GROUP BY a.channel ORDER BY a.channel",
    "SELECT channel, count(*) FROM sales JOIN (SELECT item_id, max(amount) AS highest FROM sales GROUP BY item_id) m \
     USING (item_id) WHERE amount = highest GROUP BY channel ORDER BY channel",
];

/// One text, so that all its runs cost the same.
pub(super) const LONG: [&str; 1] =
    ["SELECT segment, b.channel, count(DISTINCT a.customer_id), sum(a.amount - b.amount) \
    FROM sales a JOIN sales b ON a.replaces = b.sale_id JOIN customers c ON c.customer_id = b.customer_id \
    GROUP BY segment, b.channel ORDER BY segment, b.channel"];

/// A grouping and a join that each hold every sale's long string.
pub(super) const LARGE: [&str; 2] = [
    "SELECT count(*), max(total), max(receipt) \
     FROM (SELECT receipt, sum(amount) AS total FROM sales GROUP BY receipt) r",
    "SELECT count(*), max(a.receipt || b.receipt) FROM sales a JOIN sales b ON a.replaces = b.sale_id",
];

/// A shape with values.
#[derive(Debug, Clone)]
pub(super) struct Query {
    pub(super) shape: &'static str,
    /// In PostgreSQL's text form.
    pub(super) parameters: [String; 3],
    /// With the values as literals.
    pub(super) sql: String,
}

/// The query `number` of a run. The shapes take turns, and a number always has the same values.
pub(super) fn draw(shapes: &[Shape], number: u64) -> anyhow::Result<Query> {
    let shape = &shapes[number as usize % shapes.len()];
    let uniform = |stream: u8, bound: u64| {
        let mut hasher = DefaultHasher::new();
        (number, stream).hash(&mut hasher);
        hasher.finish() % bound
    };
    let skewed = |stream: u8, bound: u64| uniform(stream, bound).min(uniform(stream + 1, bound));
    let days = shape.days.0 + skewed(0, shape.days.1 - shape.days.0 + 1);
    let start = FIRST_DAY + uniform(2, DAYS - days + 1);
    let (first, last) = (date(start)?, date(start + days - 1)?);
    let (value, quote) = match shape.filter {
        Filter::Below(bound) => (skewed(3, bound).to_string(), ""),
        Filter::OneOf(words) => (words[skewed(3, words.len() as u64) as usize].to_owned(), "'"),
    };
    let sql = shape.sql.replace("$1", &format!("DATE '{first}'")).replace("$2", &format!("DATE '{last}'"));
    let sql = sql.replace("$3", &format!("{quote}{value}{quote}"));
    Ok(Query { shape: shape.sql, parameters: [first, last, value], sql })
}

fn date(day: u64) -> anyhow::Result<String> {
    Ok(date32_to_datetime(i32::try_from(day)?).context("a day is out of range")?.date().to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn queries_have_fresh_literals_within_the_days_of_the_tables() {
        let queries: Vec<Query> = (0..800).map(|number| draw(&DASHBOARD, number).expect("a query")).collect();
        let texts: BTreeSet<&str> = queries.iter().map(|query| query.sql.as_str()).collect();
        assert!(texts.len() > 790, "{} texts", texts.len());
        for query in &queries {
            let [first, last, _] = query.parameters.each_ref().map(String::as_str);
            assert!("2023-01-01" <= first && first < last && last <= "2024-12-30", "{query:?}");
            assert!(!query.sql.contains('$'), "{query:?}");
        }
    }
}
