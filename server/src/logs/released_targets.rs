//! Supports `log.filter` values that name modules of earlier releases.
//!
//! A log target is a module path, so moving a module would break an operator's filter. The filter is therefore
//! extended: `server::disk=debug` also gets `server_node::replica::disk=debug`.

/// The log targets of release 0.2.0, in which the server was one crate, and those of the same code today.
const MOVED_TARGETS: &[(&str, &str)] = &[
    ("server::accept", "server_rpc::listener"),
    ("server::canary", "server_node::leadership::canary"),
    ("server::disk", "server_node::replica::disk"),
    ("server::dispatch", "server_node::leadership::dispatch"),
    ("server::feed", "server_node::replica::feed"),
    ("server::grpc", "server::router"),
    ("server::http", "server_rpc::http::sse"),
    ("server::http::exchange", "server_rpc::http::exchange"),
    ("server::http::page", "server_commerce::gift::page"),
    ("server::internal", "server_node::leadership::internal_executor"),
    ("server::keys", "server_node::security::api_keys"),
    ("server::keys", "server_commerce::shop::api_key"),
    ("server::keys::caller", "server_rpc::auth::caller"),
    ("server::keys::layer", "server_rpc::authenticate"),
    ("server::leader_clock", "server_node::leadership::leader_clock"),
    ("server::local_time", "server_node::time::zones"),
    ("server::machine", "server_node::replica::machine"),
    ("server::node", "server::start"),
    ("server::node", "server_node::node"),
    ("server::partition", "server_node::partition::term"),
    ("server::recount", "server_node::replica::recount"),
    ("server::sale::tally", "server_commerce::sale::tally"),
    ("server::sealing::keyring", "server_node::security::payload_keys::keyring"),
    ("server::secure::watched", "server_node::security::tls::watched"),
    ("server::series::timers", "server_scheduling::series::timers"),
    ("server::services::cluster", "server::admin::cluster"),
    ("server::settings", "server_node::peers::settings_sync"),
    ("server::shop::terminal", "server_commerce::gift::terminal"),
    ("server::users::erasure", "server_commerce::users::erasure"),
    ("server::users::manage", "server_commerce::users::manage"),
    ("server::warnings", "server_node::health::warnings"),
    ("server::zone_moves", "server_scheduling::zone_moves"),
    // Modules of release 0.3.0 whose code is now in others.
    ("raft::addresses", "raft::net::addresses"),
    ("raft::balance", "raft::group::transfer"),
    ("raft::store::options", "raft::node::budgets"),
    ("server_node::cluster::layout", "server_node::cluster::gossip"),
    ("server_node::cluster::pins", "server_node::cluster::gossip"),
    // The same for release 0.5.0.
    ("server_node::security::api_keys::shop", "server_commerce::shop::api_key"),
];

/// The modules of release 0.3.0 that log and have moved: their old parent, their new parent, and their names.
const REGROUPED_MODULES: &[(&str, &str, &[&str])] = &[
    ("raft", "raft::node", &["host", "running", "skip", "supervisor"]),
    ("raft", "raft::node::cluster", &["addresses", "founding", "membership", "moves", "stale"]),
    ("raft", "raft::node::leaders", &["balance"]),
    ("server_commerce::gift", "server_commerce::gift::privacy", &["retention"]),
    ("server_commerce::gift", "server_commerce::gift::sending", &["prepare", "settle"]),
];

/// Returns every released target that has moved, with today's.
fn moved_targets() -> impl Iterator<Item = (String, String)> {
    let regrouped = REGROUPED_MODULES.iter().flat_map(|(old, new, names)| {
        names.iter().map(move |name| (format!("{old}::{name}"), format!("{new}::{name}")))
    });
    MOVED_TARGETS.iter().map(|&(old, new)| (old.to_owned(), new.to_owned())).chain(regrouped)
}

/// Returns the filter with a further directive for each moved target that it selects only by its old name.
pub(super) fn add_moved_modules_to_filter(filter: &str) -> String {
    let parts = filter.split(',').map(str::trim).map(|part| part.split_at(part.find(['[', '=']).unwrap_or(part.len())));
    let mut directives: Vec<_> = parts.collect();
    // Of two directives for one target the later wins, and that must be the more specific one.
    directives.sort_by_key(|(target, _)| target.len());
    let added = directives.into_iter().flat_map(|(target, suffix)| {
        let selected = moved_targets().filter(move |(old, new)| old.starts_with(target) && !new.starts_with(target));
        selected.map(move |(_, new)| format!(",{new}{suffix}"))
    });
    added.fold(filter.to_owned(), |filter, directive| filter + &directive)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing::{Level, enabled};
    use tracing_subscriber::EnvFilter;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn a_released_target_selects_the_code_that_moved() {
        let filter = EnvFilter::new(add_moved_modules_to_filter(
            "warn,server::keys::layer=info,server::keys=off,raft::moves=info",
        ));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            assert!(enabled!(target: "server_rpc::authenticate", Level::INFO));
            assert!(!enabled!(target: "server_node::security::api_keys", Level::WARN));
            assert!(enabled!(target: "server_node::partition::term", Level::WARN));
            assert!(enabled!(target: "raft::node::cluster::moves", Level::INFO));
            assert!(!enabled!(target: "raft::node::cluster::membership", Level::INFO));
        });
    }

    #[test]
    fn every_new_target_is_a_module() {
        for (_, target) in moved_targets() {
            let (library, module) = target.split_once("::").expect("a module");
            let folder = match library {
                "raft" => "../raft",
                "server_commerce" => "../commerce/server",
                _ => library.strip_prefix("server_").unwrap_or_default(),
            };
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join("src").join(module.replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{target}");
        }
    }
}
