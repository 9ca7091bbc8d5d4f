//! The stored dataset `cities`, loaded again by today's rules for files.
use anyhow::{Context, ensure};

use super::fixture::{Fixture, stored};

/// What the release loaded, and showed.
const RELEASED: &[&str] =
    &["id,name,founded", "1,Cádiz,1104", "2,\"Paris, Texas\",1844", "3,Oslo,", "4,\"\",1", "5,Lima,1535"];

pub fn keeps_its_types_and_gains_missing_columns(fixture: &Fixture) -> anyhow::Result<()> {
    let spec = stored("cluster.yaml");
    let spec = spec.to_str().context("the path of the spec")?;
    let (apply, refresh) = (["apply", "-f", spec], ["refresh", "cities"]);
    let released = fixture.sql("DESCRIBE cities")?;
    let check = |step: &str, command: &[&str], expected: &[&str]| -> anyhow::Result<()> {
        fixture.ancho(command).with_context(|| step.to_owned())?;
        let columns = fixture.sql("DESCRIBE cities")?;
        ensure!(columns.starts_with(&released), "{step}: the columns were\n{released}and are\n{columns}");
        let rows = fixture.sql("SELECT * FROM cities ORDER BY id")?;
        ensure!(rows.lines().eq(expected.iter().copied()), "{step}: the rows are\n{rows}not {expected:?}");
        Ok(())
    };
    check("the same file", &refresh, RELEASED)?;

    // Alone, these files would make `name` an integer and `founded` a string, in another order and spelling.
    fixture.remove("source")?;
    fixture.write("source/country=PE/a.csv", "Founded,name,id\n,60,6\n")?;
    fixture.write("source/country=ES/a.csv", "Founded,name,id\n,70,7\n")?;
    check("a Hive column alone starts no load", &apply, RELEASED)?;
    check("a Hive column joins", &refresh, &["id,name,founded,country", "6,60,,PE", "7,70,,ES"])?;

    fixture.write("source/country=ES/a.csv", "zip,Founded,name,id\n01234,,70,7\n")?;
    check("a column of a file joins", &apply, &["id,name,founded,country,zip", "6,60,,PE,", "7,70,,ES,01234"])
}
