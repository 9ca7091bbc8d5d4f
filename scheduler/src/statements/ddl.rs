//! `CREATE TABLE`, and the names that it, `DROP TABLE` and `ALTER TABLE` use.
use std::collections::BTreeMap;

use ancho_control::state::{KEY_NAME, NewTable};
use ancho_core::{
    alter::check_visible_names,
    dialect::{SqlDialect, folded},
    error::{Condition, Error, Result},
    partition::limit::check_new_partitions,
    spec::settings,
    storable::check_width,
    table_options::{CLUSTER_BY, TableOptions, UnsupportedTypeAction, check_table_option},
};
use ancho_planner::{
    catalog::{
        collations,
        definition::{new_table, stored_schema, with_storable_types},
        files, table_name, time_zone,
    },
    distribute::topology::Topology,
    optimizer::rules,
};
use ancho_sql::{
    ast::duplicate_columns,
    logical::{parameters::bind, result_types},
    passes::with_parameter_types,
};
use arrow::{datatypes::SchemaRef, record_batch::RecordBatch};
use datafusion::{
    common::Constraint,
    execution::SessionState,
    logical_expr::{
        DdlStatement, LogicalPlan,
        sqlparser::ast::{
            ColumnOption, CreateTable, CreateTableOptions, Expr as SqlExpr, Spanned, SqlOption, Statement as Sql,
            TableConstraint, Value, ValueWithSpan, WrappedCollection,
        },
    },
    sql::parser::Statement as DfStatement,
};

use super::{
    arrow_types,
    constraints::{
        collated::check_order,
        declare::{Declarations, check_name},
        names::stored_key_name,
    },
    dml::check_clauses,
    text_columns,
};

/// A `CREATE TABLE` as the cluster understands it.
#[derive(Debug)]
pub struct CreateRequest {
    /// What to propose.
    pub table: NewTable,
    /// The query to fill it with.
    pub query: Option<LogicalPlan>,
}

