//! Calls and operators in forms that the engine does not run, as others which mean the same.
//!
//! * `LIKE … ESCAPE '!'`: the pattern with backslashes, the only escape that the engine knows
//! * `lag(a, 1, b)`: a default that is no constant is chosen where there is no row that far away
use ancho_core::error::{Condition, Error, Result};
use datafusion::logical_expr::sqlparser::ast::{
    Expr, Function, FunctionArgumentList, FunctionArguments, NullTreatment, Value,
};

use super::shorthands::case;
use crate::syntax::{argument, contains, function, plain, string};

pub(crate) fn bad_escape(escape: &str) -> Error {
    Error::invalid(format!("ESCAPE takes one character, or '' for none; it is {escape}")).with(Condition::BadArgument)
}

pub(crate) fn with_backslashes(pattern: &mut Box<Expr>, escape: &str) -> Result<()> {
    let mut letters = escape.chars();
    let (escape, None) = (letters.next(), letters.next()) else { return Err(bad_escape(&format!("'{escape}'"))) };
    if escape == Some('\\') {
        return Ok(());
    }
    if let Expr::Value(value) = pattern.as_mut()
        && let Value::SingleQuotedString(text) = &mut value.value
    {
        *text = literal_with_backslashes(text, escape)?;
        return Ok(());
    }
    let replaced = |text: Expr, from: &str, to: &str| function("replace", vec![text, string(from), string(to)]);
    let plain = replaced(pattern.as_ref().clone(), "\\", "\\\\");
    **pattern = match escape.map(String::from) {
        None => plain,
        // An escape that is escaped itself is kept apart meanwhile.
        Some(escape) => {
            let apart = replaced(plain, &escape.repeat(2), APART);
            replaced(replaced(apart, &escape, "\\"), APART, &escape)
        }
    };
    Ok(())
}

/// Stands for a character in the middle of a replacement. No keyboard writes it.
const APART: &str = "\u{2064}";

fn literal_with_backslashes(pattern: &str, escape: Option<char>) -> Result<String> {
    let mut text = String::with_capacity(pattern.len());
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        let letter = if Some(letter) == escape {
            let escaped = letters.next().ok_or_else(|| {
                Error::invalid(format!("the pattern '{pattern}' ends in its escape character"))
                    .with(Condition::BadArgument)
            })?;
            if matches!(escaped, '%' | '_') {
                text.push('\\');
            }
            escaped
        } else {
            letter
        };
        if letter == '\\' {
            text.push('\\');
        }
        text.push(letter);
    }
    Ok(text)
}

/// `lag` and `lead` with a default that depends on the row.
pub(crate) fn chosen_default(call: &Function) -> Option<Expr> {
    let name = call.name.to_string().to_lowercase();
    if !matches!(name.as_str(), "lag" | "lead") || call.over.is_none() {
        return None;
    }
    let FunctionArguments::List(list) = &call.args else { return None };
    let [value, distance, default] = list.args.as_slice() else { return None };
    let (value, distance, default) = (plain(value)?, plain(distance)?, plain(default)?);
    let depends_on_rows = |part: &Expr| {
        matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Function(_) | Expr::Subquery(_))
    };
    if !contains(default, depends_on_rows) {
        return None;
    }
    let ignores_nulls = call.null_treatment == Some(NullTreatment::IgnoreNulls)
        || list.clauses.iter().any(|clause| clause.to_string().to_uppercase() == "IGNORE NULLS");
    let one = Expr::value(Value::Number("1".to_owned(), false));
    let there = if ignores_nulls {
        // Rows with a value are counted only.
        let condition = Expr::IsNotNull(Box::new(Expr::Nested(Box::new(value.clone()))));
        case(None, vec![(condition, one)], None)
    } else {
        one
    };
    let away = |value: Expr| {
        let args = vec![value, distance.clone()];
        let args = FunctionArguments::List(FunctionArgumentList {
            args: args.into_iter().map(argument).collect(),
            ..list.clone()
        });
        Expr::Function(Function { args, ..call.clone() })
    };
    let is_missing = Expr::IsNull(Box::new(away(there)));
    Some(case(None, vec![(is_missing, default.clone())], Some(away(value.clone()))))
}
