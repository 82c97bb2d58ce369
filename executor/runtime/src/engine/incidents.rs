//! Records the jobs that did not succeed. The engine does no I/O, so the runner takes these records and logs them.

use std::sync::Arc;

use proto::v1::{Delivery, SnoozeCause, delivery_outcome};

use super::Engine;

/// The way in which a job did not succeed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    /// The handler failed, or reached its time limit.
    Failed { error: String, is_permanent: bool },
    /// The handler asked to get the work again later without using an attempt: it snoozed, or was throttled.
    Postponed { reason: String },
    /// The server does not accept the handler's output yet, because its upgrade is unfinished.
    OutputNotYetAccepted { error: String },
    /// A shutdown stopped the handler.
    Interrupted,
    /// The server took the lease away from a running handler.
    LeaseLost,
    /// The handler was stopped, because the server did not extend its lease in time.
    LeaseNotExtended,
    /// An aborted handler did not end in time, so the engine has stopped waiting for it.
    Abandoned,
}

impl Engine {
    /// Makes the engine record incidents until [`Engine::take_incidents`] takes them.
    pub(crate) fn with_incident_recording(self) -> Self {
        Engine { incidents: Some(Vec::new()), ..self }
    }

    pub(crate) fn take_incidents(&mut self) -> Vec<(Arc<Delivery>, Incident)> {
        self.incidents.as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(super) fn record_incident(&mut self, delivery: &Arc<Delivery>, incident: impl FnOnce() -> Incident) {
        if let Some(incidents) = &mut self.incidents {
            incidents.push((delivery.clone(), incident()));
        }
    }

    pub(super) fn record_incident_of_report(&mut self, delivery: &Arc<Delivery>, report: &delivery_outcome::Outcome) {
        use delivery_outcome::Outcome as Report;
        match report {
            // A release returns the job to the server, and is not a failure.
            Report::Success(_) | Report::Release(_) => {}
            Report::Retry(failure) | Report::Fail(failure) => {
                let is_permanent = matches!(report, Report::Fail(_));
                self.record_incident(delivery, || Incident::Failed { error: failure.error.clone(), is_permanent });
            }
            Report::Snooze(snooze) if snooze.cause() == SnoozeCause::Interrupted => {
                self.record_incident(delivery, || Incident::Interrupted);
            }
            Report::Snooze(snooze) => {
                self.record_incident(delivery, || Incident::Postponed { reason: snooze.reason.clone() })
            }
        }
    }
}
