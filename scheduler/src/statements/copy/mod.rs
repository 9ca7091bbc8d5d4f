//! `COPY t FROM 'files'` and `COPY t TO 'file'`, also of a query.
//!
//! Rows come from files as they do for a dataset: the tasks that read them run on the executors, and a local path is one on
//! every machine. They are written as one `INSERT`. Rows that go to a file are written by the scheduler that runs the
//! statement; the file is there when it is whole, and takes no other one's place. The files of a directory in an object
//! store are written by the tasks, unless they are partitioned.
mod directory;
mod from;
mod parquet_types;
mod partitioned;
mod style;
mod to;

use ancho_core::{
    error::{Error, Result},
    source::{SourceSpec, long_option_name},
};
use ancho_files::write::Style;
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::names::Names;
use ancho_sql::{parse::statement::standard, passes};
use arrow::record_batch::RecordBatch;
use datafusion::logical_expr::sqlparser::{
    ast::{Ident, ObjectName, Query, Spanned, Statement as Sql},
    keywords::Keyword,
    parser::{IsOptional, Parser, ParserError},
    tokenizer::{Span, Token},
};

use super::positions::checked;
use crate::{context::StatementContext, permit::Written};

const NO_STREAM: &str = "COPY with STDIN or STDOUT needs a PostgreSQL client; here, name a file in quotes, or use \
    `ancho import -` or `ancho sql --format csv`";

/// A `COPY` statement.
#[derive(Debug, Clone)]
pub struct Copy {
    what: What,
    /// From the files into the table.
    from: bool,
    /// The files, their format, and how their store is reached.
    files: SourceSpec,
    style: Style,
    /// The columns that name Hive directories.
    partition_by: Vec<Ident>,
}

/// What is copied.
#[derive(Debug, Clone)]
enum What {
    /// A table, or some of its columns.
    Table(ObjectName, Vec<Ident>),
    /// The rows of a query.
    Query(Box<Query>),
}

impl StatementContext {
    /// Copies, and says how many rows.
    pub(super) async fn copy(&self, copy: &Copy, parameters: Option<&RecordBatch>, caller: &Caller) -> Result<u64> {
        if copy.from {
            return self.copy_from(copy, caller).await;
        }
        self.file_guard().write("COPY", &copy.files.from).await?;
        self.copy_to(copy, parameters, caller).await
    }
}

impl Copy {
    /// The table of `COPY … FROM`.
    pub(crate) fn loaded_table(&self) -> Option<&ObjectName> {
        match &self.what {
            What::Table(name, _) if self.from => Some(name),
            What::Table(..) | What::Query(_) => None,
        }
    }

    /// The columns that `COPY … FROM` sets.
    pub(crate) fn loaded_columns(&self) -> Written {
        match &self.what {
            What::Table(_, listed) if !listed.is_empty() => {
                Written::Named(listed.iter().map(|name| name.value.clone()).collect())
            }
            What::Table(..) | What::Query(_) => Written::All,
        }
    }

    /// The query of `COPY (…) TO`.
    pub(super) fn query(&self) -> Option<&Query> {
        if let What::Query(query) = &self.what { Some(query.as_ref()) } else { None }
    }

    /// Reads `COPY { t [(columns)] | (query) } { FROM | TO } 'location' [STORED AS format] [[WITH | OPTIONS] (option value, …)]`,
    /// or with PostgreSQL's older form of options: `[WITH] CSV HEADER DELIMITER ';'`.
    ///
    /// # Errors
    /// `Invalid`, saying what is expected, or which option is wrong.
    pub fn parse(sql: &str) -> Result<Self> {
        let wrong = |e: ParserError| Error::invalid(e.to_string()).with_parser_position();
        let Read { mut what, from, location: (location, span), options, partition_by } = standard(sql, |parser| {
            let found = read(&mut parser.parser).map_err(wrong)?;
            found.ok_or_else(|| Error::invalid(NO_STREAM).at(parser.parser.peek_token_ref().span))
        })?;
        if from && let Some(first) = partition_by.first() {
            let text = "partition_by is an option of COPY TO; COPY FROM finds Hive directories itself";
            return Err(Error::invalid(text).at(first.span));
        }
        if let What::Query(query) = what {
            let mut statement = Sql::Query(query);
            passes::run_on_statement(&mut statement)?;
            let Sql::Query(query) = statement else { return Err(Error::internal("the query of COPY is no query")) };
            what = What::Query(query);
        }
        if from && let What::Query(query) = &what {
            return Err(Error::invalid("COPY FROM needs a table: COPY t FROM 'location'").at(query.span()));
        }
        let check = |some: &[((String, String), Span)]| -> Result<(SourceSpec, Style)> {
            let (files, style) =
                style::files_and_style(&location, some.iter().map(|option| option.0.clone()).collect(), from)?;
            if !from {
                to::check(&files, style, !partition_by.is_empty())?;
            }
            Ok((files, style))
        };
        let (files, style) = checked(&options, |option| option.1, check).map_err(|error| error.at(span))?;
        Ok(Self { what, from, files, style, partition_by })
    }

