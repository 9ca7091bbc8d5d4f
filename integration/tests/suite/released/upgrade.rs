//! The way from e145004 to rolling upgrades: one stop and start, then finalize.
use std::{fs, path::Path, process::Command};

use ancho_integration::cluster::{next_binary, processes::binary};
use anyhow::ensure;

use super::{fixture::Fixture, with_fixture};

/// Whether `ancho upgrade` succeeds, and what it says on standard error.
pub fn upgrade(fixture: &Fixture, to: &Path) -> anyhow::Result<(bool, String)> {
    let output =
        Command::new(binary()?).args(["upgrade", "--binary"]).arg(to).arg("--data-dir").arg(fixture.dir()).output()?;
    Ok((output.status.success(), String::from_utf8(output.stderr)?))
}

#[test]
fn after_one_stop_and_start_it_can_be_rolled() {
    with_fixture(|fixture| {
        let next = next_binary()?;
        fixture.up()?;
        // This is how the processes of e145004's `ancho up` look: running, and without a record.
        fs::remove_file(fixture.dir().join("launch.json"))?;
        let (done, said) = upgrade(fixture, &binary()?)?;
        ensure!(!done && said.contains("ancho down") && said.contains("ancho up"), "{said}");
        fixture.down()?;
        fixture.up()?;

        let (done, said) = upgrade(fixture, &next)?;
        ensure!(!done && said.contains("the cluster is at version 4") && said.contains("finalize"), "{said}");
        fixture.finalize()?;
        let (done, said) = upgrade(fixture, &next)?;
        ensure!(done, "{said}");
        fixture.replay("rows.txt")
    });
}
