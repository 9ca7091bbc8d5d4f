//! Reads the list of an `ALTER TABLE`, in which PostgreSQL has more actions than sqlparser knows.
use ancho_control::state::policies::PolicyAction;
use ancho_core::error::{Error, Result};
use ancho_sql::parse::statement::{standard, takes};
use datafusion::{
    logical_expr::sqlparser::{
        ast::{
            self, AlterTableOperation, DeferrableInitial, ObjectName, ObjectNamePart, RenameTableNameKind,
            TableConstraint, helpers::attached_token::AttachedToken,
        },
        parser::{Parser, ParserError},
        tokenizer::Token,
    },
    sql::parser::Statement,
};

use super::{AlterTable, parse::Action};
use crate::statements::{
    indexes::{declared, tuning::Tuning},
    reading::{end, identifier, name, object, syntax, unreadable},
    roles::parse::role_spec,
};

/// The first words of actions that are not supported, and what to do instead.
const REFUSED: [(&str, &str); 9] = [
    ("INHERIT", "no table inherits from another"),
    ("NO INHERIT", "no table inherits from another"),
    ("OF", "there are no composite types"),
    ("NOT OF", "there are no composite types"),
    ("ATTACH PARTITION", "partitions are created automatically by PARTITION BY"),
    ("DETACH PARTITION", "partitions are created automatically by PARTITION BY"),
    ("OPTIONS", "write SET (option = value)"),
    ("RESET", "for an option of Ancho, write SET (option = DEFAULT)"),
    ("SET ACCESS METHOD", "all tables have the same one"),
];

/// What the syntax tree of a statement lacks.
#[derive(Debug, Default)]
pub(crate) struct Further {
    /// They run after those of the tree.
    actions: Vec<Action>,
    /// The tree has `RENAME TO` for a `SET SCHEMA`.
    sets_schema: bool,
}

impl Further {
    /// `None` for a statement of another kind, or one that is left to sqlparser to refuse.
    pub(crate) fn read(sql: &str) -> Result<Option<(Statement, Self)>> {
        standard(sql, |outer| {
            let (parser, mut further) = (&mut outer.parser, Self::default());
            if !takes(parser, "ALTER TABLE") {
                return Ok(None);
            }
            if takes(parser, "ALL IN TABLESPACE") {
                return Err(Error::unsupported("ALTER TABLE ALL is not supported; there are no tablespaces"));
            }
            let tree = further.read_all(parser)?;
            further.actions.extend(declared::included(sql).into_iter().map(|own| Action::Tune(Tuning::Include(own))));
            Ok(tree.map(|tree| (Statement::Statement(Box::new(ast::Statement::AlterTable(tree))), further)))
        })
    }

    fn read_all(&mut self, parser: &mut Parser<'_>) -> Result<Option<ast::AlterTable>> {
        let (if_exists, only) = (takes(parser, "IF EXISTS"), takes(parser, "ONLY"));
        let (Ok(name), mut operations) = (object(parser), Vec::new()) else { return Ok(None) };
        let is_whole = loop {
            if takes(parser, "SET SCHEMA") {
                let schema = ObjectNamePart::Identifier(identifier(parser)?);
                let to = ObjectName([schema].into_iter().chain(name.0.last().cloned()).collect());
                operations.push(AlterTableOperation::RenameTable { table_name: RenameTableNameKind::To(to) });
                self.sets_schema = true;
            } else if let Some(action) = further_action(parser)? {
                self.actions.push(action);
            } else {
                match parser.parse_alter_table_operation() {
                    Ok(operation) => operations.push(with_attributes(operation, parser)?),
                    Err(error) => break Err(unreadable(error)),
                }
            }
            if !parser.consume_token(&Token::Comma) {
                break end(parser);
            }
        };
        if is_whole.is_err() && self.actions.is_empty() && !self.sets_schema {
            return Ok(None);
        }
        is_whole?;
        Ok(Some(ast::AlterTable {
            name,
            if_exists,
            only,
            operations,
            location: None,
            on_cluster: None,
            table_type: None,
            end_token: AttachedToken::empty(),
        }))
    }

    /// Completes the statement that was made of the tree.
    pub(crate) fn add_to(mut self, alter: &mut AlterTable) -> Result<()> {
        // The other actions may need the former owner.
        self.actions.sort_by_key(|action| matches!(action, Action::SetOwner(_)));
        alter.actions.append(&mut self.actions);
        alter.sets_schema = self.sets_schema;
        super::parse::check_list(&alter.actions)
    }
}

