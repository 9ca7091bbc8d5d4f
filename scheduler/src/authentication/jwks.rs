//! The public keys of an identity provider: read from a JSON Web Key Set, cached, and read again at a bounded rate.
use std::{
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Error, Result},
    tls::http_client_builder,
};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use parking_lot::Mutex;
use serde_json::Value;
use url::{Host, Url};

use super::options::JwksSource;

/// Older keys are read again, so that a withdrawn key stops working.
const MAX_AGE: Duration = Duration::from_secs(300);
/// The shortest time between two reads.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_BYTES: usize = 1 << 20;
/// 2048 to 8192 bits.
const RSA_MODULUS_BYTES: RangeInclusive<usize> = 256..=1024;
const ED25519_KEY_BYTES: usize = 32;

const RSA: &[Algorithm] =
    &[Algorithm::RS256, Algorithm::RS384, Algorithm::RS512, Algorithm::PS256, Algorithm::PS384, Algorithm::PS512];

/// A public key for signatures.
struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl Key {
    /// `None` for shared secrets, keys for encryption, weak or malformed keys, and kinds that are not supported.
    fn of(jwk: &Value) -> Option<Self> {
        let field = |name: &str| jwk.get(name).and_then(Value::as_str);
        let number = |name: &str| field(name).map(|text| text.trim_end_matches('='));
        let point = || DecodingKey::from_ec_components(number("x")?, number("y")?).ok();
        let (key, mut algorithms) = match (field("kty")?, field("crv")) {
            ("RSA", _) => (DecodingKey::from_rsa_components(number("n")?, number("e")?).ok()?, RSA.to_vec()),
            ("EC", Some("P-256")) => (point()?, vec![Algorithm::ES256]),
            ("EC", Some("P-384")) => (point()?, vec![Algorithm::ES384]),
            ("OKP", Some("Ed25519")) => (DecodingKey::from_ed_components(number("x")?).ok()?, vec![Algorithm::EdDSA]),
            _ => return None,
        };
        if let Some(only) = field("alg") {
            algorithms.retain(|algorithm| only.parse::<Algorithm>().is_ok_and(|only| only == *algorithm));
        }
        let is_usable = !algorithms.is_empty() && field("use").is_none_or(|purpose| purpose == "sig") && is_valid(&key);
        is_usable.then(|| Self { id: field("kid").map(str::to_owned), algorithms, key })
    }
}

/// The library accepts RSA keys of 1024 bits, and panics on a short Ed25519 key.
fn is_valid(key: &DecodingKey) -> bool {
    let is_minimal = |number: &[u8]| number.first().is_some_and(|byte| *byte != 0);
    match key.kind() {
        DecodingKeyKind::RsaModulusExponent { n, e } => {
            RSA_MODULUS_BYTES.contains(&n.len()) && is_minimal(n) && is_minimal(e)
        }
        DecodingKeyKind::SecretOrDer(bytes) => key.family() != AlgorithmFamily::Ed || bytes.len() == ED25519_KEY_BYTES,
    }
}

fn parse(json: &[u8]) -> Result<Vec<Key>, String> {
    let set: Value = serde_json::from_slice(json).map_err(|e| format!("it is not JSON: {e}"))?;
    let keys = set.get("keys").and_then(Value::as_array).ok_or("it has no array \"keys\"")?;
    Ok(keys.iter().filter_map(Key::of).collect())
}

