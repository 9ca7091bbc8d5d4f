//! Calls of `read_parquet`, `read_csv`, `read_json` and `read_vortex`. Opening files is asynchronous and DataFusion's table
//! functions are not, so the calls are taken out of the syntax tree and opened before it is planned.
use std::{collections::BTreeMap, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    error::{Error, Result},
    source::{Format, SourceSpec, long_option_name},
    walk::Walk,
};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, Spanned, Statement, TableAlias, TableFactor,
    TableFunctionArgs, Value, VisitorMut,
};

use crate::syntax::{argument, string};

const FUNCTIONS: [(&str, Format); 4] = [
    ("read_parquet", Format::Parquet),
    ("read_csv", Format::Csv),
    ("read_json", Format::Jsonl),
    ("read_vortex", Format::Vortex),
];

/// Most different calls in one statement.
const MAX_CALLS: usize = 1000;

/// How the names begin that [`stand_in`] gives.
pub const STAND_IN: &str = "__ancho_files_";

/// Precedes the name of a column in an option whose value is that column's SQL type.
pub const TYPE_OF: &str = "types.";

/// One call, with its arguments as strings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileCall {
    /// The function's name.
    pub function: &'static str,
    /// The format that it reads.
    pub format: Format,
    /// The first argument.
    pub location: String,
    /// The other arguments, by their long names.
    pub options: Vec<(String, String)>,
}

/// The function without arguments that replaces a call. Each call needs its own, since DataFusion compares scans by name.
#[must_use]
pub fn stand_in(index: usize) -> String {
    format!("{STAND_IN}{index}")
}

/// The different calls of a statement. Each is replaced by the [`stand_in`] of its index.
///
/// # Errors
/// `Invalid`: an argument is missing, repeated or not a literal, or there are too many calls.
pub fn take(statement: &mut Statement) -> Result<Vec<FileCall>> {
    let mut calls = Calls(Vec::new());
    match statement.walk_mut(&mut calls) {
        ControlFlow::Continue(()) => Ok(calls.0),
        ControlFlow::Break(error) => Err(error),
    }
}

/// `FROM 'dir/a.csv'` is `FROM read_csv('dir/a.csv') AS a`. A string without such an extension stays the name of a table.
pub(super) fn call_for_file_name(table: &mut TableFactor) {
    let TableFactor::Table { name, alias, args: args @ None, .. } = table else { return };
    let [part] = name.0.as_slice() else { return };
    let Some(Ident { value: location, quote_style: Some('\''), .. }) = part.as_ident() else { return };
    let path = location.split_once('?').filter(|_| location.starts_with("http")).map_or(&**location, |(path, _)| path);
    let file = path.rsplit('/').next().unwrap_or(path).to_lowercase();
    let Some((stem, extension)) = file.trim_end_matches(".gz").trim_end_matches(".zst").rsplit_once('.') else {
        return;
    };
    let function = match extension {
        "csv" | "tsv" => "read_csv",
        "json" | "jsonl" | "ndjson" | "geojson" | "geojsonl" => "read_json",
        "parquet" => "read_parquet",
        "vortex" => "read_vortex",
        _ => return,
    };
    if alias.is_none() && !stem.is_empty() {
        *alias = Some(TableAlias { explicit: true, name: Ident::with_quote('"', stem), columns: Vec::new(), at: None });
    }
    *args = Some(TableFunctionArgs { args: vec![argument(string(location))], settings: None });
    *name = ObjectName::from(vec![Ident::with_span(name.span(), function)]);
}

struct Calls(Vec<FileCall>);

impl VisitorMut for Calls {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        self.replace(table).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

impl Calls {
    fn replace(&mut self, table: &mut TableFactor) -> Result<()> {
        let (name, arguments, alias) = match table {
            TableFactor::Table { name, args: Some(args), alias, .. } => (name, &mut args.args, alias),
            TableFactor::Function { name, args, alias, .. } => (name, args, alias),
            _ => return Ok(()),
        };
        let [part] = name.0.as_slice() else { return Ok(()) };
        let called = part.as_ident().map(folded).unwrap_or_default();
        let Some((function, format)) = FUNCTIONS.into_iter().find(|(function, _)| *function == called) else {
            return Ok(());
        };
        let call = call(function, format, arguments)?;
        let index = self.0.iter().position(|known| *known == call).unwrap_or(self.0.len());
        if index == MAX_CALLS {
            return Err(Error::invalid(format!(
                "a statement can read at most {MAX_CALLS} locations; name many files by a directory or a pattern"
            )));
        }
        if index == self.0.len() {
            self.0.push(call);
        }
        *name = ObjectName::from(vec![Ident::with_span(name.span(), stand_in(index))]);
        arguments.clear();
        if alias.is_none() {
            *alias = Some(TableAlias { explicit: true, name: Ident::new(function), columns: Vec::new(), at: None });
        }
        Ok(())
    }
}

fn call(function: &'static str, format: Format, arguments: &[FunctionArg]) -> Result<FileCall> {
    let wrong = |problem: &str| Error::invalid(format!("{function}: {problem}"));
    let location = match arguments.first() {
        Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value)))) => value.value.clone().into_string(),
        _ => None,
    };
    let location = location.ok_or_else(|| {
        wrong("the first argument must be a string literal that names a file, a directory or a pattern")
    })?;
    let mut options: Vec<(String, String)> = Vec::new();
    for argument in arguments.iter().skip(1) {
        let (name, value) =
            named(argument).ok_or_else(|| wrong("after the location, write options as name => value"))?;
        let more = options_of(&name, value).map_err(|needed| wrong(&format!("option {name} must be {needed}")))?;
        let is_null = |long: &str| long == "csv_null" || long == SourceSpec::NULL_ITEM;
        if more
            .iter()
            .any(|(long, _)| options.iter().any(|(known, _)| known == long || (is_null(known) && is_null(long))))
        {
            return Err(wrong(&format!("option {name} is given twice")));
        }
        options.extend(more);
    }
    Ok(FileCall { function, format, location, options })
}

