//! Tables in memory, and the way from a statement's text to its plan.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::{
    dialect::{Declared, SqlDialect},
    error::Error,
    partition,
    postgres::PgType,
    text_types::{TextType, normalized},
};
use ancho_semantics::{
    functions::{self, json},
    workarounds,
};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema, SchemaRef},
    util::display::{ArrayFormatter, FormatOptions},
};
use datafusion::{
    common::TableReference,
    datasource::MemTable,
    execution::{FunctionRegistry, SessionState, SessionStateBuilder, runtime_env::RuntimeEnvBuilder},
    logical_expr::{
        DdlStatement, LogicalPlan,
        sqlparser::ast::{self, Statement as Sql},
    },
    optimizer::Optimizer,
    physical_plan::collect,
    prelude::{SessionConfig, SessionContext},
    sql::parser::Statement,
};

use crate::{
    ast::{catalog_forms::CatalogTypes, duplicate_columns},
    bind::{self, BindError, Catalog, FoundFunction, SqlFunction},
    dialect, limits,
    logical::{client_types, parameters, result_types},
    parse::statement::standard,
    passes,
};

pub(super) struct Database {
    pub(super) dialect: SqlDialect,
    pub(super) session: SessionState,
    rows: BTreeMap<String, Vec<RecordBatch>>,
}

#[derive(Default)]
pub(super) struct Definitions {
    pub(super) keys: BTreeMap<String, Vec<String>>,
    pub(super) functions: BTreeMap<String, Arc<SqlFunction>>,
}

impl Catalog for Definitions {
    fn primary_key(&self, _: &SessionState, table: &TableReference) -> Option<Vec<String>> {
        self.keys.get(table.table()).cloned()
    }

    fn function(&self, _: &SessionState, name: &TableReference, arguments: usize) -> FoundFunction {
        Ok(self.functions.get(name.table()).filter(|own| own.parameters.len() == arguments).cloned())
    }
}

/// As the scheduler's, without the rules that need a cluster.
fn session(dialect: SqlDialect) -> SessionState {
    let mut config = SessionConfig::new().with_default_catalog_and_schema("ancho", "public").with_target_partitions(1);
    functions::configure(config.options_mut());
    // Without the physical rules of the scheduler, this panics for a statement of the corpus.
    config.options_mut().optimizer.enable_topk_aggregation = false;
    config.set_extension(Arc::new(dialect));
    let mut session = SessionStateBuilder::new()
        .with_config(config.with_information_schema(true))
        .with_runtime_env(RuntimeEnvBuilder::new().with_memory_limit(256 << 20, 1.0).build_arc().unwrap())
        .with_default_features()
        .with_analyzer_rules(functions::analyzer_rules())
        .with_optimizer_rules(Optimizer::new().rules.into_iter().map(workarounds::logical::fenced).collect())
        .with_type_planner(Arc::new(CatalogTypes(workarounds::float_precision::FloatPrecision)))
        .build();
    for function in partition::functions::all().into_iter().chain(functions::functions()) {
        session.register_udf(function).unwrap();
    }
    workarounds::functions::local_series::register(&mut session);
    session.register_higher_order_function(functions::attempt::function()).unwrap();
    functions::aggregates().into_iter().for_each(|function| _ = session.register_udaf(function).unwrap());
    functions::window_functions().into_iter().for_each(|function| _ = session.register_udwf(function).unwrap());
    let mut session = limits::passes::with_checkpoints(session).unwrap();
    let options = Arc::clone(session.config().options());
    session.execution_props_mut().mark_start_execution(options);
    session
}

impl Database {
    pub(super) fn new(dialect: SqlDialect) -> Self {
        Self { dialect, session: session(dialect), rows: BTreeMap::new() }
    }

    pub(super) fn define(&mut self, definitions: Definitions) {
        self.session.config_mut().set_extension(Arc::new(Box::new(definitions) as Box<dyn Catalog>));
    }

    /// The statement as the scheduler hands it to the binder, and the types of the columns that it declares.
    pub(super) fn parse(&self, sql: &str) -> Result<(Statement, Vec<ast::DataType>), Error> {
        self.dialect.parse(|| {
            let Statement::Statement(mut sql) = standard(sql, |parser| Ok(parser.parse_statement()?))? else {
                return Err(Error::unsupported("a statement of DataFusion's own"));
            };
            passes::run_on_statement(&mut sql)?;
            let declared =
                if let Sql::CreateTable(create) = sql.as_mut() { without_storage(create) } else { Vec::new() };
            Ok((Statement::Statement(sql), declared))
        })
    }

    pub(super) async fn bound(&self, statement: Statement) -> Result<LogicalPlan, BindError> {
        bind::plan(&self.session, statement, true).await
    }

