//! `CREATE TABLE c (LIKE u [INCLUDING …])`, and the definitions of columns and constraints as text.
use std::{borrow::Cow, collections::BTreeSet};

use ancho_common::{
    alter::visible,
    error::{Condition, Error, Result},
    sql_text::{Kind, Scanner, Token},
    table_options::{INDEXES, TableOptions, index_list},
};
use ancho_control::state::{ClusterState, Table, lookup::existing};
use ancho_planner::catalog::object_name;
use ancho_sql::parse::parse_with;
use datafusion::{
    logical_expr::sqlparser::ast::{
        ColumnOption, CreateTable, CreateTableLikeKind, CreateTableOptions, DataType, SqlOption, Statement as Sql,
    },
    sql::parser::Statement as DfStatement,
};

use super::identity;
use crate::statements::show_create::{column, identifier, identifiers, literal};

/// The column that stands where the clause was. Its comment lists what is included.
const MARKER: &str = "__ancho_like";

const DEFAULTS: &str = "defaults";
const CHECKS: &str = "constraints";
/// The primary key, unique constraints and indexes.
const KEYS: &str = "indexes";
/// The partitioning.
const STORAGE: &str = "storage";
const GENERATED: &str = "generated";
const IDENTITY: &str = "identity";
pub(crate) const ALL: [&str; 6] = [DEFAULTS, CHECKS, KEYS, STORAGE, GENERATED, IDENTITY];
/// Properties that no table has, so that there is nothing to copy.
const ABSENT: [&str; 2] = ["compression", "statistics"];

fn is(token: &Token<'_>, word: &str) -> bool {
    token.kind == Kind::Word && token.text.eq_ignore_ascii_case(word)
}

