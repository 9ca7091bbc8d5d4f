//! The spellings and types of queries over PostgreSQL's catalog.
use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use ancho_core::{
    dialect::{SqlDialect, folded, quoted},
    postgres::{Base, PgType},
    walk::Walk,
};
use arrow::datatypes::{Field, FieldRef};
use datafusion::{
    error::Result as DfResult,
    logical_expr::{
        planner::TypePlanner,
        sqlparser::ast::{
            AccessExpr, ArrayElemTypeDef, BinaryOperator, CastKind, DataType, Expr, FunctionArg, FunctionArgExpr,
            Ident, ObjectName, ObjectNamePart, Query, Select, SelectItem, SetExpr, Statement, Subscript, TableAlias,
            TableFactor, TableFunctionArgs, Value, VisitorMut,
        },
    },
};

use super::shorthands::cast;
use crate::{
    dialect::names,
    syntax::{argument, binary, contains, function, function_name, plain_arguments, string},
};

const PG_CATALOG: &str = "pg_catalog";
/// The function that returns the rows of `pg_settings`.
const ALL_SETTINGS: &str = "pg_show_all_settings";
/// The hidden column of the catalog's tables that holds the OID of the table.
pub const TABLE_OID: &str = "tableoid";
/// Columns of the type `name`, whose subscripts give its characters, from 0.
const NAMES: [&str; 6] = ["typname", "relname", "nspname", "attname", "proname", "rolname"];
/// The columns of `pg_index` whose subscripts start at 0.
const VECTORS: [&str; 4] = ["indkey", "indclass", "indcollation", "indoption"];

pub(crate) fn rewrite(sql: &mut Statement) {
    let has_no_columns = matches!(sql, Statement::Query(query) if query.with.is_none()
        && matches!(query.body.as_ref(), SetExpr::Select(select) if select.from.is_empty()));
    let defines_columns = matches!(sql, Statement::AlterTable(_))
        || matches!(sql, Statement::CreateTable(create) if create.query.is_none());
    let mut forms = Forms {
        dialect: SqlDialect::parsing(),
        has_no_columns,
        defines_columns,
        depth: 0,
        reads_indexes: false,
        reads_names: false,
    };
    let _: ControlFlow<()> = sql.walk_mut(&mut forms);
    // In `ancho`, `pg_index` may be a user's table.
    if forms.reads_indexes && forms.dialect.is_postgresql() {
        let mut vectors = Vectors { names: VECTORS.map(str::to_owned).into(), shifts: false };
        let _: ControlFlow<()> = sql.walk_mut(&mut vectors);
        let _: ControlFlow<()> = sql.walk_mut(&mut Vectors { shifts: true, ..vectors });
    }
}

fn is(name: &Ident, word: &str) -> bool {
    name.value.eq_ignore_ascii_case(word)
}

fn is_named(name: &ObjectName, parts: &[&str]) -> bool {
    name.0.len() == parts.len()
        && name.0.iter().zip(parts).all(|(part, word)| part.as_ident().is_some_and(|part| is(part, word)))
}

fn remove_schema(name: &mut ObjectName) {
    if matches!(name.0.as_slice(), [ObjectNamePart::Identifier(schema), _] if is(schema, PG_CATALOG))
        || is_named(name, &["information_schema", "_pg_expandarray"])
    {
        name.0.remove(0);
    }
}

struct Forms {
    dialect: SqlDialect,
    /// Otherwise `current_schema` may be a column in the dialect `ancho`.
    has_no_columns: bool,
    defines_columns: bool,
    /// How many expressions are around the visited one.
    depth: usize,
    reads_indexes: bool,
    reads_names: bool,
}

impl Forms {
    fn session_function(&self, name: &Ident) -> Option<&'static str> {
        let is_keyword = name.quote_style.is_none() && (self.has_no_columns || self.dialect.is_postgresql());
        let functions = [("current_schema", "current_schema"), ("current_role", "current_user")];
        functions.into_iter().find(|(word, _)| is_keyword && is(name, word)).map(|(_, called)| called)
    }
}