    /// The plan of the rows that a statement returns or writes, after the passes over plans.
    pub(super) async fn plan(&self, sql: &str) -> Result<LogicalPlan, BindError> {
        let rows = match self.bound(self.parse(sql)?.0).await? {
            LogicalPlan::Dml(insert) => dialect::assign_inserted(self.dialect, Arc::unwrap_or_clone(insert.input))?,
            LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(create)) => Arc::unwrap_or_clone(create.input),
            other => other,
        };
        Ok(passes::run_on_plan(rows)?)
    }

    /// What a client is told about a plan's columns and parameters.
    pub(super) fn describe(&self, plan: &LogicalPlan) -> Result<String, Error> {
        let folded = result_types::folded(&parameters::without_aliased(plan.clone())?, &self.session)?;
        let columns =
            client_types::of_result(duplicate_columns::shown(folded.schema().as_arrow()), plan, &self.session);
        let column = |field: &Field| {
            let null = if field.is_nullable() { "" } else { " NOT NULL" };
            format!("{:?} {}{null}{}", field.name(), field.data_type(), metadata(field))
        };
        let suggested = client_types::of_parameters(plan)?;
        let parameters = BTreeMap::from_iter(parameters::parameter_types(plan)?).into_iter().map(|(name, own)| {
            let own = own.map_or_else(|| "any".to_owned(), |own| own.to_string());
            format!("{name} {own} as {}", suggested.get(&name).map_or("any".into(), |told| told.name()))
        });
        Ok(Vec::from_iter(columns.fields().iter().map(|field| column(field)).chain(parameters)).join(" | "))
    }

    pub(super) async fn run(&self, plan: &LogicalPlan) -> Result<Vec<RecordBatch>, Error> {
        let rows = async { collect(self.session.create_physical_plan(plan).await?, self.session.task_ctx()).await };
        let rows = tokio::time::timeout(Duration::from_secs(60), rows).await;
        Ok(rows.map_err(|_| Error::exhausted("the statement does not end"))??)
    }

    /// Runs a `CREATE TABLE` or `INSERT`. Keys and constraints have no effect on the rows.
    pub(super) async fn change(&mut self, sql: &str) -> Result<(), BindError> {
        let (statement, declared) = self.parse(sql)?;
        let (name, schema) = match self.bound(statement).await? {
            LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(create)) => {
                self.rows.remove(create.name.table());
                (
                    create.name,
                    self.stored(&result_types::resolve(Arc::unwrap_or_clone(create.input), &self.session)?, &declared)?,
                )
            }
            LogicalPlan::Dml(insert) => (insert.table_name, insert.target.schema()),
            _ => return Ok(()),
        };
        let mut all = self.rows.get(name.table()).cloned().unwrap_or_default();
        for rows in self.run(&self.plan(sql).await?).await? {
            let columns =
                rows.columns().iter().zip(schema.fields()).map(|(own, to)| arrow::compute::cast(own, to.data_type()));
            let rows = RecordBatch::try_new(Arc::clone(&schema), columns.collect::<Result<_, _>>()?)?;
            all.push(normalized(&schema, &rows)?.into_owned());
        }
        let context = SessionContext::new_with_state(self.session.clone());
        context.deregister_table(name.clone())?;
        context.register_table(name.clone(), Arc::new(MemTable::try_new(schema, vec![all.clone()])?))?;
        self.rows.insert(name.table().to_owned(), all);
        Ok(())
    }

    fn stored(&self, rows: &LogicalPlan, declared: &[ast::DataType]) -> Result<SchemaRef, Error> {
        let mut fields = Vec::new();
        for (at, field) in rows.schema().fields().iter().enumerate() {
            let mut field = field.as_ref().clone();
            if *field.data_type() == DataType::Utf8 {
                field = field.with_data_type(DataType::Utf8View);
            }
            if let Some(written) = declared.get(at) {
                field = TextType::from_sql(written).into_iter().fold(field, |field, own| own.mark(field));
                field = json::element_type(written)
                    .into_iter()
                    .fold(field, |field, base| PgType { base, array: true }.mark(field));
                let own = Declared::from_sql(written)?.filter(|_| self.dialect.is_postgresql());
                field = own.into_iter().fold(field, |field, own| own.mark(field));
            }
            fields.push(field);
        }
        Ok(Arc::new(Schema::new(fields)))
    }
}

/// Takes off what the scheduler reads itself, and returns the written types of the columns.
fn without_storage(create: &mut ast::CreateTable) -> Vec<ast::DataType> {
    (create.partition_by, create.cluster_by, create.table_options) = (None, None, ast::CreateTableOptions::None);
    create.constraints.clear();
    let declared = create.columns.iter().map(|column| column.data_type.clone()).collect();
    for column in &mut create.columns {
        column.options.retain(|option| option.option == ast::ColumnOption::NotNull);
        if TextType::from_sql(&column.data_type).is_some() {
            column.data_type = ast::DataType::Text;
        } else if json::element_type(&column.data_type).is_some() {
            column.data_type =
                ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(Box::new(ast::DataType::Text), None));
        }
    }
    declared
}

fn metadata(field: &Field) -> String {
    BTreeMap::from_iter(field.metadata()).into_iter().map(|(key, value)| format!(" {key}={value}")).collect()
}

/// Each row as its values between commas.
pub(super) fn lines(rows: &[RecordBatch]) -> Vec<String> {
    let (options, mut lines) = (FormatOptions::new().with_null("NULL"), Vec::new());
    for batch in rows {
        let columns = Vec::from_iter(batch.columns().iter().map(|own| ArrayFormatter::try_new(own, &options).unwrap()));
        let line = |row: usize| Vec::from_iter(columns.iter().map(|column| column.value(row).to_string())).join(", ");
        lines.extend((0..batch.num_rows()).map(line));
    }
    lines
}

/// Runs a test on a stack like the one that long statements are planned on.
pub(super) fn on_large_stack<F: Future<Output = ()>>(test: impl FnOnce() -> F + Send + 'static) {
    let run = move || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test());
    if let Err(panic) = std::thread::Builder::new().stack_size(256 << 20).spawn(run).unwrap().join() {
        std::panic::resume_unwind(panic);
    }
}
