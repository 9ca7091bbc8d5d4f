//! Finds the part of a definition that an error is about.
//!
//! The checks of definitions know names and texts, but no spans. So a failed check is repeated with fewer parts.
use std::{collections::HashSet, ops::ControlFlow, sync::Arc};

use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    walk::walk_expressions,
};
use arrow::datatypes::Schema;
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::{
        ast::{
            ArrayElemTypeDef, ColumnDef, CreateTable, CreateTableOptions, DataType, Expr, Ident, PrimaryKeyConstraint,
            Spanned, TableConstraint, UniqueConstraint, WrappedCollection,
        },
        tokenizer::Span,
    },
};
use futures::FutureExt;

use super::ddl::{CreateRequest, create_request, members};

/// Most parts of a list that are tried one by one.
pub(super) const MAX_PARTS: usize = 100;

/// Runs `check` on a list. Its error is at the last part that it fails only with, or else at the first that causes it alone.
pub(super) fn checked<T: Clone, U>(
    parts: &[T],
    span: impl Fn(&T) -> Span,
    check: impl Fn(&[T]) -> Result<U>,
) -> Result<U> {
    check(parts).map_err(|error| {
        let (tried, causes) = (parts.len().min(MAX_PARTS), |some: &[T]| check(some).is_err_and(|own| own == error));
        let found = (0..tried).rfind(|&at| check(&[&parts[..at], &parts[at + 1..]].concat()).is_ok());
        let found = found.or_else(|| (0..tried).find(|&at| causes(&parts[at..=at]) && !causes(&[])));
        // A position of its own would be one in the text of a value.
        error.at_position(None).at(found.map_or(Span::empty(), |at| span(&parts[at])))
    })
}

/// The first name that is none of the columns, or else the first that is repeated.
pub(super) fn wrong_column(names: &[Ident], columns: &Schema) -> Option<Span> {
    let mut seen = HashSet::new();
    let unknown = names.iter().find(|name| columns.column_with_name(&folded(name)).is_none());
    unknown.or_else(|| names.iter().find(|name| !seen.insert(folded(name)))).map(|name| name.span)
}

/// The first name in an expression that is none of the columns, or else the whole expression.
pub(super) fn in_expression(expr: &Expr, columns: &Schema) -> Span {
    let unknown = walk_expressions(expr, |part| match part {
        Expr::Identifier(name) if columns.column_with_name(&folded(name)).is_none() => ControlFlow::Break(name.span),
        _ => ControlFlow::Continue(()),
    });
    unknown.break_value().unwrap_or_else(|| expr.span())
}

/// The entries of a list that are names.
pub(super) fn names<'a>(list: impl IntoIterator<Item = &'a Expr>) -> Vec<Ident> {
    list.into_iter()
        .filter_map(|entry| if let Expr::Identifier(name) = entry { Some(name.clone()) } else { None })
        .collect()
}

/// The columns of a primary key or of `UNIQUE`.
pub(super) fn key_columns(constraint: &TableConstraint) -> Vec<Ident> {
    match constraint {
        TableConstraint::PrimaryKey(PrimaryKeyConstraint { columns, .. })
        | TableConstraint::Unique(UniqueConstraint { columns, .. }) => {
            names(columns.iter().map(|key| &key.column.expr))
        }
        _ => Vec::new(),
    }
}

/// The type of a column. One that the parser knows has no span, so the column's name stands for it.
pub(super) fn of_type(column: &ColumnDef) -> Span {
    let mut written = &column.data_type;
    loop {
        match written {
            DataType::Array(ArrayElemTypeDef::AngleBracket(of) | ArrayElemTypeDef::SquareBracket(of, _)) => {
                written = of.as_ref();
            }
            DataType::Custom(name, _) => return name.span(),
            _ => return column.name.span,
        }
    }
}

/// As [`create_request`]. An error is at the last of the fewest leading parts that cause it.
pub(super) async fn located_request(session: &SessionState, mut create: CreateTable) -> Result<CreateRequest> {
    let error = match create_request(session, create.clone(), None).boxed().await {
        Err(error) if !error.has_position() => error,
        other => return other,
    };
    // The query would not fit fewer columns.
    create.query.take_if(|_| !create.columns.is_empty());
    let mut columns = Arc::new(Schema::empty());
    let whole = Cut::of(&create, usize::MAX, &error, &columns).1;
    // Options may need each other, so the first trial tells whether any is at fault.
    let (mut low, mut count, mut high) = (0, whole.before_options, whole.kept + 1);
    while low < high {
        let first = Cut::of(&create, count, &error, &columns).0;
        match create_request(session, first, None).boxed().await {
            Err(own) if own == error => high = count,
            Err(_) => low = count + 1,
            Ok(request) => (low, columns) = (count + 1, request.table.schema.0),
        }
        count = low.midpoint(high);
    }
    let span = if low > whole.kept { Span::empty() } else { Cut::of(&create, low, &error, &columns).1.last };
    Err(error.at(span))
}

/// The leading parts of a `CREATE TABLE`, in an order in which none needs a later one.
struct Cut {
    most: usize,
    kept: usize,
    before_options: usize,
    /// Where `error` would be in the last one.
    last: Span,
}

impl Cut {
    fn of(create: &CreateTable, most: usize, error: &Error, columns: &Schema) -> (CreateTable, Self) {
        use CreateTableOptions::{Options, Plain, TableProperties, With};
        let (mut create, mut cut) = (create.clone(), Self { most, kept: 0, before_options: 0, last: Span::empty() });
        let is_of_name = error.has_condition(Condition::DuplicateColumn);
        cut.keep(&mut create.columns, |column| if is_of_name { column.name.span } else { of_type(column) });
        for ColumnDef { name, options, .. } in &mut create.columns {
            cut.keep(options, |option| if option.span() == Span::empty() { name.span } else { option.span() });
        }
        cut.keep(&mut create.constraints, |key| wrong_column(&key_columns(key), columns).unwrap_or_else(|| key.span()));
        let mut list = create.partition_by.take().map(|all| members(*all)).unwrap_or_default();
        cut.keep(&mut list, |expr| in_expression(expr, columns));
        create.partition_by = Some(Box::new(Expr::Tuple(list)));
        if let Some(WrappedCollection::NoWrapping(all) | WrappedCollection::Parentheses(all)) = create.cluster_by.take()
        {
            let mut list = Vec::from_iter(all.into_iter().flat_map(members));
            cut.keep(&mut list, Spanned::span);
            create.cluster_by = (!list.is_empty()).then_some(WrappedCollection::Parentheses(list));
        }
        let mut order = Vec::from_iter(create.order_by.take());
        cut.keep(&mut order, |keys| Span::union_iter(keys.iter().map(Spanned::span)));
        (create.order_by, cut.before_options) = (order.pop(), cut.kept);
        if let With(list) | Options(list) | Plain(list) | TableProperties(list) = &mut create.table_options {
            cut.keep(list, Spanned::span);
        }
        (create, cut)
    }

    fn keep<T>(&mut self, list: &mut Vec<T>, span: impl Fn(&T) -> Span) {
        list.truncate(self.most - self.kept);
        self.kept += list.len();
        self.last = list.last().map_or(self.last, span);
    }
}
