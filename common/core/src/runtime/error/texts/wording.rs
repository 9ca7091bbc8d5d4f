//! Rewords library messages for whoever sent the statement. Where a meaning depends on more than the start of a
//! message, it is read from the fixed end; searching inside only changes the wording.
use crate::runtime::error::{Condition, DECIMAL_ADVICE, Error, beyond_nanoseconds, is_misspelling};

/// Functions, each with its names in other systems.
const EQUIVALENTS: [(&str, &[&str]); 8] = [
    ("length", &["strlen"]),
    ("string_agg", &["group_concat"]),
    ("array_agg", &["collect_list"]),
    ("now", &["getdate", "sysdate"]),
    ("random", &["rand"]),
    ("upper", &["ucase"]),
    ("lower", &["lcase"]),
    ("strpos", &["charindex", "locate"]),
];

/// A message on one line, without DataFusion's request to report a bug.
fn one_line(message: &str) -> String {
    let message = message.split("\nThis issue was likely caused by a bug in DataFusion").next().unwrap_or_default();
    let message = message.split("\n\nbacktrace:").next().unwrap_or_default();
    message.split('\n').map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join(" ")
}

/// A text as the rest of a sentence: its first word in lower case, unless it is a name.
pub(crate) fn lower_case(text: &str) -> String {
    let word = text.split([' ', ':', ',']).next().unwrap_or_default();
    let mut letters = word.chars();
    match letters.next() {
        Some(first) if first.is_uppercase() && letters.clone().all(char::is_lowercase) => {
            first.to_lowercase().chain(text.chars().skip(1)).collect()
        }
        _ => text.to_owned(),
    }
}

/// A message as Ancho writes them: one line, starting in lower case.
pub(crate) fn plain(message: &str) -> String {
    lower_case(&one_line(message))
}

/// What follows the first `start`, up to the last `end`.
fn between<'a>(message: &'a str, start: &str, end: &str) -> &'a str {
    let rest = message.split_once(start).map_or(message, |(_, rest)| rest);
    rest.rsplit_once(end).map_or(rest, |(inner, _)| inner)
}

pub(super) fn division_by_zero(_: &str) -> Error {
    Error::invalid("division by zero; where the divisor may be 0, nullif(divisor, 0) gives NULL instead")
        .with(Condition::DivisionByZero)
}

/// `Cannot cast string 'x' to value of Int32 type`. The type follows the value, so it is read from the end.
pub(super) fn unreadable(message: &str) -> Error {
    let Some((value, to)) = message.rsplit_once("' to value of ") else {
        return Error::invalid(plain(message)).with(Condition::BadCast);
    };
    let value = one_line(value.split_once('\'').map_or(value, |(_, value)| value));
    no_value_of(&value, to.trim_end_matches(" type"))
}

/// The error for a string that is no value of a type. PostgreSQL tells apart one that has the type's form but is out of range.
fn no_value_of(text: &str, to: &str) -> Error {
    let error = Error::invalid(format!("'{text}' cannot be read as {to}"));
    if ["Date", "Time", "Interval", "Duration"].iter().any(|name| to.starts_with(name)) {
        return bad_date_time(error, text);
    }
    let is_integer = to.starts_with("Int") && text.parse::<i128>().is_ok();
    error.with(if is_integer { Condition::NumberOutOfRange } else { Condition::BadCast })
}

fn bad_date_time(error: Error, text: &str) -> Error {
    let has_only_fields = (text.contains(':') || text.matches('-').count() == 2)
        && text.split(['-', ':', ' ', '.']).all(|field| field.parse::<u32>().is_ok());
    error.with(if has_only_fields { Condition::DateTimeOverflow } else { Condition::BadDateTime })
}

/// `Error parsing timestamp from 'x': error parsing date`
pub(super) fn unreadable_timestamp(message: &str) -> Error {
    let value = one_line(between(message, " from ", ": "));
    bad_date_time(Error::invalid(format!("{value} cannot be read as a timestamp")), value.trim_matches('\''))
}

pub(super) fn unknown_date_part(message: &str) -> Error {
    Error::invalid(format!(
        "{:?} is no part of a date or time; use year, quarter, month, week, day, dow, doy, hour, minute, second, \
         millisecond, microsecond, nanosecond or epoch",
        between(message, "'", "' not supported")
    ))
    .with(Condition::BadArgument)
}

