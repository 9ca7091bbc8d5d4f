//! Statements about views, schemas and comments.
use ancho_control::state::{
    ClusterState, Command, CommentTarget, DropBehavior, ObjectChange, TableName, definitions::is_pending_schema,
    is_temporary_schema, lookup::existing,
};
use ancho_core::{
    dialect::folded,
    error::{Error, Result},
    sql_text::Text,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{CATALOG, names::Names, object_name};
use ancho_sql::parse::statement::after_keywords;
use datafusion::{
    error::DataFusionError,
    logical_expr::sqlparser::{
        ast::{CommentObject, ObjectName, ObjectType, SchemaName, Statement as Sql},
        keywords::Keyword,
        parser::{Parser, ParserError},
        tokenizer::Token,
    },
    sql::parser::Statement as DfStatement,
};

use super::{alter::exchange, materialized::Materialized, views::CreateView};
use crate::context::StatementContext;

/// Such a statement, with full names.
#[derive(Debug, Clone)]
pub enum CatalogStatement {
    /// `CREATE VIEW`.
    CreateView(Box<CreateView>),
    /// About a materialized view.
    Materialized(Materialized),
    /// `DROP TABLE` with `CASCADE` or `RESTRICT`, which concern the views on the tables.
    DropTables {
        /// The tables.
        names: Vec<TableName>,
        /// A missing one is fine.
        if_exists: bool,
        /// Which of the two.
        behavior: DropBehavior,
    },
    /// One that is a command as it stands.
    Change(Box<ObjectChange>),
}

impl CatalogStatement {
    /// Parses `ALTER VIEW [IF EXISTS] name RENAME TO name`, which the parser does not know.
    pub(super) fn alter_view(text: &Text, names: &Names<'_>) -> Result<Self> {
        let (name, to, if_exists) = renaming(text, names, "VIEW")?;
        Ok(Self::Change(Box::new(ObjectChange::RenameView { name, to, if_exists })))
    }

    /// The statement that was parsed from `text`, if it is one of these.
    pub(super) fn of(statement: &DfStatement, text: &str, names: &Names<'_>) -> Result<Option<Self>> {
        let DfStatement::Statement(sql) = statement else { return Ok(None) };
        let change = match sql.as_ref() {
            Sql::CreateView(create) => {
                return Ok(Some(Self::CreateView(Box::new(CreateView::of(create, text, names)?))));
            }
            Sql::CreateSchema {
                schema_name: SchemaName::Simple(name),
                if_not_exists,
                with: None,
                options: None,
                default_collate_spec: None,
                clone: None,
            } => ObjectChange::CreateSchema { name: schema_name(name)?, if_not_exists: *if_not_exists },
            Sql::CreateSchema { .. } => {
                return Err(Error::unsupported(
                    "CREATE SCHEMA supports only a name and AUTHORIZATION; use GRANT for privileges",
                ));
            }
            Sql::Drop { object_type, if_exists, names: written, cascade, restrict, purge, .. } => {
                let behavior = match (cascade, restrict) {
                    (true, _) => DropBehavior::Cascade,
                    (_, true) => DropBehavior::Restrict,
                    _ => DropBehavior::Keep,
                };
                let relations = || written.iter().map(|name| relation(name, names)).collect::<Result<Vec<_>>>();
                let (if_exists, cascade) = (*if_exists, *cascade);
                match object_type {
                    ObjectType::Table if behavior != DropBehavior::Keep || *purge => {
                        return Ok(Some(Self::DropTables { names: relations()?, if_exists, behavior }));
                    }
                    ObjectType::MaterializedView => {
                        return Ok(Some(Self::Materialized(Materialized::Drop {
                            names: relations()?,
                            if_exists,
                            behavior,
                        })));
                    }
                    ObjectType::View => ObjectChange::DropViews { names: relations()?, if_exists, behavior },
                    ObjectType::Schema => {
                        let names = written.iter().map(schema_name).collect::<Result<_>>()?;
                        ObjectChange::DropSchemas { names, if_exists, cascade }
                    }
                    _ => return Ok(None),
                }
            }
            Sql::Comment { object_type, object_name: name, comment, if_exists } => {
                let target = comment_target(object_type, name, names)?;
                ObjectChange::Comment { target, text: comment.clone(), if_exists: *if_exists }
            }
            _ => return Ok(None),
        };
        Ok(Some(Self::Change(Box::new(change))))
    }

    /// How it begins.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::CreateView(_) => "CREATE VIEW",
            Self::Materialized(statement) => statement.name(),
            Self::DropTables { .. } => "DROP TABLE",
            Self::Change(change) => match change.as_ref() {
                ObjectChange::CreateView { .. } => "CREATE VIEW",
                ObjectChange::DropViews { .. } => "DROP VIEW",
                ObjectChange::RenameView { .. } => "ALTER VIEW",
                ObjectChange::ExchangeTables { .. } => exchange::NAME,
                ObjectChange::DropSchemas { .. } => "DROP SCHEMA",
                ObjectChange::Comment { .. } => "COMMENT ON",
                ObjectChange::CreateSchema { .. }
                | ObjectChange::CreateTemporarySchema { .. }
                | ObjectChange::RenewTemporarySchemas { .. } => "CREATE SCHEMA",
            },
        }
    }

    /// Carries it out.
    pub(super) async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let state = engine.state().await?;
        match self {
            Self::CreateView(create) => Box::pin(create.run(engine, &state, caller)).await,
            Self::Materialized(statement) => Box::pin(statement.run(engine, &state, caller)).await,
            Self::Change(change) if matches!(**change, ObjectChange::RenameView { .. }) => {
                engine.rename_relation(Command::ChangeObjects(change.clone()), caller).await
            }
            Self::Change(change) => {
                if let ObjectChange::ExchangeTables { name, other, .. } = change.as_ref() {
                    Box::pin(engine.check_exchange(&state, change, [name, other])).await?;
                }
                if let ObjectChange::DropViews { names, behavior, .. } = change.as_ref()
                    && names.iter().all(|name| state.table(name).is_none())
                {
                    Box::pin(engine.drop_reading_policies(&state, names, *behavior, caller)).await?;
                }
                engine.define(Command::ChangeObjects(change.clone()), caller).await
            }
            Self::DropTables { names, if_exists, behavior } => {
                drop_tables(engine, &state, names, *if_exists, *behavior, caller).await
            }
        }
    }
}