impl VisitorMut for Forms {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.has_no_columns &= query.pipe_operators.is_empty();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let is_shadowed = select.projection.iter().any(|item| match item {
            SelectItem::ExprWithAlias { expr: Expr::Identifier(name), .. } if self.session_function(name).is_some() => {
                false
            }
            SelectItem::ExprWithAlias { alias, .. } => self.session_function(alias).is_some(),
            _ => false,
        });
        self.has_no_columns &= select.from.is_empty() && !is_shadowed;
        self.reads_names |= self.dialect.is_postgresql()
            && select.from.iter().any(|from| match &from.relation {
                TableFactor::Table { name, .. } => name.to_string().to_lowercase().starts_with("pg_"),
                _ => false,
            });
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(Expr::Identifier(name)) = &*item
                && let Some(called) = self.session_function(name)
            {
                *item = SelectItem::ExprWithAlias { expr: function(called, Vec::new()), alias: name.clone() };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { name, args: None, .. } => {
                self.reads_indexes |= is_named(name, &[PG_CATALOG, "pg_index"]) || is_named(name, &["pg_index"]);
            }
            TableFactor::Table { name, args, alias, .. } => {
                remove_schema(name);
                if is_named(name, &[ALL_SETTINGS]) {
                    (*name, *args) = (ObjectName::from(vec![Ident::new(PG_CATALOG), Ident::new("pg_settings")]), None);
                    let name = Ident::new(ALL_SETTINGS);
                    alias.get_or_insert(TableAlias { explicit: true, name, columns: Vec::new(), at: None });
                }
            }
            TableFactor::Function { name, .. } => remove_schema(name),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.depth -= 1;
        match expr {
            Expr::Function(call) => {
                remove_schema(&mut call.name);
                super::sequence_calls::without_cast(call);
            }
            Expr::Identifier(name) => {
                if let Some(called) = self.session_function(name) {
                    *expr = function(called, Vec::new());
                }
            }
            Expr::CompoundFieldAccess { root, access_chain } if self.reads_names => {
                if let Some(character) = character_of_name(root, access_chain) {
                    *expr = character;
                }
            }
            // After a whole default or key, `COLLATE "C"` decides no comparison.
            Expr::Collate { expr: operand, collation } => {
                remove_schema(collation);
                let is_bytes = ["C", "POSIX", "ucs_basic"].into_iter().any(|name| is_named(collation, &[name]));
                if is_named(collation, &["default"]) || (is_bytes && self.defines_columns && self.depth == 0) {
                    *expr = std::mem::replace(&mut **operand, number(0));
                }
            }
            Expr::BinaryOp { op, .. } => {
                if let Some(plain) = plain_operator(op) {
                    *op = plain;
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// `typname[0]` and its kin.
fn character_of_name(root: &Expr, chain: &[AccessExpr]) -> Option<Expr> {
    let (name, index) = match (root, chain) {
        (Expr::Identifier(name), [AccessExpr::Subscript(Subscript::Index { index })]) => (vec![name.clone()], index),
        (
            Expr::Identifier(table),
            [AccessExpr::Dot(Expr::Identifier(name)), AccessExpr::Subscript(Subscript::Index { index })],
        ) => (vec![table.clone(), name.clone()], index),
        (Expr::CompoundIdentifier(name), [AccessExpr::Subscript(Subscript::Index { index })]) => (name.clone(), index),
        _ => return None,
    };
    let column = match name.as_slice() {
        [.., last] if !NAMES.contains(&folded(last).as_str()) => return None,
        [only] => Expr::Identifier(only.clone()),
        _ => Expr::CompoundIdentifier(name.clone()),
    };
    let start = binary(Expr::Nested(Box::new(index.clone())), BinaryOperator::Plus, number(1));
    Some(function("substr", vec![column, start, number(1)]))
}

/// The names that PostgreSQL gives the columns of a query; `None` if it has a `*`.
#[must_use]
pub fn output_names(query: &Query) -> Option<Vec<String>> {
    let mut first = query.body.as_ref();
    loop {
        first = match first {
            SetExpr::Query(inner) => inner.body.as_ref(),
            SetExpr::SetOperation { left, .. } => left.as_ref(),
            SetExpr::Select(select) => return select.projection.iter().map(names::of_item).collect(),
            SetExpr::Values(values) => {
                return Some((1..=values.rows.first()?.content.len()).map(|at| format!("column{at}")).collect());
            }
            _ => return None,
        };
    }
}

/// The operator in `OPERATOR(pg_catalog.~)`.
fn plain_operator(operator: &BinaryOperator) -> Option<BinaryOperator> {
    use BinaryOperator as Op;
    let Op::PGCustomBinaryOperator(parts) = operator else { return None };
    let (symbol, schemas) = parts.split_last()?;
    let known = [
        Op::Eq,
        Op::NotEq,
        Op::Lt,
        Op::LtEq,
        Op::Gt,
        Op::GtEq,
        Op::Plus,
        Op::Minus,
        Op::Multiply,
        Op::Divide,
        Op::Modulo,
        Op::StringConcat,
        Op::PGRegexMatch,
        Op::PGRegexIMatch,
        Op::PGRegexNotMatch,
        Op::PGRegexNotIMatch,
        Op::PGLikeMatch,
        Op::PGILikeMatch,
        Op::PGNotLikeMatch,
        Op::PGNotILikeMatch,
    ];
    let is_built_in = schemas.iter().all(|schema| schema.eq_ignore_ascii_case(PG_CATALOG));
    known.into_iter().find(|known| is_built_in && known.to_string() == *symbol)
}

/// Finds the aliases of vectors in one walk, and shifts their subscripts in the next.
struct Vectors {
    names: BTreeSet<String>,
    shifts: bool,
}

impl Vectors {
    fn is_vector(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Identifier(name) => self.names.contains(&folded(name)),
            Expr::CompoundIdentifier(parts) => parts.last().is_some_and(|name| self.names.contains(&folded(name))),
            Expr::Nested(inner) | Expr::Cast { expr: inner, data_type: DataType::Array(_), .. } => {
                self.is_vector(inner)
            }
            _ => false,
        }
    }
}

fn number(value: u8) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

impl VisitorMut for Vectors {
    type Break = ();

    /// A column keeps the name of what was written.
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in select.projection.iter_mut().filter(|_| self.shifts) {
            if let SelectItem::UnnamedExpr(expr @ (Expr::Cast { .. } | Expr::Function(_))) = &*item
                && contains(expr, |part| self.is_vector(part))
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(&names::of_expr(expr)) };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && self.is_vector(expr)
            {
                self.names.insert(folded(alias));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), .. }
        | TableFactor::Function { name, args, .. } = factor
            && is_named(name, &["generate_subscripts"])
            && let [
                FunctionArg::Unnamed(FunctionArgExpr::Expr(vector)),
                FunctionArg::Unnamed(FunctionArgExpr::Expr(dimension)),
            ] = args.as_slice()
            && self.shifts
            && self.is_vector(vector)
        {
            // The walk shifts the upper bound.
            *args =
                vec![argument(number(0)), argument(function("array_upper", vec![vector.clone(), dimension.clone()]))];
            *name = ObjectName::from(vec![Ident::new("generate_series")]);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let raise = |index: &mut Expr| *index = binary(index.clone(), BinaryOperator::Plus, number(1));
        match expr {
            Expr::CompoundFieldAccess { root, access_chain } if self.shifts => {
                let mut follows_vector = self.is_vector(root);
                for access in access_chain {
                    match (access, std::mem::take(&mut follows_vector)) {
                        (AccessExpr::Dot(name), _) => follows_vector = self.is_vector(name),
                        (AccessExpr::Subscript(Subscript::Index { index }), true) => raise(index),
                        (AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }), true) => {
                            lower_bound.iter_mut().chain(upper_bound.iter_mut()).for_each(raise);
                        }
                        (AccessExpr::Subscript(_), false) => {}
                    }
                }
            }
            Expr::Cast { expr: operand, data_type: DataType::Text | DataType::Varchar(None), .. }
                if self.shifts && self.is_vector(operand) && !matches!(**operand, Expr::Cast { .. }) =>
            {
                *expr = function("array_to_string", vec![Expr::clone(operand), string(" ")]);
            }
            Expr::Function(call) if self.shifts => {
                let gives_subscript = matches!(
                    function_name(call).as_deref(),
                    Some("array_lower" | "array_upper" | "array_position" | "generate_subscripts")
                );
                if gives_subscript
                    && plain_arguments(call).unwrap_or_default().first().is_some_and(|first| self.is_vector(first))
                {
                    *expr = binary(expr.clone(), BinaryOperator::Minus, number(1));
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// A type of PostgreSQL that DataFusion does not know.
fn catalog_type(data_type: &DataType) -> Option<PgType> {
    match data_type {
        DataType::Regclass => Some(Base::RegClass.into()),
        DataType::Custom(ObjectName(parts), modifiers) if parts.len() == 1 && modifiers.is_empty() => {
            PgType::from_name(&folded(parts[0].as_ident()?))
        }
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, None)) => catalog_type(element)?.array_type(),
        _ => None,
    }
}

/// The type of the elements, if a value is written as a `regclass[]` or one of its kin.
fn registered_element(expr: &Expr) -> Option<PgType> {
    match expr {
        Expr::Nested(inner) => registered_element(inner),
        Expr::Cast { data_type, .. } => catalog_type(data_type).filter(|own| own.base.is_reg())?.element(),
        Expr::Function(call) if function_name(call).as_deref() == Some("coalesce") => {
            plain_arguments(call)?.iter().find_map(registered_element)
        }
        _ => None,
    }
}

/// The function that casts to `regclass`, to one of its kin, or to an array of these.
#[must_use]
pub fn cast_function(to: PgType) -> String {
    let name = PgType::from(to.base).name();
    if to.array { format!("ancho_{name}_list") } else { name.into_owned() }
}

/// The function that gives the names of the objects in a value of such a type.
#[must_use]
pub fn names_function(of: PgType) -> String {
    if of.array { format!("ancho_{}_names", PgType::from(of.base).name()) } else { of.function("out") }
}

/// The function that a cast stands for, and its argument: `regclass(x)` for `x::regclass`, and `regclassout(…)` for the
/// cast of that to text; likewise for their kin.
#[must_use]
pub fn cast_as_call(expr: &Expr) -> Option<(String, Expr)> {
    let Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr: operand, data_type, .. } = expr else {
        return None;
    };
    let texts = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(DataType::Text), None));
    if let Some(to) = catalog_type(data_type).filter(|to| to.base.is_reg() && to.array) {
        return Some((cast_function(to), cast(Expr::clone(operand), texts)));
    }
    let is_reg = |pg_type: &PgType| pg_type.base.is_reg() && !pg_type.array;
    let name = match (data_type, &**operand) {
        _ if *data_type == texts => names_function(registered_element(operand)?.array_type()?),
        (DataType::Text | DataType::Varchar(None), Expr::Function(call)) => {
            PgType::from_name(&function_name(call)?).filter(is_reg)?.function("out")
        }
        (DataType::Text | DataType::Varchar(None), Expr::Cast { data_type: inner, .. }) => {
            catalog_type(inner).filter(is_reg)?.function("out")
        }
        (other, _) => catalog_type(other).filter(is_reg)?.name().into_owned(),
    };
    Some((name, Expr::clone(operand)))
}

/// Plans `oid`, `name` and the like, and leaves other types to the planner that it wraps.
#[derive(Debug)]
pub struct CatalogTypes<T>(pub T);

impl<T: TypePlanner> TypePlanner for CatalogTypes<T> {
    fn plan_type_field(&self, data_type: &DataType) -> DfResult<Option<FieldRef>> {
        let own =
            catalog_type(data_type).filter(|own| matches!(own.base, Base::Oid | Base::Xid | Base::Name | Base::Char));
        match own.and_then(|own| Some(own.mark(Field::new("", own.data_type()?, true)))) {
            Some(field) => Ok(Some(Arc::new(field))),
            None => self.0.plan_type_field(data_type),
        }
    }
}