/// Some functions print the regex crate's error in its debug form, between rulers.
pub(super) fn bad_regex(message: &str) -> Error {
    let message = message.trim_start_matches("failed to call 'regex_match_dyn_scalar' Compute error: ");
    let ruler = |line: &&str| line.len() > 40 && line.chars().all(|c| c == '~');
    let inner: Vec<&str> = message.lines().skip_while(|l| !ruler(l)).skip(1).take_while(|l| !ruler(l)).collect();
    let message = if inner.is_empty() { plain(message) } else { plain(&inner.join("\n")) };
    Error::invalid(message).with(Condition::BadPattern)
}

fn does_not_fit(what: &str) -> Error {
    Error::out_of_range(format!("{what} does not fit its type; cast to a larger one first"))
}

/// `Overflow happened on: 127 + 1`, `Int8Array overflow on abs(-128)`
pub(super) fn overflow(message: &str) -> Error {
    let what = message.split_once("Overflow happened on").or(message.split_once("overflow on"));
    does_not_fit(&one_line(what.map_or(message, |(_, what)| what.trim_start_matches([':', ' ']))))
}

pub(super) fn average_overflow(_: &str) -> Error {
    does_not_fit("an average")
}

/// `Cannot cast to Decimal128(38, 20). Overflowing on 4000`, whose number may lack its decimal point.
pub(super) fn decimal_overflow(message: &str) -> Error {
    Error::out_of_range(format!(
        "a number does not fit type DECIMAL({}); {DECIMAL_ADVICE}",
        between(message, "(", ").")
    ))
}

/// `Can't cast value 300 to type Int8`
pub(super) fn too_large(message: &str) -> Error {
    let to = message.rsplit_once(" to type ").map_or("", |(_, to)| to);
    Error::out_of_range(format!("{} does not fit type {to}", between(message, " value ", " to type ")))
}

/// `Cannot cast {value} to {type}`, of a window frame's bound, can start alike. The fixed end tells them apart.
pub(super) fn timestamp_out_of_range(message: &str) -> Error {
    if message.ends_with(": converted value exceeds the representable i64 range") {
        return beyond_nanoseconds();
    }
    Error::invalid(plain(message))
}

pub(super) fn unknown_table(message: &str) -> Error {
    let table = between(message, "'", "' not found");
    let name = table.strip_prefix("ancho.").unwrap_or(table);
    let name = name.strip_prefix("public.").unwrap_or(name);
    Error::unknown_table(&one_line(name))
}

/// `Invalid function 'flor'.\nDid you mean 'floor'?`
pub(super) fn unknown_function(message: &str) -> Error {
    // DataFusion names the nearest function, however far that is.
    let (called, nearest) = message.rsplit_once("\nDid you mean '").unwrap_or((message, ""));
    let (called, nearest) = (one_line(between(called, "'", "'")), nearest.trim_end_matches(['\'', '?']));
    let equivalent = EQUIVALENTS.iter().find(|(_, others)| others.contains(&called.as_str())).map(|(name, _)| *name);
    let meant = equivalent.or(is_misspelling(&called, nearest).then_some(nearest));
    let advice = meant.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
    Error::invalid(format!("function {called} does not exist{advice}")).with(Condition::UnknownFunction).naming(&called)
}

/// DataFusion lists every signature of the function; what was given says more.
pub(super) fn wrong_arguments(message: &str) -> Error {
    let message = one_line(message);
    let message = message.trim_start_matches("Internal error: ").trim_start_matches("Execution error: ");
    let text = if let Some((function, forms)) = message.split_once("failed to match any signature, errors: ") {
        format!("{} does not take {}", lower_case(function.trim_end()), received(forms))
    } else if let Some((before, call)) = message.split_once("No function matches the given name and argument types '") {
        let call = call.split_once("'. ").map_or(call, |(call, _)| call);
        match before.trim_end_matches([' ', '.']).rsplit_once(" expects ") {
            Some((function, count)) => format!("{} expects {count}", lower_case(function)),
            None => return no_such_call(call),
        }
    } else {
        lower_case(message)
    };
    Error::invalid(text).with(Condition::UnknownFunction)
}

