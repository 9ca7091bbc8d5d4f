//! `ancho import`: what it says, workbooks, archives, standard input and bad rows.
use std::{
    fs,
    io::{Cursor, Write},
    path::PathBuf,
    process::Stdio,
};

use ancho_integration::{
    Client,
    client::sorted_rows,
    cluster::{in_process::ClusterBuilder, processes::binary},
    run, turns,
};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::process::Command;
use zip::{ZipWriter, write::SimpleFileOptions};

struct User {
    client: Client,
    dir: PathBuf,
}

impl User {
    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        Ok(fs::write(self.dir.join(name), content)?)
    }

    async fn import(&self, arguments: &str, succeeds: bool, words: &[&str]) -> Result<()> {
        let said = self.said(arguments, succeeds).await?;
        ensure!(words.iter().all(|word| said.contains(word)), "{arguments}: {said}");
        Ok(())
    }

    /// The output of an import, whose standard input is the file `stdin`.
    async fn said(&self, arguments: &str, succeeds: bool) -> Result<String> {
        let (dir, scratch) = (&self.dir, tempfile::tempdir()?);
        let mut command = Command::new(binary()?);
        command.arg("import").args(arguments.split(' ')).current_dir(dir);
        command.env("ANCHO_URL", self.client.url()).env("TMPDIR", scratch.path());
        let output =
            command.stdin(fs::File::open(dir.join("stdin")).map_or(Stdio::null(), Stdio::from)).output().await?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success() == succeeds, "{arguments}: {said}");
        ensure!(!said.contains("ancho-import-") && fs::read_dir(scratch.path())?.count() == 0, "{arguments}: {said}");
        Ok(said)
    }

    async fn rows(&self, sql: &str) -> Result<Vec<String>> {
        Ok(sorted_rows(&self.client.query(sql).await?)?.iter().map(|row| row.join("|")).collect())
    }
}

fn zipped(files: &[(&str, &str)]) -> Result<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        archive.start_file(*name, SimpleFileOptions::default())?;
        archive.write_all(content.as_bytes())?;
    }
    Ok(archive.finish()?.into_inner())
}

/// A workbook with one string in each row, in the column of this letter.
fn workbook(cells: &[(char, &str)]) -> Result<Vec<u8>> {
    const TYPES: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |kind: &str, target: &str| {
        format!(r#"<Relationships><Relationship Type="{TYPES}/{kind}" Target="{target}" Id="rId1"/></Relationships>"#)
    };
    let mut sheet = String::from("<worksheet><sheetData>");
    for (index, (column, text)) in cells.iter().enumerate() {
        let row = index + 1;
        sheet += &format!(r#"<row r="{row}"><c r="{column}{row}" t="inlineStr"><is><t>{text}</t></is></c></row>"#);
    }
    sheet += "</sheetData></worksheet>";
    let book = format!(r#"<workbook xmlns:r="{TYPES}"><sheets><sheet name="S" r:id="rId1"/></sheets></workbook>"#);
    zipped(&[
        ("[Content_Types].xml", "<Types/>"),
        ("_rels/.rels", link("officeDocument", "xl/workbook.xml").as_str()),
        ("xl/workbook.xml", book.as_str()),
        ("xl/_rels/workbook.xml.rels", link("worksheet", "/xl/worksheets/sheet1.xml").as_str()),
        ("xl/worksheets/sheet1.xml", sheet.as_str()),
    ])
}

#[test]
fn an_import_takes_files_as_people_have_them() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let user = User { client: cluster.client()?, dir: cluster.dir().join("files") };
        fs::create_dir_all(&user.dir)?;
        says_what_it_decided(&user).await?;
        foresees_replaced_rows(&user).await?;
        unpacks(&user).await?;
        sets_bad_rows_aside(&user).await?;
        adds_columns(&user).await?;
        reads_an_exported_workbook(&user).await?;
        cluster.stop().await
    });
}

#[test]
fn json_variants_and_geometries_load_as_in_duckdb() {
    semi_structured("default");
}

