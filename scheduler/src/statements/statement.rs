//! What a text asks for.
use ancho_control::state::workload_classes::ClassChange;
use ancho_core::{
    error::{Error, Result, unknown_explain_format},
    sql_text::{Text, Verb},
};
use ancho_frontend::{service::StatementKind, session::commands::SessionCommand};
use ancho_planner::catalog::names::Names;
use ancho_sql::{
    parse::{
        parse_query,
        statement::{simple, standard, whole},
    },
    passes::{self, of_query},
};
use datafusion::{
    common::format::{ExplainFormat, ExplainStatementOptions},
    error::DataFusionError,
    logical_expr::sqlparser::{
        ast::{self, CreateTable, SetExpr, Spanned, Statement as Sql, With},
        tokenizer::Span,
    },
    sql::parser::Statement as DfStatement,
};

use super::{
    alter::{AlterTable, Further, exchange},
    catalog::CatalogStatement,
    copy::Copy,
    dml::{self, Change},
    functions::{FunctionStatement, parse as functions},
    grants::{GrantStatement, show_grants},
    indexes::IndexStatement,
    inspect,
    materialized::Materialized,
    objects::ObjectStatement,
    roles::{self, OwnerStatement, RoleStatement},
    settings::SettingStatement,
    snapshot_sql::SnapshotStatement,
    undo::{UndoStatement, parse as undo},
    users::{UserStatement, parse as users},
    workload_classes as classes,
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
        /// As PostgreSQL's JSON.
        json: bool,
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
    /// `CREATE` and `DROP FUNCTION`.
    Function(Box<FunctionStatement>),
    /// About sequences and enum types.
    Object(Box<ObjectStatement>),
    /// About row policies.
    Policy(Box<super::policies::PolicyStatement>),
    /// `ALTER TABLE`.
    AlterTable(Box<AlterTable>),
    /// About indexes.
    Index(Box<IndexStatement>),
    /// `CREATE`, `PIN` and `UNPIN SNAPSHOT`; `RESTORE`, `UNDROP`, `PURGE` and their retention.
    Snapshot(SnapshotStatement),
    /// `CREATE`, `ALTER` and `DROP USER`, `CREATE` and `DROP API KEY`.
    User(UserStatement),
    /// `GRANT` and `REVOKE`.
    Grant(GrantStatement),
    /// About roles and owners.
    Role(Box<RoleStatement>),
    /// About workload classes, and who has them.
    Workload(ClassChange),
    /// `LOCK TABLE`.
    Lock(super::locks::tables::LockTables),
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
    /// `Invalid` for bad syntax, nothing, or several statements; `Unsupported` for statements that are not offered.
    pub fn parse(sql: &str) -> Result<Self> {
        Self::parse_in(&Text::new(sql), &Names::Public)
    }

    /// The same, giving each name of a table or view its schema.
    pub(crate) fn parse_in(text: &Text, names: &Names<'_>) -> Result<Self> {
        let of_snapshot = |statement: SnapshotStatement| statement.qualified(names).map(Self::Snapshot);
        let of_undo = |statement: UndoStatement| of_snapshot(SnapshotStatement::undo(statement));
        let of_view = |statement: Materialized| Self::Catalog(Box::new(CatalogStatement::Materialized(statement)));
        if let Some(command) = SessionCommand::parse(text) {
            return command.map(SettingStatement::Session).map(Self::Setting);
        }
        if let Some(statement) = exchange::parse(text, names)? {
            return Ok(Self::Catalog(Box::new(statement)));
        }
        if matches!(text.verb(), Verb::Create | Verb::Alter | Verb::AlterMaterialized | Verb::Comment)
            && let Some(statement) = IndexStatement::parse(text, names)?
        {
            return Ok(Self::Index(Box::new(statement)));
        }
        if let Some(statement) = OwnerStatement::parse(text, names)? {
            return Ok(statement);
        }
        if let Some(statement) = ObjectStatement::parse(text, names)? {
            return Ok(Self::Object(Box::new(statement)));
        }
        match text.verb() {
            Verb::CreatePolicy | Verb::AlterPolicy | Verb::DropPolicy => super::policies::parse::statement(text, names),
            Verb::Alter if super::policies::parse::is_switch(text) => super::policies::parse::statement(text, names),
            Verb::Alter if super::grants::alters_defaults(text) => GrantStatement::of(text, names).map(Self::Grant),
            Verb::Comment if super::policies::parse::is_comment(text) => super::policies::parse::statement(text, names),
            Verb::Vacuum => super::vacuum::parse(text, names),
            Verb::CreateClass => whole(text, classes::create).map(Self::Workload),
            Verb::AlterClass => whole(text, classes::alter).map(Self::Workload),
            Verb::DropClass => whole(text, classes::drop_class).map(Self::Workload),
            Verb::GrantClass => whole(text, |parser| classes::grantees(parser, false)).map(Self::Workload),
            Verb::RevokeClass => whole(text, |parser| classes::grantees(parser, true)).map(Self::Workload),
            Verb::ShowClasses => simple(text, |_| Ok(())).and_then(|()| Self::parse_standard(classes::LISTING, names)),
            Verb::AlterUser if classes::is_assignment(text) => classes::assignment(text).map(Self::Workload),
            Verb::CreateUser
            | Verb::CreateRole
            | Verb::CreateGroup
            | Verb::AlterUser
            | Verb::AlterRole
            | Verb::AlterGroup
            | Verb::DropUser
            | Verb::DropRole
            | Verb::DropGroup => roles::parse::statement(text),
            Verb::CreateKey => users::whole(text, users::create_key).map(Self::User),
            Verb::DropKey => users::whole(text, users::drop_key).map(Self::User),
            Verb::Grant | Verb::Revoke => GrantStatement::of(text, names).map(Self::Grant),
            Verb::ShowGrants => Self::parse_standard(&show_grants(text)?, names),
            Verb::Set | Verb::Reset | Verb::Use | Verb::Show => match SettingStatement::parse(text) {
                Some(statement) => statement.map(Self::Setting),
                None => Self::parse_standard(text, names),
            },
            Verb::CreateSnapshot => of_snapshot(whole(text, SnapshotStatement::create)?),
            Verb::PinSnapshot => of_snapshot(whole(text, SnapshotStatement::pin)?),
            Verb::UnpinSnapshot => of_snapshot(whole(text, SnapshotStatement::unpin)?),
            Verb::Restore => of_undo(whole(text, undo::restore)?),
            Verb::Undrop => of_undo(whole(text, undo::undrop)?),
            Verb::Purge => of_undo(whole(text, undo::purge)?),
            Verb::AlterSystem => of_undo(whole(text, undo::setting)?),
            Verb::Copy => Ok(Self::Copy(Box::new(Copy::parse(text)?.qualified(names)?))),
            Verb::Lock => super::locks::tables::LockTables::parse(text, names).map(Self::Lock),
            Verb::Kill => simple(text, super::kill::id).map(Self::Kill),
            Verb::DiscardPending => {
                let mut name = simple(text, super::discard::dataset)?;
                names.existing(&mut name).map(|()| Self::DiscardPending(name))
            }
            Verb::Alter => match AlterTable::partition_by(text, names)? {
                Some(alter) => Ok(Self::AlterTable(Box::new(alter))),
                None => Self::parse_alter(text, names),
            },
            Verb::Create | Verb::Drop if functions::is_about_function(text) => {
                functions::statement(text, names).map(|statement| Self::Function(Box::new(statement)))
            }
            Verb::AlterView => Ok(Self::Catalog(Box::new(CatalogStatement::alter_view(text, names)?))),
            Verb::CreateMaterialized | Verb::ReplaceMaterialized => Materialized::create(text, names).map(of_view),
            Verb::AlterMaterialized => Materialized::alter(text, names).map(of_view),
            Verb::Refresh => Materialized::refresh(text, names).map(of_view),
            Verb::Describe | Verb::Desc | Verb::Summarize => match inspect::subject(text) {
                Some(query) => inspect::statement(text.verb(), Self::parse_standard(&query, names)?),
                None => Self::parse_standard(text, names),
            },
            Verb::Explain => users::refuse_explain(text)
                .and_then(|()| super::explain_json::parse(text, |sql| Self::parse_standard(sql, names))),
            _ => Self::parse_standard(text, names),
        }
    }

    fn parse_alter(sql: &str, names: &Names<'_>) -> Result<Self> {
        let Some((tree, further)) = Further::read(sql)? else { return Self::parse_standard(sql, names) };
        let mut statement = Self::classify(tree, names)?;
        if let Self::AlterTable(alter) = &mut statement {
            further.add_to(alter)?;
        }
        Ok(statement)
    }

    /// A statement in sqlparser's grammar.
    fn parse_standard(sql: &str, names: &Names<'_>) -> Result<Self> {
        let mut parsed = standard(sql, |parser| parser.parse_statements().map_err(unreadable))?;
        let mut first = parsed.pop_front().ok_or_else(|| Error::invalid("the statement is empty"))?;
        if !parsed.is_empty() {
            return Err(Error::invalid(format!(
                "{} statements in one request; send them one by one",
                parsed.len() + 1
            )));
        }
        ancho_sql::ast::clauses::resolve_drop(&mut first)?;
        if let DfStatement::Statement(parsed) = &mut first
            && let Sql::CreateTable(create) = parsed.as_mut()
        {
            super::indexes::tuning::prepare(create, sql);
        }
        if let Some(statement) = CatalogStatement::of(&first, sql, names)? {
            if let DfStatement::Statement(sql) = &first
                && let Sql::Drop { object_type: ast::ObjectType::Table | ast::ObjectType::Schema, purge: true, .. } =
                    **sql
            {
                return Ok(Self::Snapshot(SnapshotStatement::undo(UndoStatement::DropAndPurge(statement))));
            }
            return Ok(Self::Catalog(Box::new(statement)));
        }
        Self::classify(first, names)
    }

    fn classify(statement: DfStatement, names: &Names<'_>) -> Result<Self> {
        match statement {
            DfStatement::Explain(explain) => {
                let tree = is_tree(&explain.options)?;
                let ExplainStatementOptions { analyze, verbose, .. } = explain.options;
                let inner = Box::new(Self::classify(*explain.statement, names)?);
                Ok(Self::Explain { inner, analyze, verbose, tree, json: false })
            }
            DfStatement::CopyTo(_) => Err(not_offered("this form of COPY", COPY)),
            DfStatement::CreateExternalTable(_) => {
                Err(Error::unsupported("CREATE EXTERNAL TABLE is not offered; declare a dataset and use `ancho apply`"))
            }
            DfStatement::Reset(_) => Err(not_offered("RESET", SETTINGS)),
            DfStatement::Statement(mut sql) => {
                super::temporary::normalize(&mut sql)?;
                passes::run_on_statement(&mut sql)?;
                names.qualify(&mut sql)?;
                Self::classify_sql(*sql, None)
            }
        }
    }

    /// `with`: tables that are defined before the statement itself.
    fn classify_sql(sql: Sql, with: Option<With>) -> Result<Self> {
        if let Some(change) = Change::of(&sql, with.clone())? {
            return Ok(Self::Change(change));
        }
        match sql {
            Sql::CreateTable(create) => {
                // For the notices. A wrong definition is refused when the statement runs.
                let _ = super::constraints::options::check(&create.columns);
                Ok(Self::CreateTable(Box::new(create)))
            }
            Sql::Drop { object_type: ast::ObjectType::Table, if_exists, names, .. } => {
                Ok(Self::DropTable { names, if_exists })
            }
            Sql::Insert(mut insert) => {
                dml::insert::check(&insert)?;
                if let Some(with) = &with {
                    dml::insert::define_in_clauses(&mut insert, with)?;
                }
                if let Some(with) = with {
                    insert.source = insert.source.take().map(|query| with_tables(with, query)).transpose()?;
                }
                Ok(Self::Insert(DfStatement::Statement(Box::new(Sql::Insert(insert)))))
            }
            Sql::Query(query) => Self::classify_query(query),
            query @ (Sql::ShowTables { .. }
            | Sql::ShowColumns { .. }
            | Sql::ShowCreate {
                obj_type: ast::ShowCreateObject::Table | ast::ShowCreateObject::View | ast::ShowCreateObject::Function,
                ..
            }
            | Sql::ShowVariable { .. }
            | Sql::ShowFunctions { .. }
            | Sql::ExplainTable { .. }) => Ok(Self::Query(DfStatement::Statement(Box::new(query)))),
            Sql::ShowSchemas { show_options, .. } | Sql::ShowDatabases { show_options, .. }
                if show_options.to_string().is_empty() =>
            {
                Ok(Self::Query(of_query(parse_query("SELECT schema_name FROM information_schema.schemata")?)?))
            }
            Sql::AlterTable(alter) => {
                let span = alter.operations.last().map_or(Span::empty(), Spanned::span);
                Ok(Self::AlterTable(Box::new(AlterTable::parse(alter).map_err(|error| error.at(span))?)))
            }
            Sql::CreateIndex(index) => Ok(Self::Index(Box::new(IndexStatement::create(&index)?))),
            Sql::Drop { object_type: ast::ObjectType::Index, if_exists, names, table: None, .. } => {
                Ok(Self::Index(Box::new(IndexStatement::drop(&names, if_exists)?)))
            }
            Sql::OptimizeTable {
                name,
                on_cluster: None,
                partition: None,
                deduplicate: None,
                predicate: None,
                zorder: None,
                ..
            } => Ok(Self::Optimize { name }),
            Sql::OptimizeTable { .. } => Err(Error::unsupported(
                "of OPTIMIZE only OPTIMIZE TABLE … is offered: it rewrites all files of a table",
            )),
            Sql::Analyze(ast::Analyze {
                table_name,
                partitions: None,
                for_columns: false,
                columns,
                cache_metadata: false,
                noscan: false,
                has_table_keyword,
                ..
            }) if columns.is_empty() && (table_name.is_some() || !has_table_keyword) => {
                Ok(Self::Analyze { name: table_name })
            }
            Sql::Analyze(_) => {
                Err(not_offered("this form of ANALYZE", "write ANALYZE name, or ANALYZE for all tables"))
            }
            Sql::Assert { condition, message } => assertion(condition, message),
            Sql::StartTransaction { .. } | Sql::Commit { .. } | Sql::Rollback { savepoint: None, .. } => {
                Err(Error::unsupported(
                    "a transaction begins and ends by the client's own call (Flight SQL: autocommit off), in `ancho sql` by \
                     BEGIN, COMMIT and ROLLBACK, or it is one HTTP request from BEGIN to COMMIT",
                ))
            }
            other => {
                let words: Vec<String> = other.to_string().split_whitespace().take(2).map(str::to_owned).collect();
                Err(not_offered(&words.join(" "), instead_of(&other)))
            }
        }
    }

    /// What begins with `WITH` may go on with a statement that changes rows.
    fn classify_query(mut query: Box<ast::Query>) -> Result<Self> {
        if !matches!(
            query.body.as_ref(),
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
        ) {
            return Ok(Self::Query(DfStatement::Statement(Box::new(Sql::Query(query)))));
        }
        let with = query.with.take();
        match *query.body {
            SetExpr::Insert(inner) | SetExpr::Update(inner) | SetExpr::Delete(inner) | SetExpr::Merge(inner) => {
                Self::classify_sql(inner, with)
            }
            other => Err(Error::internal(format!("{other} became another statement"))),
        }
    }

    /// Whether it yields rows.
    #[must_use]
    pub fn kind(&self) -> StatementKind {
        match self {
            Self::User(statement) => statement.kind(),
            Self::Query(_) | Self::Explain { .. } => StatementKind::Query,
            Self::Setting(statement) => statement.kind(),
            Self::CreateTable(_)
            | Self::Insert(_)
            | Self::Change(_)
            | Self::Copy(_)
            | Self::Catalog(_)
            | Self::DropTable { .. }
            | Self::Kill(_)
            | Self::Lock(_)
            | Self::DiscardPending(_)
            | Self::Optimize { .. }
            | Self::Analyze { .. }
            | Self::AlterTable(_)
            | Self::Index(_)
            | Self::Grant(_)
            | Self::Role(_)
            | Self::Policy(_)
            | Self::Workload(_)
            | Self::Function(_)
            | Self::Object(_)
            | Self::Snapshot(_) => StatementKind::Update,
        }
    }
}

