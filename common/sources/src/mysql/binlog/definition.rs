//! What decoding a table's rows needs from the catalog: by default the log has no names of columns, and no labels.
use ancho_core::{
    error::{Error, Result},
    source::remote::{
        Remote,
        mapping::declared_type,
        mysql::{ConnectOptions, table_name},
    },
};
use mysql_async::Row;

use super::{
    cascades::{self, Parent, parents},
    charset::Encoding,
    labels,
    server::Settings,
    statement::{Name, Redeclared},
    widening::Declaration,
};
use crate::mysql::{
    connection::{Connection, text_at},
    quote,
    types::MysqlType,
};

pub(super) struct Definition {
    pub(super) name: Name,
    /// All of them, in the order of the log.
    pub(super) columns: Vec<Column>,
    pub(super) parents: Vec<Parent>,
    /// Of a column that is declared without one.
    collation: String,
}

pub(super) struct Column {
    pub(super) name: String,
    declaration: Declaration,
    /// `None` if it is not supported.
    pub(super) mysql_type: Option<MysqlType>,
    pub(super) encoding: Option<Encoding>,
    /// Of an `ENUM` or `SET`, as a scan reads them; `None` for one that is not known.
    pub(super) labels: Vec<Option<Vec<u8>>>,
    /// Whether adding it as it is now leaves NULL in the existing rows.
    pub(super) starts_null: bool,
    /// Of the columns up to this one.
    pub(super) hash: u32,
}

pub(super) fn name_of(remote: &Remote) -> Result<Name> {
    let (database, table) = table_name(remote)?;
    let database = database.or(ConnectOptions::resolve(remote)?.database);
    Ok(Name {
        database: database.ok_or_else(|| Error::invalid("set `mysql_db`, or write `mysql:database.table`"))?,
        table,
    })
}

impl Definition {
    pub(super) async fn read(connection: &mut Connection, settings: &Settings, remote: &Remote) -> Result<Self> {
        let name = name_of(remote)?.folded(settings.ignores_case());
        // This fails for a user who sees only some columns, and thus would not know their places.
        let created = connection.rows(format!("SHOW CREATE TABLE {name}")).await?;
        let created = created.first().and_then(|row| row.get_opt::<Vec<u8>, usize>(1)?.ok()).unwrap_or_default();
        let created = String::from_utf8_lossy(&created);
        if !created.lines().any(|line| line.starts_with(')') && line.contains(" ENGINE=InnoDB")) {
            return Err(Error::unsupported(format!(
                "`refresh_mode: changes` needs an InnoDB table, and {name} is none; use `full`"
            )));
        }
        let mut columns: Vec<Column> = Vec::new();
        for row in connection.rows(format!("SHOW FULL COLUMNS FROM {name}")).await? {
            let hash = columns.last().map_or(0, |last| last.hash);
            let column = Column::read(connection, &name, &row, hash).await?;
            columns.push(Column { mysql_type: column.mysql_type.or_else(|| MysqlType::fallback(remote)), ..column });
        }
        let has_parents = !settings.logs_cascades() && created.contains("FOREIGN KEY");
        let mut parents = if has_parents { parents(connection, &name).await? } else { Vec::new() };
        let has_generated = created.contains(" GENERATED ALWAYS ");
        for parent in &mut parents {
            parent.name = parent.name.clone().folded(settings.ignores_case());
            // A NULL may change a virtual column too, and a declared type may make different values equal.
            parent
                .link
                .take_if(|link| (link.sets_null && has_generated) || declared_type(remote, &link.column).is_some());
        }
        if parents.iter().any(|parent| parent.link.is_some())
            && !cascades::links_suffice(connection, &name, &parents).await?
        {
            for parent in &mut parents {
                parent.link = None;
            }
        }
        let sql = format!(
            "SELECT TABLE_COLLATION FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {}",
            quote::text(&name.database),
            quote::text(&name.table)
        );
        let rows = connection.rows(sql).await?;
        let collation = rows.first().and_then(|row| text_at(row, 0)).unwrap_or_default().to_owned();
        Ok(Self { name, columns, parents, collation })
    }

    /// Becomes what the catalog has after this clause, if the clause keeps all values. Says whether it does.
    pub(super) fn widen(&mut self, new: &Redeclared) -> bool {
        let Some(column) = self.columns.iter_mut().find(|column| column.name == new.name) else { return false };
        if !column.declaration.widens_to(new, &self.collation) {
            return false;
        }
        column.declaration.declared.clone_from(&new.declared);
        column.declaration.is_nullable = new.is_nullable;
        column.labels = labels::listed(&new.declared).into_iter().map(Some).collect();
        let mut hash = 0;
        for column in &mut self.columns {
            let declaration = &column.declaration;
            hash = extend_hash(hash, &column.name, &declaration.declared, declaration.collation.as_deref());
            column.hash = hash;
        }
        true
    }

    pub(super) fn hash(&self) -> u32 {
        self.columns.last().map_or(0, |last| last.hash)
    }

    /// Whether it is the definition with this hash, and further columns that are NULL in the rows of that one.
    pub(super) fn extends(&self, hash: u32) -> bool {
        let last = self.columns.iter().position(|column| column.hash == hash);
        self.hash() != hash && last.is_some_and(|last| self.columns[last + 1..].iter().all(|column| column.starts_null))
    }
}

impl Column {
    async fn read(connection: &mut Connection, table: &Name, row: &Row, hash: u32) -> Result<Self> {
        let (name, declared) = (text_at(row, 0).unwrap_or_default(), text_at(row, 1).unwrap_or_default());
        let collation = text_at(row, 2);
        let mysql_type = MysqlType::parse(declared, collation);
        let labels = match &mysql_type {
            Some(mysql_type) => {
                labels::read(connection, table, name, declared, mysql_type, collation.is_none()).await?
            }
            None => Vec::new(),
        };
        let is_text = matches!(mysql_type, Some(MysqlType::Text(_)));
        let is_nullable = text_at(row, 3) == Some("YES");
        Ok(Self {
            name: name.to_owned(),
            declaration: Declaration {
                declared: declared.to_owned(),
                collation: collation.map(str::to_owned),
                is_nullable,
            },
            encoding: Encoding::of(connection, collation.filter(|_| is_text)).await?,
            mysql_type,
            labels,
            starts_null: is_nullable && text_at(row, 5).is_none() && text_at(row, 6).is_none_or(str::is_empty),
            hash: extend_hash(hash, name, declared, collation),
        })
    }
}

/// Positions store it, so it must not change.
pub(super) fn extend_hash(hash: u32, name: &str, declared: &str, collation: Option<&str>) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(hash);
    hasher.update(format!("{name}\0{declared}\0{}\0", collation.unwrap_or_default()).as_bytes());
    hasher.finalize()
}
