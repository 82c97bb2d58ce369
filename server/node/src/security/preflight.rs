//! The checks before a node opens a port or its data directory.

use super::api_keys::ApiKeys;
use super::gift_vault::{GiftVault, read_used_fingerprints};
use super::payload_keys::Keyring;
use super::tls::Tls;
use crate::config::{Config, Error, is_loopback};

/// Checks that the key and certificate files are usable, without changing anything.
pub fn check_key_and_certificate_files(config: &Config) -> Result<(), Error> {
    let unusable = |error: anyhow::Error| Error::Unusable(format!("{error:#}"));
    Tls::load_certificates(config)?;
    ApiKeys::open(config.api_keys_file.as_deref()).map_err(unusable)?;
    if let Some(oidc) = &config.oidc {
        if config.api_keys_file.is_none() {
            return Err(Error::Unusable("oidc.issuer needs api.keys_file, which gives people their roles".into()));
        }
        oidc.read_client_secret().and(oidc.read_tls_config()).map_err(|error| unusable(error.into()))?;
    }
    Keyring::from_directory(config.payload_key_directory.as_deref()).map_err(unusable)?;
    if let Some(path) = &config.gift_key_file {
        let used = read_used_fingerprints(&config.data_dir);
        let will_be_created = used.is_empty() && may_create_gift_key(config) && matches!(path.try_exists(), Ok(false));
        if !will_be_created {
            // `false`: do not create a new key if the file is missing.
            let vault = GiftVault::from_key_file(path, false).map_err(unusable)?;
            vault.with_data_dir(&config.data_dir).map_err(unusable)?;
        }
    }
    Ok(())
}

/// Returns whether a missing gift key is created. A node that has other members, or joins them, needs their key.
pub(crate) fn may_create_gift_key(config: &Config) -> bool {
    config.initial_members.len() <= 1 && !config.joins_existing_cluster
}

/// Rejects a configuration that would open the node to the network by accident. The error names the missing options.
pub fn check_network_access(config: &Config) -> Result<(), Error> {
    let mut missing = String::new();
    if exposes_client_or_peer_port(config) && config.tls.is_none() && !config.is_tls_turned_off {
        missing += "\n  certificates in the section tls, or tls.mode = \"off\" in a network that you trust";
    }
    if is_client_port_exposed(config) && config.api_keys_file.is_none() && !config.allows_anonymous_access {
        missing += "\n  api.keys_file, or api.anonymous = \"true\" to give every caller full access";
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(Error::Unusable(format!(
        "a node that listens beyond loopback needs{missing}\n\
         `bosingak setup FOLDER --node 1=HOST` writes certificates, keys and a configuration. For a cluster that is \
         in use, follow \"Add TLS and keys to a running cluster\" in docs/operations/tls.md"
    )))
}

/// Returns whether the node's only protection is that other machines cannot reach its client port.
pub fn is_protected_only_by_loopback(config: &Config) -> bool {
    accepts_calls_without_key(config) && (!is_client_port_exposed(config) || advertises_loopback(config))
}

/// A node in a container listens on every address, even if its port is published only on the host's loopback.
fn advertises_loopback(config: &Config) -> bool {
    config.advertise_client.as_deref().is_some_and(is_loopback)
}

pub(crate) fn accepts_calls_without_key(config: &Config) -> bool {
    config.api_keys_file.is_none() || config.allows_anonymous_access
}

/// Returns whether other machines may reach the client port or the peer port.
pub(crate) fn exposes_client_or_peer_port(config: &Config) -> bool {
    is_client_port_exposed(config) || !config.listen_peers.ip().to_canonical().is_loopback()
}

pub(crate) fn is_client_port_exposed(config: &Config) -> bool {
    !config.listen_client.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_that_advertises_loopback_is_protected_only_by_it() {
        let mut config = Config::for_tests("data".into());
        config.listen_client = "0.0.0.0:7300".parse().expect("an address");
        for (advertised, is_local) in [
            (Some("127.0.0.1:7300"), true),
            (Some("localhost:7300"), true),
            (Some("[::1]:7300"), true),
            (Some("jobs.example:7300"), false),
            (None, false),
        ] {
            config.advertise_client = advertised.map(str::to_owned);
            assert_eq!(is_protected_only_by_loopback(&config), is_local, "{advertised:?}");
        }
    }
}
