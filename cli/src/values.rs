//! Texts of options: sizes, durations, URLs and lists of peers.
use std::time::Duration;

/// `250ms`, `30s`, `2m`, `1h`; a bare number counts seconds.
///
/// # Errors
/// The text is no duration above zero.
pub fn duration(text: &str) -> Result<Duration, String> {
    ancho_core::duration::parse_with(text, &["", "ms", "s", "m", "min", "h"], true)
        .filter(|duration| !duration.is_zero())
        .ok_or_else(|| format!("`{text}` is not a time: write for example 500ms, 30s or 2m"))
}

/// `4GiB`, `512MiB`, `2GB`; a bare number counts bytes.
///
/// # Errors
/// The text is no size.
pub fn bytes(text: &str) -> Result<u64, String> {
    ancho_core::machine::parse_size(text)
}

/// As [`bytes()`], or `0`.
pub(crate) fn bytes_or_zero(text: &str) -> Result<u64, String> {
    if text.trim() == "0" { Ok(0) } else { bytes(text) }
}

/// A share from 0.05 to 0.5.
///
/// # Errors
/// The text is no such number.
pub fn fraction(text: &str) -> Result<f64, String> {
    let wrong = || format!("`{text}` is not possible: write a number from 0.05 to 0.5");
    let share: f64 = text.trim().parse().map_err(|_| wrong())?;
    if (0.05..=0.5).contains(&share) { Ok(share) } else { Err(wrong()) }
}

/// `http://host:port`, which may be written with `https://`.
///
/// # Errors
/// The text is no such URL.
pub fn http_url(text: &str) -> Result<String, String> {
    let text = text.trim().trim_end_matches('/');
    let stored = ancho_core::rpc::node_url(text);
    let valid =
        url::Url::parse(&stored).is_ok_and(|url| url.scheme() == "http" && url.has_host() && url.port().is_some());
    if valid { Ok(stored) } else { Err(format!("`{text}` is not a URL: write http://host:port")) }
}

/// `1=http://host:port`.
///
/// # Errors
/// The text is no such pair.
pub fn peer(text: &str) -> Result<(u64, String), String> {
    let (id, url) = text.split_once('=').ok_or_else(|| format!("`{text}` is not a peer: write 1=http://host:port"))?;
    let id = id.trim().parse().map_err(|_| format!("`{id}` is not the number of a node"))?;
    Ok((id, http_url(url)?))
}

/// A scale factor of TPC-H.
///
/// # Errors
/// The text is no number in range.
pub fn scale(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(scale) if (0.001..=1000.0).contains(&scale) => Ok(scale),
        _ => Err(format!("`{text}` is not a scale factor: write a number from 0.001 to 1000")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_are_read() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("30"), Ok(Duration::from_secs(30)));
        assert_eq!(duration("1.5m"), Ok(Duration::from_secs(90)));
        for wrong in ["", "s", "0s", "-1s", "5 parsecs", "1e3s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
        assert_eq!(bytes("4GiB"), Ok(4 << 30));
        assert_eq!(["0", "1KiB"].map(bytes_or_zero), [Ok(0), Ok(1024)]);
        assert_eq!(bytes("1.5 mb"), Ok(1_500_000));
        for wrong in ["", "0", "GiB", "1XB", "1e300"] {
            assert!(bytes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn peers_and_urls_are_checked() {
        assert_eq!(peer("2=http://b:50052"), Ok((2, "http://b:50052".to_owned())));
        assert_eq!(peer("2=https://b:443"), Ok((2, "http://b:443".to_owned())));
        for wrong in ["http://b:1", "x=http://b:1", "1=b:1", "1=http://b", "1=grpc://b:1"] {
            assert!(peer(wrong).is_err(), "{wrong}");
        }
        assert!(scale("0.05").is_ok());
        assert!(scale("0").is_err());
    }
}