/// Understands a `CREATE TABLE`, whose query may have parameters: their types decide those of the columns.
///
/// # Errors
/// `Invalid` or `Unsupported`, naming the clause, column or expression at fault.
pub async fn create_request(
    session: &SessionState,
    mut create: CreateTable,
    parameters: Option<&RecordBatch>,
) -> Result<CreateRequest> {
    refuse_unsupported(&create)?;
    // It concerns the session, not the stored table.
    create.on_commit = None;
    let (mut details, with_collate) = super::indexes::tuning::take(&mut create, SqlDialect::of(session.config()));
    let partition_by = create.partition_by.take().map(|all| expressions(&members(*all))).unwrap_or_default();
    let mut params = table_params(std::mem::replace(&mut create.table_options, CreateTableOptions::None))?;
    if let Some(WrappedCollection::NoWrapping(list) | WrappedCollection::Parentheses(list)) = create.cluster_by.take() {
        take_cluster_by(list, &mut params)?;
    }
    let of_snapshots = settings::snapshot_problem(&params, false);
    if let Some((option, problem)) = settings::contradictions(&params).into_iter().chain(of_snapshots).next() {
        return Err(Error::invalid(format!("table option {option}: {problem}")));
    }
    let has_query = create.query.is_some();
    let key_name = key_name(&create);
    let declarations = Declarations::take(&mut create)?;
    let written: Vec<_> = create.columns.iter().map(|column| column.data_type.clone()).collect();
    let arrow_types = arrow_types::take(&mut create)?;
    create.columns.iter_mut().for_each(|column| text_columns::replace_type(session, column));
    let statement = DfStatement::Statement(Box::new(Sql::CreateTable(create)));
    let typed = with_parameter_types(session, &statement, parameters);
    let plan = files::plan(typed.as_deref().unwrap_or(session), statement).await?;
    let LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(create)) = plan else {
        return Err(Error::unsupported("this form of CREATE TABLE is not offered"));
    };
    let input = bind(rules::rewrite(create.input.as_ref().clone(), session)?, parameters)?;
    let marks = ancho_sql::logical::text_types::marks_of_columns(&input, SqlDialect::of(session.config()));
    let input = result_types::resolve(input, session)?;
    let action = sql_type_action(&params)?;
    let keeps_intervals = action == UnsupportedTypeAction::Error;
    // In `ancho`, a duration is another type, with another text.
    let has_no_durations = keeps_intervals && SqlDialect::of(session.config()).is_postgresql();
    let input = if has_no_durations { result_types::without_durations(input)? } else { input };
    let declared = arrow_types::put_back(&time_zone::stored(input.schema().as_arrow(), session), arrow_types);
    if let Some((name, _)) = declared.fields().iter().find_map(|field| field.name().split_once(duplicate_columns::MARK))
    {
        let text = format!("column {name} is there more than once; name the columns that the table is to have");
        return Err(Error::invalid(text).with(Condition::DuplicateColumn));
    }
    check_visible_names(&declared)?;
    check_width(declared.fields().len())?;
    let schema = stored_schema(&declared, has_query);
    let schema = if keeps_intervals { schema } else { with_storable_types(&schema, action)? };
    let schema = declarations.with_not_null(&schema);
    let schema = text_columns::all_declared(session, &schema, &written, &marks)?;
    let primary_key = primary_key(&create.constraints, &schema)?;
    let name = table_name(&create.name)?;
    let mut table = new_table(name, schema, partition_by, primary_key, params)?;
    if let Some(topology) = session.config().get_extension::<Topology>() {
        super::stored_sql::check_partitioning(&topology.state, &table.partition_spec)?;
    }
    key_name.as_deref().map_or(Ok(()), check_name)?;
    if let Some(topology) = session.config().get_extension::<Topology>().filter(|_| !table.primary_key.is_empty()) {
        let name = stored_key_name(&topology.state, &table.name, key_name);
        table.params.extend(name.map(|name| (KEY_NAME.to_owned(), name)));
        crate::write::key_rule::imply(&topology.state, &mut table.params);
    }
    check_new_partitions(&table.name.to_string(), 0, table.partitions.len())?;
    ancho_planner::catalog::aggregates::check_filters(session, &table.schema.0, &table.params)?;
    for (field, collation) in declared.fields().iter().zip(collations::of_outputs(&create.input, session)?) {
        if !with_collate.contains(field.name()) {
            details.tune_column(field.name(), |tuning| tuning.collation = collation);
        }
    }
    let collated = collations::declared_in(&details);
    Box::pin(check_order(session, &table.schema.0, collated.clone(), &table.partition_spec.expressions)).await?;
    let over_row = collations::over_row(session, collated);
    Box::pin(declarations.add_to(&over_row, &mut table)).await?;
    super::indexes::tuning::store(details, &mut table)?;
    let table =
        NewTable { if_not_exists: create.if_not_exists, or_replace: create.or_replace, loading: has_query, ..table };
    Ok(CreateRequest { table, query: has_query.then_some(input) })
}

/// The name that a statement gives its primary key.
fn key_name(create: &CreateTable) -> Option<String> {
    let options = create.columns.iter().flat_map(|column| &column.options);
    let of_columns =
        options.filter(|given| matches!(given.option, ColumnOption::PrimaryKey(_))).map(|given| &given.name);
    let of_table = create.constraints.iter().filter_map(|constraint| match constraint {
        TableConstraint::PrimaryKey(key) => Some(&key.name),
        _ => None,
    });
    of_columns.chain(of_table).flatten().next().map(folded)
}

fn refuse_unsupported(create: &CreateTable) -> Result<()> {
    if let Some(source) = &create.clone {
        let text =
            format!("CLONE is not supported; write RESTORE TABLE {source} TO TIMESTAMP now() AS {}", create.name);
        return Err(Error::unsupported(text).at(source.span()));
    }
    let refused = [
        (create.external, "EXTERNAL"),
        (create.temporary, "TEMPORARY"),
        (create.transient, "TRANSIENT"),
        (create.like.is_some(), "LIKE"),
        (create.inherits.is_some(), "INHERITS"),
    ];
    check_clauses("CREATE TABLE", &refused.map(|(given, clause)| (given.then(|| create.name.span()), clause)))
}

