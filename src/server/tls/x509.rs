//! Reads the validity and the names of a certificate, which rustls does not expose (RFC 5280 §4.1).
//! Nothing here decides whether a certificate is trusted.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use yasna::{ASN1Result, BERReader, Tag};

use super::DAY_S;
use super::algorithm::member;

/// The earliest warning before an expiry.
const WARNING_PERIOD_S_MAX: u64 = 30 * DAY_S;
/// Warnings cover at most the last sixth of a lifetime. Tools commonly renew when a third is left,
/// so by then a renewal has failed. `docs/deploy/alerts.yml` uses the same share.
const WARNING_DIVISOR: u64 = 6;

/// The position of the validity in the signed part of a v3 certificate.
const VALIDITY: usize = 4;
/// The position of the extensions in the same part.
const EXTENSIONS: usize = 7;
/// The encoded id of the extension `subjectAltName`.
const ALT_NAMES: [u8; 5] = [0x06, 0x03, 0x55, 0x1d, 0x11];

/// The period in which a certificate is valid, in seconds since 1970, both ends included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Validity {
    pub from_s: u64,
    pub until_s: u64,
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

/// Returns the DNS names and IP addresses of an X.509 v3 certificate.
pub(super) fn names_of(certificate: &CertificateDer<'_>) -> Option<Vec<String>> {
    let tagged = member(&member(certificate, 0)?, EXTENSIONS)?;
    let all = yasna::parse_der(&tagged, |it| it.read_tagged(Tag::context(3), |it| it.read_der()));
    let all = all.ok()?;
    let mut extensions = (0..).map_while(|index| member(&all, index));
    let extension = extensions.find(|it| member(it, 0).is_some_and(|id| id == ALT_NAMES))?;
    // The flag `critical` may stand before the value.
    let value = member(&extension, 2).or_else(|| member(&extension, 1))?;
    let list = yasna::parse_der(&value, |it| it.read_bytes()).ok()?;
    let names = yasna::parse_der(&list, |it| it.collect_sequence_of(|it| it.read_tagged_der()));
    let text = |name: &yasna::models::TaggedDerValue| match (name.tag().tag_number, name.value()) {
        (2, dns) => String::from_utf8(dns.to_vec()).ok(),
        (7, &[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        (7, v6) => Some(IpAddr::from(<[u8; 16]>::try_from(v6).ok()?).to_string()),
        (_, _) => None,
    };
    Some(names.ok()?.iter().filter_map(text).collect())
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let seconds = if reader.lookahead_tag()? == yasna::tags::TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(u64::try_from(seconds).unwrap_or(0))
}
