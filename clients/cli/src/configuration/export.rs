//! `bosingak namespace export`: writes the file that describes a namespace, sorted and without defaults.

use proto::series::v1::{CalendarDay, CalendarSettings, PreviewSettingsRequest, Series, SeriesState, TopicSettings};
use serde_json::json;

use super::fields::{self, Field, format_text, format_value};
use super::{ownership, stored_series};
use crate::common::failure::Failure;
use crate::common::output::print_note;
use crate::common::{Context, omissions};

#[derive(clap::Args)]
pub struct ExportOptions {
    /// The name of the namespace. Default: that of --namespace.
    name: Option<String>,
    /// Writes the payloads of series, also sealed ones. Otherwise the file tells `apply` to keep the stored payloads.
    #[arg(long)]
    with_payloads: bool,
}

pub async fn run(context: &mut Context, options: ExportOptions) -> Result<(), Failure> {
    if let Some(name) = options.name {
        context.namespace = name;
    }
    let request = PreviewSettingsRequest { namespace: context.namespace.clone(), wanted: None };
    let preview = context.client.send(request).await?;
    let stored = preview.stored.unwrap_or_default();
    let mut sections = Vec::new();
    let quotas = fields::of_message(&stored.quotas.unwrap_or_default());
    if !quotas.is_empty() {
        sections.push(section("[quotas]", &quotas));
    }
    let topic_defaults = fields::of_message(&preview.default_topic.unwrap_or_default());
    for topic in &stored.topics {
        let retry_source = preview.retry_sources.get(&topic.name).map_or("", String::as_str);
        sections.push(topic_section(topic, &topic_defaults, retry_source));
    }
    sections.extend(stored.calendars.iter().map(calendar_section));
    let series = exported_series(context).await?;
    let owner = series.first().and_then(ownership::owner);
    let common_owner = owner.filter(|_| series.iter().all(|series| ownership::owner(series) == owner));
    let mut head = format!("namespace = {}\n", format_text(&context.namespace));
    if let Some(owner) = common_owner {
        head += &format!("owner = {}\n", format_text(owner));
    }
    sections.insert(0, head);
    for mut series in series.iter().cloned() {
        if common_owner.is_some() {
            series.trigger.get_or_insert_default().labels.remove(ownership::OWNER_LABEL);
        }
        // A default that is written out would stay in force after a change of `dayOff`.
        omissions::clear_default_weekend(&mut series);
        sections.push(series_section(&series, options.with_payloads)?);
    }
    let text = sections.join("\n");
    if context.out.is_json() {
        return context.out.write_json(&json!({ "toml": text }));
    }
    context.out.write_bytes(text.as_bytes())
}

async fn exported_series(context: &Context) -> Result<Vec<Series>, Failure> {
    let mut exported = Vec::new();
    for series in stored_series::list_by_id(context).await?.into_values() {
        let reason_to_omit = match ownership::spring_application(&series) {
            Some(application) => format!("the Spring application {application:?} declares it"),
            None if stored_series::has_state(&series, SeriesState::Ended) => "it has ended".to_owned(),
            None => {
                exported.push(series);
                continue;
            }
        };
        print_note(context.out.format, &format!("left out series {}, because {reason_to_omit}", series.id));
    }
    Ok(exported)
}

fn section(header: &str, fields: &[Field]) -> String {
    let lines = fields.iter().map(|field| format!("{} = {}\n", field.key, format_value(&field.value)));
    format!("{header}\n{}", lines.collect::<String>())
}

/// Leaves out a retry policy that an application declares, or that is a former default. The file would freeze it.
fn topic_section(topic: &TopicSettings, defaults: &[Field], retry_source: &str) -> String {
    let mut fields = fields::of_message(topic);
    fields.retain(|field| !defaults.contains(field));
    if retry_source.is_empty() || retry_source == proto::FILE_RETRY_SOURCE {
        return section("[[topics]]", &fields);
    }
    fields.retain(|field| !field.key.starts_with("limits.retry."));
    let comment = format!("# limits.retry is left out, because its source is {}.\n", format_text(retry_source));
    section("[[topics]]", &fields) + &comment
}

/// Each day has its own line, so that a change is easy to review.
fn calendar_section(calendar: &CalendarSettings) -> String {
    let format_day = |CalendarDay { date, name, .. }: &CalendarDay| match name.as_str() {
        "" => date.clone(),
        name => format!("{{ date = {date}, name = {} }}", format_text(name)),
    };
    let days: Vec<String> = calendar.days.iter().map(format_day).collect();
    let mut text = format!("[[calendars]]\nid = {}\n", format_text(&calendar.id));
    for (key, items) in [("days", &days), ("removed", &calendar.removed)] {
        if !items.is_empty() {
            text += &format!("{key} = [\n    {},\n]\n", items.join(",\n    "));
        }
    }
    text
}

fn series_section(series: &Series, with_payloads: bool) -> Result<String, Failure> {
    stored_series::check_payload_readable(series)?;
    let mut fields = vec![Field { key: "id".to_owned(), value: json!(series.id) }];
    if stored_series::has_state(series, SeriesState::Paused) {
        fields.push(Field { key: "paused".to_owned(), value: json!(true) });
    }
    for field in fields::of_series(series) {
        let is_hidden = field.key.starts_with("trigger.payload") && !with_payloads;
        fields.push(if is_hidden { Field { key: "keepPayload".to_owned(), value: json!(true) } } else { field });
    }
    Ok(section("[[series]]", &fields))
}
