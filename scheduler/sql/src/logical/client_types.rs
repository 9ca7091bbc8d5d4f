//! The types that a PostgreSQL client is told, where a plan's own do not say enough.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    dialect::SqlDialect,
    postgres::{Base, PgType},
    text_types::TextType,
    tree::{PlanTree, Tree},
};
use ancho_semantics::functions::{
    json,
    uuids::{ARRAY_CAST, returns_uuid},
};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::{
    common::{DFSchema, tree_node::TreeNodeRecursion},
    error::Result,
    execution::SessionState,
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, Projection, expr::ScalarFunction, type_coercion::functions::fields_with_udf,
        utils::merge_schema,
    },
};

use super::text_types::{declared, of_columns};

/// What an argument is tried as, in this order.
const ARGUMENT_TYPES: [Base; 5] = [Base::Text, Base::Float8, Base::Int4, Base::TimestampTz, Base::Bool];

/// The columns of `plan`, with computed `JSON` and `UUID` values marked in the dialect `postgresql`.
#[must_use]
pub fn of_result(columns: SchemaRef, plan: &LogicalPlan, session: &SessionState) -> SchemaRef {
    if !SqlDialect::of(session.config()).is_postgresql() {
        return columns;
    }
    let has_oids = columns.fields().iter().any(|field| PgType::of(field).base == Base::Oid);
    let (traced, declared) = (of_columns(plan), declared::of_columns(plan));
    let fields = columns.fields().iter().enumerate().map(|(index, field)| {
        let field = field.as_ref().clone();
        if let Some(Some(own)) = declared.get(index) {
            return own.mark(field);
        }
        if PgType::of(&field) == (PgType { base: Base::Text, array: true })
            && let Some(base) = declared::of_elements(plan, index)
        {
            return PgType { base, array: true }.mark(field);
        }
        match (traced.get(index).copied().flatten(), TextType::of(&field)) {
            (Some(text_type), None) => text_type.mark(field),
            // A cast to text has kept the metadata.
            (None, Some(_)) => PgType::from(Base::Text).mark(field),
            // Aggregates drop the mark of an OID, and asyncpg needs `oid[]` to read the catalog.
            _ if has_oids && is_oid_array(&field) => PgType { base: Base::Oid, array: true }.mark(field),
            _ => field,
        }
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), columns.metadata().clone()))
}

fn is_oid_array(field: &Field) -> bool {
    matches!(field.data_type(), DataType::List(item) if *item.data_type() == DataType::UInt32)
        && PgType::of(field).base == Base::Int8
}

/// The type that its first use suggests for each parameter, by name.
///
/// # Errors
/// Only what walking a plan can raise.
pub fn of_parameters(plan: &LogicalPlan) -> Result<HashMap<String, PgType>> {
    let mut types = HashMap::new();
    plan.apply_plans(|node| {
        let mut uses = Uses { schema: merge_schema(&node.inputs()), types: &mut types };
        match node {
            LogicalPlan::Filter(filter) => uses.suggest(&filter.predicate, Some(Base::Bool.into())),
            LogicalPlan::Projection(projection) => uses.inserted(projection),
            LogicalPlan::Union(union) => uses.united(&union.inputs),
            _ => {}
        }
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                uses.visit(part);
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(types)
}

struct Uses<'a> {
    schema: DFSchema,
    types: &'a mut HashMap<String, PgType>,
}

fn unaliased(expr: &Expr) -> &Expr {
    if let Expr::Alias(alias) = expr { unaliased(&alias.expr) } else { expr }
}

fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Placeholder(parameter) if parameter.field.as_ref().is_none_or(|field| field.data_type().is_null()))
}

