//! Enum types and sequences in SQL: what their names mean, and the IDs by which stored SQL names them through any rename.
use std::{ops::ControlFlow, sync::Arc};

use ancho_control::state::{
    ClusterState, EnumType, FoundSequence, NamedSequence, Privilege, TEMPORARY_SCHEMA, TableName,
    functions::{Bindings, FunctionType},
};
use ancho_core::{
    dialect::quoted,
    error::{Condition, Error, Result},
    postgres::PgType,
    sql_text::{quoted_identifier, significant},
    text_types::ENUM_SCHEMA,
    walk::{Walk, walk_expressions_mut},
};
use ancho_semantics::functions::{enums::Labels, quoting::quote_ident};
use ancho_sql::{ast::sequence_calls, passes::reference_of};
use datafusion::{
    common::TableReference,
    execution::SessionState,
    logical_expr::sqlparser::ast::{ArrayElemTypeDef, DataType, Expr, Ident, ObjectName},
};

use super::{CATALOG, DEFAULT_SCHEMA, scope::Scope};
use crate::distribute::topology::Topology;

/// Longer strings are not parsed as names.
const MAX_NAME_BYTES: usize = 2048;

fn in_schema(schema: &str, name: &TableReference) -> TableName {
    TableName { schema: schema.to_owned(), table: name.table().to_owned() }
}

/// The enum type that a name means. Built-in types come first.
#[must_use]
pub(super) fn find_enum<'a>(
    state: &'a ClusterState,
    scope: &Scope,
    name: &TableReference,
) -> Option<&'a Arc<EnumType>> {
    match name.schema() {
        _ if name.catalog().is_some_and(|catalog| catalog != CATALOG) => None,
        Some(schema) => match schema.strip_prefix(ENUM_SCHEMA) {
            Some(id) => state.enum_type(id.parse().ok()?),
            None => state.enum_named(&in_schema(schema, name)),
        },
        None if PgType::from_name(name.table()).is_some() => None,
        None => scope.path().find_map(|schema| state.enum_named(&in_schema(schema, name))),
    }
}

/// If the name of a type is that of an enum or its array, the type as a function's signature stores it.
#[must_use]
pub fn enum_in_signature(state: &ClusterState, scope: &Scope, sql: &str) -> Option<FunctionType> {
    let (element, brackets) = sql.strip_suffix("[]").map_or((sql, ""), |element| (element, "[]"));
    let own = find_enum(state, scope, &TableReference::parse_str(element))?;
    let sql = format!("{ENUM_SCHEMA}{}.{}{brackets}", own.id, quoted_identifier(&own.name.table));
    Some(FunctionType { sql, oid: own.id + u32::from(!brackets.is_empty()) })
}

/// The same as [`find_enum`] in a session.
#[must_use]
pub fn enum_in(session: &SessionState, name: &TableReference) -> Option<Arc<EnumType>> {
    let topology = session.config().get_extension::<Topology>()?;
    find_enum(&topology.state, &session.config().get_extension::<Scope>().unwrap_or_default(), name).cloned()
}

#[must_use]
pub fn labels(own: &EnumType) -> Labels {
    Labels { id: own.id, name: own.name.to_string(), labels: own.labels.clone() }
}

/// The name of a type that is not built in, or of the elements of such an array.
pub(super) fn custom_name(data_type: &mut DataType) -> Option<&mut ObjectName> {
    match data_type {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => custom_name(element),
        DataType::Custom(name, modifiers) if modifiers.is_empty() => Some(name),
        _ => None,
    }
}

/// Calls `each` with the name of such a type in each cast, and replaces the name if it returns an ID.
fn each_type(node: &mut impl Walk, mut each: impl FnMut(&TableReference) -> Option<u32>) {
    let _: ControlFlow<()> = walk_expressions_mut(node, |part| {
        if let Expr::Cast { data_type, .. } = part
            && let Some(name) = custom_name(data_type)
            && let Some(written) = reference_of(name)
            && let Some(id) = each(&written)
        {
            *name = ObjectName::from(vec![Ident::new(format!("{ENUM_SCHEMA}{id}")), quoted(written.table())]);
        }
        ControlFlow::Continue(())
    });
}

/// Calls `each` with each string that names a sequence, and replaces the name if it returns an ID.
fn each_sequence(node: &mut impl Walk, mut each: impl FnMut(&str) -> Option<u32>) {
    let _: ControlFlow<()> = walk_expressions_mut(node, |part| {
        if let Expr::Function(call) = part
            && let Some(name) = sequence_calls::name_in(call)
            && let Some(id) = each(name)
        {
            *name = format!("#{id}");
        }
        ControlFlow::Continue(())
    });
}

/// Records the types and sequences that the query of a new view, or the body of a new function, names.
pub(super) fn bind_types(node: &mut impl Walk, state: &ClusterState, scope: &Scope, bindings: &mut Bindings) {
    each_type(node, |name| {
        let id = find_enum(state, scope, name)?.id;
        bindings.insert(EnumType::binding(name.schema(), name.table()), id.to_string());
        None
    });
    each_sequence(node, |name| {
        bindings.insert(NamedSequence::binding(name), find_sequence(state, scope, name).ok()?.id.to_string());
        None
    });
}

