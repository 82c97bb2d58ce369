//! The screens that each role may open. The API checks every call again.

use node::security::api_keys::{CONSOLE_ROLES, Role};
use rpc::auth::caller::Caller;

/// An entry of the navigation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tab {
    /// The overview of upcoming and recent deliveries.
    Tonight,
    Triggers,
    Series,
    /// Dead letters, and the gifts and orders that need manual review.
    Attention,
    Sales,
    Import,
    Campaigns,
    Customers,
    Cluster,
    Audit,
}

impl Tab {
    pub fn is_about_commerce(self) -> bool {
        matches!(self, Tab::Sales | Tab::Customers)
    }
}

/// The tabs, each with its first screen and its Korean and English names.
pub const TABS: [(Tab, &str, &str, &str); 10] = [
    (Tab::Tonight, "tonight", "오늘 밤", "Tonight"),
    (Tab::Triggers, "triggers", "트리거", "Triggers"),
    (Tab::Series, "series", "시리즈", "Series"),
    (Tab::Attention, "attention", "검토", "Attention"),
    (Tab::Sales, "sales", "판매", "Sales"),
    (Tab::Import, "import", "가져오기", "Import"),
    (Tab::Campaigns, "campaigns", "캠페인", "Campaigns"),
    (Tab::Customers, "customers", "고객", "Customers"),
    (Tab::Cluster, "cluster", "클러스터", "Cluster"),
    (Tab::Audit, "audit", "감사 로그", "Audit log"),
];

/// The names of the screens, with their tab and the roles that may open them in addition to operators. An
/// inspector also opens those of a reader.
///
/// `selected` acts on the selected rows of a list, `settle` resolves a manual review, and `campaign` creates a coupon
/// sale. `rate` sets a topic's rate limit and lateness target. `header` is a page without content, only with the
/// header.
const SCREENS: &[(Option<Tab>, &[Role], &[&str])] = &[
    (None, CONSOLE_ROLES, &["sign-in", "sign-out", "settings", "header"]),
    (Some(Tab::Tonight), &[Role::Reader], &["tonight", "topic", "gifts-today"]),
    (Some(Tab::Tonight), &[], &["pause", "resume", "rate"]),
    (Some(Tab::Triggers), &[Role::Inspector], &["search", "triggers", "trigger"]),
    (Some(Tab::Triggers), &[], &["trigger-change", "run-again", "selected"]),
    (Some(Tab::Series), &[Role::Inspector], &["series", "series-results", "calendars"]),
    (Some(Tab::Series), &[], &["series-change", "series-run"]),
    (Some(Tab::Triggers), &[Role::Marketer], &["bulk"]),
    (Some(Tab::Attention), &[Role::Inspector], &["attention", "dead-letters"]),
    (Some(Tab::Attention), &[], &["settle"]),
    (Some(Tab::Cluster), &[Role::Reader], &["cluster"]),
    (Some(Tab::Audit), &[], &["audit"]),
    (Some(Tab::Sales), &[Role::Reader, Role::Marketer], &["sales", "sale"]),
    (Some(Tab::Sales), &[Role::Marketer], &["campaign", "sale-edit", "sale-state", "export", "orders.csv"]),
    (Some(Tab::Import), &[Role::Marketer], &["import"]),
    (Some(Tab::Campaigns), &[Role::Reader, Role::Marketer], &["campaigns"]),
    (Some(Tab::Customers), &[Role::Support], &["customers", "gift", "gift-change", "order", "order-cancel"]),
    (Some(Tab::Customers), &[Role::Support], &["order-reissue"]),
];

/// Returns whether a screen is about gifts or sales. `console.commerce = false` hides these.
pub fn is_commerce_screen(name: &str) -> bool {
    let tab = find_screen_and_tab(name).and_then(|(_, tab)| tab);
    matches!(name, "gifts-today" | "settle") || tab.is_some_and(Tab::is_about_commerce)
}

/// Returns the screen with this name, and its tab.
pub fn find_screen_and_tab(name: &str) -> Option<(&'static str, Option<Tab>)> {
    SCREENS.iter().find_map(|(tab, _, names)| Some((*names.iter().find(|known| **known == name)?, *tab)))
}

/// Returns whether a caller may open the screen `name`. A caller without an API key is an operator.
pub fn may_open_screen(caller: &Caller, name: &str) -> bool {
    let role = caller.role().unwrap_or(Role::Operator);
    SCREENS.iter().filter(|(_, _, names)| names.contains(&name)).any(|(tab, roles, _)| {
        let is_about_cluster = matches!(tab, Some(Tab::Cluster | Tab::Audit));
        let is_listed = roles.contains(&role) || (role == Role::Inspector && roles.contains(&Role::Reader));
        (role == Role::Operator || is_listed) && (!is_about_cluster || sees_all_namespaces(caller))
    })
}

/// Returns whether a caller's API key is valid for all namespaces.
pub fn sees_all_namespaces(caller: &Caller) -> bool {
    caller.api_key_scope().is_none_or(|scope| scope.namespaces.is_empty())
}
