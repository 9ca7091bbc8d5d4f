//! The messages of streaming replication and of the `pgoutput` plugin, protocol version 1.
use ancho_core::error::Result;

use super::wire::{Lsn, Reader, malformed};

/// 2000-01-01, from which PostgreSQL counts, in milliseconds since the Unix epoch.
const POSTGRES_EPOCH_MS: i64 = 946_684_800_000;

/// One column of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Null,
    /// A TOASTed value that the update left as it was.
    Unchanged,
    Text(&'a [u8]),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RelationColumn {
    pub name: String,
    /// It is part of the replica identity.
    pub identity: bool,
    pub type_oid: u32,
    pub type_modifier: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Transaction {
    /// Where its commit record starts.
    pub commit: Lsn,
    pub xid: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message<'a> {
    /// All transactions that committed up to `end` have been sent.
    Keepalive {
        end: Lsn,
    },
    Begin(Transaction),
    Commit {
        end: Lsn,
        time_ms: i64,
    },
    /// The columns of the rows that follow.
    Relation {
        table: u32,
        columns: Vec<RelationColumn>,
    },
    /// An insert has only `new` and a delete only `old`. An update has `old` if its replica identity is `FULL`, has
    /// changed or is TOASTed; the columns outside of the identity are NULL in it.
    Row {
        table: u32,
        is_update: bool,
        old: Option<Vec<Value<'a>>>,
        new: Option<Vec<Value<'a>>>,
    },
    /// A change that was too large to read.
    Oversized {
        table: u32,
    },
    Truncate {
        tables: Vec<u32>,
    },
    /// What `pg_logical_emit_message` wrote as a part of the transaction.
    Emitted {
        prefix: String,
        content: &'a [u8],
    },
    /// The name of a type or of a transaction's origin.
    Other,
}

/// Parses the body of a `CopyData` message.
pub(super) fn parse(body: &[u8]) -> Result<Message<'_>> {
    let mut reader = Reader(body);
    match reader.u8()? {
        // Its request for a reply needs no answer of its own: status updates go out every second.
        b'k' => Ok(Message::Keepalive { end: reader.lsn()? }),
        b'w' => {
            let (_start, _end, _clock) = (reader.lsn()?, reader.lsn()?, reader.i64()?);
            logical(&mut reader)
        }
        tag => Err(malformed(&format!("unknown replication message {:?}", char::from(tag)))),
    }
}

/// Parses the start of one that was too large to read.
pub(super) fn parse_oversized(head: &[u8]) -> Result<Message<'static>> {
    let mut reader = Reader(head);
    let (_header, tag) = (reader.bytes(25)?, reader.u8()?);
    Ok(if b"IUD".contains(&tag) { Message::Oversized { table: reader.u32()? } } else { Message::Other })
}

fn logical<'a>(reader: &mut Reader<'a>) -> Result<Message<'a>> {
    Ok(match reader.u8()? {
        b'B' => {
            let (commit, _time) = (reader.lsn()?, reader.i64()?);
            Message::Begin(Transaction { commit, xid: reader.u32()? })
        }
        b'C' => {
            let (_flags, _start, end) = (reader.u8()?, reader.lsn()?, reader.lsn()?);
            Message::Commit { end, time_ms: reader.i64()?.div_euclid(1000) + POSTGRES_EPOCH_MS }
        }
        b'R' => {
            let table = reader.u32()?;
            let (_schema, _name, _identity) = (reader.string()?, reader.string()?, reader.u8()?);
            let columns = (0..reader.u16()?).map(|_| column(reader)).collect::<Result<_>>()?;
            Message::Relation { table, columns }
        }
        tag @ (b'I' | b'U' | b'D') => {
            let table = reader.u32()?;
            let old = tuple(reader, b"KO")?;
            let new = tuple(reader, b"N")?;
            match (tag, &old, &new) {
                (b'I', None, Some(_)) | (b'U', _, Some(_)) | (b'D', Some(_), None) => {
                    Message::Row { table, is_update: tag == b'U', old, new }
                }
                _ => return Err(malformed("a change lacks its row")),
            }
        }
        b'T' => {
            let (count, _options) = (reader.u32()?, reader.u8()?);
            Message::Truncate { tables: (0..count).map(|_| reader.u32()).collect::<Result<_>>()? }
        }
        b'M' => {
            let (flags, _lsn) = (reader.u8()?, reader.lsn()?);
            // Anyone can emit messages, so a prefix need not be valid text.
            let end = reader.0.iter().position(|byte| *byte == 0).unwrap_or(reader.0.len());
            let prefix = String::from_utf8_lossy(reader.bytes(end)?).into_owned();
            let (_terminator, length) = (reader.u8()?, reader.u32()?);
            let content = reader.bytes(length as usize)?;
            if flags & 1 == 0 { Message::Other } else { Message::Emitted { prefix, content } }
        }
        b'O' | b'Y' => Message::Other,
        tag => return Err(malformed(&format!("unknown pgoutput message {:?}", char::from(tag)))),
    })
}

