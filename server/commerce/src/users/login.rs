//! Signing up and logging in.

use bytes::Bytes;
use domain::users::{self, Kind, LogIn, Session, SignUp, User};
use node::call::Call;
use node::error::{Error, not_found};
use node::partition::Partition;
use proto::user::v1;
use rpc::auth::session_token::SessionToken;
use rpc::calls::AnyNodeHandler;

use super::{UserHandler, epoch, names, passwords};
use crate::times::proto_time;

impl AnyNodeHandler<v1::SignUpRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::SignUpRequest,
        call: Call,
    ) -> Result<v1::SignUpResponse, Error> {
        let (login, partition) = self.parse_login(namespace, "login", &message.login)?;
        let password =
            optional_password(&message.password, message.without_password)?.map(passwords::check_new).transpose()?;
        if let Some(response) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(response);
        }
        // This check only saves the cost of hashing. Apply decides between concurrent sign-ups.
        if partition.find(|rows| users::by_login(rows, namespace, &login)).await?.is_some() {
            return Err(Error::Domain { partition: partition.number(), refusal: users::login_taken() });
        }
        let password = match password {
            Some(password) => Some(self.memory.hasher.acquire(call).await?.hash(password).await?),
            None => None,
        };
        let sign_up = |session| Kind::SignUp(SignUp { login: login.clone(), password, session });
        let session = self.open_session(partition, namespace, names::new_id(&login), sign_up).await?;
        self.memory.throttle.reset(&login);
        Ok(v1::SignUpResponse { session: Some(session) })
    }
}

impl AnyNodeHandler<v1::LogInRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::LogInRequest,
        call: Call,
    ) -> Result<v1::LogInResponse, Error> {
        let (login, partition) = self.parse_login(namespace, "login", &message.login)?;
        let password =
            optional_password(&message.password, message.without_password)?.map(passwords::normalize).transpose()?;
        if let Some(response) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let stored = partition.find(|rows| users::by_login(rows, namespace, &login)).await?;
        let (id, verified) = match password {
            Some(password) => {
                self.verify_password(&login, stored, password, call).await.map(|user| (user.id, user.password))?
            }
            None => (stored.ok_or_else(|| not_found(partition.number(), "user"))?.id, None),
        };
        let log_in = |session| Kind::LogIn(LogIn { session, verified });
        Ok(v1::LogInResponse { session: Some(self.open_session(partition, namespace, id, log_in).await?) })
    }
}

impl UserHandler {
    async fn verify_password(
        &self,
        login: &Bytes,
        user: Option<User>,
        password: String,
        call: Call,
    ) -> Result<User, Error> {
        let throttle = &self.memory.throttle;
        let clock = self.node.clock();
        throttle.check(login, clock.mono())?;
        let permit = self.memory.hasher.acquire(call).await?;
        throttle.count(login, clock.mono())?;
        let is_correct = permit.verify(password, user.as_ref().and_then(|user| user.password.clone())).await?;
        let user =
            user.filter(|_| is_correct).ok_or(Error::Unauthenticated { why: "the login or the password is wrong" })?;
        throttle.reset(login);
        Ok(user)
    }

    async fn open_session(
        &self,
        partition: &Partition,
        namespace: &str,
        user_id: String,
        command: impl FnOnce(Session) -> Kind,
    ) -> Result<v1::Session, Error> {
        let token = SessionToken::generate(namespace, &user_id);
        let session = Session { hash: SessionToken::hash(&token), epoch: epoch(&partition.replica()?)?, expires_at: 0 };
        let user = self.change_user(partition, namespace, &user_id, command(session)).await?.user;
        let expires_at = user.sessions.last().map(|session| proto_time(session.expires_at));
        Ok(v1::Session { user_id, token, expires_at })
    }
}

/// Returns the password, or `None` with `without_password`. An empty password never means "no password", because a
/// service may forward any input from its form.
fn optional_password(password: &str, without_password: bool) -> Result<Option<&str>, Error> {
    if without_password && !password.is_empty() {
        return Err(Error::invalid("password", "expected no value when without_password is set"));
    }
    Ok((!without_password).then_some(password))
}
