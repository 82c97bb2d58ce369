//! One request: who makes it, in which language, zone and namespace, and with which parameters.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use input::number::format_with_commas;
use jiff::tz::TimeZone;
use node::Node;
use node::error::Error;
use node::security::api_keys::DeniableRight;
use pages::Language;
use rpc::auth::caller::Caller;
use rpc::gateway::Gateway;
use tables::message::Audience;
use tokio::sync::Semaphore;

use crate::access;
use crate::cache::{ExpiringSet, SingleFlightCache};
use crate::import_thread::ImportThread;
use crate::oidc::Provider;
use crate::upload::{UPLOADS_MAX, Upload};
use crate::view::{Cell, Link, Page, Reply, Tone};

/// The state that all requests of a node share.
pub struct Console {
    /// The entry point of API calls, which authorizes and audits them.
    pub gateway: Arc<Gateway>,
    /// The cached API responses of panels that refresh themselves, so that ten open consoles cost as much as one.
    pub panel_responses: SingleFlightCache<Bytes>,
    /// The submitted forms, so that a double click counts once.
    pub submitted_forms: SingleFlightCache<Reply>,
    /// The auto-refreshing pages that each sign-in has opened with an audit entry. Their refreshes are not audited
    /// again.
    pub audited_pages: ExpiringSet,
    /// Whether each namespace has neither products nor sales.
    pub is_without_commerce: SingleFlightCache<bool>,
    /// A node runs one import at a time.
    pub import_thread: tokio::sync::Mutex<ImportThread>,
    /// One permit for each uploaded file that the node may hold at once.
    pub upload_permits: Arc<Semaphore>,
    pub oidc_provider: Option<Provider>,
}

impl Console {
    pub fn new(gateway: Arc<Gateway>) -> Console {
        Console {
            oidc_provider: gateway.node.config().oidc.clone().map(Provider::new),
            gateway,
            panel_responses: SingleFlightCache::new(Duration::from_millis(1_500)),
            submitted_forms: SingleFlightCache::new(Duration::from_secs(600)),
            audited_pages: ExpiringSet::new(Duration::from_secs(3_600)),
            is_without_commerce: SingleFlightCache::new(Duration::from_secs(60)),
            import_thread: tokio::sync::Mutex::default(),
            upload_permits: Arc::new(Semaphore::new(UPLOADS_MAX)),
        }
    }
}

/// The context of one request, which every screen gets. Other modules add its methods for calls, forms and texts.
#[derive(Clone)]
pub struct Cx {
    pub console: Arc<Console>,
    /// The name of the requested screen, which is also its relative URL.
    pub screen: &'static str,
    /// `None` before the sign-in.
    pub signed_in_caller: Option<Caller>,
    pub client_ip: Option<IpAddr>,
    pub language: Language,
    pub zone: TimeZone,
    pub namespace: String,
    /// The query of a GET, or the form of a POST.
    pub params: Vec<(String, String)>,
    pub uploaded_file: Arc<Upload>,
    pub is_post: bool,
    /// The request is an automatic refresh of a page whose calls are in the audit log already.
    pub is_refresh_already_audited: bool,
    pub csrf_token: String,
    /// The seconds until the sign-in expires, if there is one.
    pub expires_in_s: Option<u64>,
    /// The reason why the submitted form is shown again.
    pub form_error: Option<Error>,
}

impl Cx {
    pub fn node(&self) -> &Node {
        &self.console.gateway.node
    }

    /// Returns the caller for API calls.
    pub fn caller(&self) -> Result<&Caller, Error> {
        self.signed_in_caller.as_ref().ok_or(Error::Unauthenticated { why: "not signed in" })
    }

