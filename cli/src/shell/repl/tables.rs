//! `\d`: the list of tables, and the description of one.
use std::io::{self, Write};

use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch, StringArray},
    datatypes::Schema,
};
use datafusion::common::TableReference;

use super::{Repl, terminal_width};
use crate::{
    output::escaped,
    shell::{
        catalog,
        render::{Expanded, Format, Renderer},
    },
};

impl Repl {
    pub(super) fn list_tables(&mut self) -> anyhow::Result<()> {
        let handle = self.handle.clone();
        let tables = handle.block_on(catalog::tables(&mut self.connection, None))?;
        let tables: Vec<_> = tables.iter().filter(|t| !t.is_system()).collect();
        if tables.is_empty() {
            println!("there are no tables yet");
            return Ok(());
        }
        let column = |text: fn(&catalog::TableEntry) -> String| -> ArrayRef {
            std::sync::Arc::new(StringArray::from_iter_values(tables.iter().map(|t| text(t))))
        };
        show(RecordBatch::try_from_iter([
            ("schema", column(|t| t.schema.clone())),
            ("name", column(|t| t.name.clone())),
            ("type", column(|t| t.kind.to_lowercase())),
            ("columns", column(|t| t.columns.fields().len().to_string())),
        ])?)
    }

    pub(super) fn describe(&mut self, name: &str) -> anyhow::Result<()> {
        let handle = self.handle.clone();
        let tables = handle.block_on(catalog::tables(&mut self.connection, None))?;
        let Some(table) = find(&tables, name) else {
            anyhow::bail!("there is no table {}; \\d lists those there are", TableReference::parse_str(name).table());
        };
        let key = handle.block_on(catalog::primary_key(&mut self.connection, table)).unwrap_or_default();
        println!("{} {}.{}", table.kind.to_lowercase(), table.schema, escaped(&table.name));
        show(columns_of(&table.columns)?)?;
        if !key.is_empty() {
            println!("primary key: {}", escaped(&key.join(", ")));
        }
        let status = handle.block_on(self.connection.cluster_status());
        let name =
            if table.schema == "public" { table.name.clone() } else { format!("{}.{}", table.schema, table.name) };
        if let Some(found) = status.ok().and_then(|s| s.tables.into_iter().find(|t| t.name == name)) {
            println!(
                "{} in {}, {}",
                crate::output::counted(found.rows, "row"),
                crate::output::counted(found.partitions, "partition"),
                crate::output::size(found.bytes)
            );
        }
        Ok(())
    }
}

fn columns_of(schema: &Schema) -> anyhow::Result<RecordBatch> {
    let fields = schema.fields();
    let names: ArrayRef = std::sync::Arc::new(StringArray::from_iter_values(fields.iter().map(|f| f.name().as_str())));
    let types: ArrayRef =
        std::sync::Arc::new(StringArray::from_iter_values(fields.iter().map(|f| catalog::sql_type(f.data_type()))));
    let nullable: ArrayRef =
        std::sync::Arc::new(fields.iter().map(|f| Some(f.is_nullable())).collect::<BooleanArray>());
    Ok(RecordBatch::try_from_iter([("column", names), ("type", types), ("nullable", nullable)])?)
}

fn show(batch: RecordBatch) -> anyhow::Result<()> {
    let mut out = io::stdout();
    let mut renderer = Renderer::new(&mut out, Format::Table, Expanded::Off, Some(terminal_width()), batch.schema())?;
    renderer.add(&batch)?;
    renderer.finish()?;
    Ok(out.flush()?)
}

/// The table with exactly this name, else the one that SQL would read, else the name in lower case; `public` first.
fn find<'t>(tables: &'t [catalog::TableEntry], name: &str) -> Option<&'t catalog::TableEntry> {
    let readings =
        [TableReference::bare(name), TableReference::parse_str(name), TableReference::parse_str(&name.to_lowercase())];
    // Quotes keep the case.
    let readings = &readings[..if name.contains('"') { 2 } else { 3 }];
    readings.iter().find_map(|wanted| {
        let named = tables.iter().filter(|t| t.name == wanted.table() && wanted.schema().is_none_or(|s| s == t.schema));
        named.min_by_key(|t| (t.schema != "public", t.schema.clone()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exact_name_comes_before_the_folded_one() {
        let tables = ["orders", "Mixed", "mixed", "a.b", "Odd\"Name"].map(|name| catalog::TableEntry {
            catalog: None,
            schema: "public".into(),
            name: name.into(),
            kind: "TABLE".into(),
            columns: Schema::empty(),
        });
        for (written, found) in [
            ("Orders", Some("orders")),
            ("PUBLIC.orders", Some("orders")),
            ("\"Orders\"", None),
            ("Mixed", Some("Mixed")),
            ("MIXED", Some("mixed")),
            ("a.b", Some("a.b")),
            ("\"a.b\"", Some("a.b")),
            ("public.\"a.b\"", Some("a.b")),
            ("\"Odd\"\"Name\"", Some("Odd\"Name")),
            ("system.orders", None),
        ] {
            assert_eq!(find(&tables, written).map(|table| table.name.as_str()), found, "{written}");
        }
    }
}
