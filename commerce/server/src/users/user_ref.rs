//! Parses logins (the names with which users sign in) and user ids, and maps each to its partition.

use bytes::Bytes;
use commerce_rules::users::{self, User};
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::validate::Violations;
use rpc::auth::session_token::{hash_slot_of_login_hash, hash_slot_of_user_id};
use scheduler::store::{Read, StoreError};

use super::UserHandler;

/// A reference to a user in a request.
#[derive(prost::Oneof)]
pub(super) enum UserRef {
    #[prost(string, tag = "2")]
    Id(String),
    /// The keyed hash of a login.
    #[prost(bytes = "bytes", tag = "3")]
    LoginHash(Bytes),
}

impl UserRef {
    pub fn read_user(&self, rows: &dyn Read, namespace: &str) -> Result<Option<User>, StoreError> {
        match self {
            UserRef::Id(id) => users::get(rows, namespace, id),
            UserRef::LoginHash(hash) => users::get_by_login_hash(rows, namespace, hash),
        }
    }
}

/// Asks for the id of a user. It is empty if there is no such user.
#[derive(prost::Message)]
pub(super) struct UserIdQuery {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(oneof = "UserRef", tags = "2, 3")]
    pub user_ref: Option<UserRef>,
}

impl Query for UserIdQuery {
    const NAME: &'static str = "users.id";
    type Response = String;

    async fn run(&self, replica: &Replica) -> Result<String, Error> {
        let Some(user_ref) = &self.user_ref else { return Ok(String::new()) };
        Ok(replica.read_few_rows_local(|rows| user_ref.read_user(rows, &self.namespace))?.unwrap_or_default().id)
    }
}

impl UserHandler {
    /// Returns the id of the user with this login or id. Returns `None` if there is none, or no replica responds.
    pub(crate) async fn find_user_id(&self, namespace: &str, id_or_login: &str, call: CallContext) -> Option<String> {
        let (user_ref, partition) = self.parse_id_or_login(namespace, id_or_login).ok()?;
        let query = UserIdQuery { namespace: namespace.to_owned(), user_ref: Some(user_ref) };
        self.node.query_partition(partition, &query, call).await.ok().filter(|id| !id.is_empty())
    }

    /// Validates a login, and returns its keyed hash and its partition.
    pub(super) fn login_hash_and_partition(
        &self,
        namespace: &str,
        field: &str,
        given: &str,
    ) -> Result<(Bytes, &Partition), Error> {
        let mut v = Violations::new();
        let login = v.check_and_normalize_single_line(field, given, 1..=128).to_lowercase();
        // Only a text in the form of a user id has a hash slot.
        v.require(hash_slot_of_user_id(&login).is_none(), field, || "expected a login, got a user id".into());
        v.into_result(())?;
        let hash = self.node.require_commerce_vault()?.keyed_hash(&["login", namespace], &login);
        let partition = self.node.partition_of_hash_slot(hash_slot_of_login_hash(&hash));
        Ok((hash, partition))
    }

    /// Parses a user id or a login, and returns it with its partition.
    pub(super) fn parse_id_or_login(&self, namespace: &str, given: &str) -> Result<(UserRef, &Partition), Error> {
        match hash_slot_of_user_id(given.trim()) {
            Some(slot) => Ok((UserRef::Id(given.trim().to_ascii_lowercase()), self.node.partition_of_hash_slot(slot))),
            None => self
                .login_hash_and_partition(namespace, "user", given)
                .map(|(hash, partition)| (UserRef::LoginHash(hash), partition)),
        }
    }
}

/// Generates a user id: the login's hash slot, followed by random digits. The login of an erased user cannot be derived
/// from it.
pub(super) fn generate_user_id(login_hash: &[u8]) -> String {
    format!("u_{:03x}{:029x}", hash_slot_of_login_hash(login_hash), rand::random::<u128>() >> 12)
}
