//! The table of configuration keys: section, name, type, default, rule and description.
//!
//! Each doc comment in the table also appears in `config/holdfast.toml`. A key's name gives its
//! unit: `_ms`, `_bytes` or `_percent`. Counts have no suffix.
//!
//! `holdfast::embed` exports every public item of this file. A released key therefore keeps its
//! name and its type, and a new enum of keywords is `#[non_exhaustive]`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use super::rule::{Setting, Value, ValueRule, keyword_enum, text_of};

/// A key's name, rule and accessors.
pub(super) struct ConfigKey {
    pub(super) section: &'static str,
    pub(super) name: &'static str,
    /// The lines of the key's doc comment.
    pub(super) docs: &'static [&'static str],
    pub(super) rule: ValueRule,
    /// Sets the field. Returns `false` if the value does not fit its type.
    pub(super) set: fn(&mut NodeConfig, &Value) -> bool,
    pub(super) get: fn(&NodeConfig) -> Value,
}

const fn integer(min: u64, max: u64) -> ValueRule {
    ValueRule::Integer { min, max }
}

const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;

macro_rules! keys {
    ($(
        $(#[doc = $section_doc:literal])+
        $section:ident: $Section:ident {
            $(
                $(#[doc = $doc:literal])+
                $name:ident: $kind:ty = $default:expr, $rule:expr;
            )+
        }
    )+) => {
        /// A node's configuration, with one field for each section of `config/holdfast.toml`.
        ///
        /// Releases add keys, so start from [`Default`] or [`NodeConfig::load`] and assign fields.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct NodeConfig {
            $($(#[doc = $section_doc])+ pub $section: $Section,)+
        }

        $(
            $(#[doc = $section_doc])+
            #[derive(Debug, Clone, PartialEq, Eq)]
            #[non_exhaustive]
            pub struct $Section {
                $($(#[doc = $doc])+ pub $name: $kind,)+
            }

            impl Default for $Section {
                fn default() -> $Section {
                    $Section { $($name: $default,)+ }
                }
            }
        )+

        /// The sections in the order of the file, with their doc comments.
        pub(super) static SECTIONS: &[(&str, &[&str])] =
            &[$((stringify!($section), &[$($section_doc),+]),)+];

        /// Every key in the order of the file.
        pub(super) static KEYS: &[ConfigKey] = &[$($(
            ConfigKey {
                section: stringify!($section),
                name: stringify!($name),
                docs: &[$($doc),+],
                rule: $rule,
                set: |config, value| {
                    let field = &mut config.$section.$name;
                    <$kind>::from_value(value).map(|value| *field = value).is_some()
                },
                get: |config| config.$section.$name.to_value(),
            },
        )+)+];
    };
}

keys! {
    /// Settings that are fixed for the life of the cluster. Only `holdfast cluster init --config
    /// FILE` applies them; without a file it uses the defaults. Afterwards each node reads them
    /// from its identity file and ignores this section.
    cluster: ClusterSection {
        /// The number of Raft groups that items are spread over. Each has its own leader, so
        /// several machines can share the work. On one machine, extra shards only add overhead.
        shards: u16 = 4, integer(1, 64);
        /// With `tenant`, all items of a tenant share a shard, and old sales move into the history.
        /// With `item`, each item's name chooses its shard, and a shop has fewer abilities. In a
        /// file, `item` counts only together with `cluster init --homes item`.
        homes: ItemHomes = ItemHomes::Tenant, ValueRule::OneOf(ItemHomes::WORDS);
        /// The number of partitions of a bucket's holds, which keep maps and pages small.
        slots: u16 = 256, integer(1, 1024);
        /// The most due holds that one log entry expires, beyond those that its commands need.
        /// Limits the stall when a million holds expire in one second.
        sweep_max: u32 = 512, integer(1, 65_536);
        /// How long the receipts of a hold, and the key of an expired single hold, are remembered
        /// after its longest possible lifetime. Such a key can then buy again.
        receipt_retention_ms: u64 = DAY_MS, integer(MINUTE_MS, 366 * DAY_MS);
        /// How long a sale stays in memory, before it is filed. Without history, a time below 90
        /// days lets it be forgotten. At least `receipt_retention_ms`. `holdfast cluster limits`
        /// changes it in a running cluster.
        sold_retention_ms: u64 = 90 * DAY_MS, integer(MINUTE_MS, 3660 * DAY_MS);
    }

    /// This node.
    node: NodeSection {
        /// The directory for the log, the pages and the identity file. Each node needs its own, on
        /// a disk that honours fsync.
        data_dir: PathBuf = PathBuf::from("data"), ValueRule::Path;
        /// This node's region. A region's new buckets go to shards that a node of that region leads
        /// at that moment. Elections and preferred leaders ignore it.
        region: String = "default".to_owned(), ValueRule::Name;
        /// This node's name in logs and tables. If empty, its id is used.
        name: Option<String> = None, ValueRule::OptionalName;
        /// The number of threads that run shards, each with its own event loop. Shards share
        /// threads if there are fewer threads than shards. 0 uses the number of cores; more threads
        /// only add context switches.
        shard_threads: u16 = 0, integer(0, 256);
        /// The newest schema version that this node reads and writes, at least 11. A value below
        /// the default keeps a rollback possible: `holdfast cluster upgrade` goes no further.
        schema_max: u16 = 12, integer(1, 12);
        /// Whether the node starts on data from before schema version 11, as with `serve
        /// --migrate`. It then sells nothing until `holdfast cluster upgrade` has run.
        migrate: Switch = Switch::Off, ValueRule::OneOf(Switch::WORDS);
    }

    /// The listener for services and operators.
    http: HttpSection {
        /// The address to listen on. Beyond the loopback it needs TLS and tokens.
        listen: SocketAddr = loopback(7101), ValueRule::Listen;
        /// The address for clients, used in redirects and leader hints. If empty, `listen` is used.
        advertise: Option<String> = None, ValueRule::OptionalAuthority;
        /// A second port at the address of `listen`, for `/livez`, `/readyz` and `/metrics` only.
        /// It answers while a crowd keeps new connections from the API. It has the API's TLS and
        /// tokens. 0 opens no such port.
        probe_port: u16 = 0, integer(0, 65_535);
        /// The number of HTTP threads, each with its own event loop. 0 uses half of the cores, at
        /// least 1, and leaves the rest to the shards.
        threads: u16 = 0, integer(0, 256);
        /// The largest request body. A larger one gets 413.
        body_bytes_max: u64 = MIB, integer(KIB, 16 * MIB);
        /// How long a client may take to send a request's headers.
        header_timeout_ms: u64 = 5_000, integer(100, 10 * MINUTE_MS);
        /// How long a client may take to send a request's body.
        body_timeout_ms: u64 = 10_000, integer(100, 10 * MINUTE_MS);
        /// How long a connection may be idle between requests. Keep it above the idle timeout of
        /// load balancers and client pools, which is commonly 60 s.
        idle_timeout_ms: u64 = 75_000, integer(100, 60 * MINUTE_MS);
        /// The most open connections. A further one closes the longest idle one. If none is idle,
        /// it gets 503, unless it is a probe or ends a checkout. If the open-file limit is too low,
        /// the node accepts fewer and warns at startup.
        connections_max: usize = 10_000, integer(1, 1_000_000);
        /// How long a stopping node waits for requests in progress.
        drain_ms: u64 = 5_000, integer(0, 10 * MINUTE_MS);
        /// A PEM file with the API's certificate chain. If empty, the API has no TLS.
        tls_cert: Option<PathBuf> = None, ValueRule::OptionalText;
        /// A PEM file with the private key of `tls_cert`.
        tls_key: Option<PathBuf> = None, ValueRule::OptionalText;
        /// The clients that may connect without TLS once the API has a certificate. Beyond the
        /// loopback, `all` needs `access.insecure`.
        plain: HttpPlain = HttpPlain::Loopback, ValueRule::OneOf(HttpPlain::WORDS);
        /// Further host names, separated by commas. A node that requires no token answers only to
        /// these, to `advertise`, to `localhost` and to IP addresses, which stops DNS rebinding.
        /// If empty, an insecure node beyond the loopback answers to every name.
        hosts: Option<String> = None, ValueRule::OptionalText;
    }

    /// The listener for the other nodes, and the connections to them.
    peer: PeerSection {
        /// The address to listen on. Beyond the loopback it needs TLS.
        listen: SocketAddr = loopback(7201), ValueRule::Listen;
        /// The address for other nodes. If empty, `listen` is used.
        advertise: Option<String> = None, ValueRule::OptionalAuthority;
        /// The largest frame in which this node forwards requests or answers them.
        frame_bytes_max: u64 = 4 * MIB, integer(64 * KIB, 64 * MIB);
        /// The most bytes of log entries in one append message. More than 4 MiB count as 4 MiB.
        append_bytes_max: u64 = MIB, integer(16 * KIB, 16 * MIB);
        /// The most bytes of pages in one message of a checkpoint transfer.
        chunk_bytes_max: u64 = MIB, integer(16 * KIB, 16 * MIB);
        /// The most open connections from other nodes.
        connections_max: usize = 1_024, integer(1, 65_536);
        /// The most unanswered requests on one connection.
        in_flight_max: usize = 1_024, integer(1, 1_000_000);
        /// The most requests queued for one connection. Further ones are refused immediately.
        queue_max: usize = 8_192, integer(1, 1_000_000);
        /// The most bytes queued for one connection. Further requests are refused immediately.
        queue_bytes_max: u64 = 16 * MIB, integer(MIB, GIB);
        /// The timeout for connecting to a node, including the handshake.
        connect_timeout_ms: u64 = 1_000, integer(10, MINUTE_MS);
        /// How long an accepted connection may take to identify itself.
        handshake_timeout_ms: u64 = 2_000, integer(10, MINUTE_MS);
        /// The timeout for one message of a checkpoint transfer, including the receiver's disk
        /// write.
        chunk_timeout_ms: u64 = 10_000, integer(100, 10 * MINUTE_MS);
        /// How long sent bytes may stay unacknowledged before the kernel closes the connection.
        /// Without this limit a connection can hang for tens of seconds after a partition heals.
        tcp_user_timeout_ms: u64 = 2_000, integer(100, 10 * MINUTE_MS);
        /// A PEM file with this node's certificate for its peers. If empty, peers use no TLS.
        tls_cert: Option<PathBuf> = None, ValueRule::OptionalText;
        /// A PEM file with the private key of `tls_cert`.
        tls_key: Option<PathBuf> = None, ValueRule::OptionalText;
        /// A PEM file with the authorities that sign this cluster's node certificates.
        tls_ca: Option<PathBuf> = None, ValueRule::OptionalText;
        /// Whether a node with a certificate still talks to peers without one. Beyond the loopback,
        /// `allow` needs `access.insecure`.
        plain: PeerPlain = PeerPlain::Refuse, ValueRule::OneOf(PeerPlain::WORDS);
    }

    /// Elections and the leader lease. Give every node the same. While they differ, a leader
    /// follows the shortest lease of the voters that it needs.
    raft: RaftSection {
        /// The interval between a leader's heartbeats.
        heartbeat_ms: u64 = 50, integer(5, 10_000);
        /// The minimum election timeout: the time without a leader before a node starts an
        /// election.
        election_min_ms: u64 = 200, integer(20, MINUTE_MS);
        /// The maximum election timeout, which is also the lease. A restarted follower waits this
        /// long before it votes, so that any lease it granted has expired. After this key was
        /// lowered, the next start waits for the earlier value.
        election_max_ms: u64 = 400, integer(40, MINUTE_MS);
        /// The age of the last quorum acknowledgement at which a shard pauses and stops answering
        /// from memory. More than two heartbeats, and less than the lease.
        pause_after_ms: u64 = 300, integer(10, MINUTE_MS);
        /// The minimum interval between transfers of a shard's leadership to its preferred node.
        /// That node must have caught up, and have been well for a while.
        prefer_every_ms: u64 = MINUTE_MS, integer(100, DAY_MS);
    }

    /// Each shard's request queue, and the batching of requests into log entries.
    batch: BatchSection {
        /// The largest log entry. Commands that do not fit wait for the next one. More than
        /// 500 KiB count as 500 KiB. A slow node makes smaller entries by itself.
        entry_bytes_max: u64 = 256 * KIB, integer(4 * KIB, 4 * MIB);
        /// The most log entries proposed but not yet applied. Two keep both disk and network busy.
        entries_in_flight: usize = 2, integer(1, 16);
        /// The most requests that wait because their outcome depends on units in flight. Further
        /// ones get `overloaded`.
        park_max: usize = 4_096, integer(0, 1_000_000);
        /// The most commands that wait for the batcher. Further ones get `overloaded` and have no
        /// effect.
        queue_max: usize = 65_536, integer(16, 10_000_000);
        /// How long a command may wait for the batcher before it gets `overloaded`. Up to a second
        /// in which the batcher itself waits for a slow commit does not count.
        queue_age_ms_max: u64 = 500, integer(1, MINUTE_MS);
        /// The share of the queue reserved for confirm, release and extend, so that a rush of
        /// placements cannot block the confirmation of a paid hold.
        finish_lane_percent: u16 = 25, integer(1, 90);
    }

    /// Stock transfers between the buckets of an item.
    stock: StockSection {
        /// How long a placement waits at an empty bucket for stock from other buckets. Allow ten
        /// round trips between nodes. Above the default, the timeouts of transfers grow with it.
        wait_ms_max: u64 = 250, integer(0, 10_000);
        /// The most placements that wait for stock on this node. Further ones are refused
        /// immediately.
        waiters_max: usize = 4_096, integer(0, 1_000_000);
        /// The maximum age of a `sold-out` verdict: the time since every bucket was seen empty.
        /// Only a first, unpaid placement gets a verdict from before its arrival.
        sold_out_age_ms_max: u64 = 100, integer(1, 10_000);
        /// The minimum interval between polls of an item's buckets for a `sold-out` verdict.
        collect_every_ms: u64 = 50, integer(1, 10_000);
        /// The share of an item's total that one bucket may have in transit, which a partition can
        /// strand. The limit is never below one unit or the largest waiting request.
        transit_percent_max: u16 = 5, integer(1, 100);
    }

    /// The write-ahead log, one for all shards of the node.
    log: LogSection {
        /// The size of a segment file. Segments are filled with zeros before use.
        segment_bytes: u64 = 64 * MIB, integer(MIB, 4 * GIB);
        /// The size of each shard's cache of recent entries, used to replicate and apply them.
        memory_tail_bytes: u64 = 64 * MIB, integer(MIB, 64 * GIB);
        /// The most writes queued for the disk thread. At the limit, shards wait and shed load.
        queue_max: usize = 4_096, integer(16, 1_000_000);
        /// The age of the oldest unsynced append at which the node hands its leaderships over.
        hung_ms: u64 = 500, integer(10, 10 * MINUTE_MS);
        /// The age of the oldest unsynced append at which the node stops.
        dead_ms: u64 = 10_000, integer(100, 60 * MINUTE_MS);
        /// Reserved disk space. The node releases it when the disk is full, to write a checkpoint
        /// and purge the log. 0 disables the reserve.
        ballast_bytes: u64 = 64 * MIB, integer(0, 64 * GIB);
    }

    /// The wall clock. Must be the same on every node.
    clock: ClockSection {
        /// The largest offset between this node's clock and those of a majority of members. Beyond
        /// it, the node reports the offset, hands over its leaderships and starts no elections.
        offset_ms_max: u64 = 2_000, integer(100, MINUTE_MS);
    }

    /// Checkpoints, which write a shard's changes to its pages. The first threshold reached starts
    /// one.
    checkpoint: CheckpointSection {
        /// Bytes of log since the last checkpoint.
        log_bytes: u64 = 128 * MIB, integer(64 * KIB, 64 * GIB);
        /// Commands since the last checkpoint.
        commands: u64 = 1_000_000, integer(100, 1_000_000_000);
        /// Time since the last checkpoint, if anything has changed. A shard with over 16 MiB of
        /// pages also waits 50 times as long as its last checkpoint took.
        interval_ms: u64 = 30_000, integer(100, DAY_MS);
        /// The number of pages encoded between two log entries. Keep it within a millisecond of
        /// work.
        cut_pages: usize = 32, integer(1, 65_536);
    }

    /// The use of memory.
    memory: MemorySection {
        /// The share of its memory limit from which a leader refuses new orders, before the kernel
        /// would kill it. Earlier orders can still be paid. The limit is the control group's or the
        /// machine's, and page cache does not count. 100 disables this, and 0 means the default.
        used_percent_max: u64 = 85, integer(0, 100);
        /// Memory to touch at startup, since a first page fault costs 2–12 µs in a virtual machine.
        /// 0 disables this. Any other value also stops the process from returning memory to the
        /// system.
        warm_bytes: u64 = 0, integer(0, 1 << 40);
        /// Whether to use transparent huge pages of 2 MiB on Linux. They take one page fault
        /// instead of 512 and cause fewer TLB misses.
        huge_pages: Switch = Switch::On, ValueRule::OneOf(Switch::WORDS);
    }

    /// Log messages on standard error.
    log_output: LogOutputSection {
        /// The least severe level to print.
        level: LogLevel = LogLevel::Info, ValueRule::OneOf(LogLevel::WORDS);
        /// Plain text, or one JSON object per line.
        format: LogFormat = LogFormat::Text, ValueRule::OneOf(LogFormat::WORDS);
    }

    /// Access control by bearer tokens.
    access: AccessSection {
        /// Whether a new cluster requires tokens. For an existing cluster, run `holdfast access
        /// require`.
        mode: AccessMode = AccessMode::Open, ValueRule::OneOf(AccessMode::WORDS);
        /// Whether a port beyond the loopback may lack TLS, and the API tokens, as with `serve
        /// --insecure`. For a test container, or behind a service mesh that provides both.
        insecure: Switch = Switch::Off, ValueRule::OneOf(Switch::WORDS);
        /// A file with a token that has full rights on this node. If empty, `operator-token` in the
        /// data directory. The node creates a missing file with mode 0600.
        operator_token_file: Option<PathBuf> = None, ValueRule::OptionalText;
    }

    /// The record of changes that `GET /v1/events` serves.
    events: EventsSection {
        /// The disk space for this node's event files. The oldest are deleted first, also when the
        /// disk runs short. 0 turns events off on this node and deletes its files.
        bytes_max: u64 = GIB, integer(0, 256 * GIB);
        /// The most concurrent requests and streams that read events. Further ones get a 503. The
        /// tokens of one tenant get half.
        readers_max: usize = 64, integer(1, 4_096);
        /// The origins that webhooks may post to, separated by commas, as in
        /// `https://shop.example.com`. Set the same on every node. If empty, none are sent.
        webhook_origins: Option<String> = None, ValueRule::OptionalText;
        /// A PEM file with the authorities that webhooks trust, read for each new connection. If
        /// empty, those of the system.
        webhook_ca: Option<PathBuf> = None, ValueRule::OptionalText;
    }

    /// OpenTelemetry traces of requests whose `traceparent` is marked as sampled.
    trace: TraceSection {
        /// The URL of an OTLP/HTTP collector, as in "http://127.0.0.1:4318". If empty, the node
        /// records no traces.
        endpoint: Option<String> = None, ValueRule::OptionalText;
    }
}

keyword_enum! {
    /// The verbosity of a node's log. Each level includes those before it.
    pub LogLevel {
        /// Failures.
        Error = "error",
        /// Conditions that an operator should check.
        Warn = "warn",
        /// Lifecycle events: leaders, checkpoints and peers.
        Info = "info",
        /// Every batch.
        Debug = "debug",
        /// Every event.
        Trace = "trace"
    }
}

keyword_enum! {
    /// An option that is on or off.
    pub Switch {
        /// Enabled.
        On = "on",
        /// Disabled.
        Off = "off"
    }
}

keyword_enum! {
    /// The format of log messages.
    pub LogFormat {
        /// Plain text.
        Text = "text",
        /// One JSON object per line.
        Json = "json"
    }
}

keyword_enum! {
    /// The clients that may connect without TLS to an API that has a certificate.
    #[non_exhaustive]
    pub HttpPlain {
        /// No client.
        Nobody = "nobody",
        /// Clients on a loopback address.
        Loopback = "loopback",
        /// Every client.
        All = "all"
    }
}

keyword_enum! {
    /// Whether a node that has a certificate talks to peers without TLS.
    #[non_exhaustive]
    pub PeerPlain {
        /// Peers must use TLS.
        Refuse = "refuse",
        /// Peers may connect without TLS.
        Allow = "allow"
    }
}

keyword_enum! {
    /// Whether calls need a token.
    #[non_exhaustive]
    pub AccessMode {
        /// Calls need no token.
        Open = "open",
        /// Calls need a token.
        Required = "required"
    }
}

keyword_enum! {
    /// The name that chooses an item's shard.
    #[non_exhaustive]
    pub ItemHomes {
        /// The item's own.
        Item = "item",
        /// Its tenant's.
        Tenant = "tenant"
    }
}
