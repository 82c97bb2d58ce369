//! The section `[slack]`: the operators' channel, further named channels, and the routes that assign kinds of
//! notifications to those.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use providers::slack::{self, Slack};
use serde::Deserialize;

use super::{Error, check_rate};
use crate::messengers::{Messengers, NAMED_CHANNELS_MAX, ROUTABLE_KINDS};

const NAME_CHARS_MAX: usize = 80;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SlackSection {
    webhook_file: PathBuf,
    timeout_ms: Option<u64>,
    ca_file: Option<PathBuf>,
    rate_per_s: Option<u32>,
    /// The webhook file of each named channel.
    #[serde(default)]
    channels: BTreeMap<String, PathBuf>,
    /// The name of the channel for a kind of notification.
    #[serde(default)]
    routes: BTreeMap<String, String>,
}

impl SlackSection {
    /// Adds the channels of this section to `messengers`, the set of message providers. Relative paths start at
    /// `directory`.
    pub(super) fn add_to(&self, messengers: Messengers, directory: &Path) -> Result<Messengers, Error> {
        self.check_names()?;
        let rate_per_s = check_rate("slack", self.rate_per_s)?.unwrap_or(slack::MESSAGES_PER_S);
        let messengers =
            messengers.with(self.create_adapter("webhook_file", &self.webhook_file, directory)?, Some(rate_per_s));
        let mut webhooks = BTreeMap::new();
        for (name, file) in &self.channels {
            webhooks.insert(name.clone(), self.create_adapter(&format!("channels.{name}"), file, directory)?);
        }
        Ok(if webhooks.is_empty() {
            messengers
        } else {
            messengers.with_named_channels(&webhooks, &self.routes, rate_per_s)
        })
    }

    fn check_names(&self) -> Result<(), Error> {
        if self.channels.len() > NAMED_CHANNELS_MAX {
            let message = format!("expected at most {NAMED_CHANNELS_MAX} channels, not {}", self.channels.len());
            return Err(Error::new("slack.channels", message));
        }
        let is_valid_name = |name: &str| {
            (1..=NAME_CHARS_MAX).contains(&name.chars().count())
                && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_'))
                && input::text::normalize_single_line(name).to_lowercase() == name
        };
        if let Some(name) = self.channels.keys().find(|name| !is_valid_name(name)) {
            let message =
                format!("expected names of 1 to {NAME_CHARS_MAX} lower-case letters, digits, - and _, not {name:?}");
            return Err(Error::new("slack.channels", message));
        }
        for (kind, name) in &self.routes {
            let key = format!("slack.routes.{kind}");
            if !ROUTABLE_KINDS.contains(&kind.as_str()) {
                return Err(Error::new(key, format!("expected one of the keys {}", ROUTABLE_KINDS.join(", "))));
            }
            if !self.channels.contains_key(name) {
                return Err(Error::new(key, "expected the name of a channel in slack.channels"));
            }
        }
        Ok(())
    }

    fn create_adapter(&self, setting_name: &str, file: &Path, directory: &Path) -> Result<Slack, Error> {
        let key = format!("slack.{setting_name}");
        // A webhook's URL is a secret. If it were taken for a path, the error about the missing file would write it to
        // the log.
        if file.to_string_lossy().contains("://") {
            return Err(Error::new(key, "expected the name of a file that contains the webhook's URL, not the URL"));
        }
        let mut config = slack::Config::new(directory.join(file));
        if let Some(ms) = self.timeout_ms {
            config.timeout = Duration::from_millis(ms);
        }
        config.ca_file = self.ca_file.as_ref().map(|file| directory.join(file));
        Slack::new(config).map_err(|error| match error.field {
            "webhook_file" => Error::new(key, error.message),
            _ => Error::from_adapter("slack", error),
        })
    }
}
