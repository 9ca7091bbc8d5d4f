//! The tables. Every value is a function of the key, in SQL that both engines compute alike.

/// A prime. Below it, the square of a remainder fits a `BIGINT`.
const MODULUS: u64 = 2_147_483_647;

/// A prime above any row count, so that its multiples reach each key once.
const STRIDE: u64 = 2_654_435_761;

/// A table whose primary key is `id`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Table {
    /// Two years in time order.
    Orders,
    /// 50 columns, and a tenth of the rows.
    Wide,
    /// A unique string of 192 bytes in each row.
    Texts,
}

struct Column {
    name: String,
    sql_type: &'static str,
    /// Computed from `id` and its hash `h`.
    value: String,
}

impl Table {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Orders => "orders",
            Self::Wide => "wide",
            Self::Texts => "texts",
        }
    }

    /// Its rows, when `orders` has so many.
    pub(super) const fn rows(self, orders: u64) -> u64 {
        match self {
            Self::Orders | Self::Texts => orders,
            Self::Wide => orders / 10,
        }
    }

    /// Its `CREATE TABLE`, without partitions.
    pub fn create(self, orders: u64) -> String {
        let columns = self.columns(orders).into_iter().map(|column| format!("{} {}", column.name, column.sql_type));
        format!("CREATE TABLE {} (id BIGINT PRIMARY KEY, {})", self.name(), comma_separated(columns))
    }

    /// A query of all its first rows.
    pub fn first_rows(self, orders: u64) -> String {
        self.rows_of(orders, &format!("SELECT n AS id FROM range({}) s(n)", self.rows(orders)), 0)
    }

    /// A query of the rows for the `id`s of the query `keys`. Another `version` has other values, but the same dates.
    pub(super) fn rows_of(self, orders: u64, keys: &str, version: u64) -> String {
        let values = self.columns(orders).into_iter();
        let values = values.map(|Column { name, sql_type, value }| format!("CAST({value} AS {sql_type}) AS {name}"));
        let seed = format!("((id * 48271 + {version}) % {MODULUS})");
        let hashed = format!("SELECT id, {seed} * {seed} % {MODULUS} AS h FROM ({keys}) AS k");
        format!("SELECT id, {} FROM ({hashed}) AS hashed", comma_separated(values))
    }

    /// A query whose answer depends on every column.
    pub(super) fn checksum(self, orders: u64) -> String {
        let sums = self.columns(orders).into_iter().map(|Column { name, sql_type, .. }| {
            let number = match sql_type {
                "VARCHAR" => format!("(length({name}) + ascii({name}) + ascii(right({name}, 1)))"),
                "DATE" => format!("(year({name}) + month({name}) + day({name}))"),
                _ => name,
            };
            format!("sum((id % 101 + 1) * {number})")
        });
        format!("SELECT id % 97, count(*), sum(id), {} FROM {} GROUP BY 1", comma_separated(sums), self.name())
    }

    /// All but the key.
    fn columns(self, orders: u64) -> Vec<Column> {
        let column = |name: &str, sql_type, value: &str| Column { name: name.into(), sql_type, value: value.into() };
        match self {
            Self::Orders => {
                // Without a remainder, since DuckDB divides as floats.
                let day = format!("(id * 730 - id * 730 % {orders}) / {orders}");
                vec![
                    column("ordered_on", "DATE", &format!("DATE '2024-01-01' + CAST({day} AS INT)")),
                    column("user_id", "BIGINT", &format!("h % {}", orders / 20)),
                    column("item", "INT", "h % 19997"),
                    column("status", "VARCHAR", "CASE h % 7 WHEN 0 THEN 'open' WHEN 1 THEN 'paid' ELSE 'sent' END"),
                    column("quantity", "INT", "h % 11 + 1"),
                    column("cents", "BIGINT", "h % 100003"),
                    column("note", "VARCHAR", "'note ' || CAST(h % 999983 AS VARCHAR)"),
                ]
            }
            Self::Wide => {
                let numbered = |number: u64| {
                    let (name, mixed) = (format!("c{number}"), format!("h * {} % {MODULUS}", 7919 * number));
                    match number % 5 {
                        0 => column(&name, "VARCHAR", &format!("'value ' || CAST({mixed} % 5003 AS VARCHAR)")),
                        1 | 2 => column(&name, "BIGINT", &format!("{mixed} % 1000003")),
                        _ => column(&name, "INT", &format!("{mixed} % 251")),
                    }
                };
                (1..50).map(numbered).collect()
            }
            Self::Texts => vec![column("body", "VARCHAR", "repeat(md5(CAST(id AS VARCHAR)), 6)")],
        }
    }
}

/// Hands out the keys of a table in a scattered order, each once.
pub(crate) struct Keys {
    rows: u64,
    pub(super) taken: u64,
}

impl Keys {
    pub(crate) fn new(rows: u64) -> Self {
        Self { rows, taken: 0 }
    }

    /// The next keys as a list of literals.
    pub(crate) fn list(&mut self, count: u64) -> String {
        self.taken += count;
        comma_separated((self.taken - count..self.taken).map(|number| (number * STRIDE % self.rows).to_string()))
    }

    /// The next keys as a query.
    pub(super) fn query(&mut self, count: u64) -> String {
        self.taken += count;
        format!("SELECT n * {STRIDE} % {} AS id FROM range({}, {}) s(n)", self.rows, self.taken - count, self.taken)
    }
}

fn comma_separated(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}
