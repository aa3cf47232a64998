//! The keys that only `holdfast serve` applies. Add new keys here: programs build the structs of
//! [`super::Config`] by literal, so those cannot gain fields. A section may appear in both tables.

use std::path::PathBuf;

use super::keys::{ConfigKey, keys};
use super::rule::{AccessMode, HttpPlain, PeerPlain, Rule, Setting};

keys! {
    /// Settings for TLS, access control, events and tracing.
    pub(crate) ServerConfig in server;

    /// Protection of the API port.
    http: HttpSecurity {
        /// A PEM file with the API's certificate chain. If empty, the API has no TLS.
        tls_cert: Option<PathBuf> = None, Rule::OptionalText;
        /// A PEM file with the private key of `tls_cert`.
        tls_key: Option<PathBuf> = None, Rule::OptionalText;
        /// The clients that may connect without TLS once the API has a certificate.
        plain: HttpPlain = HttpPlain::Loopback, Rule::OneOf(HttpPlain::WORDS);
        /// Host names, separated by commas. If set, a node that requires no token answers only to
        /// these names, to `localhost` and to IP addresses, which stops DNS rebinding.
        hosts: Option<String> = None, Rule::OptionalText;
    }

    /// Mutual TLS between nodes.
    peer: PeerSecurity {
        /// A PEM file with this node's certificate for its peers. If empty, peers use no TLS.
        tls_cert: Option<PathBuf> = None, Rule::OptionalText;
        /// A PEM file with the private key of `tls_cert`.
        tls_key: Option<PathBuf> = None, Rule::OptionalText;
        /// A PEM file with the authorities that sign this cluster's node certificates.
        tls_ca: Option<PathBuf> = None, Rule::OptionalText;
        /// Whether a node with a certificate still talks to peers without one. Use `allow` only
        /// while the nodes change over to TLS.
        plain: PeerPlain = PeerPlain::Refuse, Rule::OneOf(PeerPlain::WORDS);
    }

    /// Access control by bearer tokens.
    access: AccessConfig {
        /// Whether a new cluster requires tokens. Set `required` in production. For an existing
        /// cluster, run `holdfast access require`.
        mode: AccessMode = AccessMode::Open, Rule::OneOf(AccessMode::WORDS);
        /// A file with a token that has full rights on this node. If empty, `operator-token` in the
        /// data directory. The node creates a missing file with mode 0600.
        operator_token_file: Option<PathBuf> = None, Rule::OptionalText;
    }

    /// The record of changes that `GET /v1/events` serves.
    events: EventsConfig {
        /// The disk space for this node's event files. The oldest are deleted first, also when the
        /// disk runs short. 0 turns events off on this node and deletes its files.
        bytes_max: u64 = 1 << 30, Rule::Integer { min: 0, max: 1 << 38 };
        /// The most concurrent requests and streams that read events. Further ones get a 503. The
        /// tokens of one tenant get half.
        readers_max: usize = 64, Rule::Integer { min: 1, max: 4_096 };
        /// The origins that webhooks may post to, separated by commas, as in
        /// `https://shop.example.com`. Set the same on every node. If empty, none are sent.
        webhook_origins: Option<String> = None, Rule::OptionalText;
        /// A PEM file with the authorities that webhooks trust, read at the start. If empty, those
        /// of the system.
        webhook_ca: Option<PathBuf> = None, Rule::OptionalText;
    }

    /// OpenTelemetry traces of requests whose `traceparent` is marked as sampled.
    trace: TraceConfig {
        /// The URL of an OTLP/HTTP collector, as in "http://127.0.0.1:4318". If empty, the node
        /// records no traces.
        endpoint: Option<String> = None, Rule::OptionalText;
    }
}