fn semi_structured(group: &'static str) {
    run(async move {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let dir = cluster.dir().join("files");
        fs::create_dir_all(&dir)?;
        let (binary, dir) = (binary()?.display().to_string(), dir.display().to_string());
        crate::python::python(&["semi_structured", group, &binary, &cluster.flight_url(), &dir]).await?;
        cluster.stop().await
    });
}

async fn says_what_it_decided(user: &User) -> Result<()> {
    user.write("東京.csv", "Sales\n\nk,x\n1,a\n1,b\n2,c\n")?;
    user.import("東京.csv --dry-run", true, &["k BIGINT", "skipped 2 lines", "┆ c", "would have created 東京: 3 rows"])
        .await?;
    ensure!(user.rows("SELECT * FROM 東京").await.is_err());
    user.write("open.csv", "k,until\n1,infinity\n")?;
    user.import("open.csv --type until=DATE --dry-run", true, &["┆ infinity"]).await?;
    for dry_run in [" --dry-run", ""] {
        user.import(&format!("東京.csv --primary-key k{dry_run}"), false, &["key", "--on-conflict replace"]).await?;
    }
    ensure!(user.rows("SELECT * FROM 東京").await.is_err());
    user.import(
        "東京.csv --primary-key k --on-conflict replace --dry-run",
        true,
        &["1 row would be replaced", "would have 2 rows"],
    )
    .await?;
    user.import("東京.csv --primary-key k --on-conflict replace", true, &["k BIGINT", "1 row replaced", "has 2 rows"])
        .await?;
    user.write("null.csv", "k,x\n3,\"a\nb\"\n,b\n")?;
    user.import("null.csv --table 東京", false, &["null.csv at line 4, column k"]).await?;
    let copied = user.client.update(&format!("COPY 東京 FROM '{}/null.csv'", user.dir.display())).await;
    let failure = copied.err().context("a NULL key was copied")?;
    ensure!(
        failure.error.message.contains("null.csv at line 4, column k") && failure.error.sqlstate() == "23502",
        "{failure:?}"
    );
    user.write("gaps.csv", "k,x,y\na,1,2\nb,-,..\n")?;
    user.import("gaps.csv --dry-run --null -", true, &["y VARCHAR", "--null more than once"]).await?;
    user.import("gaps.csv --dry-run --null - --null ..", true, &["x BIGINT, y BIGINT"]).await?;
    user.write("units.csv", "time,temp\ns,degC\n0,12.5\n1,12.7\n")?;
    user.import("units.csv --dry-run --skip-after-header 1", true, &["temp DOUBLE", "2 rows"]).await?;
    user.write("days.json", r#"{"d": "9/30/2023"}"#)?;
    user.import("days.json --dry-run", true, &["`d` stays text", "'%m/%d/%Y'"]).await?;
    user.import("days.json --dry-run --date-format %m/%d/%Y", true, &["d DATE", "2023-09-30"]).await?;
    user.write("nested.json", r#"{"l": [{"n": 1}]}"#)?;
    user.import("nested.json --dry-run", true, &["l STRUCT<n BIGINT>[]"]).await?;
    user.write("bare.csv", "3,d\n4\n5,e\n")?;
    user.import("bare.csv --null-padding --table 東京", false, &["--no-header"]).await?;
    user.import("bare.csv --skip 2 --dry-run", true, &["line 3 is read as a row", "(--header)"]).await?;
    let sql = format!("SELECT * FROM read_csv('{}/bare.csv', null_padding => true)", user.dir.display());
    let shell = Command::new(binary()?).args(["sql", "-c", &sql]).env("ANCHO_URL", user.client.url()).output().await?;
    ensure!(String::from_utf8_lossy(&shell.stderr).contains("line 1 is read as a row"), "{shell:?}");
    user.write("pod.yaml", format!("datasets: [{{name: direct, from: 'file://{}/days.json'}}]", user.dir.display()))?;
    let mut apply = Command::new(binary()?);
    apply.args(["apply", "-f", "pod.yaml"]).current_dir(&user.dir).env("ANCHO_URL", user.client.url());
    let applied = apply.output().await?;
    ensure!(String::from_utf8_lossy(&applied.stderr).contains("`d` stays text"), "{applied:?}");
    ensure!(user.rows("SHOW CREATE TABLE 東京").await?.concat().contains("x VARCHAR"));
    assert_eq!(user.rows("SELECT * FROM 東京").await?, ["1|b", "2|c"]);
    Ok(())
}

async fn foresees_replaced_rows(user: &User) -> Result<()> {
    let id = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
    user.write("ids.csv", format!("n,id\n1,{}\n2,{id}\n2,{id}\n", id.to_uppercase()))?;
    for (table, options, notes) in [
        ("ids", "WITH (on_conflict = 'replace')", ["2 rows would be replaced", "table would have 3 rows"]),
        ("repeats", "WITH (pk_conflict_detection = 'none')", ["nothing is loaded", "3 rows"]),
    ] {
        user.client.update(&format!("CREATE TABLE {table} (id UUID, n INT, PRIMARY KEY (id, n)) {options}")).await?;
        user.client.update(&format!("INSERT INTO {table} VALUES ('{id}', 1), ('{id}', 3)")).await?;
        let said = user.said(&format!("ids.csv --table {table} --dry-run"), true).await?;
        ensure!(said.contains("note:") == (table == "ids") && notes.iter().all(|it| said.contains(it)), "{said}");
    }
    let enforced = "SELECT table_name, has_enforced_key, enforced FROM system.tables \
        JOIN information_schema.table_constraints USING (table_schema, table_name) \
        WHERE table_name IN ('ids', 'repeats') AND constraint_type = 'PRIMARY KEY'";
    assert_eq!(user.rows(enforced).await?, ["ids|true|YES", "repeats|false|NO"]);
    let like_the_option = "pk_conflict_detection TEXT DEFAULT 'none' CHECK (pk_conflict_detection = 'none')";
    user.client.update(&format!("CREATE TABLE checked (id UUID, n INT PRIMARY KEY, {like_the_option})")).await?;
    user.import("ids.csv --table checked --dry-run", false, &["1 row would repeat", "ALTER TABLE checked"]).await?;
    user.import("ids.csv --table checked", false, &["key (2)", "ALTER TABLE checked"]).await?;
    user.import("ids.csv --table checked --on-conflict replace", false, &["lacks the option"]).await?;
    user.write("versions.csv", "k,Ver\n1,5\n1,3\n2,1\n")?;
    user.import("versions.csv --primary-key k --time-column ver", true, &["has 2 rows"]).await?;
    user.write("later.csv", "k,Ver\n1,4\n2,2\n")?;
    user.import("later.csv --table versions --on-conflict replace", true, &["appended"]).await?;
    assert_eq!(user.rows("SELECT * FROM versions").await?, ["1|5", "2|2"]);
    user.import("ids.csv --table t --primary-key id --partition-by n --dry-run", false, &["must contain"]).await?;
    user.client.update("CREATE TABLE filled (k INT DEFAULT 7 PRIMARY KEY, n INT, id TEXT)").await?;
    user.import("ids.csv --table filled --dry-run", true, &["not counted: the files lack a column of the key"]).await?;
    user.import("ids.csv", true, &["2 rows replaced", "table has 3 rows"]).await
}

async fn reads_an_exported_workbook(user: &User) -> Result<()> {
    let rows = "(1, 'a <&> b', 1.5, true, DATE '2024-02-29', TIMESTAMP '2024-02-29 13:30:05', 9007199254740993), \
                (2, NULL, -0.25, false, DATE '1815-12-10', TIMESTAMP '1999-12-31 06:00:00', 7)";
    let query = format!("SELECT * FROM (VALUES {rows}) AS v (k, s, x, ok, d, seen, big)");
    let copy = |name: &str, options: &str| format!("COPY ({query}) TO '{}/{name}' {options}", user.dir.display());
    user.client.update(&copy("exported.xlsx", "")).await?;
    user.import("exported.xlsx", true, &["x DOUBLE, ok BOOLEAN, d DATE, seen TIMESTAMP, big BIGINT"]).await?;
    let sql = "SELECT k, coalesce(s, '-'), x, ok, d, seen, big FROM exported";
    assert_eq!(
        user.rows(sql).await?,
        [
            "1|a <&> b|1.5|true|2024-02-29|2024-02-29T13:30:05|9007199254740993",
            "2|-|-0.25|false|1815-12-10|1999-12-31T06:00:00|7"
        ]
    );
    for (name, options, part) in
        [("a.xlsx", "(delimiter ';')", "not an option"), ("b/", "(format xlsx, partition_by k)", "name one file")]
    {
        let failure = user.client.update(&copy(name, options)).await.err().context("it was written")?;
        ensure!(failure.error.message.contains(part), "{failure:?}");
    }
    Ok(())
}

async fn adds_columns(user: &User) -> Result<()> {
    user.write("grown.csv", "id,n\n1,5\n")?;
    user.import("grown.csv --add-columns", true, &["created grown"]).await?;
    user.write("more.csv", "ID,note,zip,\n2,x,7,\n")?;
    user.import("more.csv --table grown", false, &["`note`", "--add-columns"]).await?;
    user.import("more.csv --table grown --add-columns --dry-run", true, &["would add `note`, `zip`\n"]).await?;
    user.write("faulty.csv", "id,note\nx,y\n")?;
    user.import("faulty.csv --table grown --add-columns", false, &["line 2"]).await?;
    user.write("unrelated.csv", "a,b\n1,2\n")?;
    user.import("unrelated.csv --table grown --add-columns", false, &["none of the table's columns"]).await?;
    assert_eq!(user.rows("SELECT * FROM grown").await?, ["1|5"]);
    let notes = ["added `note`, `zip`\n", "the files lack `n`:"];
    user.import("more.csv --table grown --add-columns --type zip=TEXT", true, &notes).await?;
    let sql = "SELECT id, coalesce(n, 0), coalesce(note, '-'), coalesce(zip, '-') FROM grown";
    assert_eq!(user.rows(sql).await?, ["1|5|-|-", "2|0|x|7"]);

    user.write("events.jsonl", r#"{"o":{"a":1,"s":"x","t":"2024-01-01T00:00:00Z"},"l":[{"k":"p"}]}"#)?;
    user.import("events.jsonl", true, &[]).await?;
    let later = r#"{"o":{"a":2,"b":3,"c":{"d":"y"}},"l":[{"k":"q","v":4}]}"#;
    user.write("later.jsonl", later)?;
    user.import("later.jsonl --table events", false, &["key \"b\"", "--add-columns"]).await?;
    user.write("later.jsonl", [later, r#"{"o":{"a":"x"},"unused":1}"#, r#"{"o":{"b":"\ud83d"}}"#].join("\n"))?;
    let notes = ["2 bad rows", "added `o.b`, `o.c`, `l.v`\n"];
    user.import("later.jsonl --table events --add-columns --bad-rows later.out", true, &notes).await?;
    let sql = "SELECT o['a'], coalesce(o['b'], 0), coalesce(o['c']['d'], o['s']), coalesce(l[1]['v'], 0) FROM events";
    assert_eq!(user.rows(sql).await?, ["1|0|x|0", "2|3|y|4"]);

    user.client.update("CREATE TABLE positive (id INT CHECK (id > 2))").await?;
    user.import("more.csv --table positive --add-columns", false, &["keeps the added `note`, `zip`"]).await
}

async fn unpacks(user: &User) -> Result<()> {
    // Written by openpyxl: a title, a table from B3 on with a cell #N/A, and the sheet `Other`.
    user.write("book.xlsx", include_bytes!("book.xlsx"))?;
    user.import("book.xlsx", true, &["day DATE", "seen TIMESTAMP", "`Other`", "first in row 5"]).await?;
    let sql = "SELECT zip, day, hour(seen), coalesce(amount, -1.5), note FROM book";
    assert_eq!(user.rows(sql).await?, ["01234|2024-02-29|13|1200.5|a, \"b\"", "80331|1999-12-31|0|-1.5|c"]);
    user.import("book.xlsx --sheet other --dry-run --table other", true, &["n BIGINT", "1 row"]).await?;
    // The text cells `1.10` and `2,5`, and below the second the number 1.125.
    user.write("text.xlsx", include_bytes!("text.xlsx"))?;
    user.import("text.xlsx --decimal-separator , --table cells", true, &["`1.10` in row 2"]).await?;
    assert_eq!(user.rows("SELECT x FROM cells").await?, ["1.125", "2.5"]);
    // Written by openpyxl: dates around 1900, and a footer of two lines in one cell beside the table.
    user.write("old.xlsx", include_bytes!("old.xlsx"))?;
    user.import("old.xlsx --skip-footer 1 --table births", true, &["born DATE"]).await?;
    assert_eq!(user.rows("SELECT * FROM births").await?, ["a|1815-12-10", "b|1900-01-15", "c|1912-06-23"]);
    // A row counts once, whatever line breaks its cells have.
    user.write("tall.xlsx", workbook(&[('A', "Sales\nof\n2024"), ('B', "net\nsum"), ('B', "1"), ('B', "x")])?)?;
    user.import("tall.xlsx --skip 1 --dry-run", true, &["`x` in line 4", "tall: 2 rows"]).await?;
    user.import("tall.xlsx --skip 1 --type net\nsum=INT --dry-run", false, &["(sheet S) at line 4"]).await?;
    // The title's column is empty below it.
    user.import("tall.xlsx --skip 1", true, &["2 rows"]).await?;
    assert_eq!(user.rows("SELECT * FROM tall").await?, ["1", "x"]);
    user.import("tall.xlsx --skip 4", false, &["--skip leaves no row"]).await?;

    let large = "1\n".repeat(1 << 20);
    let files =
        [("d/a.csv", "n\n1\n"), ("d/b.csv", "n\nx\n"), ("__MACOSX/d/._a.csv", "?"), ("large.txt", large.as_str())];
    user.write("two.zip", zipped(&files)?)?;
    user.import("two.zip", false, &["--member", "d/a.csv, d/b.csv"]).await?;
    user.import("two.zip --member *.csv --type n=INT", false, &["two.zip/d/b.csv at line 2"]).await?;
    user.import("two.zip --member large.txt --max-unpacked-mb 1", false, &["more than 1 MiB"]).await?;
    user.import("two.zip --member a.csv", true, &["created two: 1 row"]).await?;
    user.write("stdin", r#"{"n": 2}"#)?;
    user.import("- --table two", true, &["appended to two: 1 row"]).await?;
    user.write("stdin", super::data::utf16_le("\u{feff}{\"n\": 3}"))?;
    user.import("- --table two --dry-run", true, &["appended to two: 1 row"]).await?;
    assert_eq!(user.rows("SELECT * FROM two").await?, ["1", "2"]);
    Ok(())
}

async fn sets_bad_rows_aside(user: &User) -> Result<()> {
    user.client.update("CREATE TABLE t (k INT NOT NULL, v TEXT)").await?;
    for (name, content, lines) in [
        ("bad.csv", "k,v\n1,a\nx,b\n\n2,c,d\n,e\n3,\"f\"g\n4,\"h\ni\"\n", &[3_u64, 5, 6, 7][..]),
        ("bad.jsonl", "{\"k\": 5}\n{\"k\":\n{\"v\": \"a\"}\n{\"k\": 6}", &[2, 3][..]),
        ("bad.json", "[{\"k\": \"x\"},\n{\"k\": 7},\n{\"k\": 0.5}]", &[1, 3][..]),
    ] {
        user.write(name, content)?;
        user.import(&format!("{name} --table t --bad-rows {name}.out"), true, &["set aside"]).await?;
        let report = fs::read_to_string(user.dir.join(format!("{name}.out")))?;
        let rows = report.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        assert_eq!(rows.iter().filter_map(|row| row["line"].as_u64()).collect::<Vec<_>>(), lines, "{report}");
        ensure!(rows.iter().all(|row| row["reason"].is_string() && row["file"].to_string().contains(name)), "{report}");
    }
    user.import("bad.csv --table t --bad-rows bad.csv", false, &["exists"]).await?;
    user.import("bad.csv --table t --replace --type v=INT --bad-rows all.out", false, &["all rows are bad"]).await?;
    assert_eq!(user.rows("SELECT k FROM t").await?, ["1", "4", "5", "6", "7"]);
    ensure!(user.dir.join("all.out").exists() && user.dir.join("bad.csv").exists());

    // A failed import leaves no report, so the same command can run again.
    user.client.update("CREATE TABLE cents (k INT, p DECIMAL(10, 2), CONSTRAINT small CHECK (k < 4))").await?;
    user.write("cents.csv", "k,p\nx,1.25\n2,1.005\n3,2.50\n4,0.75\n")?;
    user.import("cents.csv --bad-rows cents.out", false, &["small"]).await?;
    user.client.update("ALTER TABLE cents DROP CONSTRAINT small").await?;
    user.import("cents.csv --bad-rows cents.out", true, &["2 bad rows", "cents: 2 rows"]).await?;
    let report = fs::read_to_string(user.dir.join("cents.out"))?;
    ensure!(report.lines().any(|row| row.contains("\"line\":3") && row.contains("1.005")), "{report}");

    user.write("cut.jsonl", [r#"{"t":"a"}"#, r#"{"t":"cut \ud83d"}"#, r#"{"t":"\ud83d\ude00"}"#].join("\n"))?;
    user.import("cut.jsonl --bad-rows cut.out", true, &["1 bad row"]).await?;
    assert_eq!(user.rows("SELECT t FROM cut").await?, ["a", "😀"]);
    user.write("uuids.csv", "id,n\nno,4\nb0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11,5\n")?;
    user.import("uuids.csv --table ids --bad-rows uuids.out", true, &["1 bad row", "ids: 1 row"]).await?;

    // Bad rows do not hide how the good ones are written.
    user.write("us.csv", "d,n\n1/2/2023,NA\nsoon,1\n1/3/2023,x\n,,3\n9/30/2023,\"1,200\"\n1/4/2023,\"1,000,000\"\n")?;
    user.import("us.csv --type d=DATE --type n=INT --bad-rows us.out", true, &["3 bad rows"]).await?;
    let rows = user.rows("SELECT d, coalesce(n, 0) FROM us").await?;
    assert_eq!(rows, ["2023-01-02|0", "2023-01-04|1000000", "2023-09-30|1200"]);

    // `NA` is NULL among numbers, and a value among strings or in a key.
    user.write("na.csv", "k,land\n1,NA\nNA,DE\n3,FR\n")?;
    user.import("na.csv --primary-key k,land --type k=INT", false, &["line 3", "to keep `NA`"]).await?;
    user.import("na.csv --primary-key k,land --type k=TEXT --dry-run", true, &["3 rows"]).await?;
    user.import("na.csv --primary-key k,land --bad-rows na.out", true, &["k BIGINT", "1 bad row"]).await?;
    assert_eq!(user.rows("SELECT * FROM na").await?, ["1|NA", "3|FR"]);
    user.import("na.csv --primary-key k,land --table kept", true, &["k VARCHAR", "a key cannot be NULL"]).await?;
    let from = format!("file://{}", user.dir.join("na.csv").display());
    user.client
        .apply(&format!("datasets: [{{name: copied, from: '{from}', acceleration: {{primary_key: k}}}}]"))
        .await?;
    for table in ["kept", "copied"] {
        assert_eq!(user.rows(&format!("SELECT * FROM {table}")).await?, ["1|NA", "3|FR", "NA|DE"]);
    }
    Ok(())
}

mod full {
    #[test]
    fn json_has_its_rows_types_and_notes_in_every_way_of_loading() {
        super::semi_structured("full");
    }
}
