//! Statements about snapshots: `CREATE SNAPSHOT OF t`, `PIN SNAPSHOT 'id' OF t`, `UNPIN SNAPSHOT OF t`, and those of `undo`.
//! The parser of the query engine knows none of them.
use ancho_core::{error::Result, identity::Role};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{names::Names, object_name};
use ancho_sql::parse::statement::{expect, string, table};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser};
use futures::FutureExt;
use uuid::Uuid;

use super::{catalog::CatalogStatement, undo::UndoStatement};
use crate::{context::StatementContext, permit::Need, snapshot::past::snapshot_id};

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

    fn of_table(self, parser: &mut Parser<'_>) -> Result<SnapshotStatement, String> {
        expect(parser, "OF")?;
        Ok(SnapshotStatement(Kind::Snapshot(self, table(parser)?)))
    }
}

impl SnapshotStatement {
    pub(super) fn create(parser: &mut Parser<'_>) -> Result<Self, String> {
        Ask::Create.of_table(parser)
    }

    pub(super) fn pin(parser: &mut Parser<'_>) -> Result<Self, String> {
        Ask::Pin(id(parser)?).of_table(parser)
    }

    pub(super) fn unpin(parser: &mut Parser<'_>) -> Result<Self, String> {
        Ask::Unpin.of_table(parser)
    }

    pub(super) fn undo(statement: UndoStatement) -> Self {
        Self(Kind::Undo(statement))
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
            Kind::Snapshot(ask, table) => {
                Ok(vec![Need::Role(Role::Write, ask.name()), Need::AllRows(object_name(table)?, ask.name())])
            }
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
    pub(super) async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let (ask, table) = match &self.0 {
            Kind::Snapshot(ask, table) => (*ask, table),
            Kind::Undo(statement) => return Box::pin(statement.run(engine, caller)).await,
        };
        let name = &object_name(table)?;
        let publisher = engine.publisher();
        match ask {
            Ask::Create => {
                let left = "the snapshot was aborted, unless it was being published; see system.snapshots";
                caller.await_store_leaving(left, publisher.snapshot(name).boxed()).await.map(|made| made.snapshot.rows)
            }
            Ask::Pin(id) => crate::datasets::pinning::choose(engine, name, Some(id))
                .await
                .map(|head| head.entry(id).map_or(0, |entry| entry.rows)),
            Ask::Unpin => crate::datasets::pinning::choose(engine, name, None)
                .await
                .map(|head| head.newest().map_or(0, |entry| entry.rows)),
        }
    }
}

pub(super) fn id(parser: &mut Parser<'_>) -> Result<Uuid, String> {
    snapshot_id(&string(parser, "the id of a snapshot")?).map_err(|error| error.message)
}

#[cfg(test)]
mod tests {
    use super::{super::statement::Statement, *};

    fn parsed(sql: &str) -> Result<SnapshotStatement> {
        let Statement::Snapshot(statement) = Statement::parse(sql)? else { panic!("{sql}") };
        Ok(statement)
    }

    #[test]
    fn statements_say_what_and_of_which_table() {
        let id = "018f0000-0000-7000-8000-000000000001";
        let uuid = Uuid::parse_str(id).unwrap();
        for (sql, ask, table) in [
            ("create snapshot of t".to_owned(), Ask::Create, "t"),
            (format!("PIN  SNAPSHOT '{id}'\n OF \"A\".t ;"), Ask::Pin(uuid), "\"A\".t"),
            (" unpin snapshot of public.t".to_owned(), Ask::Unpin, "public.t"),
        ] {
            let Kind::Snapshot(asked, name) = parsed(&sql).unwrap().0 else { panic!("{sql}") };
            assert_eq!((asked, name.to_string().as_str()), (ask, table), "{sql}");
        }
        let restore = parsed(&format!("Restore Table t From Snapshot '{id}';"));
        assert_eq!(restore.unwrap().name(), "RESTORE TABLE");
        for (sql, what) in [
            ("CREATE SNAPSHOT t", "OF is missing before t"),
            ("CREATE SNAPSHOT OF t, u", "is too much"),
            ("PIN SNAPSHOT 7 OF t", "in quotes"),
            ("PIN SNAPSHOT 'seven' OF t", "is no id of a snapshot"),
            ("UNPIN SNAPSHOT 'x' OF t", "OF is missing"),
            ("RESTORE TABLE t", "FROM is missing"),
            ("RESTORE TABLE t FROM 'x'", "SNAPSHOT is missing"),
        ] {
            let error = parsed(sql).unwrap_err();
            assert!(error.message.starts_with("write ") && error.message.contains(what), "{sql}: {error}");
        }
        assert!(matches!(Statement::parse("CREATE TABLE snapshot (a INT)"), Ok(Statement::CreateTable(_))));
    }
}
