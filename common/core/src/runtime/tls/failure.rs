//! Says why a handshake failed.
use std::{error::Error as StdError, io, time::Duration};

use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError, Error};
use tokio::time::Instant;

use crate::runtime::error::causes;

/// The cause in plain words, if TLS is behind `error`.
#[must_use]
pub fn explain(error: &(dyn StdError + 'static)) -> Option<String> {
    causes(error)
        // `source` of an I/O error skips the error that it wraps.
        .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<Error>())
        .map(describe)
}

pub(super) fn of_handshake(error: &io::Error) -> String {
    explain(error).unwrap_or_else(|| match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the peer closed the connection; it may not use TLS".to_owned()
        }
        _ => error.to_string(),
    })
}

pub(super) fn describe(error: &Error) -> String {
    let cause = match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "the certificate is signed by an unknown CA"
        }
        Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "the certificate has expired"
        }
        Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
            "the certificate is not valid yet; check the clocks"
        }
        Error::InvalidCertificate(other) => return other.to_string(),
        Error::NoCertificatesPresented => "the peer sent no certificate",
        Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => "the peer does not use TLS on this port",
        Error::AlertReceived(AlertDescription::UnknownCA) => "the peer rejected our certificate: unknown CA",
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the peer rejected our certificate: expired or not valid yet"
        }
        Error::AlertReceived(AlertDescription::BadCertificate | AlertDescription::UnsupportedCertificate) => {
            "the peer rejected our certificate: wrong name or usage"
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the peer requires a node certificate; this port is not for clients"
        }
        other => return other.to_string(),
    };
    cause.to_owned()
}

/// Limits how often a warning is logged, since peers decide how often handshakes fail.
pub(super) struct Throttle {
    interval: Duration,
    last: Mutex<Option<Instant>>,
}

impl Throttle {
    pub(super) const fn new(interval: Duration) -> Self {
        Self { interval, last: Mutex::new(None) }
    }

    pub(super) fn allows(&self) -> bool {
        let mut last = self.last.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= self.interval);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}
