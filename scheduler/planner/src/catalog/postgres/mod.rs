//! PostgreSQL's catalog: `pg_catalog`, its `information_schema`, and the functions over them.
//!
//! Only a statement that names one of them is planned in a session that has them.
mod access_lists;
pub mod connection;
mod dead_branches;
mod deparse;
mod dependencies;
mod enums;
mod expression_text;
mod functions;
mod granted;
mod hashing;
mod indexes;
mod layouts;
mod lookups;
mod model;
mod origins;
mod pg_tables;
mod policies;
mod privileges;
mod provider;
mod registered;
mod relations;
mod roles;
pub(super) mod routines;
mod sequences;
mod standard_views;
mod value;
mod view_text;

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use ancho_control::state::{Access, ClusterState};
use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Error, Result},
    postgres::PgType,
    tree::Tree,
    walk::Walk,
};
use ancho_sql::{ast::catalog_forms, parse::parse_query};
use datafusion::{
    catalog::{CatalogProviderList, MemoryCatalogProviderList, information_schema::INFORMATION_SCHEMA_TABLES},
    common::TableReference,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{
        DdlStatement, Expr, LogicalPlan, TableScan,
        sqlparser::ast::{
            Expr as SqlExpr, Ident, ObjectName, ObjectNamePart, Statement as Sql, TableFactor, VisitorMut,
        },
    },
    physical_expr::{PhysicalExpr, ScalarFunctionExpr},
    sql::parser::Statement,
};
use futures::future::BoxFuture;

pub use self::{connection::Connection, origins::with_origins};
use self::{
    functions::{CatalogFunction, KEYWORDS, Keywords},
    model::Catalog,
    provider::{CatalogTable, Overlay},
};
use super::{CATALOG, INFORMATION_SCHEMA, guard::Guard, object_name, scope::Scope, time_travel};
use crate::distribute::topology::Topology;

pub(super) const PG_CATALOG: &str = "pg_catalog";

/// Whether `pg_catalog` has a table of this name.
pub(super) fn has_table(name: &str) -> bool {
    name.starts_with("pg_") && layouts::find(PG_CATALOG, name).is_some()
}

/// Whether only this catalog has a function of this name.
pub(super) fn has_function(name: &str) -> bool {
    name != "version" && functions::definition(name).is_some()
}

/// Whether it reads a table of this catalog.
pub(super) fn is_scan(scan: &TableScan) -> bool {
    CatalogTable::of(scan).is_some()
}

/// Whether it calls a function of this catalog or one with side effects. They hold for one statement, and executors lack them.
pub(crate) fn is_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if is_local(&call.func))
}

fn is_local(function: &datafusion::logical_expr::ScalarUDF) -> bool {
    function.inner().is::<CatalogFunction>() || super::effects::is_effect(function)
}

pub(crate) fn has_call(expr: &Expr) -> bool {
    expr.exists(|part| Ok(is_call(part))).unwrap_or(true)
}

pub(crate) fn is_physical_call(expr: &dyn PhysicalExpr) -> bool {
    expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| is_local(call.fun()))
}

/// As [`time_travel::plan`], with this catalog if the statement needs it.
pub(super) fn plan(
    session: &SessionState,
    mut statement: Statement,
    is_for_client: bool,
) -> BoxFuture<'_, Result<LogicalPlan>> {
    let mut uses = Uses {
        dialect: SqlDialect::of(session.config()),
        tables: false,
        table_oid: false,
        functions: BTreeSet::new(),
        stored_depth: 0,
        stored_call: None,
    };
    for mut condition in super::policies::Reached::by(session, &mut statement).expressions() {
        let _: ControlFlow<()> = condition.walk_mut(&mut uses);
    }
    if let Statement::Statement(sql) = &mut statement {
        let _: ControlFlow<()> = sql.walk_mut(&mut uses);
        uses.tables |= uses.dialect.is_postgresql() && described(sql).is_some();
    }
    match session.config().get_extension::<Topology>().filter(|_| uses.tables || !uses.functions.is_empty()) {
        Some(topology) => {
            Box::pin(plan_with_catalog(session, statement, Arc::clone(&topology.state), uses, is_for_client))
        }
        None => Box::pin(time_travel::plan(session, statement, is_for_client)),
    }
}

async fn plan_with_catalog(
    session: &SessionState,
    mut statement: Statement,
    state: Arc<ClusterState>,
    uses: Uses,
    is_for_client: bool,
) -> Result<LogicalPlan> {
    // It would run with the privileges of whoever writes the row.
    if let Some(name) = &uses.stored_call {
        return Err(Error::invalid(format!("a function of the catalog such as {name} is not allowed here")));
    }
    let config = session.config();
    let access = config.get_extension::<Guard>().map_or_else(Access::unrestricted, |guard| guard.access().clone());
    let scope = config.get_extension::<Scope>().unwrap_or_default();
    let catalog = Arc::new(Catalog::new(state, access, scope, config.get_extension::<Connection>())?);
    let mut is_query = false;
    if let Statement::Statement(sql) = &mut statement {
        is_query = matches!(**sql, Sql::Query(_));
        if let Sql::ExplainTable { table_name, .. } = sql.as_ref()
            && uses.dialect.is_postgresql()
            && let Some(oid) = object_name(table_name).ok().and_then(|name| catalog.by_name.get(&name))
        {
            **sql = Sql::Query(parse_query(&format!(
                "SELECT attname AS column_name, format_type(atttypid, atttypmod) AS data_type, \
                 CASE WHEN attnotnull THEN 'NO' ELSE 'YES' END AS is_nullable \
                 FROM pg_catalog.pg_attribute WHERE attrelid = {oid} ORDER BY attnum"
            ))?);
        }
    }
    let session = extended(session, &catalog, &uses)?;
    let plan = dead_branches::remove(time_travel::plan(&session, statement, is_for_client).await?)?;
    let plan = registered::name_operands(plan, &catalog)?;
    Ok(match plan {
        LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(mut create)) => {
            create.input = Arc::new(registered::results(create.input.as_ref().clone(), &catalog, &session)?);
            LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(create))
        }
        plan if is_query => registered::results(plan, &catalog, &session)?,
        plan => plan,
    })
}

