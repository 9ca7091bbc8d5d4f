//! Converts strings of the log, which are in their column's character set, as the server converts those of a query.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use ancho_core::error::Result;
use parking_lot::Mutex;

use crate::mysql::{
    connection::{Connection, text_at},
    quote,
};

type Codes = Arc<HashMap<u32, char>>;

/// By the name of the character set.
static KNOWN: Mutex<BTreeMap<String, Codes>> = Mutex::new(BTreeMap::new());

pub(super) enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
    Utf32,
    /// Characters of up to three bytes. The server lists them, since its mappings differ from the standard ones.
    Listed(Codes),
}

impl Encoding {
    /// `None` for `gb18030`, which has too many characters to list.
    pub(super) async fn of(connection: &mut Connection, collation: Option<&str>) -> Result<Option<Self>> {
        Ok(Some(match collation.and_then(|collation| collation.split('_').next()) {
            None | Some("utf8" | "utf8mb3" | "utf8mb4") => Self::Utf8,
            Some("ucs2" | "utf16") => Self::Utf16(u16::from_be_bytes),
            Some("utf16le") => Self::Utf16(u16::from_le_bytes),
            Some("utf32") => Self::Utf32,
            Some("gb18030") => return Ok(None),
            Some(name) => Self::Listed(codes(connection, name).await?),
        }))
    }

    /// `None` if Unicode lacks one of its characters.
    pub(super) fn utf8(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let text: String = match self {
            Self::Utf8 => return Some(bytes.to_vec()),
            Self::Utf16(unit) => char::decode_utf16(bytes.as_chunks::<2>().0.iter().copied().map(*unit))
                .collect::<Result<_, _>>()
                .ok()?,
            Self::Utf32 => bytes
                .as_chunks::<4>()
                .0
                .iter()
                .map(|code| char::from_u32(u32::from_be_bytes(*code)))
                .collect::<Option<_>>()?,
            Self::Listed(codes) => {
                let (mut text, mut code) = (String::with_capacity(bytes.len()), 0_u32);
                for byte in bytes {
                    code = code.checked_mul(256)? + u32::from(*byte);
                    if let Some(character) = codes.get(&code) {
                        text.push(*character);
                        code = 0;
                    }
                }
                (code == 0).then_some(text)?
            }
        };
        Some(text.into_bytes())
    }
}

async fn codes(connection: &mut Connection, name: &str) -> Result<Codes> {
    let known = KNOWN.lock().get(name).cloned();
    if let Some(known) = known {
        return Ok(known);
    }
    let (charset, longest) = (
        quote::identifier(name),
        format!(
            "(SELECT MAXLEN FROM information_schema.CHARACTER_SETS WHERE CHARACTER_SET_NAME = {})",
            quote::text(name)
        ),
    );
    // Only EUC-JP has characters of three bytes, and they start with 0x8F.
    let sql = format!(
        "WITH RECURSIVE one (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM one WHERE n < 255), \
         two (n) AS (SELECT a.n * 256 + b.n FROM one a, one b WHERE a.n > 127 AND {longest} > 1), \
         codes (n) AS (TABLE one UNION ALL TABLE two UNION ALL SELECT n + 143 * 65536 FROM two WHERE {longest} > 2) \
         SELECT n, CONVERT(CHAR(n USING {charset}) USING utf8mb4) FROM codes \
         WHERE LENGTH(CHAR(n USING {charset})) = LENGTH(CHAR(n))"
    );
    let rows = connection.rows(sql).await?;
    let codes = rows
        .iter()
        .filter_map(|row| Some((text_at(row, 0)?.parse::<u32>().ok()?, text_at(row, 1)?.parse::<char>().ok()?)));
    let codes: Codes =
        Arc::new(codes.filter(|(code, character)| *character != '?' || *code == u32::from('?')).collect());
    KNOWN.lock().insert(name.to_owned(), Arc::clone(&codes));
    Ok(codes)
}
