//! Parameters with names, as `$city`. The planner gets them numbered in the order of their first use.
use std::{borrow::Cow, collections::HashMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    sql_text::{Group, Kind, Scanner, Text},
};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema, SchemaRef},
};

/// The statement with `$1`, `$2`, … for its names, and those.
pub(crate) fn numbered(sql: Text) -> Result<(Text, Vec<String>)> {
    let (mut names, mut numbers) = (Vec::new(), HashMap::new());
    // An unquoted password must reach the parser as it is, to be hidden in its error.
    if !sql.split('$').skip(1).any(is_name) || sql.verb().group() == Group::Users {
        return Ok((sql, names));
    }
    let text = replaced(&sql, "$", |name| {
        let number = *numbers.entry(name.to_owned()).or_insert_with(|| {
            names.push(name.to_owned());
            names.len()
        });
        Some(format!("${number}"))
    });
    if !names.is_empty() && !sql.placeholders().is_empty() {
        return Err(Error::invalid("the statement mixes named and positional placeholders; use one kind"));
    }
    Ok((if names.is_empty() { sql } else { Text::new(&text) }, names))
}

/// Replaces each name that follows `sign`, together with the sign, outside of strings and comments.
pub(crate) fn replaced(sql: &str, sign: &str, mut by: impl FnMut(&str) -> Option<String>) -> String {
    let (mut text, mut after_sign) = (String::with_capacity(sql.len()), false);
    for token in Scanner::DEFAULT.tokens(sql) {
        if after_sign
            && token.kind == Kind::Word
            && is_name(token.text)
            && let Some(replacement) = by(token.text)
        {
            text.truncate(text.len() - sign.len());
            text.push_str(&replacement);
        } else {
            text.push_str(token.text);
        }
        // Not in a name, a cast, a slice or a struct.
        let joins = if sign == ":" { "_:'\")]" } else { "_$#@" };
        after_sign =
            token.text == sign && !sql[..token.start].ends_with(|c: char| c.is_alphanumeric() || joins.contains(c));
    }
    text
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

pub(crate) fn with_names(wanted: SchemaRef, names: &[String]) -> SchemaRef {
    if names.is_empty() || names.len() != wanted.fields().len() {
        return wanted;
    }
    let fields =
        wanted.fields().iter().zip(names).map(|(field, name)| field.as_ref().clone().with_name(format!("${name}")));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

pub(crate) fn name_of(parameter: &Field) -> &str {
    parameter.name().trim_start_matches('$')
}

/// Bound columns in the order of the parameters, if both have names.
pub(crate) fn in_order<'a>(given: &'a RecordBatch, wanted: &Schema) -> Result<Cow<'a, RecordBatch>> {
    let columns = given.schema_ref().fields();
    let has_names = wanted.fields().first().is_some_and(|first| first.name().strip_prefix('$').is_some_and(is_name));
    if !has_names || !columns.iter().any(|column| is_name(name_of(column))) {
        return Ok(Cow::Borrowed(given));
    }
    let positions: HashMap<&str, usize> =
        columns.iter().enumerate().map(|(at, column)| (name_of(column), at)).collect();
    let order =
        wanted.fields().iter().map(|field| positions.get(name_of(field)).copied().ok_or_else(|| unbound(field)));
    let ordered = given.project(&order.collect::<Result<Vec<_>>>()?);
    ordered.map(Cow::Owned).map_err(|error| Error::internal(error.to_string()))
}

pub(crate) fn unbound(parameter: &Field) -> Error {
    Error::invalid(format!("no value was given for the parameter {}", parameter.name()))
}
