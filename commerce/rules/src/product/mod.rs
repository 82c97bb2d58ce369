//! Products that can be given as gifts. A gift copies its product, so changing a product does not change gifts.

use business::{Context, Refusal, stored, text};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use crate::base::apply_rules::ApplyRule;
use crate::base::{event, keys};
use crate::payment;

/// The maximum length of a name, in characters.
pub const NAME_CHARS_MAX: usize = 100;
/// The maximum length of a brand, in characters.
pub const BRAND_CHARS_MAX: usize = 60;

/// The longest validity of a gift's code: ten years. Together with the rest of the day of sending, it is within the
/// limit on how far ahead a trigger can be due.
pub const VALID_DAYS_MAX: u32 = 3_650;

/// The format of the redemption codes of a product's gifts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum CodeForm {
    /// 16 characters of Crockford's base32.
    Base32 = 0,
    /// 20 digits, for shops whose terminals have no letters.
    Digits = 1,
}

/// A product.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Product {
    /// 1..64 characters of `[A-Za-z0-9._-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Grows with every change.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// 1..100 characters.
    #[prost(string, tag = "3")]
    pub name: String,
    /// 1..60 characters.
    #[prost(string, tag = "4")]
    pub brand: String,
    #[prost(uint64, tag = "5")]
    pub price_won: u64,
    /// The number of days that a gift's code is valid, not counting the day of sending.
    #[prost(uint32, tag = "6")]
    pub valid_days: u32,
    /// The address of a picture, or empty.
    #[prost(string, tag = "7")]
    pub image_url: String,
    #[prost(enumeration = "CodeForm", tag = "8")]
    pub code_form: i32,
    /// Whether senders can order new gifts of it.
    #[prost(bool, tag = "9")]
    pub on_sale: bool,
    /// The reminders, in days before the expiry and in descending order; at most 8.
    #[prost(uint32, repeated, tag = "10")]
    pub remind_days: Vec<u32>,
    /// The hour of the reminders in the recipient's time zone: 0..23.
    #[prost(uint32, tag = "11")]
    pub remind_hour: u32,
    /// The topic that gets a trigger when one of its gifts changes state or is transferred. Empty for none.
    #[prost(string, tag = "12")]
    pub topic: String,
}

/// Creates or replaces a product.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutProduct {
    /// The new content. Its version is ignored.
    #[prost(message, optional, tag = "1")]
    pub product: Option<Product>,
    /// The version to replace; 0 matches any.
    #[prost(uint64, tag = "2")]
    pub expected_version: u64,
}

pub(crate) fn put(cx: &mut Context, command: PutProduct) -> Result<Product, DomainError> {
    let mut product = normalize_and_check(cx, command.product)?;
    let key = keys::product(cx.namespace(), &product.id);
    let before: Option<Product> = cx.get("product", &key)?;
    let stored_version = before.as_ref().map_or(0, |before| before.version);
    product.version = stored_version;
    if before.as_ref() == Some(&product) {
        // Nothing changes, so this may be a duplicate request.
        return Ok(product);
    }
    if command.expected_version != 0 && command.expected_version != stored_version {
        return Err(Refusal::version_mismatch(stored_version).into());
    }
    product.version = stored_version + 1;
    cx.put(&key, &product)?;
    Ok(product)
}

/// Validates the product in a command, and returns it as the feature level in force stores it.
pub(crate) fn normalize_and_check(cx: &Context, product: Option<Product>) -> Result<Product, Refusal> {
    // The second argument of `invalid` is what the field was expected to be.
    let mut product = product.ok_or_else(|| Refusal::invalid("product", "present"))?;
    if !cx.has(ApplyRule::ProductTopics) {
        // Older replicas do not know the field. The server never proposes it at this level.
        product.topic.clear();
    }
    check(&product)?;
    Ok(product)
}

/// Validates a product.
pub fn check(product: &Product) -> Result<(), Refusal> {
    let require = |is_valid: bool, field: &str, expected: &str| match is_valid {
        true => Ok(()),
        false => Err(Refusal::invalid(format!("product.{field}"), expected)),
    };
    let has_valid_id_chars = product.id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    require(has_valid_id_chars && (1..=64).contains(&product.id.len()), "id", "1..64 characters of [A-Za-z0-9._-]")?;
    require(
        !product.name.is_empty() && text::fits_code_point_limit(&product.name, NAME_CHARS_MAX),
        "name",
        "1..100 characters",
    )?;
    require(
        !product.brand.is_empty() && text::fits_code_point_limit(&product.brand, BRAND_CHARS_MAX),
        "brand",
        "1..60 characters",
    )?;
    require((1..=payment::PAYMENT_WON_MAX).contains(&product.price_won), "price_won", "1..100,000,000")?;
    require((1..=VALID_DAYS_MAX).contains(&product.valid_days), "valid_days", "1..3,650")?;
    let is_https_or_empty = product.image_url.is_empty() || product.image_url.starts_with("https://");
    require(
        is_https_or_empty && product.image_url.len() <= 2_048,
        "image_url",
        "an https:// address of at most 2,048 bytes, or none",
    )?;
    require(CodeForm::try_from(product.code_form).is_ok(), "code_form", "BASE32 or DIGITS")?;
    let is_descending = product.remind_days.is_sorted_by(|far, near| far > near);
    let is_within_validity = product.remind_days.iter().all(|days| (1..product.valid_days).contains(days));
    require(
        product.remind_days.len() <= 8 && is_descending && is_within_validity,
        "remind_days",
        "at most 8 numbers of days, falling, each 1 or more and less than valid_days",
    )?;
    require(product.remind_hour <= 23, "remind_hour", "0..23")?;
    event::check_optional_topic("product.topic", &product.topic)
}

/// Returns the product with this id.
pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Product>, StoreError> {
    stored::read(rows, "product", &keys::product(namespace, id))
}

/// Returns at most `max` products whose ids follow `after`, in order.
pub fn list(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Product>, StoreError> {
    let (mut from, to) = keys::namespace_range(keys::PRODUCT, namespace);
    if !after.is_empty() {
        from = keys::product(namespace, after);
        // This gives the first key after that of `after`.
        from.push(0);
    }
    stored::scan(rows, "product", &from, &to, max)
}
