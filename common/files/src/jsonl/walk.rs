//! Follows a path through JSON documents that arrive in pieces. Only a row has to fit into memory.
use std::sync::Arc;

use ancho_core::{
    parameters::JSON_PATH,
    source::json_path::{JsonPath, Step},
    text_types::MAX_JSON_DEPTH,
};

/// Objects inside each other in which [`likely_path`] looks.
const HINT_DEPTH: usize = 4;

#[derive(Clone)]
pub(super) struct Walk {
    path: Arc<JsonPath>,
    /// The arrays and objects on the path that have not ended.
    open: Vec<Open>,
    expect: Expect,
    has_document: bool,
    /// The path has led to a value.
    pub has_arrived: bool,
}

#[derive(Clone, Copy)]
struct Open {
    close: u8,
    /// The index of the step that chooses among its values. Beyond the last step, they are rows.
    step: usize,
    items: usize,
}

/// What a value is to the path.
#[derive(Clone, Copy)]
enum Role {
    /// So many steps lead to it.
    Reached(usize),
    Row,
    Skipped,
}

#[derive(Clone, Copy)]
enum Expect {
    Document,
    FirstOrClose,
    Key,
    Colon(Role),
    Value(Role),
    RestOfSkipped(Scan),
    CommaOrClose,
}

/// What some bytes begin with, and its length.
pub(super) enum Piece {
    Row(usize),
    Other(usize),
}

impl Walk {
    pub fn new(path: JsonPath) -> Self {
        let path = Arc::new(path);
        Self { path, open: Vec::new(), expect: Expect::Document, has_document: false, has_arrived: false }
    }

    /// Goes past the next piece. `None` at the end, or if only more bytes can tell. `last`: the file ends with these.
    pub fn next(&mut self, rest: &[u8], last: bool) -> Result<Option<Piece>, String> {
        let piece = self.piece(rest, last)?;
        if piece.is_some() || !last {
            return Ok(piece);
        }
        if !rest.is_empty() || !matches!(self.expect, Expect::Document) {
            let is_array = self.open.first().is_some_and(|outermost| outermost.close == b']');
            let what = if is_array { "array" } else { "object" };
            return Err(format!("the file ends inside the JSON {what}; is it complete?"));
        }
        if self.has_document && !self.has_arrived {
            return Err(format!("no document has `{}`, which {JSON_PATH} names", self.path));
        }
        Ok(None)
    }

    fn piece(&mut self, rest: &[u8], last: bool) -> Result<Option<Piece>, String> {
        let close = self.open.last().map(|open| open.close);
        self.expect = match (self.expect, rest) {
            (Expect::RestOfSkipped(scan), _) => return Ok(self.skip(scan, rest)),
            (_, []) => return Ok(None),
            // A chunk must not end inside a CRLF.
            (_, [b'\r']) if !last => return Ok(None),
            (same, [b' ' | b'\t' | b'\n' | b'\r', ..]) => same,
            (Expect::Document, _) => {
                self.has_document = true;
                return self.value(Role::Reached(0), rest, last);
            }
            (Expect::Value(role), _) => return self.value(role, rest, last),
            (Expect::FirstOrClose | Expect::CommaOrClose, [byte, ..]) if Some(*byte) == close => {
                self.open.pop();
                self.after_value()
            }
            (Expect::FirstOrClose, _) if close == Some(b']') => {
                let role = self.next_item();
                self.expect = Expect::Value(role);
                return self.value(role, rest, last);
            }
            (Expect::FirstOrClose | Expect::Key, [b'"', ..]) if self.step() == Some(&Step::Members) => {
                return self.member(rest, last);
            }
            (Expect::FirstOrClose | Expect::Key, [b'"', ..]) => return self.key(rest),
            (Expect::FirstOrClose | Expect::Key, _) => return Err("invalid JSON: expected a key in quotes".to_owned()),
            (Expect::Colon(role), [b':', ..]) => Expect::Value(role),
            (Expect::Colon(_), _) => return Err("invalid JSON: expected `:`".to_owned()),
            (Expect::CommaOrClose, [b',', ..]) if close == Some(b']') => Expect::Value(self.next_item()),
            (Expect::CommaOrClose, [b',', ..]) => Expect::Key,
            (Expect::CommaOrClose, _) => {
                return Err(format!("invalid JSON: expected `,` or `{}`", char::from(close.unwrap_or(b']'))));
            }
        };
        Ok(Some(Piece::Other(1)))
    }