/// `ASSERT condition [AS message]` and `assert(condition[, message])` as a query of the function.
fn assertion(condition: ast::Expr, message: Option<ast::Expr>) -> Result<Statement> {
    let mut arguments = match condition {
        ast::Expr::Tuple(arguments) => arguments,
        ast::Expr::Nested(condition) => vec![*condition],
        condition => vec![condition],
    };
    arguments.extend(message);
    let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
    let query = parse_query(&format!("SELECT assert({}) AS assert", arguments.join(", ")))?;
    Ok(Statement::Query(of_query(query)?))
}

/// Whether `EXPLAIN` is to draw a tree.
fn is_tree(options: &ExplainStatementOptions) -> Result<bool> {
    if options.analyze_level.is_some() || options.analyze_categories.is_some() || options.show_statistics.is_some() {
        return Err(Error::unsupported("unsupported EXPLAIN option; use ANALYZE, VERBOSE or FORMAT"));
    }
    match &options.format {
        None | Some(ExplainFormat::Indent) => Ok(false),
        Some(ExplainFormat::Tree) if options.analyze => {
            Err(Error::unsupported("EXPLAIN ANALYZE has the format INDENT only; leave FORMAT out"))
        }
        Some(ExplainFormat::Tree) => Ok(true),
        Some(other) => Err(unknown_format(other)),
    }
}

