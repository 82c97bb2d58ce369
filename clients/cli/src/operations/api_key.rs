//! `bosingak api-key`: creates and lists API keys, and creates node secrets.

use std::path::{Path, PathBuf};

use clap::{Subcommand, ValueEnum};
use serde_json::{Value, json};
use tls::{ApiKey, new_secret};

use crate::common::failure::Failure;
use crate::common::output::Output;
use crate::common::table::Table;

/// The longest name of a namespace, topic or shop.
const NAME_CHARS_MAX: usize = 64;
/// The fields of a key that `list` prints. The hash is not among them.
const LISTED_FIELDS: [&str; 8] = ["id", "role", "namespaces", "topics", "shop", "deny", "allow", "subject"];

#[derive(Subcommand)]
pub enum ApiKeySubcommand {
    /// Creates an API key, and prints its entry for api.keys_file on the nodes. Works offline.
    New {
        /// The key's name in logs: a to z, 0 to 9, - and _.
        id: String,
        /// The role, which determines the calls that the key may make.
        #[arg(long, value_enum)]
        role: Role,
        /// Restricts the key to these namespaces, separated by commas.
        #[arg(long, value_delimiter = ',')]
        namespaces: Vec<String>,
        /// Restricts the key of an executor or a marketer to these topics, such as 'payment.*', separated by commas.
        #[arg(long, value_delimiter = ',')]
        topics: Vec<String>,
        /// Binds a shop's key to this shop: it can use vouchers and redeem gifts only under that name.
        #[arg(long)]
        shop: Option<String>,
        /// Gives the key these dangerous rights, separated by commas. It is denied the others.
        #[arg(long, value_enum, value_delimiter = ',', value_name = "RIGHTS")]
        allow: Vec<DangerousRight>,
        /// A folder created by `bosingak setup`. Writes ID.access there, and adds the key to the keys file of every
        /// node.
        #[arg(long = "in", value_name = "FOLDER")]
        folder: Option<PathBuf>,
    },
    /// Lists the keys of a keys file, with their roles, limits and rights. Works offline.
    List {
        /// The api.keys_file of a node.
        file: PathBuf,
    },
    /// Creates a secret with which nodes authenticate each other, for node_secrets in api.keys_file. Works offline.
    NodeSecret,
}

/// The role of a key. The server defines which calls each role may make.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Role {
    /// Makes any call.
    Operator,
    /// Schedules, cancels, reserves and reads, as your application does.
    Service,
    /// Receives deliveries and reports their results.
    Executor,
    /// Has the rights of both service and executor, for a program that schedules and runs jobs.
    Application,
    /// Redeems gift codes and vouchers.
    Shop,
    /// Reads the cluster status, forecast, topics, products, shops, ledger and metrics, but no personal data.
    Reader,
    /// Reads what a reader can, and also triggers, dead letters, series and calendars. Changes nothing.
    Inspector,
    /// Runs sales, and imports triggers into the topics of its key.
    Marketer,
    /// Finds, resends and refunds the gifts and orders of customers.
    Support,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Role::Operator => "operator",
            Role::Service => "service",
            Role::Executor => "executor",
            Role::Application => "application",
            Role::Shop => "shop",
            Role::Reader => "reader",
            Role::Inspector => "inspector",
            Role::Marketer => "marketer",
            Role::Support => "support",
        }
    }
}

/// A right that a new key has only if it is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DangerousRight {
    /// For support: reading names, addresses and messages without masks, and listing all gifts or orders. For an
    /// inspector: reading payloads, outputs and errors.
    FullData,
    /// For support: refunding a gift that was sent, and ignoring the terms when an order is cancelled.
    RefundsBeyondTerms,
    /// For an executor or an application: working on the topics of payments, gifts and their notifications. A key with
    /// --topics has those that it lists.
    ReservedTopics,
}

