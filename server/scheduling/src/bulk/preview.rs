//! PreviewBulk: counts the triggers that a change would affect.

use node::call::Call;
use node::error::Error;
use node::wire;
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::read::{self, ListQuery, TriggerView};

use super::plan::{Action, Plan, Verdict};
use super::token::{Mark, Token, encode_cursor};
use super::{BulkHandler, shifts};

/// The number of sample triggers in a preview.
const SAMPLES: usize = 20;

impl AnyNodeHandler<v1::PreviewBulkRequest> for BulkHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        mut message: v1::PreviewBulkRequest,
        call: Call,
    ) -> Result<v1::PreviewBulkResponse, Error> {
        let plan = Plan::of(namespace, message.change.as_ref())?;
        let (mut sum, reserve) = (v1::PreviewBulkResponse::default(), call.left() / 2);
        loop {
            let page = self.preview_page(&plan, &message, call).await?;
            page.topics.into_iter().for_each(|(topic, count)| *sum.topics.entry(topic).or_default() += count);
            sum.kept += page.kept;
            sum.kept_debounced += page.kept_debounced;
            sum.kept_series += page.kept_series;
            sum.left_pending += page.left_pending;
            sum.first.extend(page.first);
            sum.first.sort_by_key(|sample| sample.due.map(|due| (due.seconds, due.nanos)));
            sum.first.truncate(SAMPLES);
            if page.next_page_token.is_empty() || call.forwarded || call.left() < reserve {
                let (next_page_token, token, earlier_shifts) = (page.next_page_token, page.token, page.earlier_shifts);
                return Ok(v1::PreviewBulkResponse { next_page_token, token, earlier_shifts, ..sum });
            }
            message.page_token = page.next_page_token;
        }
    }
}

impl BulkHandler {
    async fn preview_page(
        &self,
        plan: &Plan,
        message: &v1::PreviewBulkRequest,
        call: Call,
    ) -> Result<v1::PreviewBulkResponse, Error> {
        let mut at = Token::read("page_token", &message.page_token, plan)?;
        let partition = self.node.partition(at.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, message, call).await? {
            return Ok(answer);
        }
        let partition = &partition.replica()?;
        let _slot = self.take_slot()?;
        let query = ListQuery { states: plan.previewed_states(), ..plan.query.clone() };
        let (status, page) =
            partition.read(|rows| Ok((read::status(rows)?, read::list(rows, &query, at.cursor())?))).await?;
        if at.marks.len() == at.partition as usize {
            at.marks.push(Mark { index: status.applied, time: status.watermark_ms, counted: Some(0) });
        }
        let mut answer = v1::PreviewBulkResponse::default();
        for view in page.items {
            let mark = &at.marks[at.partition as usize];
            match plan.judge(&view, mark) {
                Verdict::Change | Verdict::Fired if may_be_counted(&view, mark) => {}
                // A trigger that fired during the preview is counted, because the change will count it as fired.
                Verdict::Change | Verdict::Fired => {
                    plan.check_paused(partition, &view)?;
                    at.oldest = Some(at.oldest.unwrap_or(u64::MAX).min(view.created.as_millis()));
                    *answer.topics.entry(view.topic.clone()).or_default() += 1;
                    answer.first.push(v1::BulkSample {
                        id: view.id,
                        topic: view.topic,
                        due: Some(wire::moment(view.due)),
                    });
                }
                Verdict::Keep => {
                    answer.kept += 1;
                    if matches!(plan.action, Action::Cancel | Action::Abort | Action::Shift(_)) {
                        answer.kept_debounced += u64::from(view.id.starts_with(domain::debounce::PREFIX));
                        answer.kept_series += u64::from(view.topic == domain::series::TIMER_TOPIC);
                    }
                }
                Verdict::Pending => answer.left_pending += 1,
                Verdict::Ignore => {}
            }
        }
        if let Some(counted) = &mut at.marks[at.partition as usize].counted {
            *counted = counted.saturating_add(answer.first.len() as u64);
        }
        answer.next_page_token = at.next(page.next.map(encode_cursor), self.node.config().partitions);
        if answer.next_page_token.is_empty() {
            answer.token = Token { digest: at.digest, marks: at.marks, ..Token::default() }.text();
            answer.earlier_shifts = shifts::earlier(&self.node, partition, plan, at.oldest, call).await?;
        }
        Ok(answer)
    }
}

/// Returns whether an earlier page may have counted a trigger in the blocked lane, which a list reads first.
fn may_be_counted(view: &TriggerView, mark: &Mark) -> bool {
    // A trigger that had to wait is due one millisecond after it was unblocked.
    let has_waited = view.content.as_ref().is_some_and(|content| content.blocked_ms > 0);
    has_waited && view.due.as_millis().saturating_sub(1) > mark.time && mark.counted() > 0
}
