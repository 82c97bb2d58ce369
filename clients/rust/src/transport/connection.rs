//! A connection to a node that adds the API key to every call.

use std::fmt;

use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::error::Error;

pub(crate) type Connection = InterceptedService<Channel, ApiKeyInterceptor>;

/// An interceptor that sends the API key (see the server's `api.keys_file`). Its `Debug` output hides the key.
#[derive(Clone, Default)]
pub(crate) struct ApiKeyInterceptor(Option<MetadataValue<Ascii>>);

impl ApiKeyInterceptor {
    /// Parses `ID.SECRET`.
    pub(crate) fn new(text: &str) -> Result<ApiKeyInterceptor, Error> {
        let invalid = || Error::invalid("api_key", "expected ID.SECRET");
        let text = text.trim();
        let (id, secret) = text.split_once('.').ok_or_else(invalid)?;
        if id.is_empty() || secret.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(invalid());
        }
        let mut value = MetadataValue::try_from(format!("Bearer {text}")).map_err(|_| invalid())?;
        value.set_sensitive(true);
        Ok(ApiKeyInterceptor(Some(value)))
    }
}

impl fmt::Debug for ApiKeyInterceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "ApiKey" } else { "NoApiKey" })
    }
}

impl Interceptor for ApiKeyInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_sent_and_never_printed() {
        let mut key = ApiKeyInterceptor::new(" orders.s3cret\n").expect("a key");
        assert!(!format!("{key:?}").contains("s3cret"));
        let request = key.call(Request::new(())).expect("sent");
        let shown = request.metadata().get("authorization").expect("shown");
        assert_eq!(shown, "Bearer orders.s3cret");
        assert!(shown.is_sensitive());
        assert!(ApiKeyInterceptor::default().call(Request::new(())).expect("sent").metadata().is_empty());
        for wrong in ["", "orders", ".s3cret", "orders.", "orders.s3 cret", "주문.비밀"] {
            let error = ApiKeyInterceptor::new(wrong).expect_err(wrong).to_string();
            assert!(error.starts_with("api_key: ") && !error.contains("s3"), "{error}");
        }
    }
}
