//! What an error of the query engine means to whoever sent the statement: its kind, its condition, and one sentence.
use arrow::error::ArrowError;
use datafusion::{
    common::{Column, SchemaError},
    error::DataFusionError,
    logical_expr::sqlparser::parser::ParserError,
};

use super::{
    Condition, Error, ErrorKind, causes, store_kind,
    texts::{self, DECORRELATED, wording},
    variant::{self, Variant},
};

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        let resolved = causes(&error).any(|cause| match cause.downcast_ref::<DataFusionError>() {
            Some(DataFusionError::Context(context, _)) => context.starts_with(texts::OPTIMIZER_RULE),
            _ => false,
        });
        classify(&error, resolved)
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Self {
        Self::from(DataFusionError::from(error))
    }
}

impl Error {
    /// As `From`, for an error that arose after the statement's names were resolved, so that none of them is at fault.
    #[must_use]
    pub fn from_resolved_plan(error: &DataFusionError) -> Self {
        classify(error, true)
    }
}

fn classify(error: &DataFusionError, resolved: bool) -> Error {
    for cause in causes(error) {
        if let Some(own) = cause.downcast_ref::<Error>() {
            return own.clone();
        }
        if let Some(status) = cause.downcast_ref::<tonic::Status>() {
            return texts::status::of(status.code(), status.message()).with_details_of(status);
        }
    }
    match error.find_root() {
        DataFusionError::SchemaError(error, _) => of_names(error, resolved),
        DataFusionError::SQL(error, _) => of_syntax(error),
        root => of_root(root),
    }
}

fn of_root(root: &DataFusionError) -> Error {
    let (variant, message) = variant::of(root);
    let own = matches!(variant, Variant::External | Variant::Exhausted).then(|| Error::from_marked(&message));
    if let Some(known) = own.flatten().or_else(|| texts::known(variant, &message)) {
        return known;
    }
    let kind = match (variant, root) {
        (Variant::Exhausted, _) => {
            return Error::exhausted(wording::plain(&format!("resources exhausted: {message}")));
        }
        (Variant::NotImplemented, _) => return Error::unsupported(wording::not_implemented(&message)),
        (Variant::Internal, _) => ErrorKind::Internal,
        (_, DataFusionError::ObjectStore(e)) => store_kind(e),
        (
            _,
            // A file that somebody else wrote; Ancho's own are not Parquet.
            DataFusionError::ParquetError(_)
            | DataFusionError::Plan(_)
            | DataFusionError::Configuration(_)
            | DataFusionError::ArrowError(..)
            // What a value did to a function is the statement's fault.
            | DataFusionError::Execution(_),
        ) => ErrorKind::Invalid,
        _ => ErrorKind::Internal,
    };
    Error::new(kind, wording::plain(&message))
}

/// How columns begin that statements do not name.
const HIDDEN: &str = "__ancho";

/// Starts the mark of a column whose name another one has, too.
const MARK: char = '\u{2063}';

/// Most columns named as those that there are.
const NAMED_COLUMNS: usize = 12;

fn of_names(error: &SchemaError, resolved: bool) -> Error {
    match error {
        SchemaError::FieldNotFound { field, valid_fields }
            if resolved
                && valid_fields.iter().chain([&**field]).any(|name| name.flat_name().contains(DECORRELATED)) =>
        {
            Error::unsupported("a correlated subquery of this form is not supported; write it as a join")
        }
        SchemaError::FieldNotFound { field, valid_fields } => {
            let name = field.quoted_flat_name();
            let hidden = |name: &str| name.starts_with(HIDDEN) || name.contains(MARK);
            let shown = valid_fields.iter().filter(|field| !hidden(&field.name));
            let mut names: Vec<String> = shown.map(|field| field.quoted_flat_name()).collect();
            names.dedup();
            let unquoted = field.name.to_lowercase();
            let same = valid_fields.iter().find(|valid| valid.name.to_lowercase() == unquoted);
            let advice = match same {
                Some(same) if same.name != field.name => {
                    format!("{} is there, whose name has to be written like this", same.quoted_flat_name())
                }
                _ if names.is_empty() => "there are no columns here".to_owned(),
                _ if names.len() > NAMED_COLUMNS => {
                    format!("there are {} and {} more", names[..NAMED_COLUMNS].join(", "), names.len() - NAMED_COLUMNS)
                }
                _ => format!("there are {}", names.join(", ")),
            };
            let condition =
                if lacks_table(field, valid_fields) { Condition::UnknownTable } else { Condition::UnknownColumn };
            Error::invalid(format!("column {name} does not exist here; {advice}")).with(condition).naming(&name)
        }
        SchemaError::AmbiguousReference { field } if field.relation.is_some() => {
            let name = field.quoted_flat_name();
            Error::invalid(format!(
                "column {name} is there twice where the statement refers to it; give one an alias, or its table another name"
            ))
            .with(Condition::AmbiguousColumn)
        }
        SchemaError::AmbiguousReference { field } => {
            let name = field.quoted_flat_name();
            Error::invalid(format!("column {name} is ambiguous: several tables or columns here have that name; write the table before it, or give one an alias"))
                .with(Condition::AmbiguousColumn)
                .naming(&name)
        }
        SchemaError::DuplicateQualifiedField { qualifier, .. } => {
            let table = qualifier.to_quoted_string();
            Error::invalid(format!("two tables here are called {table}; give one an alias"))
                .with(Condition::DuplicateAlias)
        }
        SchemaError::DuplicateUnqualifiedField { name } => {
            Error::invalid(format!("two columns here are called {name:?}; give one an alias"))
                .with(Condition::DuplicateColumn)
        }
    }
}