/// Checks all names of a statement, so that a mistyped one costs no table.
fn check_droppable(state: &ClusterState, names: &[TableName], if_exists: bool) -> Result<()> {
    for name in names.iter().filter(|name| state.awaited(name).is_none()) {
        if !state.has_relation(name) && state.sequence_named(name).is_some() {
            let error = Error::not_found(format!("{name} is a sequence, not a table; use DROP SEQUENCE"));
            return Err(error.with(ancho_core::error::Condition::WrongObjectType));
        }
        if !if_exists || state.has_relation(name) {
            existing(state, name)?;
        }
    }
    Ok(())
}

/// Drops tables or materialized views, and the views that `behavior` takes with them.
pub(super) async fn drop_tables(
    engine: &StatementContext,
    state: &ClusterState,
    names: &[TableName],
    if_exists: bool,
    behavior: DropBehavior,
    caller: &Caller,
) -> Result<u64> {
    // An earlier attempt that dropped the first table has passed the checks and dropped the views.
    let first = caller.with_part(1);
    let resumes =
        names.len() > 1 && caller.may_repeat() && state.written.repeated(first.request(), first.statement())?.is_some();
    if !resumes {
        // No view may go with a table that cannot be dropped.
        check_droppable(state, names, if_exists)?;
        if let Some(link) = state.link_from_outside(names).filter(|_| behavior != DropBehavior::Cascade) {
            return Err(link.depends_on(&format!("table {}", link.parent.name), "drop it first, or write CASCADE"));
        }
        Box::pin(engine.drop_reading_policies(state, names, behavior, caller)).await?;
        Box::pin(engine.drop_defaults_drawing(state, names, behavior, caller)).await?;
        let (stored, views): (Vec<TableName>, Vec<TableName>) =
            state.views_dropped_with(names, behavior)?.into_iter().partition(|name| state.is_materialized_view(name));
        for name in stored {
            engine.define(Command::DropTable { name, if_exists: true }, &caller.unnamed()).await?;
        }
        if !views.is_empty() {
            let drop = ObjectChange::DropViews { names: views, if_exists: true, behavior: DropBehavior::Keep };
            engine.define(Command::ChangeObjects(Box::new(drop)), &caller.unnamed()).await?;
        }
    }
    for (number, name) in (1..).zip(names) {
        // The last step has the request's own ID, so the request counts as applied only once all are.
        let step = caller.with_part(if number == names.len() { 0 } else { number });
        engine.define(Command::DropTable { name: name.clone(), if_exists }, &step).await?;
    }
    Ok(0)
}

