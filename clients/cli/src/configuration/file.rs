//! Converts a configuration file to messages. Its objects have the fields of the HTTP API, with the exceptions here.

use std::collections::BTreeSet;

use client::FieldViolation;
use prost::Name;
use proto::series::v1::{CalendarSettings, Series, Settings, TopicSettings};
use protojson::Error;
use protojson::prost_reflect::{Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use super::fields::short_enum_name;
use super::ownership::OWNER_LABEL;
use super::source::{Source, violation};
use crate::common::failure::{EXIT_USAGE, Failure};

type Object = Map<String, Value>;

pub struct ConfigurationFile {
    pub source: Source,
    pub owner: Option<String>,
    pub settings: Settings,
    /// In the order of the file.
    pub series: Vec<WantedSeries>,
}

pub struct WantedSeries {
    /// It has the owner's label.
    pub series: Series,
    pub keeps_payload: bool,
    /// Whether the series is paused when it is created. A stored series keeps its state.
    pub starts_paused: bool,
}

impl ConfigurationFile {
    /// Rejects a file that names another namespace than `namespace`, to which it will be applied.
    pub fn parse(source: Source, namespace: &str) -> Result<ConfigurationFile, Failure> {
        let mut reader = Reader { root: source.to_json()?, violations: Vec::new() };
        if reader.root.is_empty() {
            // A failed export or download leaves such a file, and every namespace would match it.
            let message = format!("{}: expected a configuration, but the file has no keys", source.name);
            return Err(Failure::error(message).with_exit_code(EXIT_USAGE));
        }
        reader.check_namespace(namespace);
        let owner = reader.take_owner();
        let quotas = reader.root.remove("quotas");
        let settings = Settings {
            quotas: quotas.and_then(|quotas| reader.convert("quotas", quotas, parse_message)),
            topics: reader.take_list("topics", parse_message, |topic: &TopicSettings| &topic.name),
            calendars: reader.take_list("calendars", parse_calendar, |calendar| &calendar.id),
        };
        let parse_series = |object| parse_series(object, owner.as_deref());
        let series = reader.take_list("series", parse_series, |wanted| &wanted.series.id);
        let Reader { root, mut violations } = reader;
        let expected = "no such field: expected one of namespace, owner, quotas, topics, calendars, series";
        violations.extend(root.keys().map(|key| violation(key, expected)));
        if !violations.is_empty() {
            return Err(source.invalid(&violations));
        }
        Ok(ConfigurationFile { source, owner, settings, series })
    }
}

/// Takes the known keys out of the file, and collects their errors.
struct Reader {
    root: Object,
    violations: Vec<FieldViolation>,
}

impl Reader {
    fn check_namespace(&mut self, namespace: &str) {
        let Some(named) = self.root.remove("namespace") else { return };
        let expected = match named.as_str().map(input::text::fold_lookalikes_and_trim) {
            Some(name) if name == namespace => return,
            Some(name) => format!(
                "the file is for {name:?}, not for {namespace:?}: change this line, or use --namespace {name:?}"
            ),
            None => "expected a name such as \"shop\"".to_owned(),
        };
        self.violations.push(violation("namespace", expected));
    }

    fn take_owner(&mut self) -> Option<String> {
        let owner = self.root.remove("owner")?;
        let name = owner.as_str().map(input::text::fold_lookalikes_and_trim).filter(|name| !name.is_empty());
        if name.is_none() {
            self.violations.push(violation("owner", "expected a name such as \"billing\""));
        }
        name
    }

    fn take_list<T>(
        &mut self,
        key: &str,
        parse: impl Fn(Object) -> Result<T, Error>,
        name_of: fn(&T) -> &String,
    ) -> Vec<T> {
        let Value::Array(values) = self.root.remove(key).unwrap_or(json!([])) else {
            self.violations.push(violation(key, format!("expected a list: begin each item with [[{key}]]")));
            return Vec::new();
        };
        let mut items = Vec::new();
        let mut names = BTreeSet::new();
        for (index, value) in values.into_iter().enumerate() {
            let path = format!("{key}[{index}]");
            let Some(item) = self.convert(&path, value, &parse) else { continue };
            let name = name_of(&item);
            if !name.is_empty() && !names.insert(name.clone()) {
                self.violations.push(violation(path, format!("expected {name:?} only once")));
            }
            items.push(item);
        }
        items
    }

    fn convert<T>(&mut self, path: &str, value: Value, parse: impl Fn(Object) -> Result<T, Error>) -> Option<T> {
        let error = match value {
            Value::Object(object) => match parse(object) {
                Ok(item) => return Some(item),
                Err(error) => error,
            },
            _ => Error::for_field("", "expected a table"),
        };
        let field = if error.field.is_empty() { path.to_owned() } else { format!("{path}.{}", error.field) };
        self.violations.push(violation(field, error.expected));
        None
    }
}

fn parse_message<M: Name + Default>(object: Object) -> Result<M, Error> {
    reject_enum_numbers(&protojson::message_descriptor(&M::full_name())?, &object, "")?;
    protojson::from_object(object)
}

/// The API also accepts the number of an enum's value. But a person reads `missed = 2` as a count, not as `none`.
fn reject_enum_numbers(message: &MessageDescriptor, object: &Object, prefix: &str) -> Result<(), Error> {
    for (key, value) in object {
        let Some(field) = protojson::find_field(message, key) else { continue };
        match (field.kind(), value) {
            (Kind::Message(inner), Value::Object(table)) => {
                reject_enum_numbers(&inner, table, &format!("{prefix}{key}."))?;
            }
            (Kind::Enum(choices), Value::Number(number)) => {
                // The first value is UNSPECIFIED.
                let choices = choices.values().skip(1);
                let names: Vec<_> = choices.filter_map(|choice| short_enum_name(&field, choice.number())).collect();
                let expected = format!("expected one of {}, got {number}", names.join(", "));
                return Err(Error::for_field(format!("{prefix}{key}"), expected));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A day without a name may be only its date.
fn parse_calendar(mut object: Object) -> Result<CalendarSettings, Error> {
    let days = object.get_mut("days").and_then(Value::as_array_mut);
    for day in days.into_iter().flatten().filter(|day| day.is_string()) {
        *day = json!({ "date": day });
    }
    parse_message(object)
}

fn parse_series(mut object: Object, owner: Option<&str>) -> Result<WantedSeries, Error> {
    if object.contains_key("status") {
        return Err(Error::for_field("status", "expected none: `bosingak series` pauses a series and excludes dates"));
    }
    let keep_payload = object.remove("keepPayload").or_else(|| object.remove("keep_payload")).unwrap_or(json!(false));
    let keeps_payload = keep_payload.as_bool().ok_or(Error::for_field("keepPayload", "expected true or false"))?;
    let paused = object.remove("paused").unwrap_or(json!(false));
    let starts_paused = paused.as_bool().ok_or(Error::for_field("paused", "expected true or false"))?;
    if let Some(trigger) = object.get_mut("trigger").and_then(Value::as_object_mut) {
        translate_payload(trigger)?;
    }
    let mut series: Series = parse_message(object).map_err(without_payload)?;
    if let Some(owner) = owner {
        let labels = &mut series.trigger.get_or_insert_default().labels;
        if labels.insert(OWNER_LABEL.to_owned(), owner.to_owned()).is_some_and(|label| label != owner) {
            let expected = format!("expected the file's owner {owner:?}, or no such label");
            return Err(Error::for_field(format!("trigger.labels.{OWNER_LABEL}"), expected));
        }
    }
    Ok(WantedSeries { series, keeps_payload, starts_paused })
}

/// An error may end up in the log of a pull request.
fn without_payload(error: Error) -> Error {
    if !error.field.starts_with("trigger.payload") {
        return error;
    }
    let field = if error.field == "trigger.payload" { "trigger.payloadBase64" } else { &error.field };
    Error::for_field(field, error.expected.split(", got ").next().unwrap_or_default())
}

/// Rejects the two forms in which the API would read a person's text as something else: as base64, or as a JSON string.
fn translate_payload(trigger: &mut Object) -> Result<(), Error> {
    if trigger.contains_key("payload") {
        return Err(Error::for_field("trigger.payload", "expected payloadText, payloadJson or payloadBase64"));
    }
    if ["payloadJson", "payload_json"].iter().any(|key| trigger.get(*key).is_some_and(Value::is_string)) {
        let expected = "expected a table such as { month = 3 }: put JSON text in payloadText";
        return Err(Error::for_field("trigger.payloadJson", expected));
    }
    if let Some(encoded) = trigger.remove("payloadBase64") {
        trigger.insert("payload".to_owned(), encoded);
    }
    Ok(())
}
