//! The closed list of reasons for which a call can fail. Clients may branch on them.

use tonic::Code;

macro_rules! reasons {
    ($($(#[doc = $doc:literal])+ $name:ident = $text:literal, $code:ident;)+) => {
        /// The machine-readable reason why a call failed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason { $($(#[doc = $doc])+ $name,)+ }

        /// Every reason, with its name, gRPC code and meaning. Users read the meaning, as the title of an HTTP problem
        /// and in docs/reference/errors.md.
        pub const REASONS: &[(Reason, &str, Code, &str)] =
            &[$((Reason::$name, $text, Code::$code, concat!($($doc),+)),)+];
    };
}

reasons! {
    /// A field of the request is invalid; the details name the field and the expected value.
    InvalidField = "INVALID_FIELD", InvalidArgument;
    /// The trigger, topic or record does not exist; for a dependency or a parent, what and id name it.
    NotFound = "NOT_FOUND", NotFound;
    /// The id is already in use with different content.
    AlreadyExists = "ALREADY_EXISTS", AlreadyExists;
    /// Too late: the trigger has fired. Abort can still stop it.
    AlreadyFired = "ALREADY_FIRED", FailedPrecondition;
    /// Too late: the trigger has ended.
    AlreadyEnded = "ALREADY_ENDED", FailedPrecondition;
    /// The trigger is not a dead letter, so it cannot be requeued or dropped.
    NotDeadLettered = "NOT_DEAD_LETTERED", FailedPrecondition;
    /// No attempt of the trigger has failed, so there is no retry to bring forward.
    NotRetrying = "NOT_RETRYING", FailedPrecondition;
    /// The trigger, topic or record does not have the expected version.
    VersionMismatch = "VERSION_MISMATCH", Aborted;
    /// The request id is older than the deduplication window; read the trigger or record to learn the outcome.
    RequestTooOld = "REQUEST_TOO_OLD", FailedPrecondition;
    /// The due time is more than ten years in the future.
    BeyondHorizon = "BEYOND_HORIZON", InvalidArgument;
    /// This node does not lead the partition; leader_endpoint has the leader's address if it is known.
    NotLeader = "NOT_LEADER", Unavailable;
    /// The partition has no quorum, or is not running on this node.
    NoQuorum = "NO_QUORUM", Unavailable;
    /// A queue is full; retry after the delay in RetryInfo.
    Overloaded = "OVERLOADED", ResourceExhausted;
    /// The disk is nearly full, or the namespace has used its share of it; new data is rejected until space is freed.
    DiskLow = "DISK_LOW", ResourceExhausted;
    /// The request may or may not have taken effect; retry it with the same ids.
    OutcomeUnknown = "OUTCOME_UNKNOWN", Unavailable;
    /// The watch cannot resume from this cursor; start a new watch.
    StaleCursor = "STALE_CURSOR", OutOfRange;
    /// Newer settings of the topic have been stored in the meantime.
    TopicVersionStale = "TOPIC_VERSION_STALE", Aborted;
    /// Only a virtual clock can be advanced.
    ClockNotVirtual = "CLOCK_NOT_VIRTUAL", FailedPrecondition;
    /// The cluster's time is held after a clock jump, so times relative to now are rejected.
    ClockHeld = "CLOCK_HELD", Unavailable;
    /// No member of the cluster has this node id.
    UnknownNode = "UNKNOWN_NODE", NotFound;
    /// Another membership change is in progress, or leadership cannot be transferred now.
    MembershipBusy = "MEMBERSHIP_BUSY", Aborted;
    /// The node is shutting down.
    ShuttingDown = "SHUTTING_DOWN", Unavailable;
    /// The node hit a bug or a disk failure; its log has the details.
    Internal = "INTERNAL", Internal;
    /// A business rule rejected the request, and no more specific reason applies.
    DomainRefused = "DOMAIN_REFUSED", FailedPrecondition;
    /// A new topic would exceed a limit of its API key, its namespace or its partition; max has the limit.
    TooManyTopics = "TOO_MANY_TOPICS", FailedPrecondition;
    /// The record's state does not allow the change; state has the current state and wanted the requested one.
    WrongState = "WRONG_STATE", FailedPrecondition;
    /// The deadline for this operation has passed.
    TooLate = "TOO_LATE", FailedPrecondition;
    /// The link or page belongs to a previous holder of the gift.
    StaleLink = "STALE_LINK", FailedPrecondition;
    /// The payment provider could not be reached, and no money was taken; retry the request.
    PaymentNotReached = "PAYMENT_NOT_REACHED", Unavailable;
    /// An option or key file that the call needs is missing on the node.
    NotConfigured = "NOT_CONFIGURED", FailedPrecondition;
    /// The credentials are missing or not valid.
    Unauthenticated = "UNAUTHENTICATED", Unauthenticated;
    /// The caller is not allowed to make this call.
    PermissionDenied = "PERMISSION_DENIED", PermissionDenied;
    /// A numeric code needs a shop terminal, and the terminal is missing, unknown or sent a wrong secret.
    TerminalNotAuthenticated = "TERMINAL_NOT_AUTHENTICATED", Unauthenticated;
    /// The terminal is locked after ten failed attempts within an hour; RetryInfo has the time to wait.
    TerminalLocked = "TERMINAL_LOCKED", ResourceExhausted;
    /// The login had ten wrong passwords within 15 minutes; RetryInfo has the time to wait.
    TooManyTries = "TOO_MANY_TRIES", ResourceExhausted;
    /// The method, path or page does not exist, or does not support this HTTP method.
    NoSuchCall = "NO_SUCH_CALL", Unimplemented;
    /// The call needs a feature that is available only after all nodes are upgraded.
    UpgradeUnfinished = "UPGRADE_UNFINISHED", Unavailable;
    /// The sale has not opened yet, or the day of a ticket's show has not begun; opensAt has that time.
    NotOpen = "NOT_OPEN", FailedPrecondition;
    /// The sale has closed, or the item is no longer on sale.
    Closed = "CLOSED", FailedPrecondition;
    /// The request would exceed the limit of units per user, resends of a gift, or dependents or children of a trigger.
    LimitReached = "LIMIT_REACHED", FailedPrecondition;
    /// Fewer units are left than were requested.
    SoldOut = "SOLD_OUT", FailedPrecondition;
    /// The sale has a waiting line, and the user has not been admitted.
    NotAdmitted = "NOT_ADMITTED", PermissionDenied;
    /// The waiting line is full.
    LineFull = "LINE_FULL", FailedPrecondition;
    /// A requested seat is already taken; seats lists the taken ones.
    SeatTaken = "SEAT_TAKEN", FailedPrecondition;
    /// The balance is less than the requested amount; balanceWon has the balance.
    InsufficientBalance = "INSUFFICIENT_BALANCE", FailedPrecondition;
    /// A quota of the namespace is exhausted; see quota, limit and used, and RetryInfo for a rate quota.
    QuotaExceeded = "QUOTA_EXCEEDED", ResourceExhausted;
    /// The voucher is for another sale, item or show; saleId, itemId and show name the voucher's own.
    WrongItem = "WRONG_ITEM", FailedPrecondition;
    /// The use with this request id was reversed, so nothing was spent; returnedAt has the time.
    UseReturned = "USE_RETURNED", FailedPrecondition;
    /// The terms of the order allow only the seller to cancel it.
    NotCancellable = "NOT_CANCELLABLE", FailedPrecondition;
    /// The cancellation would refund a different amount than expected; refundWon has that amount.
    RefundChanged = "REFUND_CHANGED", FailedPrecondition;
}

impl Reason {
    /// Returns the name that `ErrorInfo` carries.
    pub fn api_name(self) -> &'static str {
        self.entry().1
    }

    pub fn code(self) -> Code {
        self.entry().2
    }

    fn entry(self) -> &'static (Reason, &'static str, Code, &'static str) {
        // The macro lists the table in the order of the enum.
        &REASONS[self as usize]
    }
}
