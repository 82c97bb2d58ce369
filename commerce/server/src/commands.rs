//! Proposes the commands of gifts, products, shops and payments, which are variants of one enum.

use commerce_rules::{CommandKind, Reply};
use node::error::Error;
use node::partition::{Partition, commands};
use prost::Message;

pub(crate) trait EnumStyleCommands {
    /// Proposes a command, and waits until a majority has stored it. A rejection is an error.
    async fn commit_enum_style_command(&self, namespace: &str, kind: CommandKind) -> Result<Reply, Error>;
}

impl EnumStyleCommands for Partition {
    async fn commit_enum_style_command(&self, namespace: &str, kind: CommandKind) -> Result<Reply, Error> {
        let reply = self.commit_encoded_command(namespace, kind.into_log_command(), 0).await?;
        Reply::decode(reply).map_err(commands::undecodable_reply)
    }
}
