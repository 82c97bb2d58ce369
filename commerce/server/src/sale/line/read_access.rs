//! Enforces the setting `restrict_reads` of a sale's waiting line: users may read its dates and seats only while their
//! place (their entry in the line) is ACTIVE, which means that they have been let in.

use commerce_rules::sale::{self, PlaceState, State};
use node::call::CallContext;
use node::error::Error;
use node::wire::status::Reason;
use proto::sale::v1;
use rpc::auth::caller::Caller;

use super::token::PlaceRef;
use crate::sale::SaleHandler;

/// The user id that stands for a caller without an API key or a session. No real user id has a space.
const PUBLIC_USER: &str = "public caller";

/// The user for whom a request reads. `line_token` identifies the user's place, and replaces an API key. Both fields
/// are empty if the seller reads.
#[derive(Clone, Copy)]
pub(crate) struct SaleReader<'a> {
    pub user: &'a str,
    pub line_token: &'a str,
}

/// Fills the field `user_id` of a customer's request, so that it cannot pass for the seller's or another user's.
pub(crate) fn bind_user_or_anonymous_id(caller: &Caller, user_id: &mut String) -> Result<(), Error> {
    if matches!(caller, Caller::Public(_)) {
        PUBLIC_USER.clone_into(user_id);
    }
    caller.fill_or_check_user_id(user_id)
}

impl SaleHandler {
    /// Rejects a reader who may not see the dates and seats of a sale.
    pub(crate) async fn check_read_access(
        &self,
        namespace: &str,
        sale: &str,
        reader: SaleReader<'_>,
        call: CallContext,
    ) -> Result<(), Error> {
        let Some(state) = self.place_state_if_read_denied(namespace, sale, reader, call).await? else { return Ok(()) };
        let partition = self.node.partition_of(namespace, sale).number();
        Err(Error::BusinessRefused { partition, refusal: sale::not_admitted_error(state) })
    }

    /// Returns the state of the reader's place if the reader may not see the dates and seats of a sale, and otherwise
    /// `None`. The state is `Unspecified` for a reader who has no place.
    pub(crate) async fn place_state_if_read_denied(
        &self,
        namespace: &str,
        sale: &str,
        SaleReader { user, line_token: token }: SaleReader<'_>,
        call: CallContext,
    ) -> Result<Option<PlaceState>, Error> {
        if (user.is_empty() && token.is_empty()) || !self.restricts_reads(namespace, sale, call).await? {
            return Ok(None);
        }
        let place_ref = match (user, token) {
            (PUBLIC_USER, "") => return Ok(Some(PlaceState::Unspecified)),
            // With an empty user, the token alone identifies the place.
            (PUBLIC_USER, _) => self.identify_place(namespace, sale, token, "")?,
            _ => self.identify_place(namespace, sale, token, user)?,
        };
        let state = Box::pin(self.newest_place_state(namespace, sale, place_ref.user, call)).await?;
        Ok(Some(state).filter(|state| *state != PlaceState::Active))
    }

    async fn restricts_reads(&self, namespace: &str, sale: &str, call: CallContext) -> Result<bool, Error> {
        let read = || async move {
            // Only the sale's settings are needed, so the user is empty.
            let (now, status) =
                self.query_line_status(self.node.partition_of(namespace, sale), namespace, sale, "", call).await?;
            let sale = status.map(|status| status.sale).filter(|sale| sale.state(now) != State::Closed);
            Ok(sale.and_then(|sale| sale.line).is_some_and(|line| line.restrict_reads))
        };
        self.in_memory_state.restricts_reads.get_or_read(&[namespace, sale], read).await
    }

    /// Returns the state of a user's newest place. Any replica can confirm that it is ACTIVE. Only the leader can deny
    /// it, because the user may have entered just now.
    async fn newest_place_state(
        &self,
        namespace: &str,
        sale: &str,
        user: String,
        call: CallContext,
    ) -> Result<PlaceState, Error> {
        let (now, status) =
            self.query_line_status(self.node.partition_of(namespace, sale), namespace, sale, &user, call).await?;
        if status.and_then(|status| status.place).is_some_and(|place| place.state_at(now) == PlaceState::Active) {
            return Ok(PlaceState::Active);
        }
        let sale_id = sale.to_owned();
        let user_id = user.clone();
        let request = v1::GetPlaceRequest { namespace: namespace.to_owned(), sale_id, user_id, ..Default::default() };
        // Generation 0 selects the user's newest place.
        let state = match self.read_place(namespace, &PlaceRef { user, created_generation: 0 }, &request, call).await {
            Err(error) if Reason::NotFound.matches(&error) => v1::PlaceState::Unspecified,
            place => place?.state(),
        };
        Ok(same_variant!(state, v1::PlaceState => PlaceState, [Unspecified, Waiting, Active, Completed, Expired]))
    }
}