/// Takes no token if the next action is of another kind.
fn further_action(parser: &mut Parser<'_>) -> Result<Option<Action>> {
    type Reader = fn(&mut Parser<'_>) -> Result<Option<Action>>;
    let readers: [Reader; 4] = [access, deferral, |parser| Ok(Tuning::read_noted(parser)?.map(Action::Tune)), refusal];
    let found = readers.into_iter().find_map(|read| {
        parser.try_parse(|parser| read(parser).transpose().ok_or(ParserError::ParserError(String::new()))).ok()
    });
    found.transpose()
}

/// `OWNER TO`, or a switch of row security.
fn access(parser: &mut Parser<'_>) -> Result<Option<Action>> {
    if takes(parser, "OWNER TO") {
        return Ok(Some(Action::SetOwner(role_spec(parser).map_err(unreadable)?)));
    }
    let switches = [
        ("ENABLE ROW LEVEL SECURITY", Some(true), None),
        ("DISABLE ROW LEVEL SECURITY", Some(false), None),
        ("FORCE ROW LEVEL SECURITY", None, Some(true)),
        ("NO FORCE ROW LEVEL SECURITY", None, Some(false)),
    ];
    let found = switches.into_iter().find(|(words, ..)| takes(parser, words));
    Ok(found.map(|(_, is_enabled, is_forced)| Action::Secure(Box::new(PolicyAction::Switch { is_enabled, is_forced }))))
}

/// `ALTER CONSTRAINT`. A column may have that name.
fn deferral(parser: &mut Parser<'_>) -> Result<Option<Action>> {
    let Some(Ok(name)) = takes(parser, "ALTER CONSTRAINT").then(|| name(parser)) else { return Ok(None) };
    let traits = parser.parse_constraint_characteristics().map_err(unreadable)?.unwrap_or_default();
    if !matches!(parser.peek_token().token, Token::Comma | Token::SemiColon | Token::EOF) {
        return Ok(None);
    }
    if traits.deferrable == Some(false) && traits.initially == Some(DeferrableInitial::Deferred) {
        return Err(syntax("a constraint that is INITIALLY DEFERRED must be DEFERRABLE"));
    }
    Ok(Some(Action::AlterConstraint { name, traits }))
}

/// Fails if the next action is one of PostgreSQL that is not supported.
fn refusal(parser: &mut Parser<'_>) -> Result<Option<Action>> {
    let span = parser.peek_token().span;
    let refused = |what: &str, why: &str| Error::unsupported(format!("{what} is not supported; {why}")).at(span);
    if let Some((words, why)) = REFUSED.into_iter().find(|(words, _)| takes(parser, words)) {
        return Err(refused(&format!("ALTER TABLE … {words}"), why));
    }
    if takes(parser, "ADD") {
        let _ = takes(parser, "CONSTRAINT") && name(parser).is_ok();
        if takes(parser, "EXCLUDE") && (takes(parser, "USING") || parser.consume_token(&Token::LParen)) {
            return Err(refused("an EXCLUDE constraint", "for equal values, write UNIQUE"));
        }
    } else if (takes(parser, "ALTER COLUMN") || takes(parser, "ALTER"))
        && name(parser).is_ok()
        && takes(parser, "OPTIONS")
    {
        return Err(refused("ALTER COLUMN … OPTIONS", "there are no foreign tables"));
    }
    Ok(None)
}

/// Reads the attributes after a new constraint, which sqlparser takes only in some orders.
fn with_attributes(mut operation: AlterTableOperation, parser: &mut Parser<'_>) -> Result<AlterTableOperation> {
    let AlterTableOperation::AddConstraint { constraint, not_valid } = &mut operation else { return Ok(operation) };
    let span = parser.peek_token().span;
    match constraint {
        TableConstraint::ForeignKey(_) if parser.peek_token().token == Token::LParen => {
            return Err(Error::unsupported("a list of columns after SET NULL or SET DEFAULT is not supported").at(span));
        }
        TableConstraint::ForeignKey(key) if key.characteristics.is_none() => {
            key.characteristics = parser.parse_constraint_characteristics().map_err(unreadable)?;
        }
        TableConstraint::Check(_) => {
            if !super::is_immediate(parser.parse_constraint_characteristics().map_err(unreadable)?) {
                return Err(Error::unsupported("a CHECK that is DEFERRABLE or NOT ENFORCED is not supported").at(span));
            }
            *not_valid |= takes(parser, "NOT VALID");
        }
        _ => {}
    }
    Ok(operation)
}
