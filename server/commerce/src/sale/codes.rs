//! Codes of vouchers: drawn by the node that proposes the order, and found by their hash.

use domain::product::CodeForm;
use domain::sale::{Kind, Order};
use domain::secret::Secret;
use domain::{Answered, Reason};
use node::error::Error;
use node::replica::routing;
use node::security::vault::Vault;
use rpc::calls::At;

use super::{SaleHandler, convert};

/// How often codes are drawn for one order.
const DRAWS_MAX: u32 = 4;

impl SaleHandler {
    /// Proposes a command about an order with codes for its vouchers, and with others when one of them is taken.
    pub(super) async fn with_codes(
        &self,
        at: At<'_>,
        vault: &Vault,
        order: (&str, &str),
        units: u32,
        command: impl Fn(Vec<Secret>) -> Kind,
    ) -> Result<Answered<Order>, Error> {
        let mut draws = 0;
        loop {
            draws += 1;
            let codes = (0..units).map(|_| draw(vault, at.namespace, order)).collect();
            match self.sale(at, command(codes)).await {
                Err(Error::Domain { refusal, .. }) if refusal.reason() == Reason::Collision && draws < DRAWS_MAX => {}
                answered => {
                    let Answered { answer, replayed, log_index, time } = answered?;
                    return Ok(Answered { answer: answer.order.unwrap_or_default(), replayed, log_index, time });
                }
            }
        }
    }
}

/// Draws a code. It has the slot of the sale, so that a shop's question goes to one partition.
fn draw(vault: &Vault, namespace: &str, (sale, order): (&str, &str)) -> Secret {
    let code = rpc::codes::draw(CodeForm::Base32, routing::slot(namespace, sale));
    let sealed = vault.seal(&convert::names_of_code(namespace, sale, order), &code);
    Secret { hash: hash(vault, namespace, &code), sealed }
}

/// What a code is found by.
pub(super) fn hash(vault: &Vault, namespace: &str, code: &str) -> bytes::Bytes {
    vault.hash(&["voucher", namespace], code)
}
