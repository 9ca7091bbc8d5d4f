//! A case: files, the ways in which they are loaded, and what each way must give.
use arrow::array::RecordBatch;
use serde_json::{Value, json};

/// A way into a new table. In SQL, `$t` is the table, `$from` the files' URL and `$options` the options in parentheses.
pub enum Load {
    Dataset,
    /// A statement, after `CREATE TABLE` with these columns.
    Copy {
        columns: String,
        statement: String,
    },
    /// `CREATE TABLE … AS` from this table function.
    Function(&'static str),
    /// Bulk ingestion, into a table with these columns or into one that it creates.
    Ingest {
        columns: Option<String>,
        rows: RecordBatch,
    },
}

pub struct Case {
    pub name: String,
    pub files: Vec<(String, Vec<u8>)>,
    /// Relative to the case's directory. Default: the only file, or else the directory.
    pub location: Option<String>,
    pub options: Vec<(String, String)>,
    /// Keys of the dataset other than `name`, `from` and `params`.
    pub keys: Value,
    pub loads: Vec<Load>,
    /// Queries and their rows. Without any, the load must fail.
    pub queries: Vec<(String, Vec<String>)>,
    /// What the error must name. Without it, the load must succeed.
    pub error: Option<Vec<String>>,
    /// An option with which the load must succeed.
    pub remedy: Option<(String, String)>,
}

pub fn case(name: &str) -> Case {
    Case {
        name: name.to_owned(),
        files: Vec::new(),
        location: None,
        options: Vec::new(),
        keys: json!({ "acceleration": { "enabled": true } }),
        loads: Vec::new(),
        queries: Vec::new(),
        error: None,
        remedy: None,
    }
}

fn strings(parts: &[&str]) -> Vec<String> {
    parts.iter().map(|part| (*part).to_owned()).collect()
}

impl Case {
    pub fn file(mut self, path: &str, content: impl Into<Vec<u8>>) -> Self {
        self.files.push((path.to_owned(), content.into()));
        self
    }

    pub fn csv(self, content: impl Into<Vec<u8>>) -> Self {
        self.file("data.csv", content)
    }

    pub fn parquet(self, content: Vec<u8>) -> Self {
        self.file("data.parquet", content)
    }

    pub fn at(mut self, location: &str) -> Self {
        self.location = Some(location.to_owned());
        self
    }

    pub fn option(mut self, name: &str, value: &str) -> Self {
        self.options.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn format(self, name: &str) -> Self {
        self.option("file_format", name)
    }

    pub fn acceleration(mut self, key: &str, value: Value) -> Self {
        self.keys["acceleration"][key] = value;
        self
    }

    /// Declares the types of a dataset's columns.
    pub fn declare(mut self, columns: &[(&str, &str)]) -> Self {
        self.keys["columns"] = columns.iter().map(|(name, of)| json!({ "name": name, "type": of })).collect();
        self
    }

    fn load(mut self, load: Load) -> Self {
        self.loads.push(load);
        self
    }

    pub fn dataset(self) -> Self {
        self.load(Load::Dataset)
    }

    pub fn copy(self, columns: &str) -> Self {
        self.copy_by(columns, "COPY $t FROM '$from' $options")
    }

    pub fn copy_by(self, columns: &str, statement: &str) -> Self {
        self.load(Load::Copy { columns: columns.to_owned(), statement: statement.to_owned() })
    }

    pub fn function(self, name: &'static str) -> Self {
        self.load(Load::Function(name))
    }

    pub fn ingest(self, rows: &RecordBatch) -> Self {
        self.load(Load::Ingest { columns: None, rows: rows.clone() })
    }

    pub fn ingest_into(self, columns: &str, rows: &RecordBatch) -> Self {
        self.load(Load::Ingest { columns: Some(columns.to_owned()), rows: rows.clone() })
    }

    /// The query gives these rows, in any order, with `|` between the values.
    pub fn gives(mut self, query: &str, rows: &[&str]) -> Self {
        self.queries.push((query.to_owned(), strings(rows)));
        self
    }

    /// The table has these rows.
    pub fn holds(self, rows: &[&str]) -> Self {
        self.gives("SELECT * FROM $t", rows)
    }

    /// The load fails, and the error names all of these.
    pub fn fails(mut self, parts: &[&str]) -> Self {
        self.error = Some(strings(parts));
        self
    }

    /// In place of giving the rows, the load may fail with an error that names all of these.
    pub fn or_fails(self, parts: &[&str]) -> Self {
        assert!(!self.queries.is_empty(), "{}: the rows come first", self.name);
        self.fails(parts)
    }

    /// The load may fail with an error that names this option. With the option it gives the rows.
    pub fn or_needs(mut self, option: &str, value: &str) -> Self {
        self.remedy = Some((option.to_owned(), value.to_owned()));
        self.or_fails(&[option])
    }
}
