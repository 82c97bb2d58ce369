//! Counts a declared call in the account of its namespace.

use bytes::Bytes;
use prost::Message;

use super::CheckedCall;

/// The namespace of a request, which is always field 1. Decoding only this field copies nothing.
#[derive(Message)]
struct NamespaceField {
    #[prost(bytes = "bytes", tag = "1")]
    namespace: Bytes,
}

impl CheckedCall<'_> {
    /// Counts the call, or each item of a batch. A call about the whole cluster belongs to no namespace.
    pub(super) fn count(self, message: &Bytes) {
        let count = |namespace: &str| self.gateway.node.fairness().count_call(namespace, self.call.forwarded);
        let has_namespace_field = matches!(self.handler.namespace_of_request(&Bytes::new()), Ok(Some(_)));
        if let Some(namespaces) = self.gateway.hooks.namespaces_of_batch(self.handler.declaration, message) {
            namespaces.iter().for_each(|namespace| count(namespace));
        } else if has_namespace_field && let Ok(field) = NamespaceField::decode(message.clone()) {
            count(&String::from_utf8_lossy(&field.namespace));
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_declared_request_has_its_namespace_in_field_1() {
        for call in proto::calls::CALLS {
            let field = crate::calls::method_descriptor(call.path).input().get_field_by_name("namespace");
            assert!(field.is_none_or(|field| field.number() == 1), "{}", call.path);
        }
    }
}
