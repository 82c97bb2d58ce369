//! The changes that each [feature level](scheduler::upgrade) makes for commerce.
//!
//! A whole new business needs no rule, because it has `Business::FEATURE_LEVEL`.

scheduler::define_apply_rules! {
    LEVEL_0_2 {
        /// A text may have four code points per character of its limit.
        AcceptMultiCodePointTexts,
        /// Turns to send a gift are numbered, and only the latest can report "refused", "later" or "unknown".
        NumberedTurns,
        /// A rejection of the operator's provider account counts for one round, and the gift then waits.
        WaitAfterAccountError,
        /// The delivery of a message is checked. A failure moves to the next channel, and then to manual review.
        CheckDelivery,
        /// An undelivered gift can be readdressed, and stays in review until its holder has the link.
        TrackUndeliveredLink,
        /// The outcomes of sending gifts are counted.
        CountSendOutcomes,
        /// A capture whose refund period ends before the day of sending is refunded at once.
        CheckRefundPeriod,
        /// A payment that an operator has marked as failed is still queried.
        QueryAfterManualFailure,
    }

    LEVEL_0_3 {
        /// Every event for a seller has its name.
        NamedEvents,
        /// A product has a topic for the events of its gifts.
        ProductTopics,
        /// Gifts and orders remember every request id, in rows of their own.
        RequestIdRows,
        /// Gifts are indexed by phone number, and by the day of their send time.
        GiftIndexes,
        /// Gifts can be prepared.
        PreparedGifts,
        /// An erasure also removes the recipient's id, the message, the errors and the hash of the reservation.
        EraseIdentifiers,
        /// An unpaid reservation is not deleted if it was cancelled.
        KeepCancelledReservation,
        /// A message that is unconfirmed at the last check goes to manual review.
        ReviewUnconfirmedDelivery,
        /// A captured payment leaves a summary when it is deleted, and its gift's id cannot be reused.
        ArchivePayments,
        /// The UNKNOWN payments of gifts are indexed.
        IndexUnknownPayments,
        /// An operator can resolve a stalled payment. That of an order becomes UNKNOWN when its hold ends.
        StalledPayments,
        /// A repeated payment of an order must have the same amount.
        CheckRepeatedPaymentAmount,
        /// Operators can approve and refund orders, extend vouchers, and debit wallets. Shows and the newer refund
        /// terms are of this level too, but apply has no check for them.
        OperatorAdjustments,
        /// The name of a section of seats may have spaces and hyphens.
        MultiwordSections,
        /// Tickets follow every change of their item's dates.
        TicketsFollowItemDates,
        /// A voucher records the sum that was refunded for it.
        RecordVoucherRefunds,
        /// A cancellation does not free a unit whose voucher was used.
        UsedUnitsStaySold,
        /// The refund of a gift card depends on its balance.
        RefundGiftCardBalance,
        /// The older uses of a voucher move to rows of their own, instead of being dropped.
        ArchiveVoucherUses,
        /// The use of a voucher records its API key. Only its shop can repeat it, and only until it is returned.
        StrictDuplicateUses,
        /// A return that overtakes its use is recorded, and the use is rejected.
        RecordEarlyReturns,
        /// The uses and returns of vouchers are counted, and reported to the seller.
        ReportVoucherUses,
        /// A waiting line records who has left, and a user who returns in time gets the former number.
        RecordLineDepartures,
        /// A place in a waiting line records which order has extended it, and by how much.
        RecordPlaceExtension,
        /// Every change of a wallet's balance has a history row.
        WalletHistory,
    }

    LEVEL_0_4 {
        /// A request for a turn to send a gift gets the same turn again for the same nonce.
        TurnNonces,
        /// A turn passes over the channels for which its executor has no provider.
        SkipChannelsWithoutProvider,
        /// A report on a round that has not begun is rejected.
        RejectFutureRound,
        /// A gift in manual review keeps the cause of its unknown outcome.
        ReviewKeepsCause,
        /// A gift records that its link has arrived, which no later failure undoes. A holder whose link stops working
        /// is notified.
        TrackLinkArrival,
        /// The phone number of a gift can be corrected.
        CorrectPhone,
        /// A cancellation by the seller's staff is distinguished from one by the sender.
        CancelBySeller,
        /// The index of gifts by phone number also has Kakao addresses and the recipient's id.
        MoreGiftSearchTerms,
        /// Every write of an erased gift removes what it no longer needs.
        RedactOnEveryWrite,
        /// A replaced recipient is removed at once.
        EraseReplacedRecipient,
        /// No personal data stays in a gift's triggers or notifications where a later erasure would miss it.
        RedactTriggers,
        /// A restore marks the gifts whose links may be sent or are lost. An operator can cancel or correct a restored
        /// gift that is due, or record its use.
        RestoreMarks,
        /// The request rows of a gift's edits and cancellations are limited.
        LimitEditRequestRows,
        /// A shop key's uses and returns of one code are limited.
        LimitShopCalls,
        /// A confirmation is scheduled again if a query finds that it had no effect.
        ConfirmAgain,
        /// A payment and its archived summary record a refund by other means.
        RecordManualRefunds,
        /// One full refund replaces a failed partial one once the whole amount is owed.
        MergeFailedPartialRefund,
        /// A payment stores its limits on refunds.
        StoreRefundLimits,
        /// An item remembers its former dates, so that tickets keep their best terms, and a change has an event.
        TicketsKeepBestTerms,
        /// Tickets neither expire nor are deleted while their show waits for a new date.
        PostponedShows,
        /// A sale may close with its last unit, announce rejected orders, send a place to the end of its line, and
        /// restrict reads. An item has a description and a duration.
        ExtendedSaleSettings,
        /// An item with orders may join a show.
        OrderedItemMayJoinShow,
        /// A voucher can get a new code and another holder.
        ReissueVouchers,
    }

    LEVEL_0_5 {
        /// The report of an e-mail's first turn, or the use of the link, settles a gift in doubt.
        EvidenceSettlesUnknownSend,
        /// A channel is tried again if its delivery failed because of the provider account.
        AccountOutageCostsNoChannel,
        /// A gift records the request and the shop key of its redemption, which can be returned.
        RecordRedemption,
        /// Dates that are replaced within an hour do not stay with earlier orders.
        ProvisionalDates,
        /// A tally announces the rejections of a sale that closed because it sold out.
        AnnounceSoldOutRejections,
        /// An order that enters manual review notifies the operators.
        NotifyOfOrderReview,
    }

    LEVEL_0_6 {
        /// A prepared row has a copy of its gift. The notification and the event follow the sending, not the settling.
        AnnounceBeforeSettling,
        /// A notification with a result may have ended in a run, which leaves its payload to be removed.
        RedactReportedNotifications,
    }

    LEVEL_0_7 {
        /// The notification that a prepared gift was sent is due at a whole tenth of a second.
        RoundAnnouncementTimes,
        /// The history of a gift that a restore has marked states that its message may be older than the report of it.
        NoteUnknownSendTime,
    }

    LEVEL_0_8 {
        /// The choice to keep gifts forever is stored, because a namespace without a retention now has the default.
        StoreUnlimitedGiftRetention,
        /// A ticket cannot be used before the day of its show, unless the command names the show.
        TicketsWaitForShowDay,
        /// A notification has a key that survives a restore, and names the period that a restore has lost.
        KeyNotifications,
        /// A transferred gift keeps the name of its former holder while it can be used. Notifications to the new holder
        /// have that name instead of the sender's.
        NameFormerHolder,
        /// A payment lists its completed partial refunds.
        ListPartialRefunds,
        /// A gift can be cancelled until its first turn, although its send trigger has fired.
        CancelUntilFirstTurn,
        /// Notifications to the sender of a transferred gift do not name its holder.
        HideNewHolderFromSender,
    }
}