/// `call` is a function's name with the types of its arguments.
fn no_such_call(call: &str) -> Error {
    let condition = match call.split_once('(') {
        // In PostgreSQL these are syntax, and no functions.
        Some(("coalesce" | "array_element", _)) => Condition::TypeMismatch,
        _ => Condition::UnknownFunction,
    };
    Error::invalid(format!("there is no function {call}; cast the arguments to types that it takes")).with(condition)
}

/// What the errors of a function's signatures say was given: a type if one names it, otherwise the number of arguments.
fn received(errors: &str) -> String {
    let mut given = "these arguments".to_owned();
    for rest in errors.split("but received ").skip(1) {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        if digits == 0 {
            let end = [" (DataType: ", ",Error ", "."].into_iter().filter_map(|end| rest.find(end)).min();
            return rest[..end.unwrap_or(rest.len())].to_owned();
        }
        given = format!("{} argument(s)", &rest[..digits]);
    }
    given
}

/// One other message starts with a quoted name, and the user chooses that name. Its fixed end tells it apart.
pub(super) fn no_arguments(message: &str) -> Error {
    if message.ends_with(NO_VARIABLE) { unknown_variable(message) } else { wrong_arguments(message) }
}

const NO_VARIABLE: &str = "' is not a variable which can be viewed with 'SHOW'";

/// For any message that starts with a quoted name.
pub(super) fn unknown_variable(message: &str) -> Error {
    let error = Error::invalid(plain(message));
    if message.ends_with(NO_VARIABLE) { error.with(Condition::UnknownObject) } else { error }
}

pub(super) fn unknown_type(message: &str) -> Error {
    let name = one_line(message.trim_start_matches("Unsupported SQL type "));
    let error = Error::invalid(format!("type {name} does not exist, or is not supported"));
    if name.split(['(', ' ']).next() == Some("INTERVAL") {
        error.with(Condition::NotSupported)
    } else {
        error.with(Condition::UnknownObject).naming(&name)
    }
}

pub(super) fn substring_without_position(_: &str) -> Error {
    Error::invalid("substring needs a position: write substring(text FROM 2 FOR 3)").with(Condition::Syntax)
}

pub(super) fn subquery(message: &str) -> Error {
    let error = Error::unsupported("a subquery in this place is not supported; write it as a join");
    let is_aggregate =
        message.split_once(" expression ").is_some_and(|(_, tree)| tree.starts_with("AggregateFunction("));
    if is_aggregate { error.with(Condition::Grouping) } else { error }
}

pub(super) fn frame_interval(_: &str) -> Error {
    Error::unsupported("an interval in a window frame must be a constant, such as INTERVAL '1' DAY")
}

/// The message of a `NotImplemented` error. The planner prints what it does not plan as a syntax tree, whose first word
/// says what it is.
pub(crate) fn not_implemented(message: &str) -> String {
    let message = one_line(message);
    let tree = match message.strip_prefix("Unsupported ast node ") {
        Some(tree) => tree.strip_prefix("in sqltorel: ").unwrap_or(tree),
        None if message.contains("Span(Location(") => {
            message.rsplit_once("Unsupported").map_or(message.as_str(), |(_, rest)| rest)
        }
        None if message.ends_with("not currently supported") || message.ends_with("not supported") => {
            return lower_case(&message);
        }
        None => return format!("not supported: {}", lower_case(&message)),
    };
    let word = tree.split(['{', '(']).next().unwrap_or_default().trim();
    let word = word.rsplit([' ', ':']).next().unwrap_or_default();
    let mut name = String::new();
    for letter in word.chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push(' ');
        }
        name.extend(letter.to_uppercase());
    }
    let what = if name.is_empty() { "this form of SQL" } else { &name };
    format!("{what} is not supported")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_out_of_range_has_another_sqlstate_than_a_malformed_one() {
        for (text, to, state) in [
            ("99999999999", "Int32", "22003"),
            ("x", "Int32", "22P02"),
            ("2024-02-30", "Date32", "22008"),
            ("x", "Date32", "22007"),
        ] {
            let received = Error::from(tonic::Status::from(no_value_of(text, to)));
            assert_eq!(received.sqlstate(), state, "{text}");
        }
    }
}
