//! The table of statements: the keywords that each begins with, and what follows from those alone.
//!
//! A new statement is a row here. If sqlparser cannot read it, the scheduler's `Statement::parse_in` names its reader.
use super::skip_comments;

/// Statements that are admitted and reported alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// Only reads, if it is run for its rows.
    Query,
    /// Reads only the catalog or settings.
    Metadata,
    /// Answers with a count of rows.
    Data,
    /// DDL and transaction control.
    Command,
    /// Changes the session.
    Setting,
    /// Any word of it may be a password.
    Users,
    /// Like the last two, it must run even on a saturated scheduler.
    Control,
}

macro_rules! statements {
    ($($verb:ident, $group:ident, $keywords:literal $(, $syntax:literal)?;)*) => {
        /// The kind of a statement, by its leading keywords.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Verb {
            $($verb,)*
        }

        static TABLE: &[(Verb, Group, &str, &str)] =
            &[$((Verb::$verb, Group::$group, $keywords, concat!($keywords $(, " ", $syntax)?)),)*];
    };
}

// Name, group, keywords, and the syntax of the rest if errors show it. The first row that matches counts.
statements! {
    Select, Query, "SELECT";
    Insert, Data, "INSERT";
    With, Query, "WITH";
    Values, Query, "VALUES";
    Table, Query, "TABLE";
    From, Query, "FROM";
    Explain, Query, "EXPLAIN";
    Describe, Query, "DESCRIBE";
    Desc, Query, "DESC";
    Summarize, Query, "SUMMARIZE";
    Assert, Query, "ASSERT";
    Update, Data, "UPDATE";
    Delete, Data, "DELETE";
    Merge, Data, "MERGE";
    Truncate, Data, "TRUNCATE";
    Copy, Data, "COPY";
    Ingest, Data, "INGEST"; // No SQL: the text under which bulk ingestion is listed.
    Optimize, Data, "OPTIMIZE";
    Analyze, Data, "ANALYZE";
    Begin, Command, "BEGIN";
    StartTransaction, Command, "START TRANSACTION";
    Commit, Command, "COMMIT";
    End, Command, "END";
    Rollback, Command, "ROLLBACK";
    Abort, Command, "ABORT";
    Savepoint, Control, "SAVEPOINT", "name";
    Release, Control, "RELEASE", "[SAVEPOINT] name";
    Prepare, Setting, "PREPARE", "name [(type, …)] AS a query, INSERT, UPDATE, DELETE or MERGE";
    Execute, Data, "EXECUTE", "name [(value, …)]";
    Deallocate, Setting, "DEALLOCATE", "[PREPARE] name | ALL";
    Unlisten, Control, "UNLISTEN", "channel | *";
    Vacuum, Data, "VACUUM", "[FULL] [ANALYZE] [table]";
    ShowGrants, Metadata, "SHOW GRANTS";
    ShowClasses, Metadata, "SHOW WORKLOAD CLASSES";
    Show, Metadata, "SHOW";
    Set, Setting, "SET";
    Reset, Setting, "RESET";
    Use, Setting, "USE";
    CreateClass, Control, "CREATE WORKLOAD CLASS", "[IF NOT EXISTS] name [WITH (option = value, …)]";
    AlterClass, Control, "ALTER WORKLOAD CLASS", "name SET (option = value | DEFAULT, …)";
    DropClass, Control, "DROP WORKLOAD CLASS", "[IF EXISTS] name";
    GrantClass, Control, "GRANT WORKLOAD CLASS", "name TO user | PUBLIC, …";
    RevokeClass, Control, "REVOKE WORKLOAD CLASS", "name FROM user | PUBLIC, …";
    Grant, Control, "GRANT";
    Revoke, Control, "REVOKE";
    Kill, Control, "KILL", "QUERY 'id', with a query_id of system.queries";
    Lock, Control, "LOCK", "[TABLE] [ONLY] table, … [IN mode MODE] [NOWAIT]";
    Do, Command, "DO", "[LANGUAGE plpgsql] $$ BEGIN statement; … END $$";
    CreateUser, Users, "CREATE USER", "[IF NOT EXISTS] name [PASSWORD 'text'] [ROLE read | write | admin | none]";
    AlterUser, Users, "ALTER USER", "name [PASSWORD 'text' | NULL] [ROLE read | write | admin | none]";
    DropUser, Users, "DROP USER", "[IF EXISTS] name";
    CreateRole, Users, "CREATE ROLE", "name [LOGIN] [PASSWORD 'text'] [NOINHERIT] [BYPASSRLS] [IN ROLE role, …]";
    AlterRole, Users, "ALTER ROLE", "name {[NO]LOGIN | [NO]INHERIT | [NO]BYPASSRLS | PASSWORD 'text'} … | RENAME TO name";
    DropRole, Users, "DROP ROLE", "[IF EXISTS] name, …";
    CreateGroup, Users, "CREATE GROUP", "name [USER member, …]";
    AlterGroup, Users, "ALTER GROUP", "name {ADD | DROP} USER member, … | RENAME TO name";
    DropGroup, Users, "DROP GROUP", "[IF EXISTS] name, …";
    ReassignOwned, Command, "REASSIGN OWNED", "BY role, … TO role";
    DropOwned, Command, "DROP OWNED", "BY role, … [CASCADE | RESTRICT]";
    CreateKey, Users, "CREATE API KEY", "name [FOR user] [EXPIRES IN '30 days' | VALID UNTIL 'timestamp']";
    DropKey, Users, "DROP API KEY", "[IF EXISTS] name";
    CreateSnapshot, Command, "CREATE SNAPSHOT", "OF table";
    PinSnapshot, Data, "PIN SNAPSHOT", "'id' OF table";
    UnpinSnapshot, Data, "UNPIN SNAPSHOT", "OF table";
    Restore, Data, "RESTORE TABLE",
        "table FROM SNAPSHOT 'id' | TO TIMESTAMP time | TO VERSION n, and optionally AS name";
    Undrop, Command, "UNDROP", "TABLE table [ID n] [AS name]";
    Purge, Command, "PURGE", "DROPPED TABLE table [ID n], PURGE DROPPED TABLES or PURGE HISTORY OF table";
    DiscardPending, Data, "DISCARD PENDING", "WRITES OF dataset";
    Discard, Setting, "DISCARD", "ALL | TEMP | PLANS | SEQUENCES, or DISCARD PENDING WRITES OF dataset";
    AlterSystem, Command, "ALTER SYSTEM", "SET undo_retention = '7d' or ALTER SYSTEM RESET undo_retention";
    CreatePolicy, Command, "CREATE POLICY",
        "name ON table [AS PERMISSIVE | RESTRICTIVE] [FOR command] [TO role, …] [USING (condition)] [WITH CHECK (condition)]";
    AlterPolicy, Command, "ALTER POLICY",
        "name ON table RENAME TO name, or name ON table [TO role, …] [USING (condition)] [WITH CHECK (condition)]";
    DropPolicy, Command, "DROP POLICY", "[IF EXISTS] name ON table";
    AlterView, Command, "ALTER VIEW";
    CreateMaterialized, Command, "CREATE MATERIALIZED VIEW";
    ReplaceMaterialized, Command, "CREATE OR REPLACE MATERIALIZED VIEW";
    AlterMaterialized, Command, "ALTER MATERIALIZED VIEW";
    DropMaterialized, Command, "DROP MATERIALIZED VIEW";
    Refresh, Data, "REFRESH MATERIALIZED VIEW", "[CONCURRENTLY] name [WITH [NO] DATA]";
    Exchange, Command, "EXCHANGE", "TABLES table AND table";
    Create, Command, "CREATE";
    Alter, Command, "ALTER";
    Drop, Command, "DROP";
    Comment, Command, "COMMENT";
    Declare, Data, "DECLARE"; // Cursors exist only on the PostgreSQL port.
    Fetch, Data, "FETCH";
    Move, Data, "MOVE";
    Close, Data, "CLOSE";
    Unknown, Data, "";
}

