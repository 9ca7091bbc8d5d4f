//! Hides the credentials in URLs, API keys and tokens, for errors, plans, logs and listings.
use std::{borrow::Cow, ops::Range};

/// What stands in place of a secret.
pub const HIDDEN: &str = "***";

/// Whether an option or a query parameter of this name holds a secret.
#[must_use]
pub fn is_secret_name(name: &str) -> bool {
    const PARTS: [&str; 9] = [
        "password",
        "passwd",
        "secret",
        "token",
        "credential",
        "signature",
        "apikey",
        "authorization",
        "connection_string",
    ];
    const ENDINGS: [&str; 6] = ["_key", "-key", "_pass", "accesskey", "accountkey", "_sas"];
    let name = name.to_ascii_lowercase();
    let is_of_tables = ["primary_key", "partition_key"].contains(&name.as_str());
    !is_of_tables
        && (PARTS.iter().any(|part| name.contains(part)) || ENDINGS.iter().any(|ending| name.ends_with(ending)))
}

/// The text without the passwords and secret query parameters of the URLs in it. References such as `${env:KEY}` stay.
#[must_use]
pub fn urls(text: &str) -> Cow<'_, str> {
    let mut spans = Vec::new();
    let mut at = 0;
    while let Some(found) = text[at..].find("://") {
        let is_web = text[..at + found].ends_with("http") || text[..at + found].ends_with("https");
        let start = at + found + "://".len();
        let rest = &text[start..];
        let url = &rest[..rest.find(|c: char| c.is_whitespace() || "'\"`<>".contains(c)).unwrap_or(rest.len())];
        // Punctuation of the sentence around it.
        let url = url.trim_end_matches([':', ',', ';', '.', ')']);
        let user_info = user_info(url, is_web);
        let after = user_info.as_ref().map_or(0, |span| span.end);
        let secrets = user_info.into_iter().chain(query_values(url, after));
        spans.extend(secrets.map(|span| start + span.start..start + span.end));
        at = start + url.len();
    }
    hide(text, spans)
}

/// As [`urls`], without a copy where there is nothing to hide.
#[must_use]
pub fn urls_in(text: String) -> String {
    match urls(&text) {
        Cow::Owned(shown) => shown,
        Cow::Borrowed(_) => text,
    }
}

/// The text without anything that has the shape of an API key, a login token or a JWT.
#[must_use]
pub fn tokens(text: &str) -> Cow<'_, str> {
    let (mut spans, mut start) = (Vec::new(), 0);
    // SQL folds the case of what is not quoted.
    let folded = text.to_ascii_lowercase();
    for word in folded.as_bytes().split(|byte| !byte.is_ascii_alphanumeric() && !b"_.-".contains(byte)) {
        if !word.is_empty() {
            // A full stop ends the sentence around it.
            let word = folded[start..start + word.len()].trim_end_matches('.');
            spans.extend(token_start(word).map(|from| start + from..start + word.len()));
        }
        start += word.len() + 1;
    }
    hide(text, spans)
}

/// Where the secret begins in a lower-case word.
fn token_start(word: &str) -> Option<usize> {
    /// Shorter ones are names.
    const MIN_BYTES: usize = 16;
    /// How a JSON object begins in Base64.
    const OBJECT: &str = "eyj";
    let after = |prefix: &'static str| word.match_indices(prefix).map(move |(at, _)| at + prefix.len());
    let is_hex =
        |from: &usize| word[*from..].bytes().take(MIN_BYTES).filter(u8::is_ascii_hexdigit).count() == MIN_BYTES;
    let key = after("ancho_key_").find(is_hex);
    let token = after("ancho_token_").find(|from| word[*from..].starts_with(OBJECT));
    let jwt = word.find(OBJECT).filter(|from| {
        let parts: Vec<&str> = word[*from..].splitn(3, '.').collect();
        matches!(parts[..], [header, claims, _] if header.len() >= MIN_BYTES && claims.starts_with(OBJECT))
    });
    [key, token, jwt].into_iter().flatten().min()
}

/// The text with [`HIDDEN`] in place of each span that holds more than references. The spans are in order and apart.
#[must_use]
pub fn hide(text: &str, mut spans: Vec<Range<usize>>) -> Cow<'_, str> {
    spans.retain(|span| !span.is_empty() && !is_reference(&text[span.clone()]));
    if spans.is_empty() {
        return Cow::Borrowed(text);
    }
    let (mut shown, mut end) = (String::with_capacity(text.len()), 0);
    for span in spans {
        shown.push_str(&text[end..span.start]);
        shown.push_str(HIDDEN);
        end = span.end;
    }
    shown.push_str(&text[end..]);
    Cow::Owned(shown)
}

