//! The options of a column in `CREATE TABLE` and `ADD COLUMN`. Each has its effect, a notice that it has none, or an error.
use std::mem;

use ancho_control::state::{Identity, IdentityKind, MAX_COMMENT_BYTES};
use ancho_core::ignored::note;
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    limits::too_large,
};
use datafusion::logical_expr::sqlparser::{
    ast::{
        ColumnDef, ColumnOption, ColumnOptionDef, DataType, ExactNumberInfo, GeneratedExpressionMode,
        IdentityPropertyFormatKind, IdentityPropertyKind, ObjectName,
    },
    keywords::Keyword,
};

use super::{
    declare::{Declarations, Declared, Rule},
    identity,
};

/// Checks the options while a statement is parsed, which is when notices are collected.
pub(crate) fn check(columns: &[ColumnDef]) -> Result<()> {
    columns.iter().try_for_each(|column| Declarations::default().take_from(&mut column.clone()))
}

/// The columns that have a `COMMENT`, with its text.
pub(crate) fn comments(columns: &[ColumnDef]) -> Vec<(String, String)> {
    let text = |option: &ColumnOptionDef| match &option.option {
        ColumnOption::Comment(text) => Some(text.clone()),
        _ => None,
    };
    columns
        .iter()
        .filter_map(|column| Some((folded(&column.name), column.options.iter().rev().find_map(text)?)))
        .collect()
}

impl Declarations {
    /// Leaves only `NULL`, `NOT NULL` and `PRIMARY KEY` in the column.
    pub(crate) fn take_from(&mut self, column: &mut ColumnDef) -> Result<()> {
        let name = folded(&column.name);
        let sources = |all: &Self| all.defaults.len() + all.identities.len() + all.expressions.len();
        let (sources_before, identities_before) = (sources(self), self.identities.len());
        if matches!(column.data_type, DataType::Float(ExactNumberInfo::PrecisionAndScale(..))) {
            let text = format!("column {name}: {} is not supported; write DECIMAL(p, s), or FLOAT", column.data_type);
            return Err(Error::unsupported(text));
        }
        if let Some(integer) = serial(&column.data_type) {
            column.data_type = integer;
            self.identities.push((name.clone(), Identity::new(IdentityKind::Serial)));
        }
        for option in mem::take(&mut column.options) {
            self.take_option(&name, &option)?;
            if matches!(option.option, ColumnOption::Null | ColumnOption::NotNull | ColumnOption::PrimaryKey(_)) {
                column.options.push(option);
            }
        }
        if sources(self) > sources_before + 1 {
            let text = format!("column {name} has more than one DEFAULT, identity or generation expression");
            return Err(Error::invalid(text).with(Condition::Syntax));
        }
        if self.identities.len() > identities_before {
            column.options.push(ColumnOptionDef { name: None, option: ColumnOption::NotNull });
        }
        let has = |wanted: ColumnOption| column.options.iter().any(|option| option.option == wanted);
        if has(ColumnOption::Null) && has(ColumnOption::NotNull) {
            note(format!("NULL on the NOT NULL column {name}"));
        }
        self.not_null.extend(has(ColumnOption::NotNull).then_some(name));
        Ok(())
    }

