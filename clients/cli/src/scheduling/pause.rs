//! Code that `topic pause` and `namespace pause` share: the options, the wait for executors, and the output.

use std::time::Duration;

use proto::v1::{ListBacklogRequest, Pause};

use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::output::{print_note, warn};
use crate::common::table::escape_controls;
use crate::common::{Context, json, plural, timestamp};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(clap::Args)]
pub struct PauseOptions {
    /// The reason, which is shown for as long as the pause lasts.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub reason: String,
    /// Waits until executors have finished the deliveries that they hold.
    #[arg(long)]
    pub wait: bool,
}

/// The progress of a pause.
pub struct PauseProgress {
    /// The number of deliveries that executors still hold.
    pub outstanding_deliveries: u64,
    /// The partitions that have not confirmed the pause.
    pub unconfirmed_partitions: Vec<u32>,
}

impl PauseProgress {
    /// Waits until executors hold no paused work. An empty `topic` means all topics. Returns at once if a partition has
    /// not confirmed the pause.
    pub async fn wait_for_outstanding_deliveries(
        &mut self,
        context: &Context,
        namespace: &str,
        topic: &str,
    ) -> Result<(), Failure> {
        if !self.unconfirmed_partitions.is_empty() {
            return Ok(());
        }
        if let count @ 1.. = self.outstanding_deliveries {
            print_note(
                context.out.format,
                &format!("paused; waiting for {} that executors hold", plural(count, "trigger")),
            );
        }
        while self.outstanding_deliveries > 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
            let request = ListBacklogRequest { namespace: namespace.into(), topic: topic.into(), partition: None };
            let backlog = context.client.send(request).await?;
            // `stopped` marks the topics of which nothing is dispatched, and `outstanding` is what executors hold.
            let outstanding =
                backlog.topics.iter().filter(|entry| entry.stopped).map(|entry| entry.outstanding).reduce(|a, b| a + b);
            if backlog.unconfirmed.is_empty() {
                self.outstanding_deliveries =
                    outstanding.ok_or_else(|| Failure::error("another caller resumed the work during the wait"))?;
            }
        }
        Ok(())
    }

    /// Prints the paused topic or namespace with the progress as JSON, or only the progress as text. Returns the exit
    /// code.
    pub fn print_with_exit_code(
        self,
        context: &mut Context,
        topic_or_namespace: &impl prost::Name,
    ) -> Result<u8, Failure> {
        if context.out.is_json() {
            let mut value = json::to_value(topic_or_namespace)?;
            value["outstanding"] = self.outstanding_deliveries.to_string().into();
            value["unconfirmed"] = self.unconfirmed_partitions.clone().into();
            context.out.write_json(&value)?;
        } else {
            context.out.write_line(&format!("{:<16} {} with executors", "OUTSTANDING", self.outstanding_deliveries))?;
        }
        if self.unconfirmed_partitions.is_empty() {
            return Ok(0);
        }
        context.out.flush()?;
        let note = format!(
            "partitions {:?} did not confirm, and the counts lack them. They get the pause when they have a leader. It \
             is in force in all other partitions. Repeat the command to check.",
            self.unconfirmed_partitions
        );
        print_note(context.out.format, &note);
        Ok(EXIT_PARTIAL_OR_UNHEALTHY)
    }
}

/// Warns about the partitions that have not confirmed a resume. Returns the exit code.
pub fn warn_of_unconfirmed_resume(context: &mut Context, unconfirmed: &[u32]) -> Result<u8, Failure> {
    if unconfirmed.is_empty() {
        return Ok(0);
    }
    context.out.flush()?;
    let text = format!("partitions {unconfirmed:?} did not confirm the resume. They get it when they have a leader");
    warn(context.out.format, &text);
    Ok(EXIT_PARTIAL_OR_UNHEALTHY)
}

/// Formats a pause, as in `paused with namespace shop since … by kim: provider down`.
pub fn describe(pause: &Pause) -> String {
    let part = |label: &str, text: &str| {
        if text.is_empty() { String::new() } else { format!("{label} {}", escape_controls(text)) }
    };
    let scope = if pause.namespace == "*" {
        " with all namespaces".to_owned()
    } else {
        part(" with namespace", &pause.namespace)
    };
    format!(
        "paused{scope}{}{}{}",
        part(" since", &timestamp::format(pause.since)),
        part(" by", &pause.key_id),
        part(":", &pause.reason)
    )
}

/// Returns the command that ends this pause. `pause.namespace` is empty if the topic itself was paused.
pub fn resume_command(pause: &Pause, namespace: &str, topic: &str) -> String {
    escape_controls(&match pause.namespace.as_str() {
        "" => format!("bosingak -n {namespace} topic resume {topic}"),
        "*" => "bosingak namespace resume '*'".to_owned(),
        name => format!("bosingak namespace resume {name}"),
    })
}
