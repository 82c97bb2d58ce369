//! `bosingak product`: manages the products that can be sent as gifts.

use clap::{Args, Subcommand, ValueEnum};
use proto::product::v1::{CodeForm, GetProductRequest, ListProductsRequest, Product, PutProductRequest};

use crate::common::failure::Failure;
use crate::common::omissions::{self, Omission, OmissionRules};
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{ConfirmOption, Context, money, paging, plural};

/// A put replaces the whole product. These rules find the stored settings that it would reset by omitting them.
const OMISSION_RULES: OmissionRules = OmissionRules {
    response_only_fields: &["version"],
    defaults: &[("validDays", "30"), ("codeForm", r#""CODE_FORM_BASE32""#), ("onSale", "true"), ("remindHour", "10")],
    messages_absent_if_empty: &[],
};

#[derive(Subcommand)]
pub enum ProductSubcommand {
    /// Creates or replaces a product. Gifts that are already reserved keep the previous version.
    ///
    /// An omitted setting is reset to its default. On a terminal, the command asks first.
    Put(Box<PutOptions>),
    /// Shows a product.
    Get {
        /// The id of the product.
        id: String,
    },
    /// Lists products in order of partition and id.
    List {
        #[command(flatten)]
        limit: paging::LimitOption,
    },
}

#[derive(Args)]
pub struct PutOptions {
    /// The id of the product: 1 to 64 characters of `[A-Za-z0-9._-]`.
    id: String,
    /// The display name.
    #[arg(long)]
    name: String,
    /// The name of the brand.
    #[arg(long)]
    brand: String,
    /// The price in won.
    #[arg(long, value_name = "WON", value_parser = money::parse)]
    price: u64,
    /// The days for which a gift is valid, not counting the day it is sent; 0 means the default, 30.
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(0..=3_650))]
    valid_days: Option<u32>,
    /// The https:// URL of a picture.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "URL")]
    image_url: String,
    /// The format of the gift codes.
    #[arg(long, value_enum, default_value_t = CodeFormat::Base32)]
    code_form: CodeFormat,
    /// Rejects new gifts of this product.
    #[arg(long)]
    off_sale: bool,
    /// The days before expiry on which the recipient is reminded, in descending order and below --valid-days (default:
    /// 3,1). "" turns reminders off.
    #[arg(long, value_name = "DAYS", value_parser = parse_days)]
    remind_days: Vec<ReminderDays>,
    /// The hour of the reminders in the recipient's time zone, 0 to 23 (default: 10).
    #[arg(long, value_name = "HOUR")]
    remind_hour: Option<u32>,
    /// The topic of the triggers that notify your business when a gift changes (default: none).
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TOPIC")]
    topic: String,
    /// Fails if the stored version differs from this one.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
    expected: u64,
    #[command(flatten)]
    confirm: ConfirmOption,
}

/// The format of gift codes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum CodeFormat {
    /// 16 letters and digits.
    Base32,
    /// 20 digits.
    Digits,
}

pub async fn run(context: &mut Context, subcommand: ProductSubcommand) -> Result<u8, Failure> {
    match subcommand {
        ProductSubcommand::Put(options) => put(context, *options).await?,
        ProductSubcommand::Get { id } => {
            let product = context.client.get_product(GetProductRequest { id, ..Default::default() }).await?;
            context.out.print_json_or_fields(&product, &detail_fields(&product))?;
        }
        ProductSubcommand::List { limit } => {
            let limit = limit.for_output(&context.out);
            let request = ListProductsRequest { page_size: paging::page_size_for_limit(limit), ..Default::default() };
            let products = context.client.list_all_products(request);
            paging::print_stream(&mut context.out, "products", products, limit, table).await?;
        }
    }
    Ok(0)
}

async fn put(context: &mut Context, options: PutOptions) -> Result<(), Failure> {
    let confirm = options.confirm;
    let get_request = GetProductRequest { id: options.id.clone(), ..Default::default() };
    let mut request = put_request(options);
    // The read is rejected if, for example, the product does not exist yet.
    let stored = omissions::none_if_read_rejected(context.client.get_product(get_request).await)?;
    let version = stored.as_ref().map_or(0, |stored| stored.version);
    let omitted = match stored.zip(request.product.as_ref()) {
        Some((stored, product)) => omitted_settings(stored, product)?,
        None => Vec::new(),
    };
    // The last argument tells the user how to keep the settings.
    let dropped_settings = omissions::confirm_dropping_if_interactive(
        confirm,
        context.out.format,
        &omitted,
        "the same with the options of these settings",
    )?;
    // A confirmation holds only for the version that was shown.
    request.expected_version = dropped_settings.version_to_require(request.expected_version, version);
    let product = context.client.put_product(request).await?;
    // This warns only if the user has not confirmed at the prompt.
    dropped_settings.warn_unless_confirmed(context.out.format);
    let id = escape_controls(&product.id);
    let version = product.version;
    let availability = if product.on_sale { "on sale" } else { "not on sale" };
    let price = money::format_won(product.price_won);
    context.out.print_json_or_line(&product, &format!("{id} is {availability} for {price}, version {version}"))
}