impl Uses<'_> {
    fn suggest(&mut self, expr: &Expr, pg_type: Option<PgType>) {
        if let (Expr::Placeholder(parameter), Some(pg_type)) = (expr, pg_type) {
            self.types.entry(parameter.id.clone()).or_insert(pg_type);
        }
    }

    fn type_of(&self, expr: &Expr) -> Option<PgType> {
        let (_, field) = expr.to_field(&self.schema).ok()?;
        (!field.data_type().is_null()).then(|| PgType::of(&field))
    }

    /// Expressions that have one type.
    fn alike(&mut self, all: Vec<&Expr>) {
        if all.iter().copied().any(is_untyped) {
            let common = all.iter().find_map(|expr| self.type_of(expr));
            all.into_iter().for_each(|expr| self.suggest(expr, common));
        }
    }

    /// `INSERT … SELECT $1` casts the columns of its query.
    fn inserted(&mut self, outer: &Projection) {
        let LogicalPlan::Projection(inner) = outer.input.as_ref() else { return };
        for expr in &outer.expr {
            if let Expr::Cast(cast) = unaliased(expr)
                && let Some(index) =
                    cast.expr.try_as_col().and_then(|column| inner.schema.maybe_index_of_column(column))
            {
                self.suggest(unaliased(&inner.expr[index]), Some(PgType::of(&cast.field)));
            }
        }
    }

    /// A column of one branch of a `UNION` has the type that it has in another.
    fn united(&mut self, branches: &[Arc<LogicalPlan>]) {
        for branch in branches {
            let LogicalPlan::Projection(projection) = branch.as_ref() else { continue };
            for (at, expr) in projection.expr.iter().map(unaliased).enumerate().filter(|(_, expr)| is_untyped(expr)) {
                let mut fields = branches.iter().filter_map(|other| other.schema().fields().get(at));
                self.suggest(expr, fields.find(|field| !field.data_type().is_null()).map(|field| PgType::of(field)));
            }
        }
    }

    fn visit(&mut self, expr: &Expr) {
        let boolean = Some(PgType::from(Base::Bool));
        match expr {
            Expr::Placeholder(_) => self.suggest(expr, self.type_of(expr)),
            Expr::Cast(cast) if is_untyped(&cast.expr) => self.suggest(&cast.expr, Some(PgType::of(&cast.field))),
            Expr::Not(operand) | Expr::IsTrue(operand) | Expr::IsFalse(operand) => self.suggest(operand, boolean),
            Expr::BinaryExpr(pair) => self.alike(vec![pair.left.as_ref(), pair.right.as_ref()]),
            // `MERGE` and `ON CONFLICT` assign by it.
            Expr::ScalarFunction(call) if call.name() == "arrow_cast" && call.args.first().is_some_and(is_untyped) => {
                self.suggest(&call.args[0], self.type_of(expr));
            }
            Expr::WindowFunction(call) => match (call.fun.name(), call.params.args.as_slice()) {
                ("ntile", [count]) | ("lag" | "lead" | "nth_value", [_, count, ..]) => {
                    self.suggest(count, Some(Base::Int4.into()));
                }
                _ => {}
            },
            Expr::AggregateFunction(call) if call.func.name().contains("percentile") => {
                call.params.args.iter().for_each(|argument| self.suggest(argument, Some(Base::Float8.into())));
            }
            Expr::Between(range) => self.alike(vec![range.expr.as_ref(), range.low.as_ref(), range.high.as_ref()]),
            Expr::InList(list) => self.alike(list.list.iter().chain([list.expr.as_ref()]).collect()),
            Expr::Case(case) => {
                let whens = case.when_then_expr.iter().map(|(when, _)| when.as_ref());
                match case.expr.as_deref() {
                    Some(operand) => self.alike(whens.chain([operand]).collect()),
                    None => whens.for_each(|when| self.suggest(when, boolean)),
                }
                self.alike(
                    case.when_then_expr
                        .iter()
                        .map(|(_, then)| then.as_ref())
                        .chain(case.else_expr.as_deref())
                        .collect(),
                );
            }
            Expr::ScalarFunction(call) if call.args.iter().any(|argument| matches!(argument, Expr::Placeholder(_))) => {
                self.call(call)
            }
            _ => {}
        }
    }

    fn call(&mut self, call: &ScalarFunction) {
        match (call.name(), call.args.as_slice()) {
            // `= ANY` and `<> ALL` are planned as the first.
            ("array_has" | "array_append" | "array_remove" | "array_position", [array, element, ..]) => {
                self.suggest(array, self.type_of(element).and_then(PgType::array_type));
                self.suggest(element, self.type_of(array).and_then(PgType::element));
            }
            ("cardinality", _) => {}
            ("to_timestamp", [seconds]) => self.suggest(seconds, Some(Base::Float8.into())),
            ("ancho_jsonb" | "jsonb_contains", all) => {
                all.iter().for_each(|side| self.suggest(side, Some(Base::Jsonb.into())))
            }
            (
                "coalesce" | "nullif" | "greatest" | "least" | "make_array" | "array_has_all" | "array_has_any"
                | "array_concat",
                all,
            ) => {
                self.alike(all.iter().collect());
            }
            (json::ARRAY_CAST, [array]) => self.suggest(array, PgType::from(Base::Json).array_type()),
            (json::JSONB_ARRAY_CAST, [array]) => self.suggest(array, PgType::from(Base::Jsonb).array_type()),
            (ARRAY_CAST, [array]) => self.suggest(array, PgType::from(Base::Uuid).array_type()),
            (name, [operand]) if returns_uuid(name) => self.suggest(operand, Some(Base::Uuid.into())),
            // Trying each argument takes quadratic time.
            (_, arguments) if arguments.len() <= 8 => {
                for (position, argument) in arguments.iter().enumerate().filter(|(_, argument)| is_untyped(argument)) {
                    self.suggest(argument, self.argument_type(call, position));
                }
            }
            _ => {}
        }
    }

    /// What the function converts the first type to that it accepts at this position.
    fn argument_type(&self, call: &ScalarFunction, position: usize) -> Option<PgType> {
        let fields = call.args.iter().map(|argument| argument.to_field(&self.schema).map(|(_, field)| field));
        let mut fields = fields.collect::<Result<Vec<FieldRef>>>().ok()?;
        ARGUMENT_TYPES.into_iter().find_map(|tried| {
            fields[position] = Arc::new(Field::new("", PgType::from(tried).data_type()?, true));
            let converted = fields_with_udf(&fields, call.func.as_ref()).ok()?;
            Some(PgType::of_type(converted.get(position)?.data_type()))
        })
    }
}
