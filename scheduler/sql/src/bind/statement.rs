//! The statements that have a query. DataFusion plans the others, and the definition in `CREATE TABLE`.
use std::sync::Arc;

use ancho_core::{
    dialect::{folded, quoted},
    error::{Condition, Error},
};
use arrow::datatypes::FieldRef;
use datafusion::{
    common::{DFSchema, ScalarValue, SchemaError, unqualified_field_not_found},
    logical_expr::{
        DdlStatement, DmlStatement, ExprSchemable, LogicalPlan, WriteOp, cast,
        dml::InsertOp,
        lit,
        sqlparser::ast::{self, SetExpr, Spanned, Statement as Sql, Value},
    },
    sql::parser::Statement,
};

use super::{
    Binder,
    casts::check_decimals,
    error::{At, Result, invalid, unsupported},
    query::Role,
    scope::{Relation, of_names, project, table_name},
};
use crate::{
    dialect::{input_order, time_casts::check_assignment},
    logical::text_types,
    on_demand::plan_in_datafusion,
};

/// What is special about the rows of an `INSERT`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Insertion {
    /// They are a plain `VALUES`.
    pub(super) is_list: bool,
    /// They may lack the last columns, and so does the plan then. The scheduler adds their defaults.
    may_be_short: bool,
}

impl Insertion {
    /// The columns that rows of this width are for.
    pub(super) fn given(self, columns: &[FieldRef], width: usize) -> &[FieldRef] {
        columns.get(..width).filter(|_| self.may_be_short && width > 0).unwrap_or(columns)
    }
}

