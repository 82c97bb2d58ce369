//! The integration tests of the server. They form one program, because each test program takes long to link.
//!
//! Most tests start servers in the test's process, on free loopback ports. Start with the support modules:
//!
//! - `support`: the default cluster of two nodes, executor streams, and waits with a timeout.
//! - `world`: that cluster on a virtual clock, with scripted executors for gifts and payments.
//! - `ports`: ports that stay bound while a node restarts.
//! - `bare_node`: a Raft node without a server, for tests of stored data.
//!
//! The tests:
//!
//! - `grpc`, `http`: the two APIs, and compatibility with earlier releases.
//! - `console`: the screens and forms of the web console.
//! - `links`: dependencies, parents and concurrency keys in requests and responses.
//! - `results`: outputs, progress and Wait.
//! - `remote_reads`: reads through a node that lacks the partitions.
//! - `pauses`: pauses, audit entries and partial results while a partition has no leader.
//! - `series`, `zone_moves`: recurring schedules, and updates of time zone data.
//! - `gift`, `sale`: the business domains.
//! - `access`, `secure`, `namespaces`: API keys and users, TLS, quotas and encrypted payloads.
//! - `members`: adding and removing nodes, their addresses, and stopping them.
//! - `health`: readiness, alarms and drains with a lagging replica or a failing client port; a late majority.
//! - `placement`: replica counts and rebalancing.
//! - `placed`: the businesses and backups on nodes that have only some partitions.
//! - `upgrade`: nodes of a release that is too old for a rolling upgrade.
//! - `golden`, `retention_on_disk`, `verify`: stored data.

mod access;
mod bare_node;
mod console;
mod gift;
mod golden;
mod grpc;
mod health;
mod http;
mod links;
mod members;
mod namespaces;
mod pauses;
mod placed;
mod placement;
mod ports;
mod reference;
mod remote_reads;
mod results;
mod retention_on_disk;
mod sale;
mod secure;
mod series;
mod support;
mod upgrade;
mod verify;
mod world;
mod zone_moves;