    fn after_value(&self) -> Expect {
        if self.open.is_empty() { Expect::Document } else { Expect::CommaOrClose }
    }

    /// Of the innermost array.
    fn next_item(&mut self) -> Role {
        let Some(open) = self.open.last_mut() else { return Role::Skipped };
        open.items += 1;
        match self.path.0.get(open.step) {
            None => Role::Row,
            Some(Step::Key(_) | Step::Members) => Role::Reached(open.step),
            Some(Step::Index(index)) if *index == open.items - 1 => Role::Reached(open.step + 1),
            Some(Step::Index(_)) => Role::Skipped,
        }
    }

    /// That which chooses among the values of the innermost array or object.
    fn step(&self) -> Option<&Step> {
        self.path.0.get(self.open.last()?.step)
    }

    /// A key and its value, as one row.
    fn member(&mut self, rest: &[u8], last: bool) -> Result<Option<Piece>, String> {
        let Some(key) = value_len(rest, false) else { return Ok(None) };
        let value = match rest[key..].trim_ascii_start() {
            [] => return Ok(None),
            [b':', value @ ..] => value.trim_ascii_start(),
            _ => return Err("invalid JSON: expected `:`".to_owned()),
        };
        let Some(len) = value_len(value, last) else { return Ok(None) };
        if len == 0 {
            return Err("invalid JSON: expected a value".to_owned());
        }
        self.expect = Expect::CommaOrClose;
        Ok(Some(Piece::Row(rest.len() - value.len() + len)))
    }

    fn key(&mut self, rest: &[u8]) -> Result<Option<Piece>, String> {
        let Some(len) = value_len(rest, false) else { return Ok(None) };
        let key: String = serde_json::from_slice(&rest[..len]).map_err(|_| "invalid JSON: a malformed key")?;
        let step = self.open.last().map_or(0, |open| open.step);
        let is_wanted = self.path.0.get(step) == Some(&Step::Key(key));
        self.expect = Expect::Colon(if is_wanted { Role::Reached(step + 1) } else { Role::Skipped });
        Ok(Some(Piece::Other(len)))
    }

    /// `rest` is not empty.
    fn value(&mut self, mut role: Role, rest: &[u8], last: bool) -> Result<Option<Piece>, String> {
        if let Role::Reached(step) = role {
            self.has_arrived |= step == self.path.0.len();
            role = match (self.path.0.get(step), rest[0]) {
                (_, b'[') => return self.enter(b']', step),
                (Some(Step::Key(_)), b'{') => return self.enter(b'}', step),
                (Some(Step::Members), b'{') => {
                    self.has_arrived = true;
                    return self.enter(b'}', step);
                }
                (None, b'{') => Role::Row,
                (None, _) if step == 0 => return Err("expected a JSON object or an array of rows".to_owned()),
                (Some(_), _) | (None, b'n') => Role::Skipped,
                (None, _) => {
                    return Err(format!("`{}`, which {JSON_PATH} names, is neither an array nor an object", self.path));
                }
            };
        }
        if let (Role::Skipped, Some(scan)) = (role, Scan::after(rest[0])) {
            self.expect = Expect::RestOfSkipped(scan);
            return Ok(Some(Piece::Other(1)));
        }
        let Some(len) = value_len(rest, last) else { return Ok(None) };
        if len == 0 {
            return Err("invalid JSON: expected a value".to_owned());
        }
        self.expect = self.after_value();
        Ok(Some(if matches!(role, Role::Row) { Piece::Row(len) } else { Piece::Other(len) }))
    }

    fn enter(&mut self, close: u8, step: usize) -> Result<Option<Piece>, String> {
        if self.open.len() == MAX_JSON_DEPTH {
            return Err(format!("JSON may be nested at most {MAX_JSON_DEPTH} levels deep"));
        }
        self.open.push(Open { close, step, items: 0 });
        self.expect = Expect::FirstOrClose;
        Ok(Some(Piece::Other(1)))
    }

    fn skip(&mut self, mut scan: Scan, rest: &[u8]) -> Option<Piece> {
        // A chunk must not end inside a character or a CRLF.
        let whole = rest.iter().rposition(|byte| byte.is_ascii() && *byte != b'\r')? + 1;
        let end = scan.advance(&rest[..whole]);
        self.expect = if end.is_some() { self.after_value() } else { Expect::RestOfSkipped(scan) };
        Some(Piece::Other(end.unwrap_or(whole)))
    }
}

