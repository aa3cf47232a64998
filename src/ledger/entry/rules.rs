//! The table of rules: every change of how an entry is applied, with its first schema version.
//!
//! Every build must replay an old entry as it was first applied. So the rules follow from the log,
//! never from the build. An entry names the version in which it was written, and a shard follows
//! the rules of the greatest one that it has applied: a new leader that lags on shard 0 may write
//! older entries again. Entries of versions 4 and 5 name none, and are known by their budget.
//!
//! Code asks [`Ledger::follows`] for a rule by its name. Today's rule is the straight line, and the
//! earlier behaviour an early return or a function of its own.

#[cfg(doc)]
use crate::EntryBudget;
use crate::{Ledger, SchemaVersion};

macro_rules! rules {
    ($(since $version:literal { $($(#[$doc:meta])+ $rule:ident,)+ })+) => {
        /// A behaviour that a schema version has introduced.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Rule {
            $($($(#[$doc])+ $rule,)+)+
        }

        /// The versions that have introduced a rule, in ascending order.
        const VERSIONS: &[SchemaVersion] = &[$(SchemaVersion($version),)+];

        impl Rule {
            #[cfg(test)]
            pub(crate) const ALL: &[Rule] = &[$($(Rule::$rule,)+)+];

            /// Returns the first version with this rule.
            #[inline]
            pub const fn since(self) -> SchemaVersion {
                match self {
                    $($(Rule::$rule)|+ => SchemaVersion($version),)+
                }
            }
        }
    };
}

rules! {
    since 4 {
        /// Before, every entry had the budget that [`EntryBudget::implied`] returns.
        EntryCarriesBudget,
        /// Before, a `reacquire` kept the buyer's limit of the placement.
        ReacquireUsesCurrentLimit,
        /// Before, an item began at revision 1, even if its name had been used.
        RevisionsOutliveDeletion,
        /// Before, a retry that spelled out a default was refused as `KeyReused`.
        ExplicitDefaultIsReplay,
        /// Before, `"k"` and `k` were two keys.
        QuotedKeyIsSameKey,
        /// Before, the text of a confirm or release was only hashed.
        NotesAreStored,
        /// Before, an adjustment was removed with its receipt, and kept no earlier total.
        AdjustmentsStayAsHistory,
        /// Before, a refusal left out the expired holds that its entry could not sweep.
        RefusalCountsAllFreeUnits,
    }
    since 6 {
        /// Before, a new hold got all extensions of its item, even if their receipts overfilled it.
        ExtensionsFitRecord,
        /// Before, a cart could be extended while one of its lines was paused.
        ExtensionChecksLines,
        /// Before, an item could get a draw once all its holds were forgotten, if none was sold.
        DrawNeedsUnusedItem,
        /// Before, a shard did not store the index of the last change of an item.
        LastChangeIsStored,
        /// Before, the refusal of a full shard did not advise to raise its limit.
        ItemLimitCanBeRaised,
        /// Before, a returned cart was forgotten like a receipt, even if it had sold lines.
        CartWithSoldLinesIsKept,
        /// Before, a leader proposed no entry only to forget old records.
        QuietShardCleansUp,
    }
    since 7 {
        /// Before, there were no orders, so a recovery opened no book.
        TenantHasOrderBook,
        /// Before, every cart was placed in steps.
        LocalOrderIsOneCommand,
        /// Before, lines on their cart's shard followed it by later commands.
        LinesFollowInSameEntry,
        /// Before, a returned hold and the receipts of returns were forgotten like all receipts.
        ReturnsAreKeptLikeSales,
        /// Before, a sale was forgotten on time, even just after a shipment or return.
        ChangedSaleIsKeptForRetry,
        /// Before, `returns` was refused for a cart or a line.
        CartMayBeExchanged,
        /// Before, a replaced hold did not know its successor.
        PredecessorNamesSuccessor,
        /// Before, the recorded sale of an exchange could return no shipped unit by itself.
        PaidExchangeMayFollowShipment,
        /// Before, only a counted item recorded a paid sale for which it lacked units.
        UntrackedItemMayHaveDeficit,
        /// Before, a lapsed hold could be released although another hold had its sale.
        SubstitutedHoldRefusesRelease,
        /// Before, a count that changed nothing left no receipt.
        EqualCountHasReceipt,
        /// Before, a count did not add the missing units to the item's losses.
        CountRecordsLosses,
        /// Before, an entry's events did not say why a bucket's stock had changed.
        MovementsHaveCauses,
    }
    since 8 {
        /// Before, old sales were forgotten, whatever the limit of the history.
        OldSalesAreFiled,
        /// Before, a sale that had to be kept also kept the later sales of its item.
        SalesAreRetainedAlone,
        /// Before, a paid order and its lines were forgotten by their own items, not by `Archive`.
        OrdersLeaveWithTheirLines,
        /// Before, an unsold order, or the void of its key, was forgotten with the receipts.
        UnsoldOrderKeepsVerdict,
        /// Before, the repeat of an expired order was refused, or became a new order, and that of a
        /// held order could not begin its payment.
        ExpiredOrderCanBeRenewed,
        /// Before, an edit needed the buyer of the old order.
        EditMayChangeBuyer,
        /// Before, a shipment only marked the order's head, and a return reached parts only through
        /// their bundles.
        LocalOrderActsAtOnce,
        /// Before, `from` took the credit of a short item in its turn.
        ShortItemIsChosenLast,
        /// Before, each empty slot kept a watermark of its own.
        SlotsShareWatermarks,
        /// Before, a joint adjustment whose deltas cancel counted as deltas, not as a move.
        BalancedAdjustmentIsMove,
        /// Before, a second recovery took an operator's pause for that of the first.
        ReopeningIsRemembered,
        /// Before, a placement was refused if only a lost log knew the hold that it replaces.
        LostPredecessorIsIgnored,
        /// Before, the sale of a paid cart could be recorded after its shop had ended it.
        EndOfPaidCartIsFinal,
        /// Before, a substitute that was still held was not sold in its lapsed hold's place.
        HeldSubstituteIsConfirmed,
        /// Before, a recovery released an unpaid order that lacked a line, which ended its key.
        RecoveryExpiresIncompleteOrder,
        /// Before, an entry's events spelled out the facts of every order.
        EventsOmitUsualFacts,
    }
    since 9 {
        /// Before, an order with an item on several shards was shipped and returned line by line,
        /// and could not be changed.
        OrderDecidesForDistantLines,
        /// Before, an order did not learn that a line on another shard had shipped.
        DistantShipmentTellsOrder,
        /// Before, `hold_for_payment_ms` applied only if all lines were local.
        DistantOrderHoldsForPayment,
        /// Before, a line on another shard kept its order on the list to ship, even if it never
        /// ships.
        UnshippableDistantLineIsDone,
        /// Before, history dropped a bundle whose cart or order is on another shard.
        DistantBundleIsFiledAlone,
        /// Before, an order that cannot take the steps refused an uncollapsed item with regions,
        /// even if bucket 0 was the only bucket of the line's region.
        FirstBucketsRegionIsLocal,
        /// Before, an exchanged line only named its successor.
        ExchangeCountsUnits,
        /// Before, the unshipped line of a deleted item left no note in its order.
        ErasedLineTellsOrder,
        /// Before, a bundle on another shard did not ask its parts again after its order's parcel
        /// had come back.
        ParcelReopensDistantBundle,
        /// Before, a bundle that never ships left its shipped parts sold after a parcel's return,
        /// and a part that never ships counted as shipped when it came back.
        UnsentUnitsFollowParcel,
        /// Before, a return on an item of several buckets had to restock.
        SpreadItemMayWriteOff,
        /// Before, a joint adjustment refused an item of several buckets unless it was collapsed.
        JointAdjustmentMayRaiseSpreadItem,
        /// Before, a spread item's quotas and floors could exceed its lowered total.
        LoweringFitsQuotas,
    }
    since 10 {
        /// Before, a region's only bucket made a line local only if it was bucket 0 and the
        /// order could not take the steps; that also limited exchanges and late payments.
        RegionOnHomeShardIsLocal,
        /// Before, `from` ignored the units that a region could borrow.
        ChoiceCountsBorrowableUnits,
        /// Before, a final change stored a dry bucket's refusal, even if the bucket could borrow.
        FinalChangeBorrowsFirst,
        /// Before, a change of quotas did not make the leader distribute the stock again.
        MovedQuotasAskForDistribution,
        /// Before, the unshipped units of dormant buckets on the home shard counted as shipped.
        ShelfCountsDormantBuckets,
    }
    since 11 {
        /// Before, buckets on one shard borrowed and filled floors only by later entries, and their
        /// item had no shelf until its collapse.
        LocalBucketsArePooled,
        /// Before, a lower total cut the last regions' quotas and floors, and a write-off its own
        /// region's floor, even if other quotas were above their floors.
        QuotasFallBeforeFloors,
        /// Before, a bundle took every part from the part's default region.
        PartTakesRegionOfLine,
        /// Before, a protected delivery that was repeated after a restore raised its floor over the
        /// recorded sales, even if those had taken its own units.
        RepeatedDeliveryPrecedesLostSales,
    }
    since 12 {
        /// Before, the return of an order gave back the lines that never ship, although the buyer
        /// kept goods.
        KeptGoodsKeepTheirVouchers,
        /// Before, the stored refusal of a change took one of its order's receipts.
        RefusedChangeIsVoid,
        /// Before, an exchange without `confirm` was only held.
        ExchangeNeedsConfirm,
        /// Before, a confirm with the reference of another payment was a replay.
        SecondPaymentIsRefused,
        /// Before, each hold without a buyer had the whole limit to itself.
        LimitNeedsBuyer,
        /// Before, a definition dropped every rule that it omitted.
        OmittedRuleIsNotDropped,
        /// Before, `includes` could change unasked while bundles were held or sold.
        SoldBundlesGuardTheirParts,
        /// Before, closing a paused item allowed edits, exchanges and extensions again.
        CloseKeepsPause,
        /// Before, the unshipped sale of an untracked item counted as shipped after its retention,
        /// even if its shop reported parcels.
        UnshippedSaleStays,
        /// Before, a sale counted against its buyer's limit only while it was in memory.
        LimitOutlastsRetention,
        /// Before, an adjustment lost its key after the retention of receipts.
        AdjustmentKeepsKey,
        /// Before, a released hold or a void was forgotten with its receipts, unless it was final.
        EndedKeyIsKept,
        /// Before, an expired order was renewed unasked after its receipts, and was never filed.
        ExpiredOrderStaysExpired,
        /// Before, a shard without history forgot old sales although nobody had chosen that.
        ForgettingNeedsChoice,
        /// Before, the units that a line gave back to a dormant bucket first covered a shortage.
        CollapsedPoolNetsCredit,
        /// Before, a shipment without counts took the units that were sold at that moment.
        ChangedSaleNeedsCounts,
        /// Before, a shipment took units that the shelf did not have, unasked.
        EmptyShelfShipsNothing,
        /// Before, every limit counted within a region, and no item said so.
        LimitCoversRegions,
        /// Before, a line or a part without a region took the first region of any item.
        LineNamesRegion,
        /// Before, a new item's stock was for sale in bucket 0 until it had reached its floors.
        NewFloorsArePledged,
        /// Before, regions were local only on request, and `local_regions: false` was not stored.
        RegionsAreLocalByDefault,
        /// Before, an exchange of a bundle took the parts that its item had then.
        ExchangeKeepsParts,
        /// Before, a record did not store the time of its sale.
        SaleHasTime,
    }
}

impl Ledger {
    /// Returns whether this shard has switched to a rule. It never switches back.
    #[inline]
    pub fn follows(&self, rule: Rule) -> bool {
        #[cfg(test)]
        if let Some(is_followed) = crate::tests::recorded::forced(rule) {
            return is_followed;
        }
        self.has_rules_of(rule.since())
    }

    /// Returns the first version that would change this shard's rules, if there is one.
    #[inline]
    pub fn next_rules_version(&self) -> Option<SchemaVersion> {
        let newest_first = VERSIONS.iter().rev().copied();
        newest_first.take_while(|version| !self.has_rules_of(*version)).last()
    }

    #[inline]
    fn has_rules_of(&self, version: SchemaVersion) -> bool {
        // The first entry with a budget creates this page.
        if version == SchemaVersion::BUDGET_IN_ENTRY {
            return self.revisions.page().is_some();
        }
        *self.rules_version.get() >= version
    }
}
