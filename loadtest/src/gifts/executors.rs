//! Runs `bosingak-executor --gift`: one process with default settings, or with `--ceiling` several large ones.

use rig::provider_process::ProviderProcess;
use rig::settings;

use super::oracle::{GIFT, RESERVED, SENT};
use crate::arguments::Arguments;

/// With `--ceiling`, the default number of processes for messages.
const MESSAGE_EXECUTORS: usize = 2;
/// With `--ceiling`, the default number of concurrent handlers per process. They mostly wait: to begin a send attempt,
/// for the provider, and for their report.
const HANDLERS: usize = 512;

/// Starts the processes, without waiting for them.
pub fn start(shop: &mut rig::World<ProviderProcess>, arguments: &Arguments) -> anyhow::Result<()> {
    let payments = settings::toss(shop.directory(), shop.fakes().toss)?;
    let mut messages = settings::solapi(shop.directory(), shop.fakes().solapi)?;
    if arguments.ceiling {
        messages.push_str(settings::UNLIMITED_CALLS);
    }
    // The fake shows the id of an unknown template as the message's title. The oracle identifies messages by that.
    for subject in [GIFT, RESERVED, SENT, "received"] {
        messages.push_str(&format!(
            "[templates.{subject}.ko]\nid = \"{subject}\"\n\
             variables = {{ \"보낸사람\" = \"sender\", \"받는사람\" = \"recipient\", \"상품\" = \"product\" }}\n"
        ));
    }
    if !arguments.ceiling {
        return shop.start_executor_with("executor", &(payments + &messages), None);
    }
    let handlers = Some(arguments.handlers.unwrap_or(HANDLERS));
    shop.start_executor_with("payments", &payments, handlers)?;
    for number in 1..=arguments.executors.unwrap_or(MESSAGE_EXECUTORS) {
        shop.start_executor_with(&format!("messages-{number}"), &messages, handlers)?;
    }
    Ok(())
}
