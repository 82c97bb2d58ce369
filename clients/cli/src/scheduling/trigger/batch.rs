//! Commands that take many triggers and report a result for each.

use client::{BatchError, Error, Reason};
use proto::v1::CancelRequest;
use serde_json::{Value, json};

use crate::common::failure::{EXIT_NOT_FOUND, EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::output::{Format, print_note};
use crate::common::table::escape_controls;
use crate::common::{Context, json, text_file};

/// The maximum number of items in one call.
const BATCH_ITEMS_MAX: usize = 1_000;

/// The triggers that a command applies to.
#[derive(clap::Args)]
pub struct TriggerIds {
    /// The ids of the triggers. A single - reads them from standard input, one per line.
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
    /// Fails if the trigger has another generation; 0 skips the check. Only for a single id.
    #[arg(long, default_value_t = 0, value_name = "GENERATION")]
    pub expected: u64,
}

impl TriggerIds {
    /// Returns the ids, from the arguments or from standard input.
    pub fn read_from_args_or_stdin(&self) -> Result<Vec<String>, Failure> {
        let ids = match self.ids.as_slice() {
            [dash] if dash == "-" => read_ids_from_stdin()?,
            ids => ids.to_vec(),
        };
        require_one_id_if_generation_given(&ids, self.expected)?;
        Ok(ids)
    }
}

/// Rejects `--expected`, the generation that the trigger must have, unless there is exactly one id. 0 means unset.
pub fn require_one_id_if_generation_given(ids: &[String], expected: u64) -> Result<(), Failure> {
    match (expected, ids.len()) {
        (0, _) | (_, 1) => Ok(()),
        // "one id" is the hint that is shown with the error.
        _ => Err(Failure::usage("--expected", "applies only to a single trigger", "one id")),
    }
}

/// Returns the result of each item of a batch, whether or not some have failed.
pub fn item_results<T>(batch: Result<Vec<T>, BatchError<T>>) -> Vec<Result<T, Error>> {
    match batch {
        Ok(responses) => responses.into_iter().map(Ok).collect(),
        Err(error) => error.into_results(),
    }
}

fn is_request_id_too_old<T>(response: &Result<T, Error>) -> bool {
    matches!(response, Err(error) if error.reason() == Some(&Reason::RequestTooOld))
}

/// Cancels the triggers, and returns the exit code.
pub async fn cancel(context: &mut Context, options: TriggerIds) -> Result<u8, Failure> {
    let ids = options.read_from_args_or_stdin()?;
    let mut results = BatchResults::new();
    for chunk in ids.chunks(BATCH_ITEMS_MAX) {
        let cancel_request = |id: &String| CancelRequest {
            id: id.clone(),
            expected_generation: options.expected,
            ..CancelRequest::default()
        };
        let mut responses = item_results(context.client.batch_cancel(chunk.iter().map(cancel_request).collect()).await);
        if responses.iter().all(is_request_id_too_old) {
            // Request ids carry the client's time, and the server rejected all of them because this clock is behind.
            // The client has learned the server's time from that response, so try again with new ids.
            responses = item_results(context.client.batch_cancel(chunk.iter().map(cancel_request).collect()).await);
        }
        for (id, response) in chunk.iter().zip(responses) {
            results.record(id, response, |response| {
                format!("{} is cancelled{}", escape_controls(id), describe_children_left(id, response.children_left))
            })?;
        }
    }
    if ids.len() > 1 {
        print_note(
            context.out.format,
            &format!("{} cancelled, {} refused", results.success_count, results.failure_count()),
        );
    }
    results.print_and_get_exit_code(context)
}

/// Returns a further line about the children that a stopped parent has left, if there are any.
pub fn describe_children_left(id: &str, children_left: Option<u32>) -> String {
    let Some(count) = children_left else { return String::new() };
    format!(
        "\nleft alone: {count} of its children, because it was created before the upgrade to 0.8.0; to stop them, use \
         `bosingak bulk cancel --label 'parent={}'`",
        escape_controls(id)
    )
}

fn read_ids_from_stdin() -> Result<Vec<String>, Failure> {
    let bytes = text_file::read_unlimited("-".as_ref())?;
    Ok(input::file::decode_text(&bytes)?
        .lines()
        .map(input::text::fold_lookalikes_and_trim)
        .filter(|id| !id.is_empty())
        .collect())
}

/// A response as JSON and as text.
struct Success {
    json: Value,
    sentence: String,
}

/// The result for each trigger, in input order.
pub struct BatchResults {
    rows: Vec<(String, Result<Success, Failure>)>,
    /// The number of successes.
    pub success_count: usize,
}

impl BatchResults {
    pub fn new() -> Self {
        BatchResults { rows: Vec::new(), success_count: 0 }
    }

    /// Records a success or a failure. `sentence` describes a success.
    pub fn record<M: prost::Name>(
        &mut self,
        id: &str,
        response: Result<M, Error>,
        sentence: impl FnOnce(M) -> String,
    ) -> Result<(), Failure> {
        match response {
            Ok(response) => self.record_success(id, json::to_value(&response)?, sentence(response)),
            Err(error) => self.record_failure(id, error),
        }
        Ok(())
    }

    /// Records a success, with its response as JSON and as text.
    pub fn record_success(&mut self, id: &str, response: Value, sentence: String) {
        self.success_count += 1;
        self.rows.push((id.to_owned(), Ok(Success { json: response, sentence })));
    }

    /// Records a failure.
    pub fn record_failure(&mut self, id: &str, error: Error) {
        self.rows.push((id.to_owned(), Err(Failure::from(error))));
    }

    /// Returns the number of failures.
    pub fn failure_count(&self) -> usize {
        self.rows.len() - self.success_count
    }

    /// Prints all results and returns the exit code: that of the first failure if nothing succeeded, and
    /// [`EXIT_PARTIAL_OR_UNHEALTHY`] if only some did.
    pub fn print_and_get_exit_code(self, context: &mut Context) -> Result<u8, Failure> {
        let Context { out, namespace, .. } = context;
        let first_failure_code = self.rows.iter().find_map(|(_, result)| result.as_ref().err()).map(Failure::exit_code);
        let code = match first_failure_code {
            None => 0,
            Some(_) if self.success_count > 0 => EXIT_PARTIAL_OR_UNHEALTHY,
            Some(code) => code,
        };
        if out.format == Format::Table {
            for (id, result) in self.rows {
                match result {
                    Ok(Success { sentence, .. }) => out.write_line(&sentence)?,
                    Err(failure) => {
                        // Flush first, so that stdout and stderr appear in the order of the results.
                        out.flush()?;
                        let failure = match failure.exit_code() {
                            EXIT_NOT_FOUND => failure
                                .with_prefix(&format!("trigger {id:?} in namespace {namespace:?}"))
                                .with_note(super::NOT_FOUND_NOTE),
                            _ => failure.with_prefix(&escape_controls(&id)),
                        };
                        failure.print(out.format, &mut std::io::stderr());
                    }
                }
            }
            return Ok(code);
        }
        let values = self.rows.into_iter().map(|(id, result)| match result {
            Ok(Success { json: response, .. }) => json!({ "id": id, "ok": response }),
            Err(failure) => json!({ "id": id, "error": failure.to_json() }),
        });
        // `None`: there is no next page.
        out.write_json_list("results", values.collect(), None)?;
        Ok(code)
    }
}