/// The stored form of partition expressions.
pub(super) fn expressions(list: &[SqlExpr]) -> Vec<String> {
    list.iter().map(|expr| ancho_core::partition::PartitionSpec::written(&expr.to_string())).collect()
}

fn table_params(given: CreateTableOptions) -> Result<BTreeMap<String, String>> {
    let list = match given {
        CreateTableOptions::None => return Ok(BTreeMap::new()),
        CreateTableOptions::With(list) | CreateTableOptions::Options(list) | CreateTableOptions::Plain(list) => list,
        CreateTableOptions::TableProperties(list) => list,
    };
    let params = options(list)?;
    for (key, value) in &params {
        // The problem may have a position in the text of the value.
        check_table_option(key, value).map_err(|problem| {
            Error::invalid(format!("table option {key}: {problem}")).with_parser_position().at_position(None)
        })?;
    }
    Ok(params)
}

/// Options as names and values, which are still to be checked.
///
/// # Errors
/// One has another form than `name = value`, or stands there twice.
pub(super) fn options(list: Vec<SqlOption>) -> Result<BTreeMap<String, String>> {
    let mut params = BTreeMap::new();
    for option in list {
        let SqlOption::KeyValue { key, value } = option else {
            return Err(Error::unsupported(format!("table option {option} is not offered; write key = value")));
        };
        let key = key.value.to_lowercase();
        let text = match &value {
            SqlExpr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) => text.clone(),
            other => other.to_string().trim_matches('\'').to_owned(),
        };
        if params.insert(key.clone(), text.trim().to_owned()).is_some() {
            return Err(Error::invalid(format!("table option {key} is given twice; give it once")));
        }
    }
    Ok(params)
}

/// `CLUSTER BY (a, b)` and `CLUSTER BY a, b`, as the option that says the same.
pub(super) fn take_cluster_by(list: Vec<SqlExpr>, params: &mut BTreeMap<String, String>) -> Result<()> {
    let mut columns: Vec<String> = Vec::new();
    for expr in list.into_iter().flat_map(members) {
        let SqlExpr::Identifier(name) = &expr else {
            return Err(Error::invalid(format!("CLUSTER BY takes names of columns, and {expr} is none")));
        };
        let name = folded(name);
        if name.contains(',') {
            return Err(Error::unsupported(format!("CLUSTER BY: the name {name:?} has a comma; rename the column")));
        }
        columns.push(name);
    }
    match params.insert(CLUSTER_BY.to_owned(), columns.join(",")) {
        None => Ok(()),
        Some(_) => Err(Error::invalid("CLUSTER BY and the option cayenne_cluster_by say the same; write one of them")),
    }
}

/// `PARTITION BY (a, b)` parses as a tuple, `PARTITION BY (a)` and `PARTITION BY a` as expressions.
pub(super) fn members(expr: SqlExpr) -> Vec<SqlExpr> {
    match expr {
        SqlExpr::Tuple(items) => items,
        SqlExpr::Nested(inner) => members(*inner),
        other => vec![other],
    }
}

/// What SQL asks for of columns that cannot be stored. Nobody declares a column to have it left out.
fn sql_type_action(params: &BTreeMap<String, String>) -> Result<UnsupportedTypeAction> {
    match TableOptions::parse(params).unsupported_type_action {
        action @ (UnsupportedTypeAction::Error | UnsupportedTypeAction::String) => Ok(action),
        UnsupportedTypeAction::Warn | UnsupportedTypeAction::Ignore => Err(Error::invalid(
            "table option unsupported_type_action: in CREATE TABLE only error and string are possible; leave the column out",
        )),
    }
}

fn primary_key(constraints: &datafusion::common::Constraints, schema: &SchemaRef) -> Result<Vec<String>> {
    let mut key: Vec<String> = Vec::new();
    for constraint in constraints.iter() {
        if let Constraint::PrimaryKey(columns) = constraint {
            let columns: Vec<String> = columns.iter().map(|i| schema.field(*i).name().clone()).collect();
            if !key.is_empty() && key != columns {
                return Err(Error::invalid(
                    "a table has one primary key; for several columns write PRIMARY KEY (a, b)",
                )
                .with(Condition::BadDefinition));
            }
            key = columns;
        }
    }
    Ok(key)
}