/// Whether the column is there under another qualifier, and its own is not. The tables of outer queries are not `known`.
fn lacks_table(column: &Column, known: &[Column]) -> bool {
    let Some(table) = &column.relation else { return false };
    known.iter().any(|other| other.relation.is_some() && other.name == column.name)
        && known.iter().filter_map(|other| other.relation.as_ref()).all(|other| other.table() != table.table())
}

fn of_syntax(error: &ParserError) -> Error {
    match error {
        ParserError::TokenizerError(text) | ParserError::ParserError(text) => {
            Error::invalid(format!("syntax error: {}", wording::lower_case(text.trim())))
                .with(Condition::Syntax)
                .with_parser_position()
        }
        ParserError::RecursionLimitExceeded => {
            Error::invalid("expressions are nested too deep; write the statement with fewer levels")
                .with(Condition::TooComplex)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cast(text: &str) -> DataFusionError {
        DataFusionError::ArrowError(Box::new(ArrowError::CastError(text.into())), None)
    }

    #[test]
    fn errors_of_the_engine_are_told_without_their_way_through_it() {
        let deep = DataFusionError::Context(
            "Optimizer rule 'x' failed".into(),
            Box::new(cast("Can't cast value 300 to type Int8")),
        );
        let syntax = ParserError::ParserError("Expected: an expression, found: EOF".into());
        let missing = SchemaError::FieldNotFound {
            field: Box::new(Column::from_name("nam")),
            valid_fields: vec![Column::new(Some("t"), "id"), Column::new(Some("t"), "Name")],
        };
        let folded = SchemaError::FieldNotFound {
            field: Box::new(Column::from_name("name")),
            valid_fields: vec![Column::new(Some("t"), "id"), Column::new(Some("t"), "Name")],
        };
        for (error, state, text) in [
            (deep, "22003", "300 does not fit type Int8"),
            (
                DataFusionError::SQL(Box::new(syntax), None),
                "42601",
                "syntax error: expected: an expression, found: EOF",
            ),
            (
                DataFusionError::SchemaError(Box::new(missing), Box::new(None)),
                "42703",
                "column nam does not exist here; there are t.id, t.\"Name\"",
            ),
            (
                DataFusionError::SchemaError(Box::new(folded), Box::new(None)),
                "42703",
                "column name does not exist here; t.\"Name\" is there, whose name has to be written like this",
            ),
            (
                DataFusionError::Collection(vec![DataFusionError::Plan("table 'ancho.public.t' not found".into())]),
                "42P01",
                "table t does not exist",
            ),
            (DataFusionError::NotImplemented("Odd things".into()), "0A000", "not supported: odd things"),
            (DataFusionError::Internal("index out of bounds".into()), "XX000", "index out of bounds"),
        ] {
            let told = Error::from(error);
            assert_eq!((told.sqlstate(), told.message.as_str()), (state, text));
        }
    }

    #[test]
    fn a_wrong_qualifier_is_an_unknown_table_however_many_columns_there_are() {
        for (table, column, state) in [("u", "c19", "42P01"), ("t", "c20", "42703")] {
            let valid_fields = (0..20).map(|at| Column::new(Some("t"), format!("c{at}"))).collect();
            let field = Box::new(Column::new(Some(table), column));
            let error = of_names(&SchemaError::FieldNotFound { field, valid_fields }, false);
            assert_eq!(error.sqlstate(), state);
        }
    }

    #[test]
    fn a_lost_peer_is_unavailable_wherever_it_was_noticed() {
        let near = DataFusionError::External(Box::new(tonic::Status::unavailable("tcp connect error")));
        let far = DataFusionError::Execution("External error: code: 'The service is currently unavailable'".into());
        for error in [near, far] {
            assert_eq!(Error::from(error).kind, ErrorKind::Unavailable);
        }
        for text in ["Divide by zero error", "Cannot cast string 'connection reset' to value of Int32 type"] {
            assert_eq!(Error::from(DataFusionError::Execution(text.into())).kind, ErrorKind::Invalid);
        }
    }
}
