//! A table or view, and the statements that scan it. It holds no connection: each statement sees the latest state.
use std::ops::RangeInclusive;

use ancho_core::{
    error::{Error, Result},
    source::remote::{
        Remote,
        mapping::sets_null,
        mysql::{ConnectOptions, ZeroDates},
    },
};
use ancho_exec::plan::source_scan::provider::Aggregation;
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};

use super::{
    catalog::{Description, describe, indexes},
    connection::{Connection, text_at},
    dialect::MysqlDialect,
    quote,
    types::MysqlType,
    virtual_columns,
};
use crate::{
    comparison::Difference,
    sql::Translator,
    table::{ScanRequest, SourceTable, UnsupportedColumn},
};

#[derive(Debug)]
pub(super) struct MysqlTable {
    options: ConnectOptions,
    description: Description,
    schema: SchemaRef,
    /// `None` unless the user has asked for parallel reads and the table has rows.
    keys: Option<Keys>,
}

/// The first column of the primary key.
#[derive(Debug)]
struct Keys {
    quoted: String,
    range: RangeInclusive<i128>,
}

impl MysqlTable {
    pub(super) async fn open(remote: &Remote) -> Result<Self> {
        let mut options = ConnectOptions::resolve(remote)?;
        if sets_null(remote) {
            options.zero_dates = ZeroDates::Null;
        }
        let mut connection = Box::pin(Connection::open(&options)).await?;
        let description = describe(&mut connection, remote).await?;
        let keys = if options.parallel_reads > 1 { Keys::read(&mut connection, &description).await? } else { None };
        Ok(Self { options, schema: description.schema(), description, keys })
    }

    fn dialect(&self) -> MysqlDialect<'_> {
        MysqlDialect { columns: &self.description.columns, zero_dates: self.options.zero_dates }
    }

    fn select(&self, projection: &[usize]) -> Result<String> {
        let mut expressions = Vec::new();
        for index in projection {
            let column = self.description.columns.get(*index);
            let column = column.ok_or_else(|| Error::internal("a scan names a column that the source lacks"))?;
            expressions.push(column.mysql_type.select(&column.name));
        }
        let list = if expressions.is_empty() { "1".to_owned() } else { expressions.join(", ") };
        Ok(format!("SELECT {list} FROM {}", self.description.name))
    }
}

#[async_trait]
impl SourceTable for MysqlTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        self.description.unsupported.clone()
    }

    fn differences(&self) -> Vec<(String, Difference)> {
        self.description.differences.clone()
    }

    fn warnings(&self) -> Vec<String> {
        self.description.zone_dependent.iter().map(|column| virtual_columns::warning(column)).collect()
    }

    fn primary_key(&self) -> Vec<String> {
        self.description.primary_key.clone()
    }

    async fn indexes(&self) -> Result<Vec<Vec<String>>> {
        let mut connection = Box::pin(Connection::open(&self.options)).await?;
        indexes(&mut connection, &self.description).await
    }

    fn estimated_rows(&self) -> Option<u64> {
        self.description.estimated_rows
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        let dialect = self.dialect();
        Translator { dialect: &dialect, schema: &self.schema }.pushdown(filter)
    }

    fn aggregate(&self, aggregation: &Aggregation) -> Option<Bytes> {
        super::aggregate::query(&self.dialect(), &self.description.name, &self.schema, aggregation).map(Bytes::from)
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let (select, dialect) = (self.select(request.projection)?, self.dialect());
        let filter = Translator { dialect: &dialect, schema: &self.schema }.conjunction(request.filters);
        // A limit would count the rows that an inexact filter lets through.
        let exact = request.filters.iter().all(|filter| self.pushdown(filter) == TableProviderFilterPushDown::Exact);
        let limit = request.limit.filter(|_| exact);
        let count = u16::try_from(request.parallelism).unwrap_or(u16::MAX).min(self.options.parallel_reads);
        let ranges = match &self.keys {
            Some(keys) if limit.is_none() => keys.conditions(count),
            _ => vec![None],
        };

        let split = |range: Option<String>| {
            let conditions: Vec<String> = range.into_iter().chain(filter.clone()).collect();
            let mut query = select.clone();
            if !conditions.is_empty() {
                query = format!("{query} WHERE {}", conditions.join(" AND "));
            }
            if let Some(limit) = limit {
                query = format!("{query} LIMIT {limit}");
            }
            Bytes::from(query)
        };
        Ok(ranges.into_iter().map(split).collect())
    }
}

impl Keys {
    async fn read(connection: &mut Connection, description: &Description) -> Result<Option<Self>> {
        let (table, first) = (&description.name, description.primary_key.first());
        let column = description.columns.iter().find(|column| Some(&column.name) == first);
        let Some(column) = column.filter(|column| matches!(column.mysql_type, MysqlType::Integer(_))) else {
            return Err(Error::invalid(format!(
                "`mysql_parallel_reads` needs a primary key that starts with an integer column, and {table} has none"
            )));
        };
        let quoted = quote::identifier(&column.name);
        let rows = connection.rows(format!("SELECT MIN({quoted}), MAX({quoted}) FROM {table}")).await?;
        let bound = |index: usize| text_at(rows.first()?, index)?.parse::<i128>().ok();
        Ok(bound(0).zip(bound(1)).map(|(min, max)| Self { quoted, range: min..=max }))
    }

    /// At most `count` conditions that together cover every key once, also one outside of the range; `None` is all.
    fn conditions(&self, count: u16) -> Vec<Option<String>> {
        let (key, min) = (&self.quoted, *self.range.start());
        let width = self.range.end() - min + 1;
        let count = i128::from(count).min(width);
        let cuts: Vec<i128> = (1..count).map(|part| min + width * part / count).collect();
        let Some((first, last)) = cuts.first().zip(cuts.last()) else { return vec![None] };
        let mut ranges = vec![Some(format!("{key} < {first}"))];
        ranges.extend(cuts.windows(2).map(|pair| Some(format!("{key} >= {} AND {key} < {}", pair[0], pair[1]))));
        ranges.push(Some(format!("{key} >= {last}")));
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_equally_wide_and_open_at_both_ends() {
        let cut = |range: RangeInclusive<i128>, count: u16| -> Vec<String> {
            Keys { quoted: "k".to_owned(), range }.conditions(count).into_iter().flatten().collect()
        };
        assert_eq!(cut(-3..=5, 3), ["k < 0", "k >= 0 AND k < 3", "k >= 3"]);
        assert_eq!(cut(0..=i128::from(u64::MAX), 2), ["k < 9223372036854775808", "k >= 9223372036854775808"]);
        assert_eq!(cut(7..=8, 256), ["k < 8", "k >= 8"]);
        assert!(cut(7..=7, 4).is_empty() && cut(1..=9, 0).is_empty());
    }
}
