//! Reports the result of an e-mail turn directly to the cluster, however its handler ends.
//!
//! An executor that reaches a new leader late has lost its leases: its handlers are dropped, and their results are
//! ignored. The next executor cannot ask a mail relay (SMTP server) for past messages, so only this one knows whether
//! the gift was sent.
//!
//! An e-mail is *handed over* when the executor begins to send its content, because the relay may accept it from then
//! on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use client::Client;
use futures::future::{BoxFuture, FutureExt, Shared};
use proto::gift::v1::{BeginSendRequest, BeginSendResponse, Channel, ReportMailRequest};
use providers::message::{Message, SendOutcome};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tonic::Code;

use crate::interruption::InterruptGuard;
use crate::messengers::{Messengers, RateLimitedMessageProvider};

/// The time in which the cluster may still grant a request that got no response. The report waits this long, so that it
/// does not arrive before the request.
const REQUEST_LIFETIME: Duration = Duration::from_secs(15);
/// With this interval and number of tries, a report is retried for an hour.
const REPORT_RETRY_INTERVAL: Duration = Duration::from_secs(5);
const REPORT_TRIES_MAX: u32 = 720;

/// Tracks the e-mail turn that a handler may have. Dropping it starts a task that reports the turn's result.
pub(super) struct MailResultReporter {
    /// `None` if no report is needed: the executor sends no e-mail, or its provider deduplicates messages.
    client: Option<Client>,
    report: ReportMailRequest,
    progress: Option<MailProgress>,
}

enum MailProgress {
    /// The request for a turn has no response yet.
    TurnRequested,
    /// The handler may have an e-mail turn, and has not called the relay.
    TurnUnused,
    /// The call to the relay has begun, and may have ended.
    Sending { call: Shared<BoxFuture<'static, SendOutcome>>, is_handed_over: Arc<AtomicBool> },
}

impl MailResultReporter {
    pub(super) fn new(client: &Client, messengers: &Messengers, request: &BeginSendRequest) -> Self {
        let relay = messengers
            .provider_for_sending(Channel::Email)
            .filter(|relay| !relay.deduplicates_key_first_used_at(SystemTime::now()));
        let report = ReportMailRequest {
            namespace: request.namespace.clone(),
            gift_id: request.gift_id.clone(),
            ..ReportMailRequest::default()
        };
        MailResultReporter { client: relay.map(|_| client.clone()), report, progress: None }
    }

    /// Records a request for a turn, unless an earlier turn has called the relay. `nonce` is the request's random id,
    /// by which the report names the turn.
    pub(super) fn record_request(&mut self, nonce: u64) {
        if !matches!(self.progress, Some(MailProgress::Sending { .. })) {
            self.report.nonce = nonce;
            self.progress = Some(MailProgress::TurnRequested);
        }
    }

    /// Records the response. Even if it shows that sending has ended (`over`) or had begun before (`resumed`), the
    /// cluster may have granted this request a turn in a response that was lost. So these cases are reported too.
    pub(super) fn record_response(&mut self, turn: &BeginSendResponse) {
        if matches!(self.progress, Some(MailProgress::TurnRequested)) {
            // `busy` means that no turn has begun, because this executor has no capacity or no provider on the channel.
            self.progress =
                (turn.over || !turn.busy && turn.channel() == Channel::Email).then_some(MailProgress::TurnUnused);
        }
    }

    /// Sends the e-mail. Once it is handed over, the call outlives the handler, and `interrupt_guard` records that the
    /// handler cannot be stopped safely.
    pub(super) async fn send(
        &mut self,
        relay: RateLimitedMessageProvider,
        message: Message,
        interrupt_guard: InterruptGuard,
    ) -> SendOutcome {
        let is_handed_over = Arc::new(AtomicBool::new(false));
        let handover_flag = is_handed_over.clone();
        let on_handover = move || {
            handover_flag.store(true, Ordering::Relaxed);
            interrupt_guard.defer_stop_during_call();
        };
        let call = async move { relay.send_without_rate_limit(&message, &on_handover).await }.boxed().shared();
        self.progress = Some(MailProgress::Sending { call: call.clone(), is_handed_over });
        call.await
    }
}

impl Drop for MailResultReporter {
    fn drop(&mut self) {
        if let Some((client, progress)) = self.client.take().zip(self.progress.take())
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(report_result(client, std::mem::take(&mut self.report), progress));
        }
    }
}

async fn report_result(client: Client, mut report: ReportMailRequest, progress: MailProgress) {
    // The report means "not sent", unless the relay accepts the e-mail.
    match progress {
        MailProgress::TurnRequested => sleep(REQUEST_LIFETIME).await,
        MailProgress::TurnUnused => {}
        // The call has not ended, and no content was sent. Dropping it ensures that the e-mail is not sent.
        MailProgress::Sending { call, is_handed_over }
            if call.peek().is_none() && !is_handed_over.load(Ordering::Relaxed) =>
        {
            drop(call)
        }
        MailProgress::Sending { call, .. } => match call.await {
            SendOutcome::Accepted { provider_id } => report = ReportMailRequest { sent: true, provider_id, ..report },
            SendOutcome::Unknown { .. } => return,
            // The e-mail was certainly not accepted: it was rejected, its address is gone, or it must be retried later.
            SendOutcome::Rejected { .. } | SendOutcome::Unregistered | SendOutcome::Later { .. } => {}
        },
    }
    for _ in 0..REPORT_TRIES_MAX {
        let Err(error) = client.send(report.clone()).await else { return };
        tracing::debug!(gift = report.gift_id, %error, "the report on an e-mail failed");
        // `refusal` is `Some` if the error is a node's response.
        let permanent_codes = [Code::PermissionDenied, Code::InvalidArgument, Code::NotFound];
        if error.refusal().is_some_and(|refusal| permanent_codes.contains(&refusal.code)) {
            return;
        }
        sleep(REPORT_RETRY_INTERVAL).await;
    }
}
