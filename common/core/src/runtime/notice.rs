//! Notices: messages for the client of a statement that are no errors. They travel as response headers.
use std::sync::Arc;

use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, utf8_percent_encode};

/// The response header, once for each notice. Its value is percent-encoded UTF-8.
pub const NOTICE_HEADER: &str = "x-ancho-notice";

/// Clients join repeated headers with commas.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b',');

const MAX_NOTICES: usize = 16;
/// The encoded size of all notices of a response. Proxies commonly refuse more than 4 KiB of headers.
const MAX_BYTES: usize = 2048;
const CUT: &str = "...";

/// The SQLSTATE of a warning that has no finer one.
const WARNING: &str = "01000";

/// One message.
#[derive(Debug)]
pub struct Notice {
    /// What the client reads.
    pub text: String,
    /// Its SQLSTATE, if it is a warning. Only the PostgreSQL protocol tells those from other notices.
    pub warning: Option<&'static str>,
}

/// The notices of one request. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Notices(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    all: Mutex<Vec<Notice>>,
    cache_status: Mutex<Option<&'static str>>,
}

impl PartialEq for Notices {
    fn eq(&self, other: &Self) -> bool {
        self.all() == other.all()
    }
}

impl Eq for Notices {}

impl Notices {
    /// Adds one, unless it is there. Beyond the limits the oldest go, since the last is that of a rollback.
    pub fn add(&self, text: impl Into<String>) {
        self.push(text.into(), None);
    }

    /// Adds a warning: the statement has done less than it says.
    pub fn warn(&self, text: impl Into<String>) {
        self.warn_as(WARNING, text);
    }

    /// Adds a warning with its own SQLSTATE.
    pub fn warn_as(&self, sqlstate: &'static str, text: impl Into<String>) {
        self.push(text.into(), Some(sqlstate));
    }

    fn push(&self, text: String, warning: Option<&'static str>) {
        let text = shortened(text);
        let mut all = self.0.all.lock();
        if all.iter().any(|known| known.text == text) {
            return;
        }
        all.push(Notice { text, warning });
        while all.len() > MAX_NOTICES || all.iter().map(|known| encoded_len(&known.text)).sum::<usize>() > MAX_BYTES {
            all.remove(0);
        }
    }

    /// Adds each.
    pub fn add_all(&self, texts: &[String]) {
        texts.iter().for_each(|text| self.add(text.as_str()));
    }

    /// All, oldest first.
    #[must_use]
    pub fn all(&self) -> Vec<String> {
        self.0.all.lock().iter().map(|notice| notice.text.clone()).collect()
    }

    /// Removes and returns all.
    #[must_use]
    pub fn take(&self) -> Vec<String> {
        self.take_with_severity().into_iter().map(|notice| notice.text).collect()
    }

    /// The same, telling warnings apart.
    #[must_use]
    pub fn take_with_severity(&self) -> Vec<Notice> {
        std::mem::take(&mut *self.0.all.lock())
    }

    /// Says what the results cache did for the request's query.
    pub fn set_cache_status(&self, status: &'static str) {
        *self.0.cache_status.lock() = Some(status);
    }

    /// Appends them to the headers of a response.
    pub fn write_to(&self, headers: &mut HeaderMap) {
        if let Some(status) = *self.0.cache_status.lock() {
            headers.insert("results-cache-status", HeaderValue::from_static(status));
        }
        for text in self.all() {
            if let Ok(value) = HeaderValue::try_from(utf8_percent_encode(text.trim(), ESCAPED).to_string()) {
                headers.append(NOTICE_HEADER, value);
            }
        }
    }

    /// Adds those in the headers of a response.
    pub fn read_from(&self, headers: &HeaderMap) {
        for value in headers.get_all(NOTICE_HEADER) {
            for encoded in value.as_bytes().split(|byte| *byte == b',') {
                self.add(percent_decode(encoded).decode_utf8_lossy().trim());
            }
        }
    }
}

fn encoded_len(text: &str) -> usize {
    utf8_percent_encode(text, ESCAPED).map(str::len).sum()
}

fn shortened(text: String) -> String {
    if encoded_len(&text) <= MAX_BYTES {
        return text;
    }
    let mut bytes = CUT.len();
    let fits = |letter: &char| {
        bytes += encoded_len(letter.encode_utf8(&mut [0; 4]));
        bytes <= MAX_BYTES
    };
    text.chars().take_while(fits).chain(CUT.chars()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_arrives_once() {
        let (sent, received, mut headers) = (Notices::default(), Notices::default(), HeaderMap::new());
        for text in ["a, 100%41", "größe\r\nx: y", "a, 100%41"] {
            sent.add(text);
        }
        sent.write_to(&mut headers);
        received.read_from(&headers);
        assert_eq!(headers.len(), 2);
        assert_eq!(received.all(), ["a, 100%41", "größe\r\nx: y"]);
    }

    #[test]
    fn the_newest_stay_within_the_limits() {
        let notices = Notices::default();
        (0..100).for_each(|number| notices.add(number.to_string()));
        assert_eq!(notices.all(), (84..100).map(|number| number.to_string()).collect::<Vec<_>>());
        notices.add("ä".repeat(5000));
        let all = notices.take().concat();
        assert!(all.ends_with("ä...") && encoded_len(&all) <= MAX_BYTES, "{all}");
    }
}