impl DangerousRight {
    fn name(self) -> &'static str {
        match self {
            DangerousRight::FullData => "full-data",
            DangerousRight::RefundsBeyondTerms => "refunds-beyond-terms",
            DangerousRight::ReservedTopics => "reserved-topics",
        }
    }

    /// Returns the rights that a key of this role has unless its entry denies them.
    fn of_role(role: Role) -> &'static [DangerousRight] {
        match role {
            Role::Support => &[DangerousRight::FullData, DangerousRight::RefundsBeyondTerms],
            Role::Inspector => &[DangerousRight::FullData],
            Role::Executor | Role::Application => &[DangerousRight::ReservedTopics],
            _ => &[],
        }
    }
}

/// Runs the command without a server.
pub fn run(out: &mut Output, subcommand: ApiKeySubcommand) -> Result<(), Failure> {
    match subcommand {
        ApiKeySubcommand::New { id, role, namespaces, topics, shop, allow, folder } => {
            check_id(&id)?;
            let [namespaces, topics] = [namespaces, topics]
                .map(|list| list.iter().map(|name| input::text::fold_lookalikes_and_trim(name)).collect::<Vec<_>>());
            check_scope(role, &namespaces, &topics)?;
            let shop = shop.map(|shop| validate_shop_name(role, &shop)).transpose()?;
            let mut key = ApiKey { namespaces, topics, shop, ..ApiKey::new(&id, role.name()) };
            assign_rights(&mut key, role, &allow)?;
            if let Some(folder) = folder {
                return crate::operations::setup::add_api_key(out, &folder, &key);
            }
            print_key(out, &key)
        }
        ApiKeySubcommand::List { file } => list(out, &file),
        ApiKeySubcommand::NodeSecret if out.is_json() => out.write_json(&json!({ "nodeSecret": new_secret() })),
        ApiKeySubcommand::NodeSecret => out.write_line(&format!("node_secrets = [\"{}\"]", new_secret())),
    }
}

fn check_id(id: &str) -> Result<(), Failure> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_';
    if id.is_empty() || id.len() > 64 || !id.chars().all(is_allowed) || id == "node" {
        let message = format!("{id:?} is not a valid name: expected 1 to 64 of a-z, 0-9, - and _, and not \"node\"");
        return Err(Failure::usage("ID", message, "bosingak api-key new orders --role service"));
    }
    Ok(())
}

/// Prints a new key: its secret for the caller, and its entry for the keys file of the nodes.
fn print_key(out: &mut Output, key: &ApiKey) -> Result<(), Failure> {
    if out.is_json() {
        let mut document =
            json!({ "key": key.bearer_token(), "id": key.id, "sha256": key.secret_sha256(), "role": key.role });
        for (field, list) in key.lists() {
            if !list.is_empty() {
                document[field] = json!(list);
            }
        }
        if let Some(shop) = &key.shop {
            document["shop"] = json!(shop);
        }
        return out.write_json(&document);
    }
    out.write_line("# for the caller, in a file that nobody else can read; it is not shown again")?;
    out.write_line(&key.bearer_token())?;
    out.write_line("# for api.keys_file of every node")?;
    out.write_line(&key.keys_file_entry())
}

fn list(out: &mut Output, path: &Path) -> Result<(), Failure> {
    let usage_error = |problem: &str| {
        Failure::usage("FILE", format!("{}: {problem}", path.display()), "bosingak api-key list shop/node-1/keys.toml")
    };
    let text = input::file::read_text(path).map_err(|error| usage_error(&error.to_string()))?;
    // The full text of an error quotes the invalid line, which may contain a secret.
    let file: Value = input::file::parse_tolerating_unicode_spaces(&text, |text| toml::from_str(text))
        .map_err(|error| usage_error(error.message()))?;
    if file.get("node_secrets").is_none() {
        return Err(usage_error("expected a keys file, which has node_secrets"));
    }
    let keys = file["keys"].as_array().into_iter().flatten();
    if out.is_json() {
        let fields =
            |key: &Value| LISTED_FIELDS.iter().filter_map(|name| Some((*name, key.get(name)?.clone()))).collect();
        // `None`: the list has no next page.
        return out.write_json_list("keys", keys.map(fields).collect(), None);
    }
    let mut table = Table::new(&["ID", "ROLE", "NAMESPACES", "TOPICS", "SHOP", "DENY", "ALLOW", "SUBJECT"]);
    let cell = |value: &Value| match value.as_array() {
        Some(names) => names.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(","),
        None => value.as_str().unwrap_or("-").to_owned(),
    };
    keys.for_each(|key| table.add_row(LISTED_FIELDS.map(|name| cell(&key[name]))));
    out.write_table(&table)
}

