//! Builds the plan for a file. It validates the whole file, and changes nothing.

mod renames;
mod series;
mod settings;

use client::{Error, FieldViolation};
use proto::series::v1::PreviewSettingsRequest;

use super::file::ConfigurationFile;
use super::plan::{ObjectKind, Plan};
use super::source::violation;
use crate::common::Context;
use crate::common::failure::Failure;

/// The options that let a plan delete series, or take them over from another owner.
#[derive(Clone, Copy)]
pub struct Scope {
    pub prunes: bool,
    pub adopts: bool,
}

pub async fn make_plan(context: &Context, file: &ConfigurationFile, scope: Scope) -> Result<Plan, Failure> {
    if scope.prunes && file.owner.is_none() {
        let expected = "expected a name, such as \"billing\", because --prune deletes only the series of one owner";
        return Err(file.source.invalid(&[violation("owner", expected)]));
    }
    let request = PreviewSettingsRequest { wanted: Some(file.settings.clone()), ..Default::default() };
    let preview = match context.client.send(request).await {
        Ok(preview) => preview,
        Err(error) => {
            let path_in_file = |field: &str| field.strip_prefix("wanted.").map(str::to_owned);
            return Err(file.source.invalid(&violations_in_file(error, path_in_file)?));
        }
    };
    let mut steps = settings::steps(&context.namespace, &file.settings, &preview);
    let mut changed_calendars = preview.wanted.unwrap_or_default().calendars;
    changed_calendars
        .retain(|calendar| steps.iter().any(|step| step.kind == ObjectKind::Calendar && step.name == calendar.id));
    steps.extend(series::steps(context, file, scope, &changed_calendars).await?);
    Ok(Plan { cluster: preview.cluster, namespace: context.namespace.clone(), steps })
}

/// Returns the invalid fields of a request as fields of the file. Fails if the error is not about the file.
fn violations_in_file(
    error: Error,
    path_in_file: impl Fn(&str) -> Option<String>,
) -> Result<Vec<FieldViolation>, Failure> {
    let translate = |found: &FieldViolation| Some(violation(path_in_file(&found.field)?, &found.description));
    let violations: Vec<_> = error.field_violations().iter().filter_map(translate).collect();
    if violations.is_empty() { Err(error.into()) } else { Ok(violations) }
}
