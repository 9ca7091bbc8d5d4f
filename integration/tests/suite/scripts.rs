//! Runs statements that semicolons separate, and shows sorted rows as one line.
use ancho_integration::{Client, client::sorted_rows};
use anyhow::{Context, Result};

pub(crate) async fn script(client: &Client, statements: &str) -> Result<()> {
    for sql in statements.split(';') {
        client.update(sql).await.with_context(|| sql.to_owned())?;
    }
    Ok(())
}

pub(crate) async fn text(client: &Client, sql: &str) -> Result<String> {
    let rows = sorted_rows(&client.query(sql).await.with_context(|| sql.to_owned())?)?;
    Ok(rows.iter().map(|row| row.join(" ")).collect::<Vec<_>>().join(", "))
}