impl Binder<'_> {
    pub(super) async fn statement(&mut self, statement: Statement, is_for_client: bool) -> Result<LogicalPlan> {
        let sql = match statement {
            Statement::Statement(sql) => sql,
            other => return Ok(plan_in_datafusion(self.session, other).await?),
        };
        if let Sql::CreateTable(create) = sql.as_ref() {
            create.columns.iter().try_for_each(|column| check_decimals(&column.data_type).at(|| column.name.span))?;
        }
        match *sql {
            Sql::Query(query) => {
                let rows = self.rows(&query, Role::Result)?;
                if is_for_client { self.shown(rows.plan) } else { Ok(rows.plan) }
            }
            Sql::Insert(insert) => self.insert(&insert).at(|| insert.span()),
            Sql::CreateTable(create) if create.query.is_some() => self.create_table(create).await,
            other => {
                let plan = plan_in_datafusion(self.session, Statement::Statement(Box::new(other))).await?;
                Ok(text_types::described(plan)?)
            }
        }
    }

    fn rows(&mut self, query: &ast::Query, role: Role<'_>) -> Result<Relation> {
        let mut rows = self.query(query, role, None)?;
        if role == Role::Result {
            rows = self.show_enums(rows)?;
        }
        if self.is_postgresql() {
            rows.plan = input_order::keep(rows.plan)?;
        }
        Ok(rows)
    }

    fn insert(&mut self, insert: &ast::Insert) -> Result<LogicalPlan> {
        let (ast::TableObject::TableName(name), Some(source)) = (&insert.table, &insert.source) else {
            return unsupported("this form of INSERT");
        };
        // The scheduler takes off the clauses that it runs itself.
        let has_clause = insert.on.is_some() || insert.returning.is_some() || insert.or.is_some() || insert.ignore;
        let is_foreign = insert.partitioned.is_some() || insert.priority.is_some() || insert.insert_alias.is_some();
        let has_options = insert.settings.is_some() || insert.format_clause.is_some() || insert.output.is_some();
        let is_multiple = insert.multi_table_insert_type.is_some() || !insert.after_columns.is_empty();
        if has_clause
            || is_foreign
            || has_options
            || is_multiple
            || insert.replace_into
            || !insert.assignments.is_empty()
        {
            return unsupported("this clause of INSERT");
        }
        let name = table_name(name)?;
        let table = self.table(&name).at(|| insert.table.span())?;
        let schema = DFSchema::try_from(table.schema())?;
        let mut targets: Vec<FieldRef> = Vec::new();
        for column in &insert.columns {
            let [ast::ObjectNamePart::Identifier(column)] = column.0.as_slice() else {
                return unsupported(format!("the qualified column {column} in INSERT")).at(|| column.span());
            };
            let name = folded(column);
            let field = schema.fields().find(&name).ok_or_else(|| unqualified_field_not_found(&name, &schema));
            let (_, field) = field.at(|| column.span)?;
            if targets.iter().any(|known| Arc::ptr_eq(known, field)) {
                return Err(of_names(SchemaError::DuplicateUnqualifiedField { name })).at(|| column.span);
            }
            targets.push(Arc::clone(field));
        }
        if insert.columns.is_empty() {
            targets = schema.fields().to_vec();
        }
        self.type_parameters(source, &targets);
        self.insertion = Insertion {
            is_list: matches!(source.body.as_ref(), SetExpr::Values(_)),
            may_be_short: insert.columns.is_empty() && self.is_postgresql(),
        };
        let rows = self.rows(source, Role::Rows(&targets))?;
        let targets = self.insertion.given(&targets, rows.columns.len());
        if rows.columns.len() != targets.len() {
            let (columns, values) = (targets.len(), rows.columns.len());
            return invalid(Condition::Syntax, format!("INSERT has {columns} columns, but {values} values for them"));
        }
        check_columns(&rows.plan, targets)?;
        let mut values = Vec::new();
        for field in self.insertion.given(schema.fields(), targets.len()) {
            let value = match targets.iter().position(|target| Arc::ptr_eq(target, field)) {
                Some(at) => rows.columns[at].value(),
                None => table.get_column_default(field.name()).cloned().unwrap_or_else(|| lit(ScalarValue::Null)),
            };
            values.push(value.cast_to(field.data_type(), rows.plan.schema())?.alias(field.name()));
        }
        let op = WriteOp::Insert(if insert.overwrite { InsertOp::Overwrite } else { InsertOp::Append });
        Ok(LogicalPlan::Dml(DmlStatement::new(name, table, op, Arc::new(project(rows.plan, values)?))))
    }

    /// A parameter that is a whole value has the type of its column.
    fn type_parameters(&mut self, source: &ast::Query, targets: &[FieldRef]) {
        let SetExpr::Values(list) = source.body.as_ref() else { return };
        for (value, field) in list.rows.iter().flat_map(|row| row.content.iter().zip(targets)) {
            if let ast::Expr::Value(ast::ValueWithSpan { value: Value::Placeholder(name), .. }) = value {
                self.parameters.insert(name.clone(), Arc::clone(field));
            }
        }
    }

    async fn create_table(&mut self, mut create: ast::CreateTable) -> Result<LogicalPlan> {
        let Some(query) = create.query.take() else { return unsupported("this form of CREATE TABLE") };
        let mut rows = None;
        if create.columns.is_empty() {
            // For the constraints, which go by names alone.
            let names = rows.insert(self.rows(&query, Role::Result)?).plan.schema().fields().iter();
            let column =
                |name: &str| ast::ColumnDef { name: quoted(name), data_type: ast::DataType::Text, options: vec![] };
            create.columns = names.map(|field| column(field.name())).collect();
        }
        let definition = Statement::Statement(Box::new(Sql::CreateTable(create)));
        let LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(mut table)) =
            plan_in_datafusion(self.session, definition).await?
        else {
            return unsupported("this form of CREATE TABLE");
        };
        table.input = Arc::new(match rows {
            Some(rows) => rows.plan,
            None => self.declared_rows(&query, table.input.schema().fields()).at(|| query.span())?,
        });
        Ok(LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(table)))
    }

    fn declared_rows(&mut self, query: &ast::Query, columns: &[FieldRef]) -> Result<LogicalPlan> {
        let rows = self.rows(query, Role::Rows(columns))?;
        if rows.columns.len() != columns.len() {
            let message = format!("the table has {} columns, but its query {}", columns.len(), rows.columns.len());
            return Err(Error::invalid(message).into());
        }
        check_columns(&rows.plan, columns)?;
        let values = rows.columns.iter().zip(columns);
        let values = values.map(|(own, to)| cast(own.value(), to.data_type().clone()).alias(to.name())).collect();
        Ok(crate::dialect::assign_inserted(self.dialect, project(rows.plan, values)?)?)
    }
}

fn check_columns(rows: &LogicalPlan, targets: &[FieldRef]) -> Result<()> {
    let mut pairs = rows.schema().fields().iter().zip(targets);
    Ok(pairs.try_for_each(|(own, to)| check_assignment(own.data_type(), to.data_type()))?)
}