/// An argument as options with single values. The error says what the value must be.
fn options_of(name: &str, value: &Expr) -> Result<Vec<(String, String)>, &'static str> {
    const TYPES: &str = "a struct with one type for each column that it names, such as {'zip': 'TEXT'}";
    match (long_option_name(name), value) {
        ("types" | "dtypes" | "column_types", _) => {
            let Expr::Dictionary(columns) = value else { return Err(TYPES) };
            let mut types = BTreeMap::new();
            for column in columns {
                let sql = literal(&column.value).ok_or(TYPES)?;
                if types.insert(format!("{TYPE_OF}{}", column.key.value), sql).is_some() {
                    return Err(TYPES);
                }
            }
            Ok(types.into_iter().collect())
        }
        ("csv_null", Expr::Array(list)) => {
            let items = list.elem.iter().map(|item| Some((SourceSpec::NULL_ITEM.to_owned(), literal(item)?)));
            items.collect::<Option<Vec<_>>>().ok_or("a string or a list of strings")
        }
        (long, _) => Ok(vec![(long.to_owned(), literal(value).ok_or("a literal: a string, a number, true or false")?)]),
    }
}

/// `name => value`, `name := value` or `name = value`; the parser takes the last for a comparison.
fn named(argument: &FunctionArg) -> Option<(String, &Expr)> {
    match argument {
        FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => Some((name.value.to_lowercase(), value)),
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::BinaryOp { left, op: BinaryOperator::Eq, right })) => {
            match left.as_ref() {
                Expr::Identifier(name) => Some((name.value.to_lowercase(), right.as_ref())),
                Expr::Value(name) if name.value == Value::Null => Some(("null".to_owned(), right.as_ref())),
                _ => None,
            }
        }
        _ => None,
    }
}

fn literal(value: &Expr) -> Option<String> {
    let Expr::Value(value) = value else { return None };
    match &value.value {
        Value::Number(digits, _) => Some(digits.clone()),
        Value::Boolean(flag) => Some(flag.to_string()),
        other => other.clone().into_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_query;

    fn taken(sql: &str) -> Result<(String, Vec<FileCall>)> {
        let mut statement = Statement::Query(parse_query(sql)?);
        let calls = take(&mut statement)?;
        Ok((statement.to_string(), calls))
    }

    #[test]
    fn calls_are_replaced_and_tables_of_their_name_are_not() {
        let (sql, calls) =
            taken("SELECT * FROM READ_CSV('/a'), read_csv, read_csv('/b') AS b, read_csv('/a') AS c").unwrap();
        assert_eq!(
            sql,
            "SELECT * FROM __ancho_files_0() AS read_csv, read_csv, __ancho_files_1() AS b, __ancho_files_0() AS c"
        );
        assert_eq!(calls.iter().map(|call| call.location.as_str()).collect::<Vec<_>>(), ["/a", "/b"]);
    }

    #[test]
    fn the_name_of_a_file_is_a_call() {
        let mut query = parse_query("SELECT * FROM '/d/A.csv.gz', 's3://b/*.parquet' AS p, 't', \"u.csv\"").unwrap();
        crate::ast::clauses::resolve(&mut query).unwrap();
        assert_eq!(
            query.to_string(),
            "SELECT * FROM read_csv('/d/A.csv.gz') AS \"a\", read_parquet('s3://b/*.parquet') AS p, 't', \"u.csv\""
        );
    }

    #[test]
    fn options_are_named_in_three_ways() {
        let sql = r"SELECT * FROM read_csv('/a', sep => E'\t', Header = false, skip := 2, null = '\N')";
        let (_, calls) = taken(sql).unwrap();
        let options: Vec<_> = calls[0].options.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(
            options,
            [("csv_delimiter", "\t"), ("csv_has_header", "false"), ("csv_skip_rows", "2"), ("csv_null", r"\N")]
        );
    }

    #[test]
    fn wrong_arguments_are_named() {
        for (arguments, problem) in [
            ("", "first argument"),
            ("$1", "first argument"),
            ("'/a' || 'b'", "first argument"),
            ("'/a', ';'", "name => value"),
            ("'/a', delimiter => chr(9)", "option delimiter must be a literal"),
            ("'/a', delimiter => ';', sep => ','", "option sep is given twice"),
            ("'/a', nullstr => ['-', '?'], nullstr => 'NA'", "option nullstr is given twice"),
            ("'/a', types => ['INT']", "option types must be a struct"),
            ("'/a', types => {'a': 'INT', 'a': 'TEXT'}", "option types must be a struct"),
        ] {
            let error = taken(&format!("SELECT * FROM read_csv({arguments})")).unwrap_err();
            assert!(error.message.contains(problem), "{arguments}: {error}");
        }
    }
}
