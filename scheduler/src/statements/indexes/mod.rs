//! Statements about indexes, comments on them and on constraints, and clauses that only tune PostgreSQL.
mod create;
pub(super) mod declared;
pub(super) mod tuning;

use std::sync::Arc;

use ancho_control::state::{
    ClusterState, Command, ConstraintChange, MAX_COMMENT_BYTES, Table, TableName, details::IndexForm, lookup::existing,
};
use ancho_core::{
    error::{Condition, Error, Result},
    ignored::note,
    limits::too_large,
    sql_text::{Text, significant},
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{federation::check_stores_rows, names::Names, object_name};
use ancho_sql::parse::statement::{after_keywords, takes};
use datafusion::logical_expr::sqlparser::{
    ast::{self, ObjectName},
    parser::Parser,
    tokenizer::Token,
};
use futures::FutureExt;

use self::{
    create::CreateIndex,
    tuning::{Options, Tuning, index_options},
};
use super::{
    catalog::relation,
    constraints::{
        alter::{drop_index, unchanged},
        declare::check_name,
    },
    reading::{end, expected, name, object, words},
};
use crate::context::StatementContext;

/// Bounds the depth of an index's expressions.
const MAX_CREATE_BYTES: usize = 16 << 10;

#[derive(Debug, Clone)]
pub enum IndexStatement {
    Create(Box<CreateIndex>),
    /// The same change of each index.
    Change {
        indexes: Vec<TableName>,
        if_exists: bool,
        change: IndexChange,
    },
    CommentOnConstraint {
        table: TableName,
        name: String,
        text: Option<String>,
    },
    Tune {
        table: TableName,
        if_exists: bool,
        changes: Vec<Tuning>,
    },
}

#[derive(Debug, Clone)]
pub enum IndexChange {
    Drop,
    Rename(String),
    Options(Options),
    Comment(Option<String>),
    /// It concerns something that does not exist here, such as a tablespace.
    Nothing,
}

impl IndexStatement {
    /// `None` for a statement of another kind. sqlparser reads `DROP INDEX`.
    pub(super) fn parse(text: &Text, names: &Names<'_>) -> Result<Option<Self>> {
        let start = Vec::from_iter(significant(text).take(3).map(|token| token.text.to_ascii_uppercase()));
        let read: fn(&mut Parser<'_>, &Names<'_>) -> Result<Option<Self>> =
            match Vec::from_iter(start.iter().map(String::as_str)).as_slice() {
                ["CREATE", "INDEX", _] | ["CREATE", "UNIQUE", "INDEX"] => {
                    if text.len() > MAX_CREATE_BYTES {
                        return Err(too_large(format!("CREATE INDEX exceeds the limit of {MAX_CREATE_BYTES} bytes")));
                    }
                    |parser, names| Ok(Some(Self::Create(Box::new(CreateIndex::read(parser, names)?))))
                }
                ["ALTER", "INDEX", _] => |parser, names| Self::read_alter(parser, names).map(Some),
                ["ALTER", "TABLE", _] | ["ALTER", "MATERIALIZED", "VIEW"] => Self::read_tuning,
                ["COMMENT", "ON", "INDEX" | "CONSTRAINT"] => {
                    |parser, names| Self::read_comment(parser, names).map(Some)
                }
                _ => return Ok(None),
            };
        after_keywords(text, |parser| read(parser, names))
    }

    /// A `CREATE INDEX` that sqlparser has read.
    pub(super) fn create(index: &ast::CreateIndex) -> Result<Self> {
        let parsed = Self::parse(&Text::new(&index.to_string()), &Names::Public);
        let parsed = parsed.map_err(|error| error.at_position(None))?;
        parsed.ok_or_else(|| Error::unsupported("this form of CREATE INDEX is not supported"))
    }

    pub(super) fn drop(names: &[ObjectName], if_exists: bool) -> Result<Self> {
        let indexes = names.iter().map(object_name).collect::<Result<_>>()?;
        Ok(Self::Change { indexes, if_exists, change: IndexChange::Drop })
    }

    fn read_alter(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<Self> {
        words(parser, "INDEX")?;
        let if_exists = takes(parser, "IF EXISTS");
        let indexes = vec![index(parser, names)?];
        let change = if takes(parser, "RENAME TO") {
            IndexChange::Rename(name(parser)?)
        } else if takes(parser, "SET TABLESPACE") {
            note("TABLESPACE");
            name(parser).map(|_| IndexChange::Nothing)?
        } else {
            match Options::read(parser)? {
                Some(Options::Set(parameters)) => IndexChange::Options(Options::Set(index_options(parameters)?)),
                Some(reset) => IndexChange::Options(reset),
                None => {
                    let text = "ALTER INDEX supports only RENAME TO, SET (…), RESET (…) and SET TABLESPACE";
                    return Err(Error::unsupported(text).at(parser.peek_token().span));
                }
            }
        };
        end(parser).map(|()| Self::Change { indexes, if_exists, change })
    }

    fn read_tuning(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<Option<Self>> {
        takes(parser, "TABLE");
        let if_exists = takes(parser, "IF EXISTS");
        takes(parser, "ONLY");
        let Ok(table) = object(parser) else { return Ok(None) };
        let Some(changes) = Tuning::read_all(parser)? else { return Ok(None) };
        Ok(Some(Self::Tune { table: relation(&table, names)?, if_exists, changes }))
    }

    fn read_comment(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<Self> {
        if takes(parser, "ON INDEX") {
            let indexes = vec![index(parser, names)?];
            return Ok(Self::Change { indexes, if_exists: false, change: IndexChange::Comment(comment(parser)?) });
        }
        words(parser, "ON CONSTRAINT")?;
        let name = name(parser)?;
        words(parser, "ON")?;
        let table = relation(&object(parser)?, names)?;
        Ok(Self::CommentOnConstraint { table, name, text: comment(parser)? })
    }

    /// The tables that it changes.
    pub(crate) fn targets(&self, state: &ClusterState) -> Vec<TableName> {
        match self {
            Self::Create(create) => vec![create.table.clone()],
            Self::Change { indexes, .. } => {
                indexes.iter().filter_map(|index| Some(table_of(state, index)?.name.clone())).collect()
            }
            Self::CommentOnConstraint { table, .. } | Self::Tune { table, .. } => vec![table.clone()],
        }
    }

    /// Whether its errors may reveal stored values.
    pub(crate) fn reads_rows(&self) -> bool {
        matches!(self, Self::Create(create) if create.is_unique)
    }

    pub(super) async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        match self {
            Self::Create(create) => create.run(engine, caller).boxed().await,
            Self::Change { indexes, if_exists, change } => {
                if let [index] = indexes.as_slice() {
                    return change.run(engine, index, *if_exists, caller).boxed().await;
                }
                let all = |engine: StatementContext| {
                    let all = async move {
                        for index in indexes {
                            change.run(&engine, index, *if_exists, &caller.unnamed()).await?;
                        }
                        Ok::<u64, Error>(0)
                    };
                    all.boxed()
                };
                engine.atomically(caller, all).await
            }
            Self::CommentOnConstraint { table, name, text } => {
                let set = |state: &ClusterState, table: &Table, change: &mut ConstraintChange| {
                    comment_on_constraint(state, table, change, name, text.as_ref())
                };
                edit(engine, table, caller, &set).await
            }
            Self::Tune { table, if_exists, changes } => {
                if *if_exists && !engine.state().await?.has_relation(table) {
                    return Ok(0);
                }
                let tune = |state: &ClusterState, table: &Table, change: &mut ConstraintChange| {
                    changes.iter().try_for_each(|tuning| tuning.check(state, table))?;
                    changes.iter().for_each(|tuning| tuning.apply(&mut change.constraints.details));
                    Ok(())
                };
                edit(engine, table, caller, &tune).await
            }
        }
    }
}

impl IndexChange {
    async fn run(&self, engine: &StatementContext, index: &TableName, if_exists: bool, caller: &Caller) -> Result<u64> {
        let state = engine.state().await?;
        let missing = || {
            let error = Error::not_found(format!("index {index} does not exist"));
            if matches!(self, Self::Drop) { error.with(Condition::UnknownObject) } else { error }
        };
        let Some(table) = table_of(&state, index) else {
            if state.has_relation(index) {
                return Err(Error::invalid(format!("{index} is not an index")).with(Condition::WrongObjectType));
            }
            return if if_exists { Ok(0) } else { Err(missing()) };
        };
        if matches!(self, Self::Drop) && !table.constraints()?.index_forms().contains_key(&index.table) {
            let text = format!("index {} belongs to a constraint of table {}; drop that", index.table, table.name);
            return Err(Error::invalid(text).with(Condition::HasDependents));
        }
        if let Self::Rename(to) = self
            && !table.primary_key.is_empty()
            && table.key_name() == index.table
        {
            let id = table.id;
            let rename = |engine: StatementContext| {
                async move { engine.rename_constraint(id, &index.table, to).await.map(|()| 0) }.boxed()
            };
            return engine.atomically(caller, rename).await;
        }
        let apply = |state: &ClusterState, table: &Table, change: &mut ConstraintChange| {
            if table.has_index(&index.table) { self.apply(state, table, change, &index.table) } else { Err(missing()) }
        };
        edit(engine, &table.name, caller, &apply).await
    }

    fn apply(&self, state: &ClusterState, table: &Table, change: &mut ConstraintChange, name: &str) -> Result<()> {
        let form: Option<IndexForm> = change.constraints.index_forms().remove(name);
        match (self, form) {
            (Self::Drop, Some(_)) => {
                drop_index(table, change, name);
                change.constraints.details.rename_part(name, None);
            }
            (Self::Drop, None) => return Err(Error::conflict(format!("index {name} was replaced meanwhile"))),
            (Self::Rename(to), _) => rename(state, table, change, name, to)?,
            (Self::Options(options), Some(mut form)) => {
                options.apply(&mut form.options);
                change.constraints.details.indexes.insert(name.to_owned(), form);
            }
            (Self::Comment(text), _) => {
                let comments = &mut change.constraints.details.index_comments;
                comments.remove(name);
                comments.extend(text.clone().map(|text| (name.to_owned(), text)));
            }
            (Self::Options(_), None) | (Self::Nothing, _) => {}
        }
        Ok(())
    }
}

fn table_of<'a>(state: &'a ClusterState, index: &TableName) -> Option<&'a Arc<Table>> {
    state.table_of_any_index(&index.schema, &index.table)
}

fn index(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<TableName> {
    let mut index = object(parser)?;
    names.index(&mut index)?;
    object_name(&index)
}

/// `IS 'text'` or `IS NULL`, and the end of the statement.
fn comment(parser: &mut Parser<'_>) -> Result<Option<String>> {
    words(parser, "IS")?;
    let text = match parser.peek_token().token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text,
        Token::DollarQuotedString(quoted) => quoted.value,
        Token::Word(word) if word.value.eq_ignore_ascii_case("null") => String::new(),
        _ => return expected(parser, "a string or NULL"),
    };
    parser.advance_token();
    if text.len() > MAX_COMMENT_BYTES {
        return Err(too_large(format!("a comment exceeds the limit of {MAX_COMMENT_BYTES} bytes")));
    }
    end(parser).map(|()| Some(text).filter(|text| !text.is_empty()))
}

fn comment_on_constraint(
    state: &ClusterState,
    table: &Table,
    change: &mut ConstraintChange,
    name: &str,
    text: Option<&String>,
) -> Result<()> {
    let exists = change.constraints.named.contains_key(name)
        || (!table.primary_key.is_empty() && table.key_name() == name)
        || state.foreign_keys(table.id).any(|(other, ..)| other == name);
    if !exists {
        let error = Error::not_found(format!("constraint {name} of table {} does not exist", table.name));
        return Err(error.with(Condition::UnknownObject));
    }
    let comments = &mut change.constraints.details.constraint_comments;
    comments.remove(name);
    comments.extend(text.map(|text| (name.to_owned(), text.clone())));
    Ok(())
}

/// A constraint has the name of its index.
fn rename(state: &ClusterState, table: &Table, change: &mut ConstraintChange, name: &str, to: &str) -> Result<()> {
    check_name(to)?;
    let (full, all) = (TableName { schema: table.name.schema.clone(), table: to.to_owned() }, &mut change.constraints);
    let is_unique = all.unique().any(|(own, _)| own == name);
    if table_of(state, &full).is_some() || state.has_relation(&full) || (is_unique && all.named.contains_key(to)) {
        return Err(Error::already_exists(format!("the name {to} is taken in schema {}", full.schema)));
    }
    if let Some(columns) = all.indexes.remove(name) {
        all.indexes.insert(to.to_owned(), columns);
    }
    if is_unique && let Some(constraint) = all.named.remove(name) {
        all.named.insert(to.to_owned(), constraint);
    }
    all.details.rename_part(name, Some(to));
    Ok(())
}

type Editor<'a> = &'a (dyn Fn(&ClusterState, &Table, &mut ConstraintChange) -> Result<()> + Sync);

/// Changes a table's constraints in one step, again if the table is altered meanwhile.
async fn edit(engine: &StatementContext, table: &TableName, caller: &Caller, editor: Editor<'_>) -> Result<u64> {
    let edited = engine.write_attempts(|state, _| async move {
        let table = existing(&state, table)?;
        check_stores_rows(&table)?;
        let mut change = unchanged(&table)?;
        let before = change.constraints.clone();
        editor(&state, &table, &mut change)?;
        if change.constraints == before {
            return Ok(0);
        }
        Ok(engine.define(Command::AlterConstraints(Box::new(change)), caller).await?)
    });
    Box::pin(edited).await
}
