//! The link to the next page of a response (RFC 8288).
use reqwest::header::{HeaderMap, LINK};
use url::{Url, form_urlencoded};

/// The target of the first link with the relation `next`, as it is written.
pub(super) fn next(headers: &HeaderMap) -> Option<&str> {
    let values = headers.get_all(LINK).iter().filter_map(|value| std::str::from_utf8(value.as_bytes()).ok());
    values.flat_map(|value| split(value, ',')).find_map(|link| {
        let (target, parameters) = link.trim().strip_prefix('<')?.split_once('>')?;
        let mut parameters = split(parameters, ';').filter_map(|parameter| parameter.split_once('='));
        let (_, relations) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("rel"))?;
        let mut relations = relations.trim().trim_matches('"').split_whitespace();
        relations.any(|relation| relation.eq_ignore_ascii_case("next")).then_some(target)
    })
}

/// Splits outside of quotes and angle brackets.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let (mut closing, mut is_escaped) = (None, false);
    text.split(move |c: char| {
        match (closing, c) {
            _ if is_escaped => is_escaped = false,
            (Some('"'), '\\') => is_escaped = true,
            (Some(end), _) if c == end => closing = None,
            (None, '"') => closing = Some('"'),
            (None, '<') => closing = Some('>'),
            _ => {}
        }
        closing.is_none() && c == separator
    })
}

/// Whether a link changes a parameter of a request's own query, which therefore asked for just one page.
pub(super) fn overrides(link: &Url, query: &str) -> bool {
    form_urlencoded::parse(query.trim_start_matches('?').as_bytes()).any(|(name, value)| {
        let mut linked = link.query_pairs().filter(|(other, _)| *other == name).peekable();
        linked.peek().is_some() && linked.all(|(_, other)| other != value)
    })
}

#[cfg(test)]
mod tests {
    use reqwest::header::HeaderValue;

    use super::*;

    #[test]
    fn only_the_relation_next_counts() {
        for (header, expected) in [
            (r#"</a>; rel="prev", </b?x=1,2;3>; rel="next""#, Some("/b?x=1,2;3")),
            ("</b>;REL=Next", Some("/b")),
            (r#"</b>; title="a, \"b"; rel="last next""#, Some("/b")),
            (r#"</a>; title="; rel=next"; rel=prev"#, None),
            ("</a>; rel=next-archive", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(LINK, HeaderValue::from_static(header));
            assert_eq!(next(&headers), expected, "{header}");
        }
    }
}
