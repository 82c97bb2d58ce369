//! All tests that need a server or its data, in one program: each program takes a while to link.

mod access;
mod gift;
mod golden;
mod grpc;
mod http;
mod namespaces;
mod retention_on_disk;
mod sale;
mod secure;
mod series;
mod support;
mod verify;
mod world;
mod zone_moves;
