//! Reads the validity of a certificate, which rustls does not expose (RFC 5280 §4.1). Nothing here
//! decides whether a certificate is trusted.

use rustls::pki_types::CertificateDer;
use yasna::{ASN1Result, BERReader};

use super::DAY_S;
use super::algorithm::member;

/// The earliest warning before an expiry.
const WARNING_PERIOD_S_MAX: u64 = 30 * DAY_S;
/// Warnings cover at most the last sixth of a lifetime. Tools commonly renew when a third is left,
/// so by then a renewal has failed. `docs/deploy/alerts.yml` uses the same share.
const WARNING_DIVISOR: u64 = 6;

/// The position of the validity in the signed part of a v3 certificate.
const VALIDITY: usize = 4;

/// The period in which a certificate is valid, in seconds since 1970, both ends included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) from_s: u64,
    pub(crate) until_s: u64,
}

impl Validity {
    /// Reads the period from an X.509 v3 certificate.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<Validity> {
        let period = member(&member(certificate, 0)?, VALIDITY)?;
        let time = |index| yasna::parse_der(&member(&period, index)?, read_time).ok();
        Some(Validity { from_s: time(0)?, until_s: time(1)? })
    }

    pub(crate) fn contains(self, now_s: u64) -> bool {
        (self.from_s..=self.until_s).contains(&now_s)
    }

    pub(crate) fn lifetime_s(self) -> u64 {
        self.until_s.saturating_sub(self.from_s)
    }

    /// Returns how long before its expiry the certificate causes warnings.
    pub(super) fn warning_period_s(self) -> u64 {
        (self.lifetime_s() / WARNING_DIVISOR).min(WARNING_PERIOD_S_MAX)
    }
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let seconds = if reader.lookahead_tag()? == yasna::tags::TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(u64::try_from(seconds).unwrap_or(0))
}
