//! `ALTER TABLE … SET (option = value)`.
use ancho_control::state::{Command, Table, adjusted};
use ancho_core::{
    error::{Error, Result},
    table_options::{Alter, OptionSpec, check_table_option},
};
use ancho_planner::catalog::aggregates::check_filters;
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{Spanned, SqlOption},
};

use crate::statements::{ddl, positions};

/// What to propose; nothing if the table has these options.
pub(super) fn command(session: &SessionState, table: &Table, options: &[SqlOption]) -> Result<Option<Command>> {
    positions::checked(options, Spanned::span, |some| set_options(session, table, some))
}

fn set_options(session: &SessionState, table: &Table, options: &[SqlOption]) -> Result<Option<Command>> {
    if table.dataset.is_some() {
        return Err(Error::unsupported(format!(
            "the parameters of table {} are those of its spec; apply that",
            table.name
        )));
    }
    let mut params = table.params.clone();
    for (name, value) in ddl::options(options.to_vec())? {
        // The other spelling says the same.
        if let Some(option) = OptionSpec::find(&name).filter(|option| option.alter == Alter::Allowed) {
            params.retain(|stored, _| !option.names.contains(&stored.as_str()));
        }
        if value.eq_ignore_ascii_case("default") {
            params.remove(&name);
        } else {
            check_table_option(&name, &value)
                .map_err(|problem| Error::invalid(format!("table option {name}: {problem}")).with_parser_position())?;
            params.insert(name, value);
        }
    }
    check_filters(session, &table.schema.0, &params)?;
    adjusted(table, params, None)
}
