//! The setting `restrict_reads` of a line: users need an ACTIVE place to read dates and seats.

use domain::sale::{self, PlaceState, State};
use node::call::Call;
use node::error::Error;
use node::wire::status::Reason;
use proto::sale::v1;
use rpc::auth::caller::Caller;

use super::token::Holder;
use crate::sale::SaleHandler;

/// Stands for a caller without a key or a session. No user id has a space.
const PUBLIC: &str = "public caller";

/// The user for whom a request reads. Both fields are empty if the seller reads.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub user: &'a str,
    pub token: &'a str,
}

/// Fills the field `user_id` of a customer's request, so that it cannot pass for the seller's or another user's.
pub(crate) fn claim(caller: &Caller, user_id: &mut String) -> Result<(), Error> {
    if matches!(caller, Caller::Public(_)) {
        PUBLIC.clone_into(user_id);
    }
    caller.bind_user_id(user_id)
}

impl SaleHandler {
    /// Rejects a reader who may not see the dates and seats of a sale.
    pub(crate) async fn check_reader(
        &self,
        namespace: &str,
        sale: &str,
        reader: Reader<'_>,
        call: Call,
    ) -> Result<(), Error> {
        let Some(state) = self.hidden_from(namespace, sale, reader, call).await? else { return Ok(()) };
        let partition = self.node.partition_of(namespace, sale).number();
        Err(Error::Domain { partition, refusal: sale::not_admitted(state) })
    }

    /// Returns the state of the reader's place, if the reader may not see the dates and seats of a sale.
    pub(crate) async fn hidden_from(
        &self,
        namespace: &str,
        sale: &str,
        Reader { user, token }: Reader<'_>,
        call: Call,
    ) -> Result<Option<PlaceState>, Error> {
        if (user.is_empty() && token.is_empty()) || !self.restricts_reads(namespace, sale, call).await? {
            return Ok(None);
        }
        let holder = match (user, token) {
            (PUBLIC, "") => return Ok(Some(PlaceState::Unspecified)),
            (PUBLIC, _) => self.holder(namespace, sale, token, "")?,
            _ => self.holder(namespace, sale, token, user)?,
        };
        let state = Box::pin(self.newest_state(namespace, sale, holder.user, call)).await?;
        Ok(Some(state).filter(|state| *state != PlaceState::Active))
    }

    async fn restricts_reads(&self, namespace: &str, sale: &str, call: Call) -> Result<bool, Error> {
        let read = || async move {
            let (now, found) =
                self.find_place(self.node.partition_of(namespace, sale), namespace, sale, "", call).await?;
            let sale = found.map(|found| found.sale).filter(|sale| sale.state(now) != State::Closed);
            Ok(sale.and_then(|sale| sale.line).is_some_and(|line| line.restrict_reads))
        };
        self.memory.restricted.get(&[namespace, sale], read).await
    }

    /// Returns the state of a user's newest place. Any replica can confirm that it is ACTIVE. Only the leader can deny
    /// it, because the user may have entered just now.
    async fn newest_state(&self, namespace: &str, sale: &str, user: String, call: Call) -> Result<PlaceState, Error> {
        let (now, found) =
            self.find_place(self.node.partition_of(namespace, sale), namespace, sale, &user, call).await?;
        if found.and_then(|found| found.place).is_some_and(|place| place.state_at(now) == PlaceState::Active) {
            return Ok(PlaceState::Active);
        }
        let (sale_id, user_id) = (sale.to_owned(), user.clone());
        let request = v1::GetPlaceRequest { namespace: namespace.to_owned(), sale_id, user_id, ..Default::default() };
        let state = match self.read_place(namespace, &Holder { user, made: 0 }, &request, call).await {
            Err(error) if Reason::NotFound.is_of(&error) => v1::PlaceState::Unspecified,
            place => place?.state(),
        };
        Ok(same_variant!(state, v1::PlaceState => PlaceState, [Unspecified, Waiting, Active, Completed, Expired]))
    }
}
