//! The call `SkipEntry`, which skips an entry that halts every replica. The crate `raft` makes the members agree on it.

use hex::FromHex;
use node::call::CallContext;
use node::error::Error;
use proto::admin::v1::{SkipEntryRequest, SkipEntryResponse};
use raft::GroupChangeError;
use rpc::calls::AnyNodeHandler;

use super::AdminHandler;

impl AnyNodeHandler<SkipEntryRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: SkipEntryRequest,
        _: CallContext,
    ) -> Result<SkipEntryResponse, Error> {
        let partition = self.node.partition(message.partition)?.number();
        // The digest is the entry's checksum, which the operator copies from the alarm about the halt.
        let digest =
            FromHex::from_hex(input::text::fold_lookalikes_and_trim(&message.digest)).ok().map(u32::from_be_bytes);
        let digest =
            digest.ok_or_else(|| Error::invalid("digest", "expected 8 hexadecimal digits, as in the alarm"))?;
        // `without` lists the members that are permanently lost, and need not respond. `nodes` are the members that
        // will skip the entry.
        let reason = match self.node.raft().skip_entry(partition, message.index, digest, &message.without).await {
            Ok(nodes) => return Ok(SkipEntryResponse { nodes }),
            Err(GroupChangeError::UnknownNode(node)) => return Err(Error::UnknownNode { node }),
            Err(GroupChangeError::Unavailable(reason)) => {
                format!("{reason}: start it, or name it with --without if it is lost for good")
            }
            Err(error) => error.to_string(),
        };
        Err(Error::BusinessRefused {
            partition,
            refusal: business::Refusal::from_public_reason("WRONG_STATE", reason, []),
        })
    }
}
