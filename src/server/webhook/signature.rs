//! Secrets, and the `v1` signature of Standard Webhooks.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_ledger::cluster::webhooks::WebhookRecord;
use ring::hmac::{self, HMAC_SHA256};

/// A signing key. It has no `Debug`, so that it cannot reach a log.
pub(crate) struct WebhookSecret(Vec<u8>);

impl WebhookSecret {
    /// Derives one version of a webhook's secret. Receivers store the result, so the formula must
    /// never change.
    pub(crate) fn derive(cluster_key: &[u8], hook: &WebhookRecord, version: u32) -> WebhookSecret {
        // Neither name can contain a slash.
        let input =
            format!("webhook/{}/{}/{}/{version}", hook.spec.tenant, hook.spec.name, hook.id.0);
        let key = hmac::Key::new(HMAC_SHA256, cluster_key);
        WebhookSecret(hmac::sign(&key, input.as_bytes()).as_ref().to_vec())
    }

    /// Returns the text that a receiver's library takes.
    pub(crate) fn reveal(&self) -> String {
        format!("whsec_{}", STANDARD.encode(&self.0))
    }

    pub(super) fn sign(&self, id: &str, unix_s: u64, body: &[u8]) -> String {
        let mut mac = hmac::Context::with_key(&hmac::Key::new(HMAC_SHA256, &self.0));
        mac.update(format!("{id}.{unix_s}.").as_bytes());
        mac.update(body);
        format!("v1,{}", STANDARD.encode(mac.sign()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are the public test vector of Standard Webhooks.
    #[test]
    fn signature_matches_the_standard() {
        let secret = WebhookSecret(STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap());
        assert_eq!(
            secret.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, br#"{"test": 2432232314}"#),
            "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
        );
    }
}
