//! Wrong variants of the protocol. Each loses or duplicates a unit, gives a false answer, or never
//! terminates. The search must find the fault of each.

/// One wrong rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Trap {
    /// Parcels by sequence; the receiver remembers the highest that it has seen.
    HighestSequenceSeen,
    /// A parcel is refused by a read that is not logged, and the donor takes it back.
    RefusalNotLogged,
    /// The donor takes a parcel back after a while.
    TakeBackByTimeout,
    /// A settle carries no amount and covers everything sent.
    SettleWithoutHowMuch,
    /// A sequence chosen when the send is proposed: two leaders, one number.
    SequenceChosenAtProposal,
    /// The receiver's counters start again with its leader.
    CountersStartAgainWithLeader,
    /// The receiver's counters are forgotten when its bucket closes.
    CountersForgottenAtClose,
    /// A bucket's number is used again by another one.
    BucketNumberUsedAgain,
    /// The message leaves when the send is proposed, and the entry dies.
    SentAtProposal,
    /// The message carries the difference.
    MessageCarriesDifference,
    /// A pull without R drains the donor on every redelivery. No unit is lost, but only the
    /// in-transit limit stops it.
    PullWithoutCounter,
    /// The total is lowered first, the units gathered later.
    TotalLoweredFirst,
    /// A copy takes any image, whatever its revision.
    ModeWithoutRevision,
    /// An answer to one revision counts for another.
    AnswerForAnotherRevision,
    /// Messages that do not name the life of the item.
    MessageWithoutItemNumber,
    /// The collector compares transfer counters instead of credits.
    CollectOverTransferCounters,
    /// The collector reads once.
    OneRoundOfZeros,
    /// A request uses a collect that began before it came.
    JoiningARunningCollect,
    /// Credits kept in the leader's memory start again with the leader.
    CreditsInMemory,
    /// Due holds are not counted as free.
    DueHoldsLeftOut,
    /// The collector does not ask bucket 0.
    BucketZeroLeftOut,
    /// The collector ignores stock in transit.
    InTransitLeftOut,
    /// An answer of the first round is taken for one of the second.
    AnswerOfAnotherRound,
    /// The audit adds what donors call in transit.
    AuditByDonorsCounters,
    /// Stock moves within its region without its share of the floor, so both donor and receiver can
    /// lend it.
    FloorLentTwice,
    /// An old image is taken again: a floor that was taken back is granted once more.
    FloorGrantedByAnOldImage,
    /// A region that closes is erased, with the stock that is still in it.
    StockOfClosedRegionLost,
    /// Stock that arrives at a closed region is acknowledged and discarded.
    LateTransferToClosedRegion,
    /// A deletion skips the copy of a newly opened region, which has never answered.
    CopyThatNeverAnsweredPassedOver,
    /// The collector does not ask the buckets of closed regions.
    ClosedRegionsLeftOut,
    /// The collector does not count a floor that is lifted as a credit.
    LiftedFloorIsNoCredit,
    /// The gate subtracts placements in flight before it refuses.
    RefusalOnInFlight,
    /// A new leader refuses before it has applied an entry of its own.
    RefusalBeforeOwnEntry,
    /// A client treats the refusal of a retry as final.
    RefusalEndsTheOperation,
    /// Donors give all their stock to any puller.
    DonorsGiveAll,
    /// Donors keep everything for their own waiters, whether that serves them or not.
    DonorsKeepForTheirOwn,
}