fn column(reader: &mut Reader<'_>) -> Result<RelationColumn> {
    let identity = reader.u8()? & 1 != 0;
    let name = reader.string()?;
    Ok(RelationColumn { name, identity, type_oid: reader.u32()?, type_modifier: reader.i32()? })
}

/// The next tuple, if it has one of `tags`.
fn tuple<'a>(reader: &mut Reader<'a>, tags: &[u8]) -> Result<Option<Vec<Value<'a>>>> {
    if !reader.0.first().is_some_and(|tag| tags.contains(tag)) {
        return Ok(None);
    }
    let (_tag, count) = (reader.u8()?, reader.u16()?);
    let mut values = Vec::with_capacity(count.into());
    for _ in 0..count {
        values.push(match reader.u8()? {
            b'n' => Value::Null,
            b'u' => Value::Unchanged,
            b't' => {
                let length = reader.u32()?;
                Value::Text(reader.bytes(length as usize)?)
            }
            _ => return Err(malformed("unknown kind of value")),
        });
    }
    Ok(Some(values))
}

/// The body of a standby status update. The server may discard the log up to `flushed`.
pub(super) fn status_update(received: Lsn, flushed: Lsn, reply: bool) -> Vec<u8> {
    let mut body = vec![b'r'];
    // The last field is our clock, which the server only displays.
    for field in [received.0, flushed.0, flushed.0, 0] {
        body.extend(field.to_be_bytes());
    }
    body.push(reply.into());
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(logical: &[u8]) -> Vec<u8> {
        [b"w".as_slice(), &[0; 24], logical].concat()
    }

    #[test]
    fn an_update_has_its_old_key_and_unchanged_values() {
        let body = data(b"U\0\0\0\x07K\0\x02t\0\0\0\x01anN\0\x02t\0\0\0\x01bu");
        let old = Some(vec![Value::Text(b"a"), Value::Null]);
        let new = Some(vec![Value::Text(b"b"), Value::Unchanged]);
        assert_eq!(parse(&body).unwrap(), Message::Row { table: 7, is_update: true, old, new });
    }

    #[test]
    fn a_commit_has_its_end_and_unix_time() {
        let fields = [5_u64, 9, 2_000].map(u64::to_be_bytes).concat();
        let body = data(&[b"C\0".as_slice(), &fields].concat());
        assert_eq!(parse(&body).unwrap(), Message::Commit { end: Lsn(9), time_ms: 946_684_800_002 });
    }

    #[test]
    fn a_relation_is_parsed_whole_or_refused() {
        let body = data(b"R\0\0\0\x07public\0t\0d\0\x01\x01id\0\0\0\0\x17\xff\xff\xff\xff");
        let id = RelationColumn { name: "id".into(), identity: true, type_oid: 23, type_modifier: -1 };
        assert_eq!(parse(&body).unwrap(), Message::Relation { table: 7, columns: vec![id] });
        for length in 0..body.len() {
            assert!(parse(&body[..length]).is_err(), "{length}");
        }
        assert!(parse(&data(b"D\0\0\0\x07")).is_err());
    }

    #[test]
    fn positions_have_the_form_of_the_server() {
        assert_eq!(Lsn::parse("16/B374D848"), Some(Lsn(0x16_B374_D848)));
        assert_eq!(Lsn(0x16_0000_00A0).to_string(), "16/A0");
        assert_eq!(Lsn::parse("16"), None);
    }
}
