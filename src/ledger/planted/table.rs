//! The table of planted faults. A line gives the variant, the name that selects it, and the broken
//! laws (`docs/internals/laws.md`) with a description of the bug.

macro_rules! faults {
    ($($name:ident $text:literal $rule:literal,)*) => {
        /// A deliberate bug. [`VARIABLE`](super::VARIABLE) selects one by its name.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Fault {
            $(#[doc = $rule] $name,)*
        }

        impl Fault {
            /// Every fault, in the order of declaration.
            pub const ALL: &'static [Fault] = &[$(Fault::$name,)*];

            /// Returns the name that selects the fault.
            pub fn name(self) -> &'static str {
                match self {
                    $(Fault::$name => $text,)*
                }
            }

            /// Returns the number of the broken law and a description of the bug.
            pub fn rule(self) -> &'static str {
                match self {
                    $(Fault::$name => $rule,)*
                }
            }
        }
    };
}

faults! {
    DoubleCredit "double-credit" "1, 9: a returned unit is credited twice",
    StockLost "stock-lost" "1: stock that was sent is marked as accepted and not credited",
    AcceptedTwice "accepted-twice" "1: a bucket accepts earlier transfers again",
    StockUnchecked "stock-unchecked" "2: a bucket grants more units than it has",
    ReceiptsLostAtLoad "receipts-lost-at-load" "3: ended holds' keys are unknown after a load",
    ReceiptsForgotten "receipts-forgotten" "3: receipts do not outlive the holds' lifetime",
    VoidForgets "void-forgets" "3: a void is answered and leaves no record",
    KeyDropped "key-dropped" "3: a key in flight is dropped when its caller gives up",
    KeyNotJoined "key-not-joined" "3: a key in flight is refused for stock instead of joined",
    ForeignBuyer "foreign-buyer" "4: a bucket grants to a buyer who belongs to another",
    LimitBeforeKey "limit-before-key" "3, 4: the limit is checked before the key is known",
    LimitForgetsSales "limit-forgets-sales" "4: a buyer's purchases escape the limit",
    FloorIgnored "floor-ignored" "4: a region's floor is lent to others",
    NoSync "no-sync" "5: an entry is acknowledged without a sync",
    VoteNotSynced "vote-not-synced" "5: a vote is given before it is synced",
    SyncRetried "sync-retried" "5: a failed sync is retried and then trusted",
    SpaceSwallowed "space-swallowed" "5: a write to a full disk counts as successful",
    UnknownIsNo "unknown-is-no" "6: an unknown outcome is reported as a refusal",
    ClientForgetsDoubt "client-forgets-doubt" "6: a client takes a refused retry as final",
    WallClock "wall-clock" "7: ledger time follows the leader's wall clock at once",
    TimeGoesBack "time-goes-back" "7: ledger time goes back with an entry's stamp",
    ConfirmsExpired "confirms-expired" "7: an expired hold is confirmed",
    NeverStale "never-stale" "8: a leader without a fresh quorum keeps serving",
    StoppedMemory "stopped-memory" "8: a leader's memory answers, however old its quorum is",
    DeposedMemory "deposed-memory" "8: memory answers before an entry of this leadership",
    NoReadIndex "no-read-index" "8: a linearizable read skips the read index",
    OpenInTransfer "open-in-transfer" "8: the gate stays open while leadership is handed over",
    RefusesInFlight "refuses-in-flight" "8: sold out because of units that may not commit",
    SoldOutForever "sold-out-forever" "8: a verdict of sold-out outlives a return",
    CollectOnce "collect-once" "8: sold-out is judged by reading each bucket once",
    PausedSells "paused-sells" "8: a paused item grants",
    ReturnsAll "returns-all" "9: a partial return credits the whole sale",
    ExpiredCreditsTwice "expired-credits-twice" "9: a release of an expired hold credits",
    TailLost "tail-lost" "10: the loss of synced frames is treated as a torn write",
    DamageIsTear "damage-is-tear" "10: damage before synced frames is treated as a torn write",
    ForeignLog "foreign-log" "10: peers accept votes and appends with any log",
    PortAtOnce "port-at-once" "10: a restarted node admits peers before it seeks a duplicate",
    PurgeAhead "purge-ahead" "5: the log is purged up to the newer of two checkpoints",
    CheckpointNotSynced "checkpoint-not-synced" "5: a checkpoint is current before it is synced",
    DigestUnchecked "digest-unchecked" "1: a received checkpoint's digest is not verified",
    DigestsAlike "digests-alike" "1: the comparison of replicas never finds a difference",
    MinorityRules "minority-rules" "1: half of the replicas count as a majority",
    LeaseRead "lease-read" "8: a linearizable read trusts the leader's lease",
    IdsReused "ids-reused" "3: a loaded replica reuses the ids of forgotten holds",
    ForgetsLate "forgets-late" "3: a running replica keeps receipts that a loaded one forgets",
    FullDiskWedge "full-disk-wedge" "8: a node never resumes after a long wait for disk space",
    EarlyFormat "early-format" "5: entries use a newer format before the cluster is upgraded",
    LateAnswer "late-answer" "6: a peer's late response is matched to the next request",
    DeletesHeld "deletes-held" "5: an item is deleted although it has open holds",
    StaleLayout "stale-layout" "8: a buyer waits for stock at the bucket of a deleted item",
    RevokedSells "revoked-sells" "11: a cut-off node accepts a revoked token for ever",
    StepsFollowPath "steps-follow-path" "12: events are numbered as the ledger made them",
    HoleSkipped "hole-skipped" "12: a reader passes over events that its node lacks",
    EventsNotSynced "events-not-synced" "12: a checkpoint is current before its events are synced",
    SwapEndsEvents "swap-ends-events" "12: an installed or rebuilt ledger records no events",
    CutOffIsQuiet "cut-off-is-quiet" "12: a cut-off node reports that there are no new events",
    SeatHeldTwice "seat-held-twice" "2: a held seat is granted to a second buyer",
    SoldSeatsForgotten "sold-seats-forgotten" "2: a seat is free once its sale's retention ends",
    CountedGetsSeats "counted-gets-seats" "1: an item that had counted holds takes sections",
    SeatsRenumbered "seats-renumbered" "5: a new plan renames the seats of existing holds",
    SectionCountsTwice "section-counts-twice" "1: a changed section adds to the total again",
    LateBlock "late-block" "5: a late change of a section undoes a newer one",
    DueSeatTaken "due-seat-taken" "7: an expired hold keeps its seat until it is swept",
    SeatsBeforeKey "seats-before-key" "3: a retry chooses seats before its key is known",
    OtherBestSeats "other-best-seats" "1: this build chooses other seats than its schema version",
    ResellsReturned "resells-returned" "2: a returned unit is sold again despite `resale: false`",
    MapUnchangedAtLoad "map-unchanged-at-load" "8: a restarted node omits changes from the map",
    MarkFalls "mark-falls" "5: a deposed leader's late raise lowers the mark of a draw",
    UndrawnSells "undrawn-sells" "8: a node that knows no mark admits every buyer",
    OpeningSkipsDraw "opening-skips-draw" "7: a placement at the opening of a sale skips its draw",
    DueUnitsSniped "due-units-sniped" "13: a newcomer takes due units that a waiting hold needs",
    RunPassesList "run-passes-list" "13: a run of placements takes units ahead of waiting holds",
    LapsedWaitServed "lapsed-wait-served" "7: a wait that has run out still gets units",
    WaitNotRetained "wait-not-retained" "3: a hold is forgotten before its wait ends",
    LineExpires "line-expires" "7: a cart's line expires by its own shard's clock",
    ClockEndsLines "clock-ends-lines" "7: lines end before an entry has expired their cart",
    GatheredTwice "gathered-twice" "3: a refused attempt releases a cart that another completed",
    LateLineHeld "late-line-held" "9: a line that arrives after its cart's end is held for ever",
    ReturnReleasesLines "return-releases-lines" "9: the lines of a returned cart are not sold",
    CartReacquired "cart-reacquired" "7: an expired cart is sold without its lines",
    ConfirmsGathering "confirms-gathering" "2: a cart is sold before it has its lines",
    ForgetsHeldLine "forgets-held-line" "5: a held line is forgotten with its hour",
    ForgetsOwingCart "forgets-owing-cart" "9: a cart is forgotten before its lines have ended",
    DeletesOwingCart "deletes-owing-cart" "9: a cart's item is deleted before its lines end",
    LineOfSuccessor "line-of-successor" "9: a line takes units of a deleted item's successor",
    EarlyLineRefused "early-line-refused" "7: one shard's late clock refuses an open cart",
    OwnLineRefuses "own-line-refuses" "6: a cart's retry is refused because of its own line",
    WebhookSkips "webhook-skips" "12: a webhook moves on after a failed delivery",
    WebhookIdReused "webhook-id-reused" "12: deliveries with the same first event share an id",
    WebhookStaleReport "webhook-stale-report" "12: a late report undoes a webhook's rewind",

    // State that is derived at load.
    OperationKeysLost "operation-keys-lost" "3: after a load, a confirm's key can be voided",
    ListTimersLost "list-timers-lost" "7: after a load, an idle shard serves no waiting list",
    OldCopyRegainsName "old-copy-regains-name" "3: a load gives a freed name to a leftover copy",

    // Leadership that returns to a process.
    WebhookStaysStopped "webhook-stays-stopped" "12: a sender that has ended never starts again",
    WebhookKeepsPause "webhook-keeps-pause" "12: a sender keeps its backoff while another leads",
    LostClaimsKept "lost-claims-kept" "6: the keys and units of a discarded entry stay in flight",
    QueuedSeatsKept "queued-seats-kept" "8: seats stay claimed when a leader rejects its queue",
    PullKept "pull-kept" "4: a pull that ends with its leadership still counts as running",

    // Guards and limits at every door.
    PlainBatchUnlimited "plain-batch-unlimited" "11: the plain parser takes a batch of any size",
    TemplateUnchecked "template-unchecked" "3: a template's key and buyer skip their rule",
    UnreadBatchIsFree "unread-batch-is-free" "11: a batch that is too large counts as no call",
    RunSkipsWindow "run-skips-window" "2: a run of placements ignores the sale window",
    RunNeedsNoBuyer "run-needs-no-buyer" "4: a run lets a hold without a buyer pass a draw",
    LocalRefusalIsFree "local-refusal-is-free" "11: the leader's own refusal is no attempt",
    ForwardedRefusalIsFree "forwarded-refusal-is-free" "11: a forwarded refusal is no attempt",
    WaitSkipsLimit "wait-skips-limit" "4: a placement with a wait ignores the buyer's limit",
    ReacquireSkipsWindow "reacquire-skips-window" "2: a reacquire ignores the sale window",

    // The states between the writes of one command.
    ImportRaisesFirst "import-raises-first" "4: an import sells new units under the old rules",
    ImportLowersLast "import-lowers-last" "2: an import sells removed units under the new rules",
    ImportOutrunsCopies "import-outruns-copies" "4: an import adds units while a copy is behind",

    // Waiting lists, draws and webhooks under faults.
    BacklogForgotten "backlog-forgotten" "13: offers beyond one entry's budget are not resumed",
    DeposedSenderPosts "deposed-sender-posts" "12: a cut-off leader posts to a removed webhook",

    // Features that meet.
    OfferSkipsWindow "offer-skips-window" "7: a waiting hold gets units outside the sale window",

    // Replacements.
    SuccessorPassesList "successor-passes-list" "13: a successor takes units that a wait needs",

    // Bundles.
    RunSkipsParts "run-skips-parts" "2: placements in a run take a bundle without its parts",
    StaleExpansion "stale-expansion" "2: a bundle is granted with the parts of an older definition",
    ResumesOtherParts "resumes-other-parts" "9: a retry completes a cart with other parts",
    PartReturnsTwice "part-returns-twice" "2: a repeated delivery returns a part's units again",
    LateReturnReceipt "late-return-receipt" "9: a late receipt ends the debt of a newer return",

    // Seats on request.
    OnRequestDropped "on-request-dropped" "2: a plan from an older client lifts `on_request`",

    // Backups.
    MarkUnconfirmed "mark-unconfirmed" "5: a backup of a cut-off node claims to be current",
    MarkSkipsReplica "mark-skips-replica" "5: a backup's mark does not wait for its replica",

    // Shipments and counts.
    ShipFalls "ship-falls" "9: a late shipment lowers a hold's running total",
    PreOrderForgotten "pre-order-forgotten" "2: a tracked item forgets an unshipped sale",
    RunSellsExcess "run-sells-excess" "2: a run of placements sells units that the shelf lacks",
    WriteOffRestocks "write-off-restocks" "2: a return without restock puts its units on sale",

    // Limits and links.
    RetentionKeepsTimers "retention-keeps-timers" "1: a new retention leaves the old timers",
    LinkTrustsRequest "link-trusts-request" "2: a link delivers a send that was not answered",
    StockIdOutlivesItem "stock-id-outlives-item" "2: a recreated item accepts its units again",
    RestoreChangesStockId "restore-changes-stock-id" "2: a restored donor's debt is not found",
}
