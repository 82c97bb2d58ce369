//! Values shared by the tests of the adapter for SOLAPI, a Korean message provider.

use std::time::Duration;

use serde_json::Value;

use super::body::MessageBody;
use super::{Config, Solapi};
use crate::address::Address;
use crate::endpoint::HttpResponse;
use crate::message::{Language, Link, Message, Template};

pub(super) fn test_account() -> Solapi {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "SECRET").expect("written");
    Solapi::new(Config::new("KEY", secret, "02-123-4567")).expect("an account")
}

pub(super) fn message() -> Message {
    Message {
        to: Address::phone("010-1234-5678").expect("a number"),
        title: "선물이 도착했어요".into(),
        body: "보신각님의 선물".into(),
        link: Some(Link { label: "선물 받기".into(), url: "https://gift.example/g/abc".into() }),
        template: Some(Template { id: "GIFT01".into(), variables: [("name".into(), "보신각".into())].into() }),
        idempotency_key: "gift-1".into(),
        language: Language::Korean,
    }
}

/// Returns the JSON that SOLAPI receives.
pub(super) fn request_json(body: MessageBody) -> Value {
    serde_json::to_value(body).expect("JSON")
}

pub(super) fn http_response(status: u16, retry_after: Option<Duration>, body: &str) -> HttpResponse {
    HttpResponse { status, retry_after, body: body.as_bytes().to_vec() }
}

pub(super) fn recipient() -> Address {
    Address::phone("010-1234-5678").expect("a number")
}