fn unknown_format(name: impl std::fmt::Display) -> Error {
    Error::unsupported(format!(
        "EXPLAIN FORMAT {name} is not supported; INDENT and TREE are, and EXPLAIN (FORMAT JSON)"
    ))
}

/// The parser's error, except where it would suggest formats of `EXPLAIN` that are refused, too.
fn unreadable(error: DataFusionError) -> Error {
    unknown_explain_format(&error).map(unknown_format).unwrap_or_else(|| error.into())
}

/// The query where these tables are defined, too; its own definitions hide them.
///
/// # Errors
/// Never with queries that were parsed.
pub fn with_tables(with: With, mut query: Box<ast::Query>) -> Result<Box<ast::Query>> {
    if query.with.is_none() {
        query.with = Some(with);
        return Ok(query);
    }
    let mut outer = parse_query("SELECT 1")?;
    outer.with = Some(with);
    *outer.body = SetExpr::Query(query);
    Ok(outer)
}

const COPY: &str = "COPY t FROM 'location' loads files, and `ancho apply` keeps a table like them";
const SETTINGS: &str = "send it as a statement of its own";
const VIEWS: &str = "use CREATE OR REPLACE VIEW, or store the rows with CREATE TABLE … AS";

/// What does the same, for statements that others offer.
fn instead_of(statement: &Sql) -> &'static str {
    match statement {
        Sql::Copy { .. } | Sql::CopyIntoSnowflake { .. } | Sql::LoadData { .. } => COPY,
        Sql::Set(_) | Sql::Use(_) => SETTINGS,
        Sql::RenameTable(_) => "write ALTER TABLE … RENAME TO, or EXCHANGE TABLES a AND b to swap two",
        Sql::CreateView { .. } | Sql::AlterView { .. } => VIEWS,
        Sql::Drop { object_type: ast::ObjectType::View | ast::ObjectType::MaterializedView, .. } => VIEWS,
        Sql::ShowCreate { .. } => "SHOW CREATE TABLE, VIEW and FUNCTION are",
        _ => OFFERED,
    }
}

