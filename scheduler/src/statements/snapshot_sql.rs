//! Statements about snapshots: `CREATE SNAPSHOT OF t`, `PIN SNAPSHOT 'id' OF t`, `UNPIN SNAPSHOT OF t`, and those of `undo`.
//! The parser of the query engine knows none of them.
use ancho_common::{
    error::{Error, Result},
    identity::Role,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{names::Names, object_name};
use ancho_sql::parse::after_word;
use datafusion::logical_expr::sqlparser::{ast::ObjectName, dialect::GenericDialect, parser::Parser, tokenizer::Token};
use uuid::Uuid;

use super::{catalog::CatalogStatement, undo::UndoStatement};
use crate::{context::QueryEngine, permit::Need, snapshot::past::snapshot_id};

/// A statement about snapshots or the history of tables.
#[derive(Debug, Clone)]
pub struct SnapshotStatement(Kind);

#[derive(Debug, Clone)]
enum Kind {
    /// With the table as written.
    Snapshot(Ask, ObjectName),
    Undo(UndoStatement),
}

/// What is to be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ask {
    /// Publish one.
    Create,
    /// Give readers this one from now on.
    Pin(Uuid),
    /// Give them the newest again.
    Unpin,
}

impl Ask {
    fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE SNAPSHOT",
            Self::Pin(_) => "PIN SNAPSHOT",
            Self::Unpin => "UNPIN SNAPSHOT",
        }
    }

    fn form(self) -> &'static str {
        match self {
            Self::Create => "CREATE SNAPSHOT OF table",
            Self::Pin(_) => "PIN SNAPSHOT 'id' OF table",
            Self::Unpin => "UNPIN SNAPSHOT OF table",
        }
    }
}

impl SnapshotStatement {
    /// Parses one; `None` for any other statement.
    pub fn parse(sql: &str) -> Option<Result<Self>> {
        let first = |word, next| after_word(sql, word).and_then(|rest| after_word(rest, next));
        let none = Uuid::nil();
        let (ask, rest) = if let Some(rest) = first("CREATE", "SNAPSHOT") {
            (Ask::Create, rest)
        } else if let Some(rest) = first("PIN", "SNAPSHOT") {
            (Ask::Pin(none), rest)
        } else if let Some(rest) = first("UNPIN", "SNAPSHOT") {
            (Ask::Unpin, rest)
        } else {
            return UndoStatement::parse(sql).map(|parsed| parsed.map(Kind::Undo).map(Self));
        };
        Some(Self::rest(ask, rest).map_err(|why| Error::invalid(format!("write {}: {why}", ask.form()))))
    }

    fn rest(ask: Ask, rest: &str) -> Result<Self, String> {
        let mut parser = Parser::new(&GenericDialect {}).try_with_sql(rest).map_err(|e| e.to_string())?;
        let (ask, table) = match ask {
            Ask::Create | Ask::Unpin => {
                word(&mut parser, "OF")?;
                (ask, table(&mut parser)?)
            }
            Ask::Pin(_) => {
                let id = id(&mut parser)?;
                word(&mut parser, "OF")?;
                (Ask::Pin(id), table(&mut parser)?)
            }
        };
        end(&mut parser).map(|()| Self(Kind::Snapshot(ask, table)))
    }

    /// A `DROP` with `PURGE`.
    pub(super) fn drop_and_purge(drop: CatalogStatement) -> Self {
        Self(Kind::Undo(UndoStatement::DropAndPurge(drop)))
    }

    /// The same, with the schema in the name of its table.
    pub(super) fn qualified(mut self, names: &Names<'_>) -> Result<Self> {
        match &mut self.0 {
            Kind::Snapshot(_, table) => names.existing(table)?,
            Kind::Undo(statement) => statement.qualify(names)?,
        }
        Ok(self)
    }