/// Names those by their IDs.
pub(super) fn qualify_types(node: &mut impl Walk, bindings: &Bindings) {
    if EnumType::bound(bindings).next().is_some() {
        each_type(node, |name| bindings.get(&EnumType::binding(name.schema(), name.table()))?.parse().ok());
    }
    if NamedSequence::bound(bindings).next().is_some() {
        each_sequence(node, |name| bindings.get(&NamedSequence::binding(name))?.parse().ok());
    }
}

/// The sequence that a string means: a name as in SQL, an OID, or `#` and an ID.
///
/// # Errors
/// There is none.
pub fn find_sequence(state: &ClusterState, scope: &Scope, text: &str) -> Result<FoundSequence> {
    if text.len() > MAX_NAME_BYTES {
        return Err(Error::invalid("the name of a sequence is too long").with(Condition::BadName));
    }
    let missing = || Error::not_found(format!("relation {text} does not exist"));
    if let Ok(id) = text.trim_start_matches('#').parse::<u32>() {
        let found = state.sequence(id).or_else(|| state.sequences().into_iter().find(|own| own.id == id));
        return found.filter(|own| scope.sees(&own.name.schema)).ok_or_else(missing);
    }
    let written = TableReference::parse_str(text);
    let schema = match written.schema() {
        _ if written.catalog().is_some_and(|catalog| catalog != CATALOG) => None,
        Some(TEMPORARY_SCHEMA) => scope.temporary.as_deref(),
        Some(schema) => Some(schema).filter(|schema| scope.sees(schema)),
        None => Some(scope.schema_of(state, written.table())),
    };
    let name = in_schema(schema.ok_or_else(missing)?, &written);
    state.sequence_named(&name).ok_or_else(|| if state.has_relation(&name) { not_a_sequence(&name) } else { missing() })
}

#[must_use]
pub fn not_a_sequence(name: &TableName) -> Error {
    Error::invalid(format!("{name} is not a sequence")).with(Condition::WrongObjectType)
}

/// An expression as it is stored.
///
/// # Errors
/// A sequence is missing, or the user may not draw from it: those who insert rows then will, with no privilege of their own.
pub fn with_ids(session: &SessionState, expr: &Expr) -> Result<Expr> {
    let (mut expr, guard) = (expr.clone(), session.config().get_extension::<super::guard::Guard>());
    let Some(topology) = session.config().get_extension::<Topology>() else { return Ok(expr) };
    let (state, scope) = (&topology.state, session.config().get_extension::<Scope>().unwrap_or_default());
    each_type(&mut expr, |name| Some(find_enum(state, &scope, name)?.id));
    let failed = walk_expressions_mut(&mut expr, |part| {
        if let Expr::Function(call) = part
            && let Some(name) = sequence_calls::name_in(call)
        {
            let allowed = find_sequence(state, &scope, name).and_then(|found| {
                let check =
                    |access| ClusterState::check_sequence_use(access, &found, &[Privilege::Usage, Privilege::Update]);
                guard.as_ref().map_or(Ok(()), |guard| check(guard.access())).map(|()| found.id)
            });
            match allowed {
                Ok(id) => *name = format!("#{id}"),
                Err(error) => return ControlFlow::Break(error),
            }
            if let Some(lower) = call.name.0.last().and_then(|part| part.as_ident()).map(|own| own.value.to_lowercase())
            {
                call.name = ObjectName::from(vec![Ident::new(lower)]);
            }
        }
        ControlFlow::Continue(())
    });
    failed.break_value().map_or(Ok(expr), Err)
}

/// A name for SQL, with its schema unless that is `public`.
#[must_use]
pub fn name_outside_public(name: &TableName) -> String {
    match name.schema == DEFAULT_SCHEMA || name.is_temporary() {
        true => quote_ident(&name.table),
        false => format!("{}.{}", quote_ident(&name.schema), quote_ident(&name.table)),
    }
}

/// Stored SQL as it is shown. `type_name` and `sequence_name` write the names in place of the IDs.
#[must_use]
pub fn with_names(
    state: &ClusterState,
    sql: &str,
    type_name: &dyn Fn(&TableName) -> String,
    sequence_name: &dyn Fn(&TableName) -> String,
) -> String {
    if !sql.contains(ENUM_SCHEMA) && !sql.contains("'#") {
        return sql.to_owned();
    }
    let (tokens, mut shown, mut done) = (Vec::from_iter(significant(sql)), String::new(), 0);
    for three in tokens.windows(3) {
        let [first, middle, last] = three else { continue };
        let id = |text: Option<&str>| text?.parse::<u32>().ok();
        let of_type =
            id(first.text.strip_prefix(ENUM_SCHEMA)).filter(|_| middle.is(".")).and_then(|id| state.enum_type(id));
        let of_sequence = id(last.text.strip_prefix("'#").and_then(|rest| rest.strip_suffix('\'')))
            .filter(|_| middle.is("("))
            .and_then(|id| state.sequence(id));
        let (start, name) = match (of_type, of_sequence) {
            (Some(own), _) => (first.start, type_name(&own.name)),
            (_, Some(own)) => (last.start, format!("'{}'::regclass", sequence_name(&own.name).replace('\'', "''"))),
            _ => continue,
        };
        shown += sql.get(done..start).unwrap_or_default();
        shown += &name;
        done = last.start + last.text.len();
    }
    shown + sql.get(done..).unwrap_or_default()
}
