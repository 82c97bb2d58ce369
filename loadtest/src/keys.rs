//! The API keys of a cluster that two teams share. Each process of a run calls with the key of one team.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use harness::caller;
use tls::ApiKey;

/// The environment variable that gives a child process its key.
const KEY_VARIABLE: &str = "LOADTEST_API_KEY";

/// New keys, and the files that hold them. Dropping this removes the files.
pub struct Keys {
    pub operator: String,
    /// The key of the team that has the default namespace.
    pub noisy: String,
    pub quiet: String,
    folder: tempfile::TempDir,
}

impl Keys {
    /// Creates the keys, and writes their files.
    pub fn create(quiet_namespace: &str) -> anyhow::Result<Self> {
        let team =
            |id: &str, namespace: &str| ApiKey { namespaces: vec![namespace.into()], ..ApiKey::new(id, "application") };
        let all = [ApiKey::new("operator", "operator"), team("noisy", "default"), team("quiet", quiet_namespace)];
        let entries = all.each_ref().map(ApiKey::keys_file_entry).join("\n");
        let [operator, noisy, quiet] = all.each_ref().map(ApiKey::bearer_token);
        let keys = Self { operator, noisy, quiet, folder: tempfile::tempdir()? };
        write_private(&keys.keys_file(), &format!("node_secrets = [\"{}\"]\n{entries}\n", tls::new_secret()))?;
        write_private(&keys.operator_file(), &keys.operator)?;
        Ok(keys)
    }

    /// Returns the nodes' `api.keys_file`.
    pub fn keys_file(&self) -> PathBuf {
        self.folder.path().join("keys.toml")
    }

    /// Returns the file that holds the operator's key.
    pub fn operator_file(&self) -> PathBuf {
        self.folder.path().join("operator.key")
    }
}

fn write_private(file: &Path, text: &str) -> std::io::Result<()> {
    fs::write(file, text)?;
    fs::set_permissions(file, fs::Permissions::from_mode(0o600))
}

/// Returns the environment of a child process that calls with this key.
pub fn child_environment(key: Option<&str>) -> Vec<(String, String)> {
    key.map(|key| (KEY_VARIABLE.to_owned(), key.to_owned())).into_iter().collect()
}

/// Makes a child process use the key of its [`child_environment`].
pub fn inherit() -> anyhow::Result<()> {
    Ok(std::env::var(KEY_VARIABLE).map_or(Ok(()), |key| caller::use_api_key(&key))?)
}
