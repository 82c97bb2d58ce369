//! Voucher codes. The node that proposes an order generates them, and they are looked up by their keyed hashes.

use business::CommandOutcome;
use commerce_rules::product::CodeForm;
use commerce_rules::sale::{CommandKind, Order};
use commerce_rules::secret::HashedAndEncryptedSecret;
use node::error::Error;
use node::replica::routing;
use node::security::gift_vault::GiftVault;
use rpc::calls::LeaderContext;

use crate::collisions;
use crate::sale::{SaleHandler, convert};

impl SaleHandler {
    /// Proposes a command about an order, with new codes for its vouchers. Retries with other codes if one is already
    /// in use.
    pub(crate) async fn commit_with_new_voucher_codes(
        &self,
        leader: LeaderContext<'_>,
        vault: &GiftVault,
        sale_and_order_id: (&str, &str),
        units: u32,
        build_command: impl Fn(Vec<HashedAndEncryptedSecret>) -> CommandKind,
    ) -> Result<CommandOutcome<Order>, Error> {
        let attempt = |_| {
            self.commit_sale_command(
                leader,
                build_command((0..units).map(|_| generate_code(vault, leader.namespace, sale_and_order_id)).collect()),
            )
        };
        let CommandOutcome { answer, replayed, log_index, decided_at_ms: time } =
            collisions::retry_on_secret_collision(attempt).await?;
        Ok(CommandOutcome { answer: answer.order.unwrap_or_default(), replayed, log_index, decided_at_ms: time })
    }
}

/// Generates a code. It contains the sale's hash slot, so that a lookup goes to a single partition.
fn generate_code(vault: &GiftVault, namespace: &str, (sale, order): (&str, &str)) -> HashedAndEncryptedSecret {
    let code = crate::codes::generate(CodeForm::Base32, routing::hash_slot(namespace, sale));
    let sealed = vault.encrypt_text(&convert::code_encryption_context(namespace, sale, order), &code);
    HashedAndEncryptedSecret { hash: hash_code(vault, namespace, &code), ciphertext: sealed }
}

/// Returns the keyed hash by which a code is looked up.
pub(crate) fn hash_code(vault: &GiftVault, namespace: &str, code: &str) -> bytes::Bytes {
    vault.keyed_hash(&["voucher", namespace], code)
}
