//! The dangerous rights that a key can be denied: the fields `deny` and `allow` of its entry.
//!
//! Only `deny` changes what a key may do, so that older entries keep their rights. `allow` records that a right is
//! wanted, and the cluster's status names the keys that have a right in neither field. The node that receives a call
//! enforces the denials.

use serde::Deserialize;

use super::{ApiKey, ApiKeys, Role};

/// A right that a key has unless its field `deny` lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeniableRight {
    /// Reading personal data without masks, and listing the records of more than one customer. For an
    /// inspector: reading the payloads, outputs and errors of jobs.
    FullData,
    /// Refunding a gift that was sent, or ignoring the terms when an order is cancelled.
    RefundsBeyondTerms,
    /// Working on the topics that businesses reserve, in any namespace.
    ReservedTopics,
}

impl DeniableRight {
    /// Returns the name that the keys file uses.
    pub fn name(self) -> &'static str {
        match self {
            DeniableRight::FullData => "full-data",
            DeniableRight::RefundsBeyondTerms => "refunds-beyond-terms",
            DeniableRight::ReservedTopics => "reserved-topics",
        }
    }

    /// Returns the rights whose denial the calls of a role enforce.
    fn of_role(role: Role) -> &'static [DeniableRight] {
        match role {
            Role::Support => &[DeniableRight::FullData, DeniableRight::RefundsBeyondTerms],
            Role::Inspector => &[DeniableRight::FullData],
            Role::Executor | Role::Application => &[DeniableRight::ReservedTopics],
            _ => &[],
        }
    }
}

/// Checks the field `deny` or `allow` of a key's entry, and sorts it.
pub(super) fn validate_rights(
    field: &str,
    role: Role,
    mut rights: Vec<DeniableRight>,
) -> Result<Vec<DeniableRight>, String> {
    if let Some(right) = rights.iter().find(|right| !DeniableRight::of_role(role).contains(right)) {
        let roles = match right {
            DeniableRight::FullData => "support or inspector",
            DeniableRight::RefundsBeyondTerms => "support",
            DeniableRight::ReservedTopics => "executor or application",
        };
        return Err(format!("{field}: expected only with the role {roles}, because it lists {}", right.name()));
    }
    rights.sort();
    rights.dedup();
    Ok(rights)
}

impl ApiKey {
    /// Returns the rights that the key has although its entry does not ask for them.
    fn rights_held_by_default(&self) -> Vec<DeniableRight> {
        // A list of topics decides about the reserved ones too.
        if self.role == Role::Executor && !self.scope.allows_every_topic() {
            return Vec::new();
        }
        let mut rights = DeniableRight::of_role(self.role).to_vec();
        rights.retain(|right| !self.denied_rights.contains(right) && !self.allowed_rights.contains(right));
        rights
    }
}

impl ApiKeys {
    /// Returns the warning that names the keys which hold a dangerous right only by default.
    pub fn default_rights_warning(&self) -> Option<String> {
        let mut holders = Vec::new();
        for key in self.loaded_keys_file()?.keys.values() {
            let names: Vec<_> = key.rights_held_by_default().into_iter().map(DeniableRight::name).collect();
            if !names.is_empty() {
                holders.push(format!("{} ({})", key.id, names.join(", ")));
            }
        }
        if holders.is_empty() {
            return None;
        }

        holders.sort();
        Some(format!(
            "these API keys hold a dangerous right only by default: {}; in api.keys_file, add each right to the key's \
             `deny`, or to its `allow` if the key needs it",
            holders.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(entry: &str) -> Option<String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let hash = "a".repeat(64);
        let text = format!("node_secrets = ['{hash}']\n[[keys]]\nid = 'kim'\nsha256 = '{hash}'\n{entry}");
        std::fs::write(&file, text).expect("written");
        ApiKeys::open(Some(file.path())).expect("valid").default_rights_warning()
    }

    #[test]
    fn only_a_right_that_the_entry_does_not_mention_is_held_by_default() {
        for (entry, rights) in [
            ("role = 'support'", "full-data, refunds-beyond-terms"),
            ("role = 'support'\ndeny = ['full-data']", "refunds-beyond-terms"),
            ("role = 'inspector'", "full-data"),
            ("role = 'application'\nnamespaces = ['shop']", "reserved-topics"),
            ("role = 'executor'\ntopics = ['mail', '*']", "reserved-topics"),
        ] {
            assert!(warning(entry).expect(entry).contains(&format!(": kim ({rights});")), "{entry}");
        }
        for entry in [
            "role = 'support'\ndeny = ['full-data']\nallow = ['refunds-beyond-terms']",
            "role = 'executor'\nallow = ['reserved-topics']",
            "role = 'executor'\ntopics = ['payment.*']",
            "role = 'application'\ndeny = ['reserved-topics']",
            "role = 'operator'",
        ] {
            assert_eq!(warning(entry), None, "{entry}");
        }
    }
}
