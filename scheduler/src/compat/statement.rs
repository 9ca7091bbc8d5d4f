//! The released enum of statements. It is exhaustive, so it gets no new variant.
use ancho_common::error::{Error, Result};
use ancho_frontend::service::StatementKind;
use datafusion::{
    logical_expr::sqlparser::ast::{self, CreateTable},
    sql::parser::Statement as DfStatement,
};

use crate::statements::{
    alter::AlterTable, catalog::CatalogStatement, copy::Copy, dml::Change, grants::GrantStatement,
    settings::SettingStatement, snapshot_sql::SnapshotStatement, statement::Statement as Current, users::UserStatement,
};

/// A statement, sorted by what runs it.
#[derive(Debug, Clone)]
pub enum Statement {
    /// Yields rows.
    Query(DfStatement),
    /// `EXPLAIN [ANALYZE] [VERBOSE]` of a statement.
    Explain {
        /// What is explained.
        inner: Box<Statement>,
        /// Runs it, and shows what it took.
        analyze: bool,
        /// More detail.
        verbose: bool,
        /// As boxes rather than as indented lines.
        tree: bool,
    },
    /// `CREATE TABLE`, with or without a query.
    CreateTable(Box<CreateTable>),
    /// `INSERT`.
    Insert(DfStatement),
    /// `DELETE`, `UPDATE`, `MERGE`, `TRUNCATE`.
    Change(Change),
    /// `COPY … FROM` and `COPY … TO`.
    Copy(Box<Copy>),
    /// `DROP TABLE`.
    DropTable {
        /// Tables, as written.
        names: Vec<ast::ObjectName>,
        /// A missing one is fine.
        if_exists: bool,
    },
    /// `OPTIMIZE [TABLE] …`.
    Optimize {
        /// Table, as written.
        name: ast::ObjectName,
    },
    /// `SET`, `RESET`, `USE` and `SHOW` of a setting.
    Setting(SettingStatement),
    /// About views, schemas or comments.
    Catalog(Box<CatalogStatement>),
    /// `ALTER TABLE`.
    AlterTable(Box<AlterTable>),
    /// `CREATE`, `PIN` and `UNPIN SNAPSHOT`; `RESTORE`, `UNDROP`, `PURGE` and their retention.
    Snapshot(SnapshotStatement),
    /// `CREATE`, `ALTER` and `DROP USER`, `CREATE` and `DROP API KEY`.
    User(UserStatement),
    /// `GRANT` and `REVOKE`.
    Grant(GrantStatement),
    /// `KILL QUERY`, with the ID.
    Kill(String),
    /// `DISCARD PENDING WRITES OF …`, with the dataset as written.
    DiscardPending(ast::ObjectName),
    /// `ANALYZE [[TABLE] …]`.
    Analyze {
        /// Table, as written; all tables without one.
        name: Option<ast::ObjectName>,
    },
}

impl Statement {
    /// Parses exactly one statement.
    ///
    /// # Errors
    /// `Invalid` for bad syntax, nothing, or several statements; `Unsupported` for statements that are not supported, or
    /// that the enum lacks.
    pub fn parse(sql: &str) -> Result<Self> {
        Self::of(Current::parse(sql)?).ok_or_else(|| {
            Error::unsupported("`Statement` has no variant for this statement; send it to a scheduler as SQL")
        })
    }

    fn of(current: Current) -> Option<Self> {
        Some(match current {
            Current::Query(statement) => Self::Query(statement),
            Current::Explain { inner, analyze, verbose, tree, json: false } => {
                Self::Explain { inner: Box::new(Self::of(*inner)?), analyze, verbose, tree }
            }
            Current::CreateTable(create) => Self::CreateTable(create),
            Current::Insert(statement) => Self::Insert(statement),
            Current::Change(change) => Self::Change(change),
            Current::Copy(copy) => Self::Copy(copy),
            Current::DropTable { names, if_exists } => Self::DropTable { names, if_exists },
            Current::Optimize { name } => Self::Optimize { name },
            Current::Setting(statement) => Self::Setting(statement),
            Current::Catalog(statement) => Self::Catalog(statement),
            Current::AlterTable(alter) => Self::AlterTable(alter),
            Current::Snapshot(statement) => Self::Snapshot(statement),
            Current::User(statement) => Self::User(statement),
            Current::Grant(statement) => Self::Grant(statement),
            Current::Kill(id) => Self::Kill(id),
            Current::DiscardPending(name) => Self::DiscardPending(name),
            Current::Analyze { name } => Self::Analyze { name },
            #[allow(unreachable_patterns, reason = "a new statement needs no change here")]
            _ => return None,
        })
    }

    /// Whether it yields rows.
    #[must_use]
    pub fn kind(&self) -> StatementKind {
        match self {
            Self::User(statement) => statement.kind(),
            Self::Query(_) | Self::Explain { .. } => StatementKind::Query,
            Self::Setting(statement) => statement.kind(),
            _ => StatementKind::Update,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, mem::discriminant};

    use super::*;

    #[test]
    fn every_released_variant_shows_what_the_scheduler_runs() {
        let mut seen = HashSet::new();
        for sql in [
            "SELECT 1",
            "EXPLAIN VERBOSE DELETE FROM t",
            "CREATE TABLE t (a INT)",
            "INSERT INTO t VALUES (1)",
            "UPDATE t SET a = 1",
            "COPY t TO 'file:///x.csv'",
            "DROP TABLE IF EXISTS t",
            "OPTIMIZE TABLE t",
            "SET TIME ZONE 'UTC'",
            "SHOW TIME ZONE",
            "CREATE VIEW v AS SELECT 1",
            "ALTER TABLE t ADD c INT",
            "CREATE SNAPSHOT OF t",
            "DROP USER ann",
            "CREATE API KEY k FOR ann",
            "GRANT SELECT ON t TO ann",
            "KILL QUERY 'a'",
            "DISCARD PENDING WRITES OF t",
            "ANALYZE t",
        ] {
            let (released, current) = (Statement::parse(sql).expect(sql), Current::parse(sql).expect(sql));
            let without_added_fields = format!("{current:?}").replace(", json: false", "");
            assert_eq!((format!("{released:?}"), released.kind()), (without_added_fields, current.kind()), "{sql}");
            seen.insert(discriminant(&released));
        }
        assert_eq!(seen.len(), 17);
    }
}
