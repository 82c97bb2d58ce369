//! Converts products between their stored form and the public protocol.

use commerce_rules::product::{CodeForm, Product};
use proto::product::v1;

/// The default number of days for which a gift is valid.
const DEFAULT_VALID_DAYS: u32 = 30;
/// The default reminder days, counted back from a gift's last valid day.
const DEFAULT_REMIND_DAYS: [u32; 2] = [3, 1];
/// The default local hour of reminders.
const DEFAULT_REMIND_HOUR: u32 = 10;

/// Returns the stored form of a product, with defaults filled in.
pub(crate) fn product_from_proto(product: v1::Product) -> Product {
    let valid_days = if product.valid_days == 0 { DEFAULT_VALID_DAYS } else { product.valid_days };
    let remind_days = match product.remind_days[..] {
        // A product with a version is a response that the caller sends back. There an empty list means no reminders.
        [] if product.version == 0 => DEFAULT_REMIND_DAYS.into_iter().filter(|days| *days < valid_days).collect(),
        // An empty list asks for the default, so this special value asks for no reminders.
        [proto::NONE] => Vec::new(),
        _ => product.remind_days,
    };
    let code_form = match v1::CodeForm::try_from(product.code_form) {
        Ok(v1::CodeForm::Unspecified | v1::CodeForm::Base32) => CodeForm::Base32.into(),
        Ok(v1::CodeForm::Digits) => CodeForm::Digits.into(),
        // Validation rejects this value later.
        Err(_) => i32::MAX,
    };
    Product {
        id: product.id,
        version: product.version,
        name: product.name,
        brand: product.brand,
        price_won: product.price_won,
        valid_days,
        image_url: product.image_url,
        code_form,
        on_sale: product.on_sale,
        remind_days,
        remind_hour: product.remind_hour.unwrap_or(DEFAULT_REMIND_HOUR),
        topic: product.topic,
    }
}

/// Converts a product to the protocol's type.
pub(crate) fn product_to_proto(product: Product) -> v1::Product {
    let code_form = match product.code_form() {
        CodeForm::Base32 => v1::CodeForm::Base32,
        CodeForm::Digits => v1::CodeForm::Digits,
    };
    v1::Product {
        code_form: code_form.into(),
        id: product.id,
        version: product.version,
        name: product.name,
        brand: product.brand,
        price_won: product.price_won,
        valid_days: product.valid_days,
        image_url: product.image_url,
        on_sale: product.on_sale,
        remind_days: product.remind_days,
        remind_hour: Some(product.remind_hour),
        topic: product.topic,
    }
}
