//! The closed list of reasons for which a call can fail. Clients may branch on them.

use tonic::Code;

macro_rules! reasons {
    ($($(#[doc = $doc:literal])+ $name:ident = $text:literal, $code:ident;)+) => {
        /// Why a call failed, for programs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason { $($(#[doc = $doc])+ $name,)+ }

        /// Every reason there is, with its gRPC code and its meaning.
        pub const REASONS: &[(Reason, &str, Code, &str)] =
            &[$((Reason::$name, $text, Code::$code, concat!($($doc),+)),)+];
    };
}

reasons! {
    /// A field of the request is wrong; the details say which and what was expected.
    InvalidField = "INVALID_FIELD", InvalidArgument;
    /// There is no such trigger, topic or record.
    NotFound = "NOT_FOUND", NotFound;
    /// The id is already in use with other content.
    AlreadyExists = "ALREADY_EXISTS", AlreadyExists;
    /// Too late: the trigger has fired. Abort can still stop it.
    AlreadyFired = "ALREADY_FIRED", FailedPrecondition;
    /// Too late: the trigger has ended.
    AlreadyEnded = "ALREADY_ENDED", FailedPrecondition;
    /// Only dead letters can be requeued or dropped.
    NotDeadLettered = "NOT_DEAD_LETTERED", FailedPrecondition;
    /// No attempt of the trigger has failed, so there is no retry to bring forward.
    NotRetrying = "NOT_RETRYING", FailedPrecondition;
    /// The trigger, topic or record has another version than expected.
    VersionMismatch = "VERSION_MISMATCH", Aborted;
    /// The request id is older than the window in which repeats are known: the outcome is unknown, read it.
    RequestTooOld = "REQUEST_TOO_OLD", FailedPrecondition;
    /// Due more than ten years ahead.
    BeyondHorizon = "BEYOND_HORIZON", InvalidArgument;
    /// Another node leads; leader_endpoint says which, when it is known.
    NotLeader = "NOT_LEADER", Unavailable;
    /// The partition has no quorum or is not up here.
    NoQuorum = "NO_QUORUM", Unavailable;
    /// A queue is full; come back after RetryInfo.
    Overloaded = "OVERLOADED", ResourceExhausted;
    /// The disk is nearly full; writes are refused until there is room.
    DiskLow = "DISK_LOW", ResourceExhausted;
    /// The command may or may not have been applied: repeat it with the same ids.
    OutcomeUnknown = "OUTCOME_UNKNOWN", Unavailable;
    /// The watch cannot be resumed from this cursor: begin anew.
    StaleCursor = "STALE_CURSOR", OutOfRange;
    /// Newer settings of the topic were stored meanwhile.
    TopicVersionStale = "TOPIC_VERSION_STALE", Aborted;
    /// Only a virtual clock can be moved.
    ClockNotVirtual = "CLOCK_NOT_VIRTUAL", FailedPrecondition;
    /// Replicated time is held, so a moment counted from now is refused.
    ClockHeld = "CLOCK_HELD", Unavailable;
    /// No member has this number.
    UnknownNode = "UNKNOWN_NODE", NotFound;
    /// Another change of members is under way, or leadership could not move now.
    MembershipBusy = "MEMBERSHIP_BUSY", Aborted;
    /// The node is about to stop.
    ShuttingDown = "SHUTTING_DOWN", Unavailable;
    /// A bug or a failing disk; the log of the node says more.
    Internal = "INTERNAL", Internal;
    /// A business domain refused.
    DomainRefused = "DOMAIN_REFUSED", FailedPrecondition;
    /// The namespace has 1,024 topics, or the partition 4,096, and in each of them something is left.
    TooManyTopics = "TOO_MANY_TOPICS", FailedPrecondition;
    /// The record is in a state from which there is no way to the one wanted; state and wanted say which.
    WrongState = "WRONG_STATE", FailedPrecondition;
    /// It was possible, until a moment that has passed.
    TooLate = "TOO_LATE", FailedPrecondition;
    /// The link or page is that of an earlier holder.
    StaleLink = "STALE_LINK", FailedPrecondition;
    /// The payment provider could not be reached, and no money was taken; repeat the request.
    PaymentNotReached = "PAYMENT_NOT_REACHED", Unavailable;
    /// The node lacks an option that the call needs.
    NotConfigured = "NOT_CONFIGURED", FailedPrecondition;
    /// No key was shown, or one that is not known.
    Unauthenticated = "UNAUTHENTICATED", Unauthenticated;
    /// The key is not for this.
    PermissionDenied = "PERMISSION_DENIED", PermissionDenied;
    /// Codes of digits are taken from terminals of shops only: there is none, it is not known, or its secret is wrong.
    TerminalNotAuthenticated = "TERMINAL_NOT_AUTHENTICATED", Unauthenticated;
    /// The terminal was wrong ten times within an hour; RetryInfo says when it may try again.
    TerminalLocked = "TERMINAL_LOCKED", ResourceExhausted;
    /// The login had ten wrong passwords within 15 minutes; RetryInfo says when it may try again.
    TooManyTries = "TOO_MANY_TRIES", ResourceExhausted;
    /// There is no such method, path or page, or it does not take this verb.
    NoSuchCall = "NO_SUCH_CALL", Unimplemented;
    /// Nodes of an older release do not know this yet: it works once all nodes are upgraded.
    UpgradeUnfinished = "UPGRADE_UNFINISHED", Unavailable;
    /// The sale opens later; opensAt says when.
    NotOpen = "NOT_OPEN", FailedPrecondition;
    /// The sale is over, or the item is off sale.
    Closed = "CLOSED", FailedPrecondition;
    /// The user has as many units as one user can have.
    LimitReached = "LIMIT_REACHED", FailedPrecondition;
    /// Fewer units are left than were asked for.
    SoldOut = "SOLD_OUT", FailedPrecondition;
    /// The sale has a waiting line, and the user is not inside.
    NotAdmitted = "NOT_ADMITTED", PermissionDenied;
    /// As many users wait as the line takes.
    LineFull = "LINE_FULL", FailedPrecondition;
    /// Somebody else has a seat that was asked for; seats says which.
    SeatTaken = "SEAT_TAKEN", FailedPrecondition;
    /// The balance is less than the requested amount; balanceWon has it.
    InsufficientBalance = "INSUFFICIENT_BALANCE", FailedPrecondition;
    /// A quota of the namespace is used up; quota, limit and used say which and how. For the rate, RetryInfo says when there is room.
    QuotaExceeded = "QUOTA_EXCEEDED", ResourceExhausted;
    /// The voucher is not for the expected sale, item or show; saleId, itemId and show name its own.
    WrongItem = "WRONG_ITEM", FailedPrecondition;
    /// The use with this request id was returned, so nothing was spent; returnedAt has the time.
    UseReturned = "USE_RETURNED", FailedPrecondition;
    /// The terms of the order allow only the seller to cancel it.
    NotCancellable = "NOT_CANCELLABLE", FailedPrecondition;
    /// The cancellation would refund another sum than expected; refundWon has it.
    RefundChanged = "REFUND_CHANGED", FailedPrecondition;
}

impl Reason {
    /// As it stands in `ErrorInfo`.
    pub fn text(self) -> &'static str {
        self.entry().1
    }

    /// The gRPC code it comes with.
    pub fn code(self) -> Code {
        self.entry().2
    }

    fn entry(self) -> &'static (Reason, &'static str, Code, &'static str) {
        // The macro lists the table in the order of the enum.
        &REASONS[self as usize]
    }
}