impl Verb {
    /// Reads only the start of the text. A query may begin with parentheses.
    pub fn of(sql: &str) -> Self {
        let (mut sql, mut is_nested) = (skip_comments(sql), false);
        while let Some(inner) = sql.strip_prefix('(') {
            (sql, is_nested) = (skip_comments(inner), true);
        }
        let found = TABLE.iter().find(|(_, group, keywords, _)| {
            (!is_nested || *group == Group::Query) && keywords.split(' ').try_fold(sql, after_word).is_some()
        });
        found.map_or(Self::Unknown, |(verb, ..)| *verb)
    }

    pub fn group(self) -> Group {
        TABLE[self as usize].1
    }

    /// Whether, run as an update, it may change rows, objects or users.
    pub fn writes(self) -> bool {
        use Verb::{Analyze, Kill, Lock, Release, Rollback, Savepoint, Unlisten};
        self.group() != Group::Setting
            && !matches!(self, Savepoint | Release | Rollback | Unlisten | Kill | Analyze | Lock)
    }

    /// In upper case, separated by spaces.
    pub fn keywords(self) -> &'static str {
        TABLE[self as usize].2
    }

    /// The keywords with what follows them.
    pub fn syntax(self) -> &'static str {
        TABLE[self as usize].3
    }
}

/// What follows a word that the text begins with, comments aside.
pub fn after_word<'a>(sql: &'a str, word: &str) -> Option<&'a str> {
    let (first, rest) = skip_comments(sql).split_at_checked(word.len())?;
    let continues = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$' | '@' | '#');
    (first.eq_ignore_ascii_case(word) && !rest.starts_with(continues)).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_found_in_any_case_and_spacing() {
        for &(verb, _, keywords, _) in TABLE {
            for gap in [" ", "\r\n\t", "\u{b}\u{c}", "\u{a0}\u{2003}", "/**/", "-- it's\n", "/* DROP /* ; */ ' */"] {
                for words in [keywords.to_owned(), keywords.to_lowercase()] {
                    let sql = format!(" {words} x").replace(' ', gap);
                    assert_eq!(Verb::of(&sql), verb, "{sql:?}");
                }
            }
        }
    }

    #[test]
    fn a_keyword_that_is_quoted_or_part_of_a_word_does_not_count() {
        let disguises =
            ["'%'", "\"%\"", "`%`", "$$%$$", "$q$%$q$", "E'%'", "U&'%'", "/* %", "-- %", "%_", "%1", "%é", "%$", "é%"];
        for &(verb, _, keywords, _) in TABLE.iter().filter(|row| row.0 != Verb::Unknown) {
            for word in keywords.split(' ') {
                for disguise in disguises {
                    let sql = keywords.replace(word, &disguise.replace('%', word));
                    assert_ne!(Verb::of(&sql), verb, "{sql}");
                }
            }
        }
    }

    #[test]
    fn only_a_query_begins_with_parentheses() {
        assert_eq!(Verb::of("( /* a */ (select 1))"), Verb::Select);
        assert_eq!(Verb::of("(DROP USER ann"), Verb::Unknown);
    }
}