/// The statement in a form that the parser knows: `CREATE TABLE c LIKE u (marker)`.
pub(crate) fn rewritten(sql: Cow<'_, str>) -> Result<Cow<'_, str>> {
    Ok(rewrite(&sql)?.map_or(sql, Cow::Owned))
}

fn rewrite(sql: &str) -> Result<Option<String>> {
    let mut tokens = Scanner::DEFAULT
        .tokens(sql)
        .filter(|token| !matches!(token.kind, Kind::LineComment | Kind::BlockComment) && !token.text.trim().is_empty());
    if !tokens.next().is_some_and(|first| is(&first, "create")) {
        return Ok(None);
    }
    let tokens: Vec<Token<'_>> = tokens.collect();
    let Some(open) = tokens.iter().position(|token| token.text == "(") else { return Ok(None) };
    let has = |word: &str| tokens[..open].iter().any(|token| is(token, word));
    if !has("table") || has("as") || has("like") {
        return Ok(None);
    }
    let (mut depth, mut first, mut found) = (0, open + 1, None);
    for (at, token) in tokens.iter().enumerate().skip(open) {
        if depth == 1 && matches!(token.text, "," | ")") {
            if let Some((name, included)) = clause(&tokens[first..at])?
                && found.replace((tokens[first].start..token.start, name, included)).is_some()
            {
                return Err(Error::unsupported("more than one LIKE in CREATE TABLE is not supported"));
            }
            first = at + 1;
        }
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        if depth == 0 {
            break;
        }
    }
    Ok(found.map(|(place, name, included)| {
        let (head, before) = sql[..place.start].split_at(tokens[open].start);
        format!("{head} LIKE {name} {before}{MARKER} BOOLEAN COMMENT '{included}'{}", &sql[place.end..])
    }))
}

/// The table's name and what is included, if this element of the list is a `LIKE` clause.
fn clause(element: &[Token<'_>]) -> Result<Option<(String, String)>> {
    let Some((_, rest)) = element.split_first().filter(|(first, _)| is(first, "like")) else { return Ok(None) };
    let end = rest.iter().position(|token| is(token, "including") || is(token, "excluding")).unwrap_or(rest.len());
    let (parts, options) = rest.split_at(end);
    let name: String = parts.iter().map(|token| token.text).collect();
    let is_name = parts.len() % 2 == 1 && parts.iter().skip(1).step_by(2).all(|token| token.text == ".");
    // `like INT` declares a column.
    if !is_name || (rest.len() == 1 && is_type(&name)) {
        return Ok(None);
    }
    let mut included = BTreeSet::new();
    for option in options.chunks(2) {
        let what = option.get(1).map(|token| token.text.to_lowercase()).unwrap_or_default();
        let includes = is(&option[0], "including");
        if includes && what == "comments" {
            return Err(Error::unsupported("LIKE … INCLUDING COMMENTS is not supported"));
        }
        let is_known = ALL.iter().chain(&ABSENT).chain(&["all", "comments"]).any(|known| *known == what);
        if !is_known || !(includes || is(&option[0], "excluding")) {
            let text = "after LIKE, write INCLUDING or EXCLUDING with ALL, DEFAULTS, CONSTRAINTS, GENERATED, \
                        IDENTITY, INDEXES or STORAGE";
            return Err(Error::invalid(text).with(Condition::Syntax));
        }
        for part in ALL.into_iter().filter(|part| what == "all" || what == *part) {
            if includes {
                included.insert(part);
            } else {
                included.remove(part);
            }
        }
    }
    Ok(Some((name, Vec::from_iter(included).join(" "))))
}

fn is_type(word: &str) -> bool {
    let parsed = parse_with(word, |parser| Ok(parser.parser.parse_data_type().ok()));
    !matches!(parsed, Ok(Some(DataType::Custom(..)) | None) | Err(_))
}

/// The columns and constraints of a table as `CREATE TABLE` lists them, with the parts of [`ALL`] that are `included`.
pub(crate) fn elements(table: &Table, included: &[&str]) -> Result<Vec<String>> {
    let (constraints, generation) = (table.constraints()?, table.generation()?);
    let mut lines = Vec::new();
    for field in visible(&table.schema.0).fields() {
        let default = constraints.defaults.get(field.name()).filter(|_| included.contains(&DEFAULTS));
        let counted = generation.identities.get(field.name()).filter(|_| included.contains(&IDENTITY));
        let generated = generation.expressions.get(field.name()).filter(|_| included.contains(&GENERATED));
        let mut parts = vec![column(&field.as_ref().clone().with_nullable(field.is_nullable() && counted.is_none()))];
        parts.extend(default.map(|sql| format!("DEFAULT {sql}")));
        parts.extend(counted.map(identity::to_sql));
        parts.extend(generated.map(|generated| format!("GENERATED ALWAYS AS ({}) STORED", generated.sql)));
        lines.push(parts.join(" "));
    }
    if included.contains(&KEYS) && !table.primary_key.is_empty() {
        lines.push(format!("PRIMARY KEY ({})", identifiers(&table.primary_key)));
    }
    for (name, constraint) in &constraints.named {
        let rule = match &constraint.check {
            Some(condition) if included.contains(&CHECKS) => format!("CHECK ({condition})"),
            None if included.contains(&KEYS) => format!("UNIQUE ({})", identifiers(&constraint.columns)),
            _ => continue,
        };
        let remark = if constraint.validated { "" } else { " /* not validated */" };
        lines.push(format!("CONSTRAINT {} {rule}{remark}", identifier(name)));
    }
    Ok(lines)
}

/// The statement with what its `LIKE` clause stands for. `CREATE TABLE c LIKE u` includes everything.
pub(crate) fn expanded(mut create: CreateTable, state: &ClusterState) -> Result<CreateTable> {
    let Some(CreateTableLikeKind::Plain(like) | CreateTableLikeKind::Parenthesized(like)) = create.like.take() else {
        return Ok(create);
    };
    if create.query.is_some() {
        return Err(Error::unsupported("CREATE TABLE with both LIKE and AS is not supported"));
    }
    let marker = create.columns.iter().position(|column| column.name.value == MARKER);
    let listed = match marker.and_then(|at| create.columns.remove(at).options.pop()).map(|option| option.option) {
        Some(ColumnOption::Comment(listed)) => listed,
        _ => ALL.join(" "),
    };
    let included: Vec<&str> = listed.split(' ').collect();
    let mut copied = definition(&*existing(state, &object_name(&like.name)?)?, &included)?;
    let after = create.columns.split_off(marker.unwrap_or(0));
    create.columns.append(&mut copied.columns);
    create.columns.extend(after);
    create.constraints.append(&mut copied.constraints);
    create.partition_by = create.partition_by.take().or(copied.partition_by);
    let sets_indexes = |option: &SqlOption| matches!(option, SqlOption::KeyValue { key, .. } if key.value.eq_ignore_ascii_case(INDEXES));
    match (&mut create.table_options, copied.table_options) {
        (CreateTableOptions::With(own), CreateTableOptions::With(indexes)) if !own.iter().any(sets_indexes) => {
            own.extend(indexes);
        }
        (own @ CreateTableOptions::None, options) => *own = options,
        _ => {}
    }
    Ok(create)
}

fn definition(table: &Table, included: &[&str]) -> Result<CreateTable> {
    let mut sql = format!("CREATE TABLE t ({})", elements(table, included)?.join(", "));
    let indexes = TableOptions::parse(&table.params).indexes;
    if included.contains(&KEYS) && !indexes.is_empty() {
        sql += &format!(" WITH ({INDEXES} = {})", literal(&index_list(&indexes)));
    }
    if included.contains(&STORAGE) && !table.partition_spec.expressions.is_empty() {
        sql += &format!(" PARTITION BY ({})", table.partition_spec.expressions.join(", "));
    }
    if let DfStatement::Statement(parsed) = parse_with(&sql, |parser| Ok(parser.parse_statement()?))?
        && let Sql::CreateTable(create) = *parsed
    {
        return Ok(create);
    }
    Err(Error::internal(format!("the definition of table {} cannot be read", table.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clause_becomes_a_marker_in_its_place() {
        assert_eq!(
            rewrite("CREATE TABLE c (a INT, LIKE s.\"U\" INCLUDING ALL EXCLUDING INDEXES, b INT)").unwrap().unwrap(),
            "CREATE TABLE c  LIKE s.\"U\" (a INT, __ancho_like BOOLEAN COMMENT 'constraints defaults generated identity \
             storage', b INT)"
        );
        for sql in [
            "CREATE TABLE c (like INT)",
            "CREATE TABLE c (like VARCHAR(3) NOT NULL)",
            "CREATE TABLE c (a TEXT CHECK (a LIKE b))",
            "CREATE TABLE c AS (SELECT a LIKE b FROM t)",
        ] {
            assert_eq!(rewrite(sql).unwrap(), None, "{sql}");
        }
        assert_eq!(rewrite("CREATE TABLE c (LIKE u INCLUDING NOTHING)").unwrap_err().sqlstate(), "42601");
    }
}