    /// Translates a text: returns the one in the request's language.
    pub fn t(&self, korean: &'static str, english: &'static str) -> &'static str {
        match self.language {
            Language::Korean => korean,
            Language::English => english,
        }
    }

    /// Returns the request's language, for the messages that the console shares with the CLI.
    pub fn audience(&self) -> Audience {
        match self.language {
            Language::Korean => Audience::Korean,
            Language::English => Audience::English,
        }
    }

    /// Returns the values of a parameter, without surrounding spaces.
    pub fn param_values(&self, name: &str) -> Vec<&str> {
        self.params.iter().filter(|(given, _)| given == name).map(|(_, value)| value.trim()).collect()
    }

    /// Returns a parameter, or an empty text.
    pub fn param(&self, name: &str) -> &str {
        self.param_values(name).first().copied().unwrap_or_default()
    }

    /// Returns whether a parameter is given and is not empty.
    pub fn has_non_empty_param(&self, name: &str) -> bool {
        !self.param(name).is_empty()
    }

    /// Returns whether the screen searches by label. Labels have no index, so that may read many rows.
    pub fn searches_by_label(&self) -> bool {
        self.param_values("label").iter().any(|label| !label.is_empty()) || self.screen == "series-results"
    }

    /// Returns the named parameters, for a link or a form that keeps them.
    pub fn current_params_named<'a>(&'a self, names: &[&'a str]) -> Vec<(&'a str, &'a str)> {
        names.iter().flat_map(|name| self.param_values(name).into_iter().map(move |value| (*name, value))).collect()
    }

    /// Returns whether the node's configuration hides a screen from everyone.
    pub fn is_screen_disabled(&self, screen: &str) -> bool {
        !self.node().config().console_shows_commerce && access::is_commerce_screen(screen)
    }

    pub fn may_open_screen(&self, screen: &str) -> bool {
        !self.is_screen_disabled(screen)
            && self.signed_in_caller.as_ref().is_some_and(|caller| access::may_open_screen(caller, screen))
    }

    /// Returns the person's first screen.
    pub fn home_screen(&self) -> &'static str {
        let otherwise = if self.signed_in_caller.is_some() { "settings" } else { "sign-in" };
        access::TABS.iter().map(|(_, name, ..)| *name).find(|name| self.may_open_screen(name)).unwrap_or(otherwise)
    }

    /// Returns whether to offer the actions that need a right. The API enforces it.
    pub fn has_right(&self, right: DeniableRight) -> bool {
        self.signed_in_caller.as_ref().is_some_and(|caller| !caller.is_denied(right))
    }

    pub fn sees_all_namespaces(&self) -> bool {
        self.signed_in_caller.as_ref().is_some_and(access::sees_all_namespaces)
    }

    /// Returns the name under which the history of a gift or an order records a change: the id of the API key.
    pub fn operator_name(&self) -> &'static str {
        self.signed_in_caller.as_ref().map(Caller::key_id).filter(|id| !id.is_empty()).unwrap_or("console")
    }

    /// Returns the relative URL of a screen. It keeps the request's namespace, unless `params` sets another with `ns`.
    pub fn url(&self, screen: &str, params: &[(&str, &str)]) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        // A URL without a namespace opens the first one of the key, which is what a sign-in should lead to.
        let has_namespace = self.signed_in_caller.is_some() || self.namespace != "default";
        if has_namespace && !params.iter().any(|(name, _)| *name == "ns") {
            query.append_pair("ns", &self.namespace);
        }
        let query = query.extend_pairs(params.iter().filter(|(_, value)| !value.is_empty())).finish();
        if query.is_empty() { screen.to_owned() } else { format!("{screen}?{query}") }
    }

    /// Returns a link to a screen, if the person may open it.
    pub fn link_if_permitted(&self, text: impl Into<String>, screen: &str, params: &[(&str, &str)]) -> Option<Link> {
        self.may_open_screen(screen).then(|| Link::new(text, self.url(screen, params)))
    }

    /// Returns an id, which links to a screen if the person may open it.
    pub fn linked_id_cell(&self, id: &str, screen: &str, params: &[(&str, &str)]) -> Cell {
        self.link_if_permitted(id, screen, params).map_or_else(|| Cell::Id(id.to_owned()), Cell::Link)
    }

    pub fn topic_cell(&self, topic: &str) -> Cell {
        self.linked_id_cell(topic, "topic", &[("topic", topic)])
    }

    /// Returns a link to the next page of this screen's list, with the same `filters`.
    pub fn next_page_link(&self, token: &str, filters: &[&str]) -> Option<Link> {
        let params = [self.current_params_named(filters), vec![("page", token)]].concat();
        self.link_if_permitted(self.t("다음 페이지", "Next page"), self.screen, &params).filter(|_| !token.is_empty())
    }

    /// Returns the URL of this GET, without the choices that are stored in cookies.
    pub fn current_url(&self) -> String {
        let params =
            self.params.iter().filter(|(name, _)| !["lang", "zone", "ns", "remember"].contains(&name.as_str()));
        self.url(self.screen, &params.map(|(name, value)| (name.as_str(), value.as_str())).collect::<Vec<_>>())
    }

    /// Returns a page that refreshes itself from its own URL.
    pub fn auto_refreshing_page(&self, page: Page) -> Reply {
        // The parameters of a POST may be personal, and must not get into a URL.
        let is_static = self.is_post || self.form_error.is_some();
        Page { refresh_url: if is_static { String::new() } else { self.current_url() }, ..page }.into()
    }

    /// Returns the reply to a change that was made: the next screen, and a notice on it.
    pub fn redirect_with_notice(&self, notice: impl Into<String>, screen: &str, params: &[(&str, &str)]) -> Reply {
        Reply::Redirect { url: self.url(screen, params), notice: notice.into() }
    }

    /// Returns a count, which stands out with `tone` unless it is zero.
    pub fn count_cell_highlighted_if_nonzero(&self, count: u64, tone: Tone) -> Cell {
        Cell::Number(if count == 0 { Tone::Muted } else { tone }, format_with_commas(count))
    }
}
