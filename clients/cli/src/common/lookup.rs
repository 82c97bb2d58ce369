//! Asks why a command that reads has found nothing.

use std::time::Duration;

use client::{Client, Error, Reason};
use proto::v1::{ListNamespacesRequest, ListTopicsRequest};
use tables::unused_scope;

use crate::common::Context;
use crate::common::failure::{EXIT_NOT_FOUND, Failure};
use crate::common::output::print_note;

/// The command already has its result, which must not wait for a partition that is down.
const EXPLANATION_TIMEOUT: Duration = Duration::from_secs(3);

/// A command that reads objects of a namespace, such as `get` or `list`.
pub struct Lookup {
    /// The value of `--topic`, or an empty text.
    pub topic: String,
}

impl Lookup {
    /// Adds a note to an empty text result, if its namespace or its topic is not in use.
    pub async fn explain_if_empty(&self, context: &mut Context, result: Result<u8, Failure>) -> Result<u8, Failure> {
        let is_empty = match &result {
            Ok(_) => context.out.has_printed_empty_table(),
            Err(failure) => failure.exit_code() == EXIT_NOT_FOUND,
        };
        if !is_empty || context.out.is_json() {
            return result;
        }
        context.out.flush()?;
        let note = tokio::time::timeout(EXPLANATION_TIMEOUT, self.describe_unused_scope(context)).await;
        let Ok(Some(note)) = note else { return result };
        result.inspect(|_| print_note(context.out.format, &note)).map_err(|failure| failure.with_note(&note))
    }

    async fn describe_unused_scope(&self, context: &Context) -> Option<String> {
        let topics = context.client.list_topics(ListTopicsRequest::default()).await.ok()?;
        let note = String::from(unused_scope::describe(&context.namespace, &self.topic, &topics)?);
        let alternatives = if topics.is_empty() { describe_other_namespaces(&context.client).await } else { None };
        Some(alternatives.map_or_else(|| note.clone(), |alternatives| format!("{note}; {alternatives}")))
    }
}

async fn describe_other_namespaces(client: &Client) -> Option<String> {
    match client.send(ListNamespacesRequest::default()).await {
        Ok(response) => unused_scope::list_used_namespaces(&response.namespaces).map(String::from),
        // A key that is limited to namespaces may not list them, but the rejection names its own.
        Err(Error::Refused(refusal)) if refusal.reason == Reason::PermissionDenied => {
            Some(tables::text::escape_controls(&refusal.message))
        }
        Err(_) => None,
    }
}