    fn take_option(&mut self, column: &str, given: &ColumnOptionDef) -> Result<()> {
        let (option, name, own) = (&given.option, given.name.as_ref().map(folded), column.to_owned());
        let refused =
            |hint: &str| Err(Error::unsupported(format!("column {column}: {option} is not supported; {hint}")));
        match option {
            ColumnOption::Null | ColumnOption::NotNull | ColumnOption::PrimaryKey(_) => {}
            ColumnOption::Default(value) => self.defaults.push((own, value.clone())),
            ColumnOption::Check(check) => self.constraints.push(Declared { name, rule: Rule::of_check(check)? }),
            ColumnOption::Unique(unique) => {
                self.constraints.push(Declared { name, rule: Rule::of_unique(unique, vec![own])? });
            }
            ColumnOption::Generated { generation_expr: Some(value), generation_expr_mode, .. } => {
                if matches!(generation_expr_mode, Some(GeneratedExpressionMode::Virtual)) {
                    note(format!("VIRTUAL on column {column}, which is stored,"));
                }
                self.expressions.push((own, value.clone()));
            }
            ColumnOption::Generated { generated_as, sequence_options, generation_expr: None, .. } => {
                let (declared, name) = identity::declared(generated_as, sequence_options.as_deref())?;
                self.sequence_names.extend(name.map(|name| (own.clone(), name)));
                self.identities.push((own, declared));
            }
            ColumnOption::Identity(
                IdentityPropertyKind::Identity(property) | IdentityPropertyKind::Autoincrement(property),
            ) => {
                let mut declared = Identity::new(IdentityKind::ByDefault);
                if let Some(
                    IdentityPropertyFormatKind::FunctionCall(given)
                    | IdentityPropertyFormatKind::StartAndIncrement(given),
                ) = &property.parameters
                {
                    identity::set_options(
                        &mut declared,
                        &format!("start {} increment {}", given.seed, given.increment),
                    )?;
                }
                // This form has no MINVALUE and MAXVALUE, so they give way to its start.
                declared.min = declared.start.filter(|start| declared.increment > 0 && *start < 1);
                declared.max = declared.start.filter(|start| declared.increment < 0 && *start > -1);
                self.identities.push((own, declared));
            }
            ColumnOption::DialectSpecific(_) => match option.to_string().as_str() {
                "AUTO_INCREMENT" | "AUTOINCREMENT" => {
                    self.identities.push((own, Identity::new(IdentityKind::AutoIncrement)));
                }
                "ASC" | "DESC" => note(format!("{option} on column {column}")),
                _ => return refused("leave it out"),
            },
            ColumnOption::Comment(text) if text.len() > MAX_COMMENT_BYTES => {
                return Err(too_large(format!("a comment exceeds the limit of {MAX_COMMENT_BYTES} bytes")));
            }
            // It is set once the column exists.
            ColumnOption::Comment(_) => {}
            ColumnOption::Collation(collation) if ignores_case(&collation.to_string()) => {
                return refused(
                    "strings compare by their bytes; for another order, use a generated column such as lower(…)",
                );
            }
            // It is stored, and a statement that orders by the column is refused.
            ColumnOption::Collation(_) => {}
            ColumnOption::Invisible => return refused("leave it out, or hide the column with a view"),
            ColumnOption::CharacterSet(set) if last_part(set).starts_with("utf8") => {}
            ColumnOption::CharacterSet(_)
            | ColumnOption::Options(_)
            | ColumnOption::Tags(_)
            | ColumnOption::Srid(_) => {
                note(format!("{option} on column {column}"));
            }
            // This is what happens anyway.
            ColumnOption::OnConflict(Keyword::ABORT) => {}
            // The statement fails in any case.
            ColumnOption::OnConflict(Keyword::FAIL | Keyword::ROLLBACK) => {
                note(format!("{option} on column {column}"));
            }
            ColumnOption::OnConflict(_) => {
                return refused("write ON CONFLICT in the INSERT, or for a primary key WITH (on_conflict = 'replace')");
            }
            ColumnOption::OnUpdate(_) => return refused("set the column in the UPDATE"),
            ColumnOption::ForeignKey(_) => return refused("write a FOREIGN KEY constraint"),
            ColumnOption::Materialized(_) | ColumnOption::Alias(_) | ColumnOption::Ephemeral(_) => {
                return refused("write GENERATED ALWAYS AS (…) STORED");
            }
            ColumnOption::Policy(_) => return refused("hide the column with a view"),
        }
        Ok(())
    }
}

fn last_part(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(|part| part.value.to_lowercase()).unwrap_or_default()
}

/// Whether it makes different strings equal. Other collations only sort them differently.
pub(crate) fn ignores_case(collation: &str) -> bool {
    let marks = ["nocase", "noaccent", "rtrim", "ci", "ai", "insensitive", "level1", "level2"];
    collation.to_lowercase().split(|c: char| !c.is_alphanumeric()).any(|part| marks.contains(&part))
}

/// The type of a `SERIAL` column.
fn serial(data_type: &DataType) -> Option<DataType> {
    let DataType::Custom(name, modifiers) = data_type else { return None };
    match last_part(name).as_str() {
        _ if !modifiers.is_empty() || name.0.len() > 1 => None,
        "smallserial" | "serial2" => Some(DataType::SmallInt(None)),
        "serial" | "serial4" => Some(DataType::Int(None)),
        "bigserial" | "serial8" => Some(DataType::BigInt(None)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::statements::statement::Statement;

    #[test]
    fn options_that_would_change_results_are_refused() {
        for (option, state) in [
            ("COLLATE NOCASE", Some("0A000")),
            ("COLLATE utf8mb4_general_ci", Some("0A000")),
            ("COLLATE \"de_DE\"", None),
            ("ON UPDATE CURRENT_TIMESTAMP", Some("0A000")),
            ("MATERIALIZED 1", Some("0A000")),
            ("ALIAS 1", Some("0A000")),
            ("EPHEMERAL 1", Some("0A000")),
            ("INVISIBLE", Some("0A000")),
            ("UNIQUE ON CONFLICT IGNORE", Some("0A000")),
            ("PRIMARY KEY ON CONFLICT REPLACE", Some("0A000")),
            ("DEFAULT 1 AUTO_INCREMENT", Some("42601")),
            ("GENERATED ALWAYS AS (1) STORED DEFAULT 1", Some("42601")),
            ("GENERATED ALWAYS AS IDENTITY (START 1.5)", Some("42601")),
            ("COLLATE pg_catalog.\"C\" CHARACTER SET utf8mb4 COMMENT 'x'", None),
            ("OPTIONS (description = 'x')", None),
        ] {
            for sql in [format!("CREATE TABLE t (c INT {option})"), format!("ALTER TABLE t ADD c INT {option}")] {
                let checked = Statement::parse(&sql).and_then(|statement| match statement {
                    Statement::CreateTable(create) => check(&create.columns),
                    _ => Ok(()),
                });
                assert_eq!(checked.err().as_ref().map(|error| error.sqlstate()), state, "{sql}");
            }
        }
    }
}
