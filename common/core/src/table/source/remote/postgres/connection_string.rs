//! libpq's two forms of connection strings. No error quotes the string, which holds a password.
use percent_encoding::percent_decode_str;

type Settings = Vec<(String, String)>;

/// The settings of `host=db user='a b'` or of `postgresql://user:password@db:5432/name?sslmode=require`.
pub(super) fn parse(text: &str) -> Result<Settings, String> {
    let text = text.trim();
    let settings = match text.strip_prefix("postgresql://").or_else(|| text.strip_prefix("postgres://")) {
        Some(rest) => uri(rest),
        None => pairs(text),
    };
    let settings = settings.filter(|settings| !settings.is_empty());
    settings.ok_or_else(|| "expected `key=value` pairs or a postgresql:// URI with percent-encoded parts".to_owned())
}

fn uri(text: &str) -> Option<Settings> {
    let (rest, query) = text.split_once('?').unwrap_or((text, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    // A password with a bare slash: its parts would be taken for host and database, which errors name.
    if database.contains('@') {
        return None;
    }
    let (credentials, address) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (host, port) = address.rsplit_once(':').filter(|(_, port)| !port.contains(']')).unwrap_or((address, ""));
    let mut parts = vec![("host", host), ("port", port), ("dbname", database), ("user", user), ("password", password)];
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        parts.push(pair.split_once('=')?);
    }
    parts
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| Some((key.to_owned(), percent_decode_str(value).decode_utf8().ok()?.into_owned())))
        .collect()
}

fn pairs(mut text: &str) -> Option<Settings> {
    let mut settings = Vec::new();
    while !text.is_empty() {
        let (key, rest) = text.split_once('=')?;
        let rest = rest.trim_start();
        let quoted = rest.starts_with('\'');
        let mut characters = rest[usize::from(quoted)..].chars();
        let mut value = String::new();
        loop {
            match characters.next() {
                None if quoted => return None,
                None => break,
                Some('\'') if quoted => break,
                Some(character) if !quoted && character.is_whitespace() => break,
                Some('\\') => value.push(characters.next()?),
                Some(character) => value.push(character),
            }
        }
        settings.push((key.trim_end().to_owned(), value));
        text = characters.as_str().trim_start();
    }
    Some(settings)
}
