//! The caller's identity. The node that receives a call checks its caller; the nodes it forwards to trust that check.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::Extensions;
use http::request::Parts;
use node::error::Error;
use node::extension::BuiltInTopics;
use node::security::api_keys::{ApiKey, DeniableRight, KeyScope, Role, namespace_or_default};

use super::session_token::SessionToken;

/// The identity of a caller. `authenticate` puts it into the extensions of a request.
#[derive(Clone, Debug, Default)]
pub enum Caller {
    /// A caller that needs no key for this call.
    #[default]
    NoKeyRequired,
    ApiKey(Arc<ApiKey>),
    /// Another node, on behalf of the key with this id. The id is empty if the original caller had no key.
    Node(&'static str),
    /// A signed-in end user whose session token was checked.
    User(Arc<SessionToken>),
    /// A caller without a key, who may make public calls in these namespaces.
    Public(Arc<[String]>),
}

impl Caller {
    pub fn from_extensions(extensions: &Extensions) -> Caller {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Returns the id of the caller's key, or an empty string without a key.
    pub fn key_id(&self) -> &'static str {
        match self {
            Caller::ApiKey(key) => key.id,
            Caller::Node(id) => id,
            Caller::NoKeyRequired | Caller::User(_) | Caller::Public(_) => "",
        }
    }

    /// Returns the role of the caller's key, if it has one.
    pub fn role(&self) -> Option<Role> {
        let Caller::ApiKey(key) = self else { return None };
        Some(key.role)
    }

    pub fn is_operator(&self) -> bool {
        matches!(self, Caller::ApiKey(key) if key.role == Role::Operator)
    }

    pub fn is_inspector(&self) -> bool {
        self.role() == Some(Role::Inspector)
    }

    /// Returns whether the caller is an end user's app or browser, and not a back-end service.
    pub fn is_end_user(&self) -> bool {
        matches!(self, Caller::User(_) | Caller::Public(_))
    }

    /// Puts a signed-in user's id into a field that names a user. Rejects the id of another user.
    pub fn fill_or_check_user_id(&self, id: &mut String) -> Result<(), Error> {
        let Caller::User(token) = self else { return Ok(()) };
        if !id.is_empty() && *id != token.user_id {
            return Err(Error::ResourceDenied {
                why: "the user in the request is not the user of the session token".into(),
            });
        }
        id.clone_from(&token.user_id);
        Ok(())
    }

    /// Returns the namespace and topic restrictions of the caller's key, if it has any.
    pub fn api_key_scope(&self) -> Option<&KeyScope> {
        let Caller::ApiKey(key) = self else { return None };
        Some(&key.scope).filter(|scope| **scope != KeyScope::default())
    }

    /// Returns whether the caller's key is kept from some namespaces or topics.
    pub fn has_namespace_or_topic_limits(&self) -> bool {
        self.api_key_scope().is_some() || self.is_denied(DeniableRight::ReservedTopics)
    }

    /// Rejects a namespace that the caller may not use. The error does not reveal whether the namespace exists.
    pub fn check_namespace_access(&self, namespace: &str) -> Result<(), Error> {
        let namespace = namespace_or_default(namespace);
        match self {
            Caller::ApiKey(key) if !key.scope.allows_namespace(namespace) => {
                Err(Error::ResourceDenied { why: self.log_and_describe_denial("namespaces", &key.scope.namespaces) })
            }
            Caller::User(token) if token.namespace != namespace => Err(Error::ResourceDenied {
                why: format!("the session token is for the namespace {}", token.namespace),
            }),
            Caller::Public(public) if !public.iter().any(|public| public == namespace) => {
                Err(Error::Unauthenticated { why: "no authorization, and the namespace is not public" })
            }
            _ => Ok(()),
        }
    }

    /// Rejects a call about the whole cluster if the key is restricted to namespaces.
    pub fn check_allows_all_namespaces(&self) -> Result<(), Error> {
        // No key can list "*", so only a key without a list of namespaces passes.
        self.check_namespace_access("*")
    }

    /// Rejects the call unless the key allows one of these topics.
    pub fn check_allows_one_of_topics(&self, topics: &[&str]) -> Result<(), Error> {
        match self.api_key_scope() {
            Some(scope) if !topics.iter().any(|topic| scope.allows_topic(topic)) => {
                Err(Error::TopicDenied { why: self.log_and_describe_denial("topics", &scope.topics) })
            }
            _ => Ok(()),
        }
    }

    /// Rejects an executor's call unless its key may work on one of these topics.
    pub fn check_may_work_on_one_of(&self, built_in: BuiltInTopics, topics: &[&str]) -> Result<(), Error> {
        self.check_allows_one_of_topics(topics)?;
        if topics.iter().all(|topic| built_in.is_reservable(topic)) {
            let action = "work on the topics that are reserved for payments, gifts and their notifications; such a \
                          worker needs a key from `bosingak api-key new --allow reserved-topics`";
            self.check_right(DeniableRight::ReservedTopics, action)?;
        }
        Ok(())
    }

    /// Rejects an executor that asks for a namespace or topic that its key does not allow.
    pub fn check_subscription_access(
        &self,
        built_in: BuiltInTopics,
        namespace: &str,
        topics: &[String],
    ) -> Result<(), Error> {
        self.check_namespace_access(namespace)?;
        topics.iter().try_for_each(|topic| self.check_may_work_on_one_of(built_in, &[topic]))
    }

    /// Logs a denial, and returns its text for the caller.
    fn log_and_describe_denial(&self, scope_kind: &str, names: &[String]) -> String {
        tracing::warn!(key = self.key_id(), limit = scope_kind, "a call was denied");
        format!("the key {} is limited to these {scope_kind}: {}", self.key_id(), names.join(", "))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Caller, Infallible> {
        Ok(Caller::from_extensions(&parts.extensions))
    }
}
