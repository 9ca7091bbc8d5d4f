//! Datasets whose source is a log of changes.
use std::fs;

use ancho_integration::{client::first_column, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{SpecText, apply, fails, integer};

#[test]
fn changes_are_applied_once_by_key_in_the_order_of_their_positions() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let file = |name: &str, rows: &str| {
            fs::write(dir.path().join(name), format!("_position,_op,k,V\n{}\n", rows.replace(' ', "\n")))
        };
        let spec = SpecText::of_csv(
            dir.path(),
            "name: d",
            "refresh_mode: changes, primary_key: k, partition_by: ['bucket(2, k)'], write_mode: acceleration",
        );
        let shows = async |expected: &str| {
            let found = first_column(&client.query("SELECT concat(k, '=', \"V\") FROM d ORDER BY k").await?)?.join(" ");
            ensure!(found == expected, "{found} instead of {expected}");
            Ok(())
        };
        file("a.csv", "4,update,1,11 5,delete,2, 3,insert,3,30")?;
        file("b.csv", "1,insert,1,10 2,insert,2,20 3,insert,3,30")?;
        apply(&client, &spec, "created").await?;
        shows("1=11 3=30").await?;

        // What was applied may go, or stay.
        fs::remove_file(dir.path().join("b.csv"))?;
        for (rows, reason) in [
            ("7,d,1,", "changes 6 to 6 are missing"),
            ("6,d,1, 8,d,3,", "1 of the changes 6 to 8"),
            ("6,d,1, 6,d,3,", "different changes have _position 6"),
            ("6,d,1, 7,,3,", "change 7 needs"),
            ("6,d,,", "change 6 needs"),
            ("6,d,1, ,d,3,", "no _position"),
        ] {
            file("c.csv", rows)?;
            fails(&client, &spec, reason).await?;
        }
        file("c.csv", "9,c,3,31 6,d,3, 7,c,2,21 8,d,1, 10,c,4,40 11,d,4,")?;
        tokio::try_join!(apply(&client, &spec, "followed"), apply(&client, &spec, "followed"))?;
        shows("2=21 3=31").await?;
        ensure!(integer(&client, "SELECT version FROM system.tables").await? == 2, "one of two applies them");

        // A change that meets no row counts, too.
        fs::remove_file(dir.path().join("a.csv"))?;
        for rows in ["12,d,99,", "13,d,2,"] {
            file("c.csv", rows)?;
            apply(&client, &spec, "followed").await?;
        }
        // A log may have no rows.
        fs::write(dir.path().join("c.csv"), "_position,_op,k,V\n")?;
        apply(&client, &spec, "followed").await?;
        file("c.csv", "13,d,2,")?;
        shows("3=31").await?;
        client.update("TRUNCATE TABLE d").await?;
        fails(&client, &spec, "changes 1 to 12 are missing").await?;
        // Files that come later are read with the types that the first ones decided.
        for (first, later, shown) in [("1.5", "2", "2.0"), ("x", "007", "007")] {
            client.update("DROP TABLE d").await?;
            file("c.csv", &format!("1,c,1,{first}"))?;
            apply(&client, &spec, "created").await?;
            file("c.csv", &format!("2,c,2,{later}"))?;
            apply(&client, &spec, "followed").await?;
            shows(&format!("1={first} 2={shown}")).await?;
        }
        cluster.stop().await
    });
}