fn is_reference(text: &str) -> bool {
    let inner = text.strip_prefix("${").and_then(|text| text.strip_suffix('}')).unwrap_or_default().trim();
    let name = ["env:", "secrets:"].into_iter().find_map(|store| inner.strip_prefix(store));
    name.is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'))
}

/// The password of a URL without its scheme. In a web URL, a user without a password is a token.
fn user_info(url: &str, is_web: bool) -> Option<Range<usize>> {
    let authority = &url[..url.find(['/', '?', '#']).unwrap_or(url.len())];
    if let Some(at) = authority.rfind('@') {
        return match authority[..at].find(':') {
            // Messages show the form of a URL with this word.
            Some(colon) => Some(colon + 1..at).filter(|span| &url[span.clone()] != "password"),
            None => is_web.then_some(0..at),
        };
    }
    // A password with a slash that was not encoded, as the secret keys of S3 have.
    let colon = authority.find(':').filter(|_| !authority.starts_with('['))?;
    let is_port = authority[colon + 1..].bytes().all(|byte| byte.is_ascii_digit());
    url.rfind('@').filter(|_| !is_port).map(|at| colon + 1..at)
}

/// The values of the secret parameters in the query that begins at or after `from`.
fn query_values(url: &str, from: usize) -> Vec<Range<usize>> {
    const SHORT_NAMES: [&str; 8] = ["key", "sig", "auth", "code", "pass", "pwd", "jwt", "appid"];
    let Some(mark) = url[from..].find('?') else { return Vec::new() };
    let (mut spans, mut start) = (Vec::new(), from + mark + 1);
    for pair in url[start..].split('&') {
        if let Some((written, _)) = pair.split_once('=')
            && let name = percent_encoding::percent_decode_str(written).decode_utf8_lossy()
            && (is_secret_name(&name) || SHORT_NAMES.iter().any(|short| name.eq_ignore_ascii_case(short)))
        {
            spans.push(start + written.len() + 1..start + pair.len());
        }
        start += pair.len() + 1;
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_in_urls_are_hidden() {
        for (text, shown) in [
            ("postgres://ann:p@ss@db:5432/x", "postgres://ann:***@db:5432/x"),
            ("https://host/x?%74oken=abc&a=1", "https://host/x?%74oken=***&a=1"),
            ("`s3://AK:se/cret@lake/a` names no bucket", "`s3://AK:***@lake/a` names no bucket"),
            ("https://tok3n@h/a?page=2&api_key=k1&sig=é", "https://***@h/a?page=2&api_key=***&sig=***"),
            ("loading http://h:80/a@b?token=t: refused", "loading http://h:80/a@b?token=***: refused"),
            ("a://u:p@h and b://u:q@h", "a://u:***@h and b://u:***@h"),
        ] {
            assert_eq!(urls(text), shown);
            assert_eq!(urls(shown), shown);
        }
    }

    #[test]
    fn keys_and_tokens_are_hidden_by_their_shape() {
        for (text, shown) in [
            ("é 'ancho_key_0123456789abcdef01' é", "é 'ancho_key_***' é"),
            ("no table public.ANCHO_KEY_0123456789ABCDEF.", "no table public.ANCHO_KEY_***."),
            ("Bearer ancho_token_eyJ1c2Vy.a-b_c, twice", "Bearer ancho_token_***, twice"),
            ("-- eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0.c2ln", "-- ***"),
            ("__ancho_key_1 ancho_key_of_the_nightly_report", "__ancho_key_1 ancho_key_of_the_nightly_report"),
            ("ancho_token_count eyjafjallajokull_ash.a.b", "ancho_token_count eyjafjallajokull_ash.a.b"),
        ] {
            assert_eq!(tokens(text), shown);
            assert_eq!(tokens(shown), shown);
        }
    }

    #[test]
    fn other_urls_stay() {
        for text in [
            "abfss://container@account.dfs.core.windows.net/a",
            "http://[::1]:80/a@b?page=1",
            "file:///data/a?.csv",
            "https://h/a?token=${env:TOKEN}",
            "://",
            "://://:",
        ] {
            assert_eq!(urls(text), text);
        }
    }
}