    /// How it begins.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match &self.0 {
            Kind::Snapshot(ask, _) => ask.name(),
            Kind::Undo(statement) => statement.name(),
        }
    }

    /// `of_drop` says what a `DROP` needs.
    pub(crate) fn needs(&self, of_drop: fn(&CatalogStatement) -> Result<Vec<Need>>) -> Result<Vec<Need>> {
        match &self.0 {
            // Snapshots are filed under a table's name, and include those of former tables of that name.
            Kind::Snapshot(ask, _) => Ok(vec![Need::Role(Role::Write, ask.name())]),
            Kind::Undo(statement) => statement.needs(of_drop),
        }
    }

    /// Whether the audit log has it as DDL.
    pub(crate) fn is_ddl(&self) -> bool {
        !matches!(self.0, Kind::Snapshot(..) | Kind::Undo(UndoStatement::Restore { .. }))
    }

    /// Does it, and answers how many rows the snapshot has that it is about.
    ///
    /// # Errors
    /// As the methods of [`Publisher`](crate::snapshot::Publisher), and those of a write.
    pub(super) async fn run(&self, engine: &QueryEngine, caller: &Caller) -> Result<u64> {
        let (ask, table) = match &self.0 {
            Kind::Snapshot(ask, table) => (*ask, table),
            Kind::Undo(statement) => return Box::pin(statement.run(engine, caller)).await,
        };
        let name = &object_name(table)?;
        let publisher = engine.publisher();
        match ask {
            Ask::Create => publisher.snapshot(name).await.map(|made| made.snapshot.rows),
            Ask::Pin(id) => crate::datasets::pinning::choose(engine, name, Some(id))
                .await
                .map(|head| head.entry(id).map_or(0, |entry| entry.rows)),
            Ask::Unpin => crate::datasets::pinning::choose(engine, name, None)
                .await
                .map(|head| head.newest().map_or(0, |entry| entry.rows)),
        }
    }
}

pub(super) fn word(parser: &mut Parser<'_>, wanted: &str) -> Result<(), String> {
    match parser.next_token().token {
        Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted) => Ok(()),
        Token::EOF => Err(format!("{wanted} is missing")),
        other => Err(format!("{wanted} is missing before {other}")),
    }
}

pub(super) fn id(parser: &mut Parser<'_>) -> Result<Uuid, String> {
    match parser.next_token().token {
        Token::SingleQuotedString(text) => snapshot_id(&text).map_err(|error| error.message),
        other => Err(format!("the id of a snapshot in quotes is needed, not {other}")),
    }
}

pub(super) fn table(parser: &mut Parser<'_>) -> Result<ObjectName, String> {
    parser.parse_object_name(false).map_err(|e| e.to_string())
}

pub(super) fn end(parser: &mut Parser<'_>) -> Result<(), String> {
    while parser.consume_token(&Token::SemiColon) {}
    match parser.peek_token().token {
        Token::EOF => Ok(()),
        other => Err(format!("{other} is too much")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_say_what_and_of_which_table() {
        let id = "018f0000-0000-7000-8000-000000000001";
        let uuid = Uuid::parse_str(id).unwrap();
        for (sql, ask, table) in [
            ("create snapshot of t".to_owned(), Ask::Create, "t"),
            (format!("PIN  SNAPSHOT '{id}'\n OF \"A\".t ;"), Ask::Pin(uuid), "\"A\".t"),
            (" unpin snapshot of public.t".to_owned(), Ask::Unpin, "public.t"),
        ] {
            let parsed = SnapshotStatement::parse(&sql).unwrap().unwrap();
            let Kind::Snapshot(asked, name) = parsed.0 else { panic!("{sql}") };
            assert_eq!((asked, name.to_string().as_str()), (ask, table), "{sql}");
        }
        let restore = SnapshotStatement::parse(&format!("Restore Table t From Snapshot '{id}';"));
        assert_eq!(restore.unwrap().unwrap().name(), "RESTORE TABLE");
        for (sql, what) in [
            ("CREATE SNAPSHOT t", "OF is missing before t"),
            ("CREATE SNAPSHOT OF t, u", "is too much"),
            ("PIN SNAPSHOT 7 OF t", "in quotes"),
            ("PIN SNAPSHOT 'seven' OF t", "is no id of a snapshot"),
            ("UNPIN SNAPSHOT 'x' OF t", "OF is missing"),
            ("RESTORE TABLE t", "FROM is missing"),
            ("RESTORE TABLE t FROM 'x'", "SNAPSHOT is missing"),
        ] {
            let error = SnapshotStatement::parse(sql).unwrap().unwrap_err();
            assert!(error.message.starts_with("write ") && error.message.contains(what), "{sql}: {error}");
        }
        assert!(SnapshotStatement::parse("CREATE TABLE snapshot (a INT)").is_none());
    }
}
