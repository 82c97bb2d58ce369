//! Commands that take many triggers and report a result for each.

use client::{Error, Reason};
use proto::v1::CancelRequest;
use serde_json::{Value, json};

use crate::common::context::Context;
use crate::common::failure::{Failure, NOT_FOUND, PARTIAL};
use crate::common::json;
use crate::common::output::{Format, remark};
use crate::common::table::clean;
use crate::common::text_file;

/// The maximum number of items in one call.
const BATCH: usize = 1_000;

/// The triggers that a command applies to.
#[derive(clap::Args)]
pub struct Ids {
    /// The ids of the triggers. A single - reads them from standard input, one per line.
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
    /// Fails if the trigger has another generation; 0 skips the check. Only for a single id.
    #[arg(long, default_value_t = 0, value_name = "GENERATION")]
    pub expected: u64,
}

impl Ids {
    /// Returns the ids, from the arguments or from standard input.
    pub fn read(&self) -> Result<Vec<String>, Failure> {
        let ids = match self.ids.as_slice() {
            [dash] if dash == "-" => lines()?,
            ids => ids.to_vec(),
        };
        check_expected(&ids, self.expected)?;
        Ok(ids)
    }
}

/// Rejects `--expected` unless there is exactly one id.
pub fn check_expected(ids: &[String], expected: u64) -> Result<(), Failure> {
    match (expected, ids.len()) {
        (0, _) | (_, 1) => Ok(()),
        _ => Err(Failure::usage("--expected", "applies only to a single trigger", "one id")),
    }
}

fn is_too_old<T>(answer: &Result<T, Error>) -> bool {
    matches!(answer, Err(error) if error.reason() == Some(&Reason::RequestTooOld))
}

pub async fn cancel(context: &mut Context, options: Ids) -> Result<u8, Failure> {
    let ids = options.read()?;
    let mut results = Results::new();
    for chunk in ids.chunks(BATCH) {
        let item = |id: &String| CancelRequest {
            id: id.clone(),
            expected_generation: options.expected,
            ..CancelRequest::default()
        };
        let mut answers = context.client.batch_cancel(chunk.iter().map(item).collect()).await;
        if answers.as_ref().is_ok_and(|answers| answers.iter().all(is_too_old)) {
            // Nothing was done. The client has now learned the server's time from this first response, so try again.
            answers = context.client.batch_cancel(chunk.iter().map(item).collect()).await;
        }
        match answers {
            Ok(answers) => {
                for (id, answer) in chunk.iter().zip(answers) {
                    results.record(id, answer, |_| format!("{} is cancelled", clean(id)))?;
                }
            }
            Err(error) => chunk.iter().for_each(|id| results.failed(id, error.clone())),
        }
    }
    if ids.len() > 1 {
        remark(context.out.format, &format!("{} cancelled, {} refused", results.done, results.refused()));
    }
    results.print(context)
}

fn lines() -> Result<Vec<String>, Failure> {
    let bytes = text_file::all_bytes("-".as_ref())?;
    Ok(input::file::decode(&bytes)?.lines().map(input::text::plain).filter(|id| !id.is_empty()).collect())
}

/// A response as JSON and as text.
type Done = (Value, String);

/// The result for each trigger, in input order.
pub struct Results {
    rows: Vec<(String, Result<Done, Failure>)>,
    /// The number of successes.
    pub done: usize,
}

impl Results {
    pub fn new() -> Self {
        Results { rows: Vec::new(), done: 0 }
    }

    /// Records a success or a failure. `sentence` describes a success.
    pub fn record<M: prost::Name>(
        &mut self,
        id: &str,
        answer: Result<M, Error>,
        sentence: impl FnOnce(M) -> String,
    ) -> Result<(), Failure> {
        match answer {
            Ok(answer) => self.done(id, json::value(&answer)?, sentence(answer)),
            Err(error) => self.failed(id, error),
        }
        Ok(())
    }

    /// Records a success, with its response as JSON and as text.
    pub fn done(&mut self, id: &str, answer: Value, sentence: String) {
        self.done += 1;
        self.rows.push((id.to_owned(), Ok((answer, sentence))));
    }

    /// Records a failure.
    pub fn failed(&mut self, id: &str, error: Error) {
        self.rows.push((id.to_owned(), Err(Failure::from(error))));
    }

    /// Returns the number of failures.
    pub fn refused(&self) -> usize {
        self.rows.len() - self.done
    }

    /// Prints all results and returns the exit code: that of the first failure if nothing succeeded, and [`PARTIAL`] if
    /// only some did.
    pub fn print(self, context: &mut Context) -> Result<u8, Failure> {
        let Context { out, namespace, .. } = context;
        let first = self.rows.iter().find_map(|(_, result)| result.as_ref().err()).map(Failure::code);
        let code = match first {
            None => 0,
            Some(_) if self.done > 0 => PARTIAL,
            Some(code) => code,
        };
        if out.format == Format::Table {
            for (id, result) in self.rows {
                match result {
                    Ok((_, sentence)) => out.line(&sentence)?,
                    Err(failure) => {
                        // Flush first, so that stdout and stderr appear in the order of the results.
                        out.flush()?;
                        let subject = match failure.code() {
                            NOT_FOUND => format!("trigger {id:?} in namespace {namespace:?}"),
                            _ => clean(&id),
                        };
                        failure.about(&subject).print(out.format, &mut std::io::stderr());
                    }
                }
            }
            return Ok(code);
        }
        let values = self.rows.into_iter().map(|(id, result)| match result {
            Ok((answer, _)) => json!({ "id": id, "ok": answer }),
            Err(failure) => json!({ "id": id, "error": failure.to_json() }),
        });
        out.list("results", values.collect(), None)?;
        Ok(code)
    }
}