/// The search for the end of a string, an array or an object.
#[derive(Clone, Copy)]
struct Scan {
    open: u8,
    close: u8,
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl Scan {
    /// For what follows the first byte of such a value.
    fn after(open: u8) -> Option<Self> {
        let close = match open {
            b'{' => b'}',
            b'[' => b']',
            b'"' => b'"',
            _ => return None,
        };
        Some(Self { open, close, depth: usize::from(open != b'"'), in_string: open == b'"', is_escaped: false })
    }

    /// The position after the value, if it ends in these bytes. Otherwise the search goes on in the next ones.
    fn advance(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        while self.depth > 0 || self.in_string {
            if self.is_escaped {
                bytes.get(at)?;
                (at, self.is_escaped) = (at + 1, false);
            } else if self.in_string {
                at += memchr::memchr2(b'"', b'\\', &bytes[at..])? + 1;
                self.is_escaped = bytes[at - 1] == b'\\';
                self.in_string = self.is_escaped;
            } else {
                at += memchr::memchr3(self.open, self.close, b'"', &bytes[at..])? + 1;
                match bytes[at - 1] {
                    b'"' => self.in_string = true,
                    byte if byte == self.open => self.depth += 1,
                    _ => self.depth -= 1,
                }
            }
        }
        Some(at)
    }
}

/// The length of the value that `bytes` begin with, if it ends in them. The parser checks its content later.
pub(super) fn value_len(bytes: &[u8], last: bool) -> Option<usize> {
    if let Some(mut scan) = Scan::after(*bytes.first()?) {
        return Some(scan.advance(&bytes[1..])? + 1);
    }
    let end = bytes.iter().position(|byte| byte.is_ascii_whitespace() || matches!(byte, b',' | b']' | b'}'));
    end.or(last.then_some(bytes.len()))
}

/// The path to the largest array of objects or arrays in an object, or to members that look like rows. Its end may be
/// missing.
pub(super) fn likely_path(object: &[u8]) -> Option<JsonPath> {
    let (_, mut steps) = largest_array(object.trim_ascii_start(), HINT_DEPTH)?;
    steps.reverse();
    Some(JsonPath(steps))
}

/// Its bytes, and the steps to it from the last to the first.
fn largest_array(value: &[u8], depth: usize) -> Option<(usize, Vec<Step>)> {
    if let Some(items) = value.strip_prefix(b"[").filter(|_| depth < HINT_DEPTH) {
        return matches!(items.trim_ascii_start(), [b'{' | b'[', ..]).then(|| (value.len(), Vec::new()));
    }
    let (mut rest, mut largest) = (value.strip_prefix(b"{").filter(|_| depth > 0), None::<(usize, Vec<Step>)>);
    let mut values = Vec::new();
    while let Some((key, value, after)) = rest.and_then(first_member) {
        values.push(value);
        if let Some((bytes, mut steps)) = largest_array(value, depth - 1)
            && largest.as_ref().is_none_or(|(most, _)| bytes > *most)
        {
            steps.push(Step::Key(key));
            largest = Some((bytes, steps));
        }
        rest = after.trim_ascii_start().strip_prefix(b",");
    }
    if are_rows(&values) { Some((value.len(), vec![Step::Members])) } else { largest }
}

/// Whether an object with these values has a key for each row: they are objects that begin alike, or they are many.
fn are_rows(values: &[&[u8]]) -> bool {
    let first_key = |value: &[u8]| value.strip_prefix(b"{").and_then(first_member).map(|(key, ..)| key);
    let objects = values.iter().filter(|value| value.starts_with(b"{")).count();
    match values.len() {
        ..3 => false,
        3..20 => values.iter().all(|value| first_key(value).is_some_and(|key| Some(key) == first_key(values[0]))),
        20..100 => objects + 1 >= values.len(),
        _ => true,
    }
}

/// The key, the value, and what follows them.
fn first_member(members: &[u8]) -> Option<(String, &[u8], &[u8])> {
    let members = members.trim_ascii_start();
    let (key, rest) = members.split_at(value_len(members, false)?);
    let rest = rest.trim_ascii_start().strip_prefix(b":")?.trim_ascii_start();
    let (value, after) = rest.split_at(value_len(rest, false).unwrap_or(rest.len()));
    Some((serde_json::from_slice(key).ok()?, value, after))
}