    /// The same, with the schema in each name of a table or view.
    pub(super) fn qualified(mut self, names: &Names<'_>) -> Result<Self> {
        match &mut self.what {
            What::Table(name, _) => names.existing(name)?,
            What::Query(query) => drop(names.qualify(query)?),
        }
        Ok(self)
    }
}

struct Read {
    what: What,
    from: bool,
    location: (String, Span),
    options: Vec<((String, String), Span)>,
    partition_by: Vec<Ident>,
}

/// `None` for `STDIN` and `STDOUT`.
fn read(parser: &mut Parser<'_>) -> Result<Option<Read>, ParserError> {
    parser.expect_keyword(Keyword::COPY)?;
    let what = if parser.consume_token(&Token::LParen) {
        let query = parser.parse_query()?;
        parser.expect_token(&Token::RParen)?;
        What::Query(query)
    } else {
        let name = parser.parse_object_name(false)?;
        What::Table(name, parser.parse_parenthesized_column_list(IsOptional::Optional, false)?)
    };
    let from = parser.parse_keyword(Keyword::FROM);
    if !from {
        parser.expect_keyword(Keyword::TO)?;
    }
    if parser.peek_one_of_keywords(&[Keyword::STDIN, Keyword::STDOUT]).is_some() {
        return Ok(None);
    }
    let location = (parser.parse_literal_string()?, parser.get_current_token().span);
    let (mut options, mut partition_by) = (Vec::new(), Vec::new());
    if parser.parse_keywords(&[Keyword::STORED, Keyword::AS]) {
        let span = parser.peek_token_ref().span;
        options.push((("format".to_owned(), word(parser)?), span));
    }
    if parser.parse_keywords(&[Keyword::PARTITIONED, Keyword::BY]) {
        partition_by = column_names(parser)?;
    }
    let _ = parser.parse_keyword(Keyword::WITH) || parser.parse_keyword(Keyword::OPTIONS);
    if parser.consume_token(&Token::LParen) {
        while !parser.consume_token(&Token::RParen) {
            let (span, name) = (parser.peek_token_ref().span, word(parser)?.to_lowercase());
            let _ = parser.consume_token(&Token::Eq);
            if name == "partition_by" {
                partition_by = column_names(parser)?;
            } else if long_option_name(&name) == "csv_null"
                && let Some(nulls) = list(parser)?
            {
                options.extend(nulls.into_iter().map(|null| ((SourceSpec::NULL_ITEM.to_owned(), null), span)));
            } else {
                let bare = matches!(parser.peek_token().token, Token::Comma | Token::RParen);
                let value = if bare { "true".to_owned() } else { word(parser)? };
                options.push(((name, value), span));
            }
            if !parser.consume_token(&Token::Comma) {
                parser.expect_token(&Token::RParen)?;
                break;
            }
        }
    } else {
        let span = parser.peek_token_ref().span;
        options.extend(unparenthesized(parser)?.into_iter().map(|option| (option, span)));
    }
    let _ = parser.consume_token(&Token::SemiColon);
    parser.expect_token(&Token::EOF)?;
    Ok(Some(Read { what, from, location, options, partition_by }))
}

/// One name, or several in parentheses.
fn column_names(parser: &mut Parser<'_>) -> Result<Vec<Ident>, ParserError> {
    match parser.peek_token().token {
        Token::LParen => parser.parse_parenthesized_column_list(IsOptional::Mandatory, false),
        _ => Ok(vec![parser.parse_identifier()?]),
    }
}

/// Values in brackets or parentheses. `None` if neither follows.
fn list(parser: &mut Parser<'_>) -> Result<Option<Vec<String>>, ParserError> {
    let end = match parser.peek_token().token {
        Token::LBracket => Token::RBracket,
        Token::LParen => Token::RParen,
        _ => return Ok(None),
    };
    parser.advance_token();
    let mut values = vec![word(parser)?];
    while parser.consume_token(&Token::Comma) {
        values.push(word(parser)?);
    }
    parser.expect_token(&end)?;
    Ok(Some(values))
}