/// Allows a key the dangerous rights that were asked for, and denies it the others of its role.
fn assign_rights(key: &mut ApiKey, role: Role, asked_for: &[DangerousRight]) -> Result<(), Failure> {
    let rights_of_role = DangerousRight::of_role(role);
    if let Some(right) = asked_for.iter().find(|right| !rights_of_role.contains(right)) {
        let message = format!("{} does not apply to the role {}", right.name(), role.name());
        return Err(Failure::usage("--allow", message, "bosingak api-key new park --role support --allow full-data"));
    }
    // A list of topics decides about the reserved ones too, unless it allows every topic.
    let has_topic_list = !key.topics.is_empty() && !key.topics.iter().any(|topic| topic == "*");
    for right in rights_of_role {
        if asked_for.contains(right) {
            key.allowed_rights.push(right.name().to_owned());
        } else if !has_topic_list {
            key.denied_rights.push(right.name().to_owned());
        }
    }
    Ok(())
}

/// Rejects a key's `--namespaces` and `--topics` if they would make the nodes reject the whole keys file.
fn check_scope(role: Role, namespaces: &[String], topics: &[String]) -> Result<(), Failure> {
    let hint = "bosingak api-key new payer --role executor --namespaces shop --topics 'payment.*'";
    if !topics.is_empty() && !matches!(role, Role::Executor | Role::Marketer) {
        return Err(Failure::usage("--topics", "expected only with --role executor or marketer", hint));
    }
    let is_namespace_char = |c| matches!(c, 'a'..='z' | '0'..='9' | '-');
    if let Some(invalid) = namespaces.iter().find(|name| !is_name(name, is_namespace_char)) {
        let message = format!("expected 1 to {NAME_CHARS_MAX} characters of [a-z0-9-], got {invalid:?}");
        return Err(Failure::usage("--namespaces", message, hint));
    }
    let is_topic_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let is_pattern = |name: &str| name == "*" || is_name(name.strip_suffix('*').unwrap_or(name), is_topic_char);
    if let Some(invalid) = topics.iter().find(|name| !is_pattern(name)) {
        let message =
            format!("expected 1 to {NAME_CHARS_MAX} characters of [A-Za-z0-9._-], or PREFIX*, got {invalid:?}");
        return Err(Failure::usage("--topics", message, hint));
    }
    Ok(())
}

/// Returns the name of a shop in the form that the nodes store.
fn validate_shop_name(role: Role, given: &str) -> Result<String, Failure> {
    let hint = "bosingak api-key new till-1 --role shop --shop jongno";
    if !matches!(role, Role::Shop) {
        return Err(Failure::usage("--shop", "expected only with --role shop", hint));
    }
    let shop = input::text::normalize_single_line(given);
    // This counts code points. The nodes count visible characters, which are never more, so they accept the name too.
    let length = shop.chars().count();
    if !(1..=NAME_CHARS_MAX).contains(&length) {
        return Err(Failure::usage("--shop", format!("expected 1 to {NAME_CHARS_MAX} characters, got {length}"), hint));
    }
    Ok(shop)
}

fn is_name(text: &str, allowed: impl Fn(char) -> bool) -> bool {
    (1..=NAME_CHARS_MAX).contains(&text.len()) && text.chars().all(allowed)
}
