//! The second table of planted faults, and the list of both tables.
//!
//! [`Fault`] is released and gains no variants, so every new fault is a [`Bug`]. This module is
//! public only for the ladder and the tests, and promises nothing.

use std::fmt;

use super::Fault;

faults! {
    /// A deliberate bug. Its hook calls [`Bug::is_planted`].
    #[non_exhaustive]
    Bug:
    // State that is derived at load.
    CopyLosesDraw "copy-loses-draw" "4: a loaded copy grants to buyers whom its draw excludes",
    CopyLosesLimit "copy-loses-limit" "4: a loaded copy has no limit for each buyer",
    CopyLosesWindowTimer "copy-loses-window-timer" "7: a loaded copy misses its sale's opening",
    CopyLosesDeliveries "copy-loses-deliveries" "1: a loaded copy strands its stock in transit",
    CopyLosesMoveKeys "copy-loses-move-keys" "3: a loaded copy repeats a manual transfer",
    CopyLosesCartDebts "copy-loses-cart-debts" "9: a loaded copy never ends its carts' lines",
    OperationKeysLost "operation-keys-lost" "3: after a load, a confirm's key can be voided",
    ListTimersLost "list-timers-lost" "7: after a load, an idle shard serves no waiting list",
    BlocksUncounted "blocks-uncounted" "2: after a load, blocked seats count as available",
    LoweringEarmarkLost "lowering-earmark-lost" "2: a load puts a lowering's units on sale",
    ErasureDutyLost "erasure-duty-lost" "3: after a load, a deleted item's copies stay",
    OldCopyRegainsName "old-copy-regains-name" "3: a load gives a freed name to a leftover copy",
    SpreadListLost "spread-list-lost" "4: after a load, spread items are not rebalanced",
    TenantLimitsLost "tenant-limits-lost" "4: a restart lifts a tenant's limit of holds",

    // Leadership that returns to a process.
    WebhookStaysStopped "webhook-stays-stopped" "12: a sender that has ended never starts again",
    WebhookKeepsPause "webhook-keeps-pause" "12: a sender keeps its backoff while another leads",
    ExpiryEnds "expiry-ends" "7: a node expires holds only in its first leadership",
    RaisingEnds "raising-ends" "8: a node raises marks only in its first leadership",
    SettlementEnds "settlement-ends" "9: a node ends carts' lines only in its first leadership",
    DeliveryEnds "delivery-ends" "1: a node informs other shards only in its first leadership",
    BalancingEnds "balancing-ends" "4: a node distributes stock only in its first leadership",
    ReconcilingEnds "reconciling-ends" "8: a node drives operations only in its first leadership",
    ComparisonEnds "comparison-ends" "1: a node compares replicas only in its first leadership",
    AttemptsKept "attempts-kept" "8: a returning leader refuses buyers by its old counts",
    HoldCountKept "hold-count-kept" "8: a returning leader trusts its old count of holds",
    LostClaimsKept "lost-claims-kept" "6: the keys and units of a discarded entry stay in flight",
    QueuedSeatsKept "queued-seats-kept" "8: seats stay claimed when a leader rejects its queue",
    PullKept "pull-kept" "4: a pull that ends with its leadership still counts as running",

    // Guards and limits at every door.
    PlainBatchUnlimited "plain-batch-unlimited" "5: the plain parser takes a batch of any size",
    TemplateUnchecked "template-unchecked" "3: a template's key and buyer skip their rule",
    GeneralBatchIsOneCall "general-batch-is-one-call" "5: a general batch counts as one call",
    MalformedBatchIsFree "malformed-batch-is-free" "5: a malformed batch is not counted",
    UnreadBatchIsFree "unread-batch-is-free" "5: a batch that is too large counts as no call",
    BatchSkipsSchema "batch-skips-schema" "5: a batch's transitions skip the schema gate",
    RunSkipsWindow "run-skips-window" "2: a run of placements ignores the sale window",
    RunNeedsNoBuyer "run-needs-no-buyer" "4: a run lets a hold without a buyer pass a draw",
    LocalRefusalIsFree "local-refusal-is-free" "5: the leader's own refusal is no attempt",
    ForwardedRefusalIsFree "forwarded-refusal-is-free" "5: a forwarded refusal is no attempt",
    CartSkipsWindow "cart-skips-window" "2: a cart's own item ignores its sale window",
    LineSkipsLimit "line-skips-limit" "4: a cart's line ignores the buyer's limit",
    LineIsNoHold "line-is-no-hold" "5: a line is not counted against the tenant's holds",
    KnownKeyPolls "known-key-polls" "5: a refused line is free if its item knows the key",
    WaitSkipsLimit "wait-skips-limit" "4: a placement with a wait ignores the buyer's limit",
    ReacquireSkipsWindow "reacquire-skips-window" "2: a reacquire ignores the sale window",

    // The states between the writes of one command.
    ImportCreatesBare "import-creates-bare" "4: an import creates stock first and rules second",
    ImportRaisesFirst "import-raises-first" "4: an import sells new units under the old rules",
    ImportLowersLast "import-lowers-last" "2: an import sells removed units under the new rules",
    ImportOutrunsCopies "import-outruns-copies" "4: an import adds units while a copy is behind",
    BlocksFollowSeats "blocks-follow-seats" "2: a new section is on sale before its blocks",
    LimitFollowsStock "limit-follows-stock" "4: a node creates an item first, its limit second",

    // Waiting lists, draws and webhooks under faults.
    BacklogForgotten "backlog-forgotten" "13: offers beyond one entry's budget are not resumed",
    LapsedWaitBlocks "lapsed-wait-blocks" "13: a wait that ran out in an outage blocks its list",
    RestartedNodeAdmits "restarted-node-admits" "8: a node without a time base admits every buyer",
    NewLeaderSkipsDraw "new-leader-skips-draw" "8: a leader that may not refuse yet ignores a draw",
    NewSenderSkips "new-sender-skips" "12: a new leader resumes a healthy webhook at the present",
    ElectionStopsWebhook "election-stops-webhook" "12: a sender gives up if a shard has no leader",
    DeposedSenderPosts "deposed-sender-posts" "12: a cut-off leader posts to a removed webhook",

    // Features that meet.
    WaitSkipsDraw "wait-skips-draw" "2: a placement that may wait needs no admission by the draw",
    OfferSkipsWindow "offer-skips-window" "7: a waiting hold gets units outside the sale window",
    RecoverySkipsCopies "recovery-skips-copies" "9: a recovery mends carts only on home shards",

    // The partition suite.
    SmallWaitFirst "small-wait-first" "13: a small wait passes an older one that the units cover",
    OfferEntryLate "offer-entry-late" "13: released or returned units idle until the next entry",
}