/// Options in PostgreSQL's older form. As there, `CSV` without `HEADER` means that the first line is a row.
fn unparenthesized(parser: &mut Parser<'_>) -> Result<Vec<(String, String)>, ParserError> {
    const WITH_VALUE: [Keyword; 5] =
        [Keyword::DELIMITER, Keyword::NULL, Keyword::QUOTE, Keyword::ESCAPE, Keyword::ENCODING];
    let (mut options, mut csv, mut header) = (Vec::new(), false, false);
    loop {
        if parser.parse_keyword(Keyword::CSV) {
            csv = true;
        } else if parser.parse_keyword(Keyword::HEADER) {
            header = true;
        } else if parser.peek_one_of_keywords(&WITH_VALUE).is_some() {
            let name = word(parser)?.to_lowercase();
            let _ = parser.parse_keyword(Keyword::AS);
            options.push((name, word(parser)?));
        } else {
            break;
        }
    }
    if csv {
        options.push(("format".to_owned(), "csv".to_owned()));
    }
    if csv || header {
        options.push(("header".to_owned(), header.to_string()));
    }
    Ok(options)
}

/// A word, number or text as text.
fn word(parser: &mut Parser<'_>) -> Result<String, ParserError> {
    let token = parser.next_token();
    match token.token {
        Token::Word(word) => Ok(word.value),
        Token::Number(number, _) => Ok(number),
        Token::SingleQuotedString(text)
        | Token::DoubleQuotedString(text)
        | Token::EscapedStringLiteral(text)
        | Token::UnicodeStringLiteral(text) => Ok(text),
        _ => parser.expected("an option", token),
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{source::FileFormat, sql_text::Verb};

    use super::*;

    #[test]
    fn forms_and_options_are_read() {
        let copy = Copy::parse(
            "copy t (a, \"B\") from 's3://lake/in/*.csv' with (header false, delimiter '|', s3_endpoint 'http://h:1');",
        )
        .unwrap();
        assert!(copy.from && matches!(&copy.what, What::Table(_, columns) if columns.len() == 2));
        let csv = copy.files.read_options().unwrap().csv;
        assert_eq!((csv.has_header, csv.delimiter), (false, Some(b'|')));
        assert_eq!(copy.files.s3.as_ref().unwrap().endpoint.as_deref(), Some("http://h:1"));
        let copy = Copy::parse("COPY (SELECT 1 AS a, ')' AS b) TO 'file:///d/x' STORED AS PARQUET").unwrap();
        assert!(!copy.from && copy.files.format == FileFormat::Parquet);
        let copy = Copy::parse("COPY public.t TO 'file:///d/x.bin' (FORMAT csv, HEADER)").unwrap();
        assert!(matches!(&copy.files.format, FileFormat::Csv(csv) if csv.has_header));
        for wrong in [
            "COPY t",
            "COPY t FROM stdin",
            "COPY t FROM 'x.csv'",
            "COPY t FROM 'http://h/x.csv'",
            "COPY t TO 'file:///d/x'",
            "COPY (SELECT 1) FROM 'file:///d/x.csv'",
            "COPY t TO 'file:///d/x.csv' (FORMAT xml)",
            "COPY t TO 'file:///d/x.csv' (frmat csv)",
            "COPY t TO 'file:///d/x.parquet' (delimiter ',')",
            "COPY t TO 'file:///d/x.csv'; DROP TABLE t",
        ] {
            assert_eq!(Verb::of(wrong), Verb::Copy);
            let error = Copy::parse(wrong).unwrap_err();
            assert_eq!(error.kind, ancho_core::error::ErrorKind::Invalid, "{wrong}: {error}");
        }
        let is_copy = |sql: &str| Verb::of(sql) == Verb::Copy;
        assert!(!is_copy("copying") && !is_copy("select 1") && is_copy(" copy(select 1) to 'x'"));
    }

    #[test]
    fn options_are_read_as_postgresql_writes_them() {
        for (options, header, delimiter, null) in [
            (r"(delimiter E'\t', null '\N')", true, b'\t', Some(r"\N")),
            ("WITH DELIMITER AS ';' CSV HEADER", true, b';', None),
            ("CSV DELIMITER '|' NULL 'n/a';", false, b'|', Some("n/a")),
        ] {
            let copy = Copy::parse(&format!("COPY t FROM '/d/x.csv' {options}")).unwrap();
            let csv = copy.files.read_options().unwrap().csv;
            assert_eq!((csv.has_header, csv.delimiter, csv.null.as_deref()), (header, Some(delimiter), null));
        }
    }
}