const OFFERED: &str = "SELECT, INSERT, UPDATE, DELETE, MERGE, TRUNCATE, COPY, CREATE TABLE, ALTER TABLE, DROP TABLE, CREATE VIEW, CREATE FUNCTION, CREATE SCHEMA, COMMENT ON, OPTIMIZE TABLE, CREATE SNAPSHOT, PIN SNAPSHOT, \
                       UNPIN SNAPSHOT, RESTORE TABLE, ANALYZE, SHOW, DESCRIBE and EXPLAIN are";

fn not_offered(what: &str, instead: &str) -> Error {
    Error::unsupported(format!("{what} is not offered; {instead}"))
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;

    use super::*;

    #[test]
    fn statements_are_sorted_by_what_runs_them() {
        for (sql, kind) in [
            ("select 1", StatementKind::Query),
            ("with a as (select 1) select * from a", StatementKind::Query),
            ("values (1)", StatementKind::Query),
            ("show tables", StatementKind::Query),
            ("show create table t", StatementKind::Query),
            ("describe t", StatementKind::Query),
            ("show schemas", StatementKind::Query),
            ("table t order by a limit 1", StatementKind::Query),
            ("select a from t offset 1 row fetch next 2 rows only", StatementKind::Query),
            ("explain select 1", StatementKind::Query),
            ("explain analyze verbose select 1", StatementKind::Query),
            ("insert into t values (1)", StatementKind::Update),
            ("create table t (a int) partition by (bucket(4, a), year(d))", StatementKind::Update),
            ("create snapshot of t", StatementKind::Update),
            (" CREATE  SNAPSHOT OF \"A\".t ;", StatementKind::Update),
            ("create table t as select 1", StatementKind::Update),
            ("drop table if exists t", StatementKind::Update),
            ("create or replace table t as select 1", StatementKind::Update),
            ("alter table if exists t rename to public.u", StatementKind::Update),
            ("assert (select count(*) from t) > 0 as 'no rows'", StatementKind::Query),
            ("assert(1 < 2, 'order')", StatementKind::Query),
            ("assert(1 < 2)", StatementKind::Query),
            ("explain format tree select 1", StatementKind::Query),
            ("explain format indent select 1", StatementKind::Query),
            ("explain analyze format indent select 1", StatementKind::Query),
            ("copy t from 'file:///x.csv'", StatementKind::Update),
            ("COPY (select 1) TO 's3://b/x.parquet'", StatementKind::Update),
            ("update t set a = 1", StatementKind::Update),
            ("optimize table t", StatementKind::Update),
            ("optimize public.t", StatementKind::Update),
            ("analyze", StatementKind::Update),
            ("analyze t;", StatementKind::Update),
            ("analyze table public.t", StatementKind::Update),
            ("delete from t using u where t.a = u.a", StatementKind::Update),
            ("truncate table t", StatementKind::Update),
            ("merge into t using u on t.a = u.a when matched then delete", StatementKind::Update),
            ("with u as (select 1 as a) insert into t select * from u", StatementKind::Update),
            ("with u as (select 1 as a) delete from t where a in (select a from u)", StatementKind::Update),
            ("with u as (select 1 as a) update t set a = u.a from u", StatementKind::Update),
            (
                "with u as (select 1 as a) merge into t using u on t.a = u.a when matched then delete",
                StatementKind::Update,
            ),
            ("explain update t set a = 1", StatementKind::Query),
        ] {
            assert_eq!(Statement::parse(sql).unwrap().kind(), kind, "{sql}");
        }
    }

    #[test]
    fn comments_and_any_white_space_may_stand_around_every_word() {
        for sql in [
            "COPY t TO 'file:///x.csv'",
            "CREATE SNAPSHOT OF t",
            "UNPIN SNAPSHOT OF t",
            "UNDROP TABLE t",
            "ALTER VIEW v RENAME TO w",
            "TABLE t",
            "KILL QUERY 'a'",
            "DISCARD PENDING WRITES OF t",
            "CREATE USER ann ROLE read",
            "DROP API KEY k",
            "GRANT SELECT ON t TO ann",
            "SHOW GRANTS FOR ann",
            "SET TIME ZONE 'UTC'",
            "CREATE TABLE u ( LIKE t INCLUDING ALL , key TEXT )",
            "CREATE VIEW v AS SELECT 1",
            "CREATE OR REPLACE FUNCTION f ( a INT ) RETURNS INT RETURN a",
            "DROP FUNCTION IF EXISTS f ( INT ) CASCADE",
            "SELECT * FROM s.t FOR VERSION AS OF 1",
            "COPY ( SELECT * FROM `t;` VERSION AS OF 1 ) TO 'file:///x.csv'",
            "( VALUES ( '--' , $$/*$$ ) )",
            "WITH \"set\" AS ( SELECT 1 ) DELETE FROM t",
            "FROM t",
            "EXPLAIN ANALYZE SELECT 1",
            "DESCRIBE t",
            "DESC t",
            "DESC SELECT 1",
            "SUMMARIZE s.t",
            "ASSERT true",
            "INSERT INTO \"user\" VALUES ( E';' ) RETURNING *",
            "UPDATE t SET a = 1",
            "MERGE INTO t USING u ON t.a = u.a WHEN MATCHED THEN DELETE",
            "TRUNCATE t",
            "OPTIMIZE TABLE t",
            "ANALYZE t",
            "SHOW TABLES",
            "SHOW TIME ZONE",
            "RESET ALL",
            "USE \"a;\"",
            "REVOKE CREATE , ALTER ON SCHEMA s FROM ann",
            "ALTER USER \"a--\" PASSWORD $p$';$p$",
            "DROP USER IF EXISTS `ann`",
            "CREATE API KEY k FOR ann",
            "PIN SNAPSHOT '018f0000-0000-7000-8000-000000000001' OF t",
            "RESTORE TABLE t TO VERSION AS OF 1",
            "PURGE DROPPED TABLES",
            "ALTER SYSTEM RESET undo_retention",
            "ALTER TABLE t ADD c INT",
            "ALTER TABLE IF EXISTS t SWAP WITH s.u",
            "EXCHANGE TABLES t AND u",
            "DROP TABLE t PURGE",
            "COMMENT ON TABLE t IS 'a'",
        ] {
            let kind = |sql: &str| std::mem::discriminant(&Statement::parse(sql).expect(sql));
            for gap in ["/**/", "-- it's\n", " /* a /* ; */ ' */ ", "\r\n\t", "\u{b}\u{c}", "\u{a0}\u{2003}"] {
                let spaced = format!(" {sql} ; ").replace(' ', gap);
                assert_eq!([kind(&spaced), kind(&spaced.to_lowercase())], [kind(sql); 2], "{spaced}");
            }
        }
    }

    #[test]
    fn errors_have_their_position_in_the_text_as_written() {
        for sql in [
            "SELECT 'ä' FROM t WHERE ]",
            "SELECT * FROM t FOR VERSION AS OF 1 WHERE ]",
            "SELECT * FROM t FOR VERSION AS OF ]",
            "TABLE t ORDER BY ]",
            "DESCRIBE SELECT 1 + ]",
            "SUMMARIZE ]",
            "CREATE TABLE c (LIKE u INCLUDING ALL, a ])",
            "ALTER VIEW v RENAME TO ]",
            "CREATE SNAPSHOT OF ]",
            "RESTORE TABLE ]",
            "GRANT SELECT ON ]",
            "COPY t TO ]",
        ] {
            let error = Statement::parse(&format!("-- first\n{sql}")).unwrap_err();
            let position = format!("Line: 2, Column: {}", sql.chars().position(|c| c == ']').unwrap() + 1);
            assert!(error.kind == ErrorKind::Invalid && error.message.contains(&position), "{sql}: {error}");
        }
    }

    #[test]
    fn what_others_offer_is_refused_with_what_does_the_same() {
        for (sql, advice) in [
            ("select * from t for update nowait", "FOR UPDATE"),
            ("select * from t fetch first 5 percent rows only", "FETCH"),
            ("analyze t (a)", "ANALYZE name"),
            ("analyze table", "ANALYZE name"),
            ("alter materialized view v set schema x", "RENAME TO"),
            ("rename table a to b, c to a", "EXCHANGE TABLES"),
            ("alter view v as select 1", "CREATE OR REPLACE VIEW"),
            ("show create procedure p", "SHOW CREATE TABLE"),
            ("insert into t values (1) on duplicate key update a = 1", "ON CONFLICT"),
            ("replace into t values (1)", "INSERT OR REPLACE"),
        ] {
            let error = Statement::parse(sql).unwrap_err();
            assert!(error.kind == ErrorKind::Unsupported && error.message.contains(advice), "{sql}: {error}");
        }
    }

    #[test]
    fn tables_before_a_statement_are_hidden_by_its_own() {
        let parsed = |sql: &str| match Statement::parse(sql).unwrap() {
            Statement::Insert(statement) => statement.to_string(),
            other => panic!("{other:?}"),
        };
        assert_eq!(
            parsed("WITH u AS (SELECT 1 AS a) INSERT INTO t SELECT a FROM u"),
            "INSERT INTO t WITH u AS (SELECT 1 AS a) SELECT a FROM u"
        );
        assert_eq!(
            parsed("WITH u AS (SELECT 1 AS a) INSERT INTO t WITH u AS (SELECT 2 AS a) SELECT a FROM u"),
            "INSERT INTO t WITH u AS (SELECT 1 AS a) (WITH u AS (SELECT 2 AS a) SELECT a FROM u)"
        );
    }

    #[test]
    fn anything_else_is_refused_with_a_reason() {
        for sql in [
            "",
            "select 1; select 2",
            "selec 1",
            "begin",
            "start transaction",
            "commit",
            "rollback",
            "savepoint a b",
            "rollback to",
            "insert overwrite t values (1) on conflict do nothing",
            "copy t to 'x'",
            "copy t from 'file:///x'",
            "set a = 1",
            "optimize table t partition id 'x'",
            "optimize t where a = 1",
            "alter table t add column a int first",
            "explain format graphviz select 1",
            "explain format nothing select 1",
            "explain analyze format tree select 1",
        ] {
            let error = Statement::parse(sql).unwrap_err();
            assert!(!error.message.is_empty(), "{sql}");
        }
    }
}