/// The name, the new name and `IF EXISTS` of `ALTER kind … RENAME TO`.
pub(super) fn renaming(text: &Text, names: &Names<'_>, kind: &str) -> Result<(TableName, TableName, bool)> {
    let read = after_keywords(text, |parser| Ok(read_rename(parser).map_err(DataFusionError::from)?))?;
    let Some((if_exists, mut name, mut to)) = read else {
        return Err(Error::unsupported(format!("ALTER {kind} supports only RENAME TO; use CREATE OR REPLACE {kind}")));
    };
    names.existing(&mut name)?;
    names.renamed(&name, &mut to)?;
    Ok((object_name(&name)?, object_name(&to)?, if_exists))
}

fn read_rename(parser: &mut Parser<'_>) -> Result<Option<(bool, ObjectName, ObjectName)>, ParserError> {
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = parser.parse_object_name(false)?;
    if !parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
        return Ok(None);
    }
    let to = parser.parse_object_name(false)?;
    while parser.consume_token(&Token::SemiColon) {}
    parser.expect_token(&Token::EOF)?;
    Ok(Some((if_exists, name, to)))
}

pub(super) fn relation(name: &ObjectName, names: &Names<'_>) -> Result<TableName> {
    let mut name = name.clone();
    names.existing(&mut name)?;
    object_name(&name)
}

pub(super) fn schema_name(name: &ObjectName) -> Result<String> {
    let parts: Option<Vec<String>> = name.0.iter().map(|part| part.as_ident().map(folded)).collect();
    match parts.as_deref() {
        Some([catalog, _]) if catalog != CATALOG => Err(Error::not_found(format!("catalog {catalog} does not exist"))),
        Some([schema] | [_, schema]) if is_temporary_schema(schema) || is_pending_schema(schema) => {
            Err(Error::invalid(format!("schema {schema} is reserved for temporary tables")))
        }
        Some([schema] | [_, schema]) => Ok(schema.clone()),
        _ => Err(Error::invalid(format!("{name} is not a schema name"))),
    }
}

fn comment_target(kind: &CommentObject, name: &ObjectName, names: &Names<'_>) -> Result<CommentTarget> {
    Ok(match kind {
        CommentObject::Schema => CommentTarget::Schema(schema_name(name)?),
        CommentObject::Table | CommentObject::MaterializedView => CommentTarget::Table(relation(name, names)?),
        CommentObject::View => CommentTarget::View(relation(name, names)?),
        CommentObject::Column => {
            let mut table = name.clone();
            let column = table.0.pop().and_then(|part| part.as_ident().map(folded)).filter(|_| !table.0.is_empty());
            let column = column.ok_or_else(|| Error::invalid("COMMENT ON COLUMN needs table.column"))?;
            CommentTarget::Column(relation(&table, names)?, column)
        }
        other => {
            let text =
                format!("COMMENT ON {other} is not supported; TABLE, VIEW, COLUMN, INDEX, CONSTRAINT and SCHEMA are");
            return Err(Error::unsupported(text));
        }
    })
}