/// The cached keys of one source.
pub(super) struct Jwks {
    source: JwksSource,
    /// The keys and when they were read. They stay in use while the source fails.
    keys: Mutex<Option<(Vec<Key>, Instant)>>,
    /// When the last read ended. Held during a read.
    last_read: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl Jwks {
    /// Reads a file at once. A URL is read on first use, so that the provider may start later.
    pub(super) async fn open(source: JwksSource) -> Result<Arc<Self>> {
        let keys = match &source {
            JwksSource::Url(url) if url.scheme() == "https" || (url.scheme() == "http" && is_loopback(url)) => None,
            JwksSource::Url(_) => return Err(Error::invalid("--jwt-jwks-url must use https, except on loopback")),
            JwksSource::File(path) => {
                let wrong = |why: &str| Error::invalid(format!("cannot use the JWKS {}: {why}", path.display()));
                let keys = read(&source).await.map_err(|why| wrong(&why))?;
                if keys.is_empty() {
                    return Err(wrong("it has no RSA (2048 to 8192 bits), P-256, P-384 or Ed25519 key for signatures"));
                }
                Some((keys, Instant::now()))
            }
        };
        Ok(Arc::new(Self { source, keys: Mutex::new(keys), last_read: Arc::default() }))
    }

    /// The keys that may have signed a JWT with this header.
    pub(super) async fn candidates(
        self: &Arc<Self>,
        id: Option<&str>,
        algorithm: Algorithm,
    ) -> Result<Vec<DecodingKey>> {
        let turn = match self.cached(id, algorithm) {
            Some((keys, age)) if !keys.is_empty() && age < MAX_AGE => return Ok(keys),
            // Only one request waits for keys that are merely old.
            Some((keys, _)) if !keys.is_empty() => Arc::clone(&self.last_read).try_lock_owned().ok(),
            _ => Some(Arc::clone(&self.last_read).lock_owned().await),
        };
        if let Some(mut last_read) = turn.filter(|last_read| last_read.is_none_or(|at| at.elapsed() >= MIN_INTERVAL)) {
            let this = Arc::clone(self);
            // In a task, so that a client that disconnects does not cancel it.
            let reading = tokio::spawn(async move {
                match read(&this.source).await {
                    Ok(keys) => *this.keys.lock() = Some((keys, Instant::now())),
                    Err(why) => tracing::warn!("cannot read the JWKS: {why}"),
                }
                *last_read = Some(Instant::now());
            });
            reading.await.map_err(|e| Error::internal(format!("reading the JWKS ended abnormally: {e}")))?;
        }
        let unread = || Error::unavailable("the identity provider's keys cannot be read; see the scheduler's log");
        self.cached(id, algorithm).map(|(keys, _)| keys).ok_or_else(unread)
    }

    fn cached(&self, id: Option<&str>, algorithm: Algorithm) -> Option<(Vec<DecodingKey>, Duration)> {
        let fits = |key: &&Key| {
            key.algorithms.contains(&algorithm) && id.zip(key.id.as_deref()).is_none_or(|(wanted, id)| wanted == id)
        };
        let cached = self.keys.lock();
        let (keys, read_at) = cached.as_ref()?;
        Some((keys.iter().filter(fits).map(|key| key.key.clone()).collect(), read_at.elapsed()))
    }
}

async fn read(source: &JwksSource) -> Result<Vec<Key>, String> {
    let reading = async {
        match source {
            JwksSource::File(path) => tokio::fs::read(path).await.map_err(|e| e.to_string()),
            JwksSource::Url(url) => download(url).await,
        }
    };
    let json = tokio::time::timeout(READ_TIMEOUT, reading).await;
    parse(&json.map_err(|_| format!("no answer within {READ_TIMEOUT:?}"))??)
}

async fn download(url: &Url) -> Result<Vec<u8>, String> {
    // The URL may hold a secret.
    let failed = |error: reqwest::Error| format!("{:?}", error.without_url());
    let client = http_client_builder(None).map_err(|error| error.message)?.redirect(reqwest::redirect::Policy::none());
    let client = if is_loopback(url) { client.no_proxy() } else { client };
    let mut response = client.build().map_err(failed)?.get(url.clone()).send().await.map_err(failed)?;
    if !response.status().is_success() {
        return Err(format!("the server answered {}", response.status()));
    }
    let mut json = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        json.extend_from_slice(&chunk);
        if json.len() > MAX_BYTES {
            return Err(format!("it has more than {MAX_BYTES} bytes"));
        }
    }
    Ok(json)
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use serde_json::json;
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::*;

    /// Of 2064 bits, all set.
    fn modulus() -> String {
        "_".repeat(344)
    }

    #[test]
    fn only_public_keys_for_signatures_are_used() {
        let set = json!({ "keys": [
            { "kid": "secret", "kty": "oct", "k": "AQAB" },
            { "kid": "encrypts", "kty": "RSA", "use": "enc", "n": modulus(), "e": "AQAB" },
            { "kid": "hmac", "kty": "RSA", "alg": "HS256", "n": modulus(), "e": "AQAB" },
            { "kid": "weak", "kty": "RSA", "n": "AQAB", "e": "AQAB" },
            { "kid": "good", "kty": "RSA", "alg": "PS256", "n": modulus(), "e": "AQAB" },
            7,
        ]});
        let keys = parse(set.to_string().as_bytes()).unwrap();
        let found: Vec<_> = keys.into_iter().map(|key| (key.id.unwrap(), key.algorithms)).collect();
        assert_eq!(found, [("good".to_owned(), vec![Algorithm::PS256])]);
    }

    #[test]
    fn an_rsa_key_has_2048_to_8192_bits() {
        let valid = |modulus: &[u8]| is_valid(&DecodingKey::from_rsa_raw_components(modulus, &[1, 0, 1]));
        let sizes: [usize; 5] = [0, 1024, 2048, 8192, 16384];
        assert_eq!(sizes.map(|bits| valid(&vec![0xff; bits / 8])), [false, false, true, true, false]);
        assert!(!valid(&[[0_u8; 128], [0xff; 128]].concat()));
    }

    #[tokio::test]
    async fn an_unknown_key_is_fetched_at_a_bounded_rate() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = Url::parse(&format!("http://{}/keys", listener.local_addr().unwrap())).unwrap();
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        // The provider rotates its key with each request.
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let mut lines = BufReader::new(&mut socket).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                let id = counter.fetch_add(1, Ordering::SeqCst).to_string();
                let body = json!({ "keys": [{ "kid": id, "kty": "RSA", "n": modulus(), "e": "AQAB" }] }).to_string();
                let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let jwks = Jwks::open(JwksSource::Url(url)).await.unwrap();
        for (id, found) in [("0", 1), ("1", 0), ("2", 0), ("0", 1)] {
            assert_eq!(jwks.candidates(Some(id), Algorithm::RS256).await.unwrap().len(), found, "{id}");
        }
        assert_eq!(requests.load(Ordering::SeqCst), 1);

        *jwks.last_read.lock().await = Instant::now().checked_sub(MIN_INTERVAL);
        for (id, found) in [("1", 1), ("0", 0)] {
            assert_eq!(jwks.candidates(Some(id), Algorithm::RS256).await.unwrap().len(), found, "{id}");
        }
        assert_eq!(requests.load(Ordering::SeqCst), 2);
    }
}