/// Returns the settings of `stored` that `request` resets.
fn omitted_settings(mut stored: Product, request: &Product) -> Result<Vec<Omission>, Failure> {
    // An empty list means no reminders in a response, but the default in a request: 3 days and 1 day before expiry.
    // Convert the stored list to the form of a request, in which `[proto::NONE]` means no reminders.
    if [3, 1].iter().filter(|days| **days < stored.valid_days).eq(&stored.remind_days) {
        stored.remind_days.clear();
    } else if stored.remind_days.is_empty() {
        stored.remind_days.push(proto::NONE);
    }
    omissions::find_omissions(&stored, request, &OMISSION_RULES)
}

/// One value of `--remind-days`.
type ReminderDays = Vec<u32>;

fn parse_days(text: &str) -> Result<ReminderDays, &'static str> {
    let text = input::text::fold_lookalikes_and_trim(text);
    let days = text.split([',', ' ']).filter(|day| !day.is_empty());
    days.map(|day| day.parse().map_err(|_| "expected numbers of days such as 3,1")).collect()
}

fn put_request(options: PutOptions) -> PutProductRequest {
    let code_form = match options.code_form {
        CodeFormat::Base32 => CodeForm::Base32,
        CodeFormat::Digits => CodeForm::Digits,
    };
    let product = Product {
        id: options.id,
        // Only responses use this field.
        version: 0,
        name: options.name,
        brand: options.brand,
        price_won: options.price,
        valid_days: options.valid_days.unwrap_or_default(),
        image_url: options.image_url,
        code_form: code_form.into(),
        on_sale: !options.off_sale,
        // `--remind-days ""` turns reminders off. An empty list in the request would mean the default.
        remind_days: if options.remind_days == [ReminderDays::new()] {
            vec![proto::NONE]
        } else {
            options.remind_days.concat()
        },
        remind_hour: options.remind_hour,
        topic: options.topic,
    };
    PutProductRequest { product: Some(product), expected_version: options.expected, ..Default::default() }
}

fn table(products: &[Product]) -> Table {
    let mut table = Table::new(&["ID", "BRAND", "NAME", "PRICE", "DAYS", "ON SALE", "VERSION"]);
    for product in products {
        table.add_row([
            product.id.clone(),
            truncate_to_width(&escape_controls(&product.brand), 20),
            truncate_to_width(&escape_controls(&product.name), 40),
            money::format_won(product.price_won),
            product.valid_days.to_string(),
            if product.on_sale { "yes" } else { "no" }.to_owned(),
            product.version.to_string(),
        ]);
    }
    table
}

fn detail_fields(product: &Product) -> Vec<(&'static str, String)> {
    let days: Vec<String> = product.remind_days.iter().map(|day| format!("D-{day}")).collect();
    let hour = product.remind_hour.map(|hour| format!(" at {hour}:00")).unwrap_or_default();
    let reminders = if days.is_empty() { String::new() } else { format!("{}{hour}", days.join(", ")) };
    vec![
        ("ID", escape_controls(&product.id)),
        ("BRAND", escape_controls(&product.brand)),
        ("NAME", escape_controls(&product.name)),
        ("PRICE", money::format_won(product.price_won)),
        ("VALID", plural(product.valid_days, "day")),
        ("REMINDERS", reminders),
        ("CODES", product.code_form().as_str_name().trim_start_matches("CODE_FORM_").to_lowercase()),
        ("IMAGE", escape_controls(&product.image_url)),
        ("TOPIC", escape_controls(&product.topic)),
        ("ON SALE", if product.on_sale { "yes" } else { "no" }.to_owned()),
        ("VERSION", product.version.to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_reports_the_settings_that_return_to_their_defaults() {
        let request = Product { on_sale: true, code_form: CodeForm::Base32.into(), ..Product::default() };
        let plain =
            Product { version: 2, valid_days: 30, remind_days: vec![3, 1], remind_hour: Some(10), ..request.clone() };
        let lost = |stored| omissions::join_with_commas(&omitted_settings(stored, &request).expect("compared"));
        assert_eq!(lost(plain.clone()), "");
        let code_form = CodeForm::Digits.into();
        let remind_days = Vec::new();
        let own = Product { on_sale: false, code_form, remind_days, remind_hour: Some(0), topic: "t".into(), ..plain };
        assert_eq!(lost(own), r#"codeForm="CODE_FORM_DIGITS", onSale=false, remindDays, remindHour=0, topic="t""#);
    }

    #[test]
    fn prices_are_won_and_wide_letters_line_up() {
        let product = Product {
            id: "coffee".into(),
            version: 3,
            name: "아메리카노".into(),
            brand: "별다방".into(),
            price_won: 4_500,
            valid_days: 30,
            on_sale: true,
            remind_days: vec![3, 1],
            remind_hour: Some(10),
            topic: "gift-events".into(),
            ..Product::default()
        };
        let expected = "ID      BRAND   NAME        PRICE      DAYS  ON SALE  VERSION\n\
                        coffee  별다방  아메리카노  4,500 won  30    yes      3\n";
        assert_eq!(table(std::slice::from_ref(&product)).to_string(), expected);
        assert!(detail_fields(&product).contains(&("REMINDERS", "D-3, D-1 at 10:00".to_owned())));
        assert!(detail_fields(&product).contains(&("TOPIC", "gift-events".to_owned())));
    }
}
