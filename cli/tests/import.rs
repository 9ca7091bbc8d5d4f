//! `ancho import`, and the names and output of other commands, against one cluster of real processes.
use std::{
    fmt::Write as _,
    fs,
    process::{Command, Output, Stdio},
};

/// A running cluster, and a directory of files that commands run in. Dropping it ends the processes.
struct Cluster {
    dir: tempfile::TempDir,
    url: String,
}

impl Cluster {
    fn up() -> Self {
        let mut cluster = Self { dir: tempfile::tempdir().expect("a directory"), url: String::new() };
        cluster.good(&["up", "--schedulers", "1", "--executors", "2", "--data-dir", "cluster"]);
        let file = fs::read(cluster.dir.path().join("cluster/cluster.json")).expect("cluster.json");
        let file: serde_json::Value = serde_json::from_slice(&file).expect("JSON");
        cluster.url = file["flight_urls"][0].as_str().expect("a URL").to_owned();
        cluster
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ancho"));
        command.args(arguments).current_dir(self.dir.path()).stdin(Stdio::null());
        command.env("ANCHO_URL", &self.url).env_remove("RUST_LOG").env_remove("ANCHO_DATA_DIR");
        command.output().expect("the binary starts")
    }

    /// Standard output of a command that must succeed.
    fn good(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    /// The command must fail with an error that has all these parts.
    fn bad(&self, arguments: &[&str], parts: &[&str]) {
        let output = self.run(arguments);
        let told = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {told}");
        assert!(parts.iter().all(|part| told.contains(part)), "{arguments:?} should name {parts:?}: {told}");
    }

    /// The rows of a query as CSV, without the header.
    fn rows(&self, sql: &str) -> String {
        let text = self.good(&["sql", "--format", "csv", "-c", sql]);
        text.split_once('\n').map_or("", |(_, rows)| rows).to_owned()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        fs::write(path, content).expect("written");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.run(&["down", "--kill", "--data-dir", "cluster"]);
    }
}

#[test]
fn files_become_tables() {
    let cluster = Cluster::up();
    creates_appends_and_replaces(&cluster);
    reads_directories_and_patterns(&cluster);
    takes_format_options(&cluster);
    declares_keys_and_keeps_file_order(&cluster);
    a_failure_changes_nothing(&cluster);
    names_follow_one_rule(&cluster);
}

fn creates_appends_and_replaces(cluster: &Cluster) {
    cluster.write("Zip Codes.csv", "id,zip\n1,01234\n");
    cluster.write("more/b.csv", "ZIP,id\n7,2\n");
    let told = cluster.good(&["import", "Zip Codes.csv"]);
    assert!(told.starts_with("created zip_codes: 1 row from 1 file"), "{told}");
    let told = cluster.good(&["import", "more/../more/b.csv", "--table", "zip_codes"]);
    assert!(told.starts_with("appended to zip_codes: 1 row"), "{told}");
    assert_eq!(cluster.rows("SELECT id, zip || '!' FROM zip_codes ORDER BY id"), "1,01234!\n2,7!\n");

    cluster.write("wide.csv", "id,extra\n3,x\n");
    cluster.bad(&["import", "wide.csv", "--table", "zip_codes"], &["extra", "--columns"]);
    cluster.good(&["import", "wide.csv", "--table", "zip_codes", "--columns", "id"]);
    assert_eq!(cluster.rows("SELECT id FROM zip_codes WHERE zip IS NULL"), "3\n");

    cluster.write("other.jsonl", "{\"n\": 5}\n");
    cluster.bad(&["import", "other.jsonl", "--table", "zip_codes"], &["other.jsonl"]);
    cluster.good(&["import", "other.jsonl", "--table", "zip_codes", "--replace"]);
    assert_eq!(cluster.rows("SELECT * FROM zip_codes"), "5\n");

    cluster.write("codes.csv", "n\n007\n");
    cluster.bad(
        &["import", "codes.csv", "--table", "zip_codes"],
        &["codes.csv at line", "column n", "--replace", "n=BIGINT"],
    );
    cluster.good(&["import", "codes.csv", "--table", "zip_codes", "--type", "n=BIGINT"]);
    assert_eq!(cluster.rows("SELECT * FROM zip_codes ORDER BY n"), "5\n7\n");

    cluster.write("empty.csv", "a,b\n");
    cluster.good(&["import", "empty.csv"]);
    assert_eq!(cluster.rows("SELECT count(b) FROM empty"), "0\n");

    cluster.write("numbered.csv", "1,10\n2,20\n,\n");
    cluster.good(&["import", "numbered.csv"]);
    assert_eq!(cluster.rows("SELECT count(*), sum(column_2) FROM numbered"), "3,30\n");
    cluster.good(&["import", "numbered.csv", "--replace", "--header", "--skip-footer", "1"]);
    assert_eq!(cluster.rows("SELECT count(*), sum(\"10\") FROM numbered"), "1,20\n");

    let name = "x\"; DROP TABLE empty; --";
    cluster.good(&["import", "other.jsonl", "--table", name]);
    cluster.good(&["import", "other.jsonl", "--table", name]);
    assert_eq!(cluster.rows("SELECT sum(n) FROM \"x\"\"; DROP TABLE empty; --\""), "10\n");
}

fn reads_directories_and_patterns(cluster: &Cluster) {
    cluster.write("sales/year=2024/a.csv", "id\n1\n");
    cluster.write("sales/year=2025/a.csv", "id\n2\n");
    cluster.good(&["import", "sales", "--partition-by", "year"]);
    assert_eq!(cluster.rows("SELECT id, year FROM sales ORDER BY id"), "1,2024\n2,2025\n");
    cluster.good(&["import", "sales/*/*.csv", "--table", "by_pattern"]);
    assert_eq!(cluster.rows("SELECT sum(year) FROM by_pattern"), "4049\n");
    // As a shell passes that pattern on.
    cluster.good(&["import", "sales/year=2024/a.csv", "sales/year=2025/a.csv", "--table", "by_shell"]);
    assert_eq!(cluster.rows("SELECT sum(year) FROM by_shell"), "4049\n");
    cluster.bad(&["import", "missing.csv"], &["missing.csv"]);
}

fn takes_format_options(cluster: &Cluster) {
    cluster.write("latin.txt", b"id;name;day\n1;M\xfcller;01.02.2024\n2;-;03.04.2024\n");
    cluster.bad(&["import", "latin.txt"], &["set csv_encoding (--encoding) to", "windows-1252"]);
    cluster.bad(&["import", "latin.txt", "--format", "csv", "--date-format", "%d.%m.%Y"], &["--encoding"]);
    cluster.bad(&["import", "latin.txt", "--delimiter", "ab"], &["csv_delimiter (--delimiter): "]);
    cluster.write("days.csv", b"id,day\n1,01/02/2024\n2,03/04/2024\n");
    cluster.bad(&["import", "days.csv"], &["csv_date_format (--date-format)", "as TEXT (--type COLUMN=TYPE)"]);
    let flags = ["--format=csv", "--encoding=windows-1252", "--date-format=%d.%m.%Y", "--null=-", "--type=id=TEXT"];
    cluster.good(&[&["import", "latin.txt"][..], &flags[..]].concat());
    let rows = cluster.rows("SELECT length(id), name, day FROM latin ORDER BY id");
    assert_eq!(rows, "1,Müller,2024-02-01\n1,,2024-04-03\n");
}

fn declares_keys_and_keeps_file_order(cluster: &Cluster) {
    cluster.write("z.csv", "Id,v\n1,first\n2,first\n");
    cluster.write("a.csv", "Id,v\n2,last\n");
    let keyed =
        ["--table", "keyed", "--primary-key", "id", "--on-conflict", "replace", "--partition-by", "bucket(4, \"Id\")"];
    cluster.good(&[&["import", "z.csv", "a.csv"][..], &keyed[..]].concat());
    assert_eq!(cluster.rows("SELECT * FROM keyed ORDER BY 1"), "1,first\n2,last\n");
    assert_eq!(cluster.rows("SELECT count(*) FROM system.partitions WHERE table_name = 'keyed'"), "4\n");
    cluster.good(&[&["import", "z.csv"][..], &keyed[..]].concat());
    assert_eq!(cluster.rows("SELECT * FROM keyed ORDER BY 1"), "1,first\n2,first\n");
    cluster.bad(&["import", "z.csv", "--table", "keyed", "--partition-by", "v"], &["partition", "bucket(4"]);
}

fn a_failure_changes_nothing(cluster: &Cluster) {
    let mut long = String::from("id,v\n");
    for id in 0..50_000 {
        writeln!(long, "{id},{id}").expect("written");
    }
    cluster.write("long.csv", long + "50000,n/a\n");
    cluster.good(&["sql", "-c", "CREATE TABLE kept (id BIGINT, v BIGINT); INSERT INTO kept VALUES (-1, -1)"]);
    let place = ["long.csv", "line 50002", "n/a"];
    cluster.bad(&["import", "long.csv", "--table", "kept"], &place);
    cluster.bad(&["import", "long.csv", "--table", "kept", "--replace", "--type", "v=BIGINT"], &place);
    assert_eq!(cluster.rows("SELECT * FROM kept"), "-1,-1\n");
    cluster.bad(&["import", "long.csv", "--table", "fresh", "--type", "v=BIGINT"], &place);
    cluster.bad(&["import", "long.csv", "--table", "fresh", "--partition-by", "nope"], &["nope"]);
    cluster.bad(&["sql", "-c", "SELECT * FROM fresh"], &["not_found"]);
}

fn names_follow_one_rule(cluster: &Cluster) {
    cluster.write("one.csv", "id,v\n1,\"\x1b[31m\"\n");
    let from = format!("file://{}/one.csv", cluster.dir.path().display());
    let acceleration = serde_json::json!({ "engine": "cayenne", "mode": "file" });
    let datasets =
        ["Mixed", "lower"].map(|name| serde_json::json!({ "name": name, "from": from, "acceleration": acceleration }));
    cluster.write("spec.yaml", serde_json::json!({ "datasets": datasets }).to_string());
    cluster.good(&["apply", "-f", "spec.yaml"]);
    for (written, table) in [("Mixed", "Mixed"), ("\"Mixed\"", "Mixed"), ("LOWER", "lower"), ("public.lower", "lower")]
    {
        assert!(cluster.good(&["refresh", written]).contains(table), "{written}");
        assert!(cluster.good(&["partition", "verify", "--table", written]).contains(table), "{written}");
        cluster.good(&["snapshot", "list", written]);
    }
    cluster.bad(&["refresh", "mixed"], &["not_found"]);
    cluster.good(&["import", "one.csv", "--table", "\"a.b\""]);
    assert!(cluster.good(&["sql", "-c", "\\d \"a.b\""]).starts_with("table public.a.b"));
    assert!(cluster.good(&["sql", "-c", "SELECT v FROM lower"]).contains(r"\x1b[31m"));
}