/// The table of `DESCRIBE` or `SHOW COLUMNS`, unless it is a system table.
fn described(sql: &Sql) -> Option<&ObjectName> {
    let name = match sql {
        Sql::ExplainTable { table_name, .. } => table_name,
        Sql::ShowColumns { show_options, .. } => show_options.show_in.as_ref()?.parent_name.as_ref()?,
        _ => return None,
    };
    object_name(name).is_ok().then_some(name)
}

fn extended(session: &SessionState, catalog: &Arc<Catalog>, uses: &Uses) -> Result<Box<SessionState>> {
    let overlay = Overlay {
        inner: session.catalog_list().catalog(CATALOG).ok_or_else(|| Error::internal("the session has no catalog"))?,
        information_schema: session.schema_for_ref(TableReference::partial(INFORMATION_SCHEMA, "tables"))?,
        catalog: Arc::clone(catalog),
        wins: uses.dialect.is_postgresql(),
        has_table_oid: uses.table_oid,
    };
    let (mut extended, catalogs) = (Box::new(session.clone()), MemoryCatalogProviderList::new());
    catalogs.register_catalog(CATALOG.into(), Arc::new(overlay));
    extended.register_catalog_list(Arc::new(catalogs));
    // Otherwise DataFusion does not ask the catalog for that schema.
    extended.config_mut().options_mut().catalog.information_schema = false;
    extended.register_udtf(KEYWORDS, Arc::new(Keywords));
    // The binder calls these to keep a type.
    let casts = Vec::from_iter(PgType::all().filter(|own| own.base.is_reg()).map(catalog_forms::cast_function));
    let names = uses.functions.iter().chain(&casts).map(String::as_str).chain(["format_type"]);
    for function in names.filter_map(|name| functions::function(name, catalog)) {
        extended.register_udf(function)?;
    }
    Ok(extended)
}

/// Finds what a statement names of this catalog, also through casts to `regclass` and its kin.
struct Uses {
    dialect: SqlDialect,
    tables: bool,
    /// Only then do the tables have the hidden column `tableoid`.
    table_oid: bool,
    functions: BTreeSet<String>,
    /// How many stored expressions, such as defaults, are around the visited one.
    stored_depth: usize,
    stored_call: Option<String>,
}

impl Uses {
    fn call(&mut self, name: &ObjectName) {
        let [ObjectNamePart::Identifier(name)] = name.0.as_slice() else { return };
        let name = folded(name);
        if name == "aclexplode" {
            self.functions.extend(access_lists::EXPLODED.map(str::to_owned));
        }
        let is_known = name == KEYWORDS || functions::definition(&name).is_some();
        if is_known && (name != "version" || (self.dialect.is_postgresql() && self.stored_depth == 0)) {
            if self.stored_depth > 0 {
                self.stored_call = Some(name.clone());
            }
            self.functions.insert(name);
        }
    }
}

fn is_stored(expr: &SqlExpr) -> bool {
    let SqlExpr::Function(call) = expr else { return false };
    matches!(call.name.0.as_slice(), [ObjectNamePart::Identifier(name)] if name.value == SqlDialect::FUNCTION)
}

impl VisitorMut for Uses {
    type Break = ();

    fn pre_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<()> {
        if let [.., ObjectNamePart::Identifier(schema), ObjectNamePart::Identifier(table)] = name.0.as_slice() {
            self.tables |= match folded(schema).as_str() {
                PG_CATALOG => true,
                INFORMATION_SCHEMA => {
                    self.dialect.is_postgresql() || !INFORMATION_SCHEMA_TABLES.contains(&folded(table).as_str())
                }
                _ => false,
            };
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } = factor {
            self.call(name);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut SqlExpr) -> ControlFlow<()> {
        self.stored_depth += usize::from(is_stored(expr));
        self.table_oid |= match &*expr {
            SqlExpr::Identifier(name) => folded(name) == catalog_forms::TABLE_OID,
            SqlExpr::CompoundIdentifier(parts) => {
                parts.last().is_some_and(|name| folded(name) == catalog_forms::TABLE_OID)
            }
            _ => false,
        };
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut SqlExpr) -> ControlFlow<()> {
        self.stored_depth -= usize::from(is_stored(expr));
        if let Some((name, _)) = catalog_forms::cast_as_call(expr) {
            self.call(&ObjectName::from(vec![Ident::new(name)]));
        } else if let SqlExpr::Function(call) = expr {
            self.call(&call.name);
        }
        ControlFlow::Continue(())
    }
}
