//! The parts that every fake HTTP provider has.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::{self, Next};
use axum::response::Response;

use crate::switches::{Failure, Switches};

/// One provider: its API, and the routes that control it.
pub struct Provider {
    /// The lower-case name in switches and on the command line.
    pub name: &'static str,
    /// The provider's documented API. The switch applies to it.
    pub api: Router,
    /// The control routes, below `/fake/<name>`. The switch does not apply to them.
    pub control: Router,
    /// Maps a method and path to the name by which switches select the call, such as `confirm`.
    pub call_of: fn(&Method, &str) -> &'static str,
    /// Builds an error response in this provider's format.
    pub failure: fn(&Failure) -> Response,
}

#[derive(Clone)]
struct Gate {
    switches: Switches,
    provider: &'static str,
    call_of: fn(&Method, &str) -> &'static str,
    failure: fn(&Failure) -> Response,
}

impl Provider {
    /// Returns the API with the switch applied.
    pub(crate) fn switched(&self, switches: &Switches) -> Router {
        let gate =
            Gate { switches: switches.clone(), provider: self.name, call_of: self.call_of, failure: self.failure };
        self.api.clone().layer(middleware::from_fn_with_state(gate, pass))
    }
}

async fn pass(State(gate): State<Gate>, request: Request, next: Next) -> Response {
    let call = (gate.call_of)(request.method(), request.uri().path());
    let mode = gate.switches.decide(gate.provider, call);
    mode.carry_out(gate.failure, request, next).await
}