impl Bug {
    /// Returns whether the bug is enabled in this process.
    #[inline(always)]
    pub fn is_planted(self) -> bool {
        selected().is_some_and(|fault| fault.name == self.name())
    }
}

/// A fault of either table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamedFault {
    /// The name that selects the fault.
    pub name: &'static str,
    /// The number of the broken law and a description of the bug.
    pub rule: &'static str,
}

impl fmt::Display for NamedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

/// Lists the faults of both tables.
pub fn all() -> impl Iterator<Item = NamedFault> {
    let faults = Fault::ALL.iter().map(|fault| (fault.name(), fault.rule()));
    let bugs = Bug::ALL.iter().map(|bug| (bug.name(), bug.rule()));
    faults.chain(bugs).map(|(name, rule)| NamedFault { name, rule })
}

/// Returns the fault that is enabled in this process.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn selected() -> Option<NamedFault> {
    None
}

/// Returns the fault that is enabled in this process.
///
/// # Panics
///
/// If [`VARIABLE`](super::VARIABLE) holds an unknown name: a typo must not pass as a run with a
/// fault.
#[cfg(feature = "planted")]
pub fn selected() -> Option<NamedFault> {
    use super::VARIABLE;
    static SELECTED: std::sync::OnceLock<Option<NamedFault>> = std::sync::OnceLock::new();
    *SELECTED.get_or_init(|| {
        let name = std::env::var(VARIABLE).ok().filter(|name| !name.is_empty())?;
        let known = all().find(|fault| fault.name == name);
        Some(known.unwrap_or_else(|| panic!("{VARIABLE}={name} is not a known fault")))
    })
}
