//! Tables as they were: the table functions behind `FOR VERSION AS OF` and `FOR TIMESTAMP AS OF`.
use std::{sync::Arc, time::Duration};

use ancho_common::{
    clock::now_ms,
    error::{Error, Result},
    plan::host::VERSION_RETENTION,
};
use ancho_control::state::Partition;
use ancho_sql::parse::as_of::{AT_TIME, AT_VERSION};
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    catalog::{TableFunctionArgs, TableFunctionImpl},
    common::{ScalarValue, TableReference},
    datasource::TableProvider,
    error::Result as DfResult,
    logical_expr::Expr,
};

use super::{guard::Guard, scope::Scope, table::AnchoTable, table_name, time_zone};
use crate::distribute::topology::Topology;

/// Owners may count the time since a version was superseded a little faster.
const MARGIN: Duration = Duration::from_secs(30);

/// One of the functions.
#[derive(Debug, Clone, Copy)]
pub enum TimeTravel {
    /// To a version.
    Version,
    /// To a time.
    Time,
}

impl TimeTravel {
    /// Its name in SQL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Version => AT_VERSION,
            Self::Time => AT_TIME,
        }
    }

    fn table(self, args: &TableFunctionArgs<'_, '_>) -> Result<Arc<dyn TableProvider>> {
        let [Expr::Literal(name, _), wanted] = args.exprs() else {
            return Err(Error::invalid(format!("{} takes the name of a table and what to go back to", self.name())));
        };
        let name = match name.try_as_str().flatten() {
            Some(name) => table_name(&TableReference::from(name))?,
            None => return Err(Error::invalid(format!("{} takes the name of a table as a text", self.name()))),
        };
        Guard::check_function(args.session(), &name)?;
        let topology = args.session().config().get_extension::<Topology>();
        let topology =
            topology.ok_or_else(|| Error::internal(format!("{} is planned outside a query", self.name())))?;
        let scope = args.session().config().get_extension::<Scope>().unwrap_or_default();
        if scope.sees(&name.schema) && topology.state.view(&name).is_some() {
            return Err(Error::unsupported(format!("{name} is a view, and views have no versions; query its tables")));
        }
        let table = topology.state.table(&name).filter(|_| scope.sees(&name.schema));
        let table = table.ok_or_else(|| Error::not_found(format!("table {name} does not exist")))?;
        if table.partitions.keys().any(|partition| topology.staged.contains_key(partition)) {
            return Err(Error::unsupported(format!(
                "this transaction has changed table {name}, so its former versions can only be read in another one"
            )));
        }
        let version = match self {
            Self::Version => whole_number(wanted)?,
            Self::Time => topology.state.table_version_at(table, millis(wanted, scope.time_zone.clone())?)?,
        };
        let former = topology.state.table_as_of(table, version, now_ms(), VERSION_RETENTION.saturating_sub(MARGIN))?;
        let joined_at =
            |p: &Partition| p.owners.first().and_then(|primary| p.joined_at.get(primary)).copied().unwrap_or(0);
        if let Some(moved) = former.partitions.values().find(|p| (1..joined_at(p)).contains(&p.version)) {
            return Err(Error::not_found(format!(
                "version {version} of table {name} is not kept: partition {} has changed hands since; read a later one",
                moved.id
            )));
        }
        let former = Arc::new(AnchoTable::new(Arc::new(former)));
        match &scope.time_zone {
            Some(zone) => Ok(time_zone::localized(former, TableReference::bare(format!("{name}@{version}")), zone)?),
            None => Ok(former),
        }
    }
}

impl TableFunctionImpl for TimeTravel {
    fn call_with_args(&self, args: TableFunctionArgs<'_, '_>) -> DfResult<Arc<dyn TableProvider>> {
        Ok(self.table(&args)?)
    }
}

fn literal(expr: &Expr, what: &str) -> Result<ScalarValue> {
    match expr {
        Expr::Literal(value, _) if !value.is_null() => Ok(value.clone()),
        _ => Err(Error::invalid(format!("{what} must be known before the query runs; {expr} is not"))),
    }
}

fn whole_number(expr: &Expr) -> Result<u64> {
    let value = literal(expr, "a version")?;
    let number = if value.data_type().is_integer() { value.cast_to(&DataType::UInt64).ok() } else { None };
    match number {
        Some(ScalarValue::UInt64(Some(version))) => Ok(version),
        _ => Err(Error::invalid(format!("{value} is not a version; versions are whole numbers"))),
    }
}

/// Texts and timestamps without a zone are in the session's.
fn millis(expr: &Expr, zone: Option<Arc<str>>) -> Result<u64> {
    let value = literal(expr, "a time")?;
    let to = DataType::Timestamp(TimeUnit::Millisecond, zone.or_else(|| Some("UTC".into())));
    let fits = value.data_type().is_string() || matches!(value.data_type(), DataType::Timestamp(..) | DataType::Date32);
    let cast = if fits { value.cast_to(&to).ok() } else { None };
    match cast {
        Some(ScalarValue::TimestampMillisecond(Some(at), _)) => Ok(u64::try_from(at).unwrap_or(0)),
        _ => Err(Error::invalid(format!("{value} is not a time; write TIMESTAMP '2026-01-31 12:00:00'"))),
    }
}
