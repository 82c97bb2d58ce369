//! Who calls. The node that receives a call checks its caller; the nodes it forwards to trust that check.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::Extensions;
use http::request::Parts;
use node::error::Error;
use node::security::api_keys::{Key, Role, Scope, or_default};

use super::session_token::Token;

/// Who calls. The layer puts it into the extensions of a request.
#[derive(Clone, Debug, Default)]
pub enum Caller {
    /// Somebody who needs no key for this call.
    #[default]
    Anonymous,
    Key(Arc<Key>),
    /// Another node, on behalf of the key with this id; empty: of no key.
    Node(&'static str),
    /// A user whose session was checked.
    User(Arc<Token>),
    /// Somebody without a key, who may make public calls in these namespaces.
    Public(Arc<[String]>),
}

impl Caller {
    pub fn of(extensions: &Extensions) -> Caller {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Empty without a key.
    pub fn key_id(&self) -> &'static str {
        match self {
            Caller::Key(key) => key.id,
            Caller::Node(id) => id,
            Caller::Anonymous | Caller::User(_) | Caller::Public(_) => "",
        }
    }

    pub fn is_operator(&self) -> bool {
        matches!(self, Caller::Key(key) if key.role == Role::Operator)
    }

    /// Whether it is a person's phone or browser, and not a program of the business.
    pub fn is_customer(&self) -> bool {
        matches!(self, Caller::User(_) | Caller::Public(_))
    }

    /// Puts a user's own id into a field that names a user, and refuses another id.
    pub fn claim(&self, id: &mut String) -> Result<(), Error> {
        let Caller::User(token) = self else { return Ok(()) };
        if !id.is_empty() && *id != token.user {
            return Err(Error::Forbidden { why: "the request names another user than the session token".into() });
        }
        id.clone_from(&token.user);
        Ok(())
    }

    /// The limits of its key, if there are any.
    pub fn scope(&self) -> Option<&Scope> {
        let Caller::Key(key) = self else { return None };
        Some(&key.scope).filter(|scope| **scope != Scope::default())
    }

    /// Refuses a namespace that is not the caller's. The refusal is the same whether it exists or not.
    pub fn check_namespace(&self, namespace: &str) -> Result<(), Error> {
        let namespace = or_default(namespace);
        match self {
            Caller::Key(key) if !key.scope.has_namespace(namespace) => {
                Err(self.limited_to("namespaces", &key.scope.namespaces))
            }
            Caller::User(token) if token.namespace != namespace => {
                Err(Error::Forbidden { why: format!("the session token is for the namespace {}", token.namespace) })
            }
            Caller::Public(public) if !public.iter().any(|public| public == namespace) => {
                Err(Error::Unauthenticated { why: "no authorization, and the namespace is not public" })
            }
            _ => Ok(()),
        }
    }

    /// Refuses a call about the whole cluster if the key lists namespaces.
    pub fn check_all_namespaces(&self) -> Result<(), Error> {
        self.check_namespace("*")
    }

    /// Refuses unless the key allows one of these topics.
    pub fn check_any_topic(&self, topics: &[&str]) -> Result<(), Error> {
        match self.scope() {
            Some(scope) if !topics.iter().any(|topic| scope.has_topic(topic)) => {
                Err(self.limited_to("topics", &scope.topics))
            }
            _ => Ok(()),
        }
    }

    /// Refuses an executor that asks for work beyond its key.
    pub fn check_work(&self, namespace: &str, topics: &[String]) -> Result<(), Error> {
        self.check_namespace(namespace)?;
        topics.iter().try_for_each(|topic| self.check_any_topic(&[topic]))
    }

    fn limited_to(&self, what: &str, names: &[String]) -> Error {
        tracing::warn!(key = self.key_id(), limit = what, "a call was denied");
        Error::Forbidden { why: format!("the key {} is limited to these {what}: {}", self.key_id(), names.join(", ")) }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Caller, Infallible> {
        Ok(Caller::of(&parts.extensions))
    }
}
