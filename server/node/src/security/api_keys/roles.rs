//! The methods that each role may call. Most calls are *declared*: an option in the .proto file lists their roles. The
//! table here covers the others. Only operators and nodes may call an unlisted method. A test checks that every method
//! is listed.

use Role::{Executor, Marketer, Reader, Service, Shop};
use proto::calls::CALLS;
use serde::Deserialize;

/// The role of an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Runs the cluster, handles manual reviews, and may call everything except the calls between nodes.
    Operator,
    /// A business service, which schedules, cancels, reserves and reads.
    Service,
    /// Receives and completes work.
    Executor,
    /// Has the rights of both a service and an executor, for a program whose handlers schedule.
    Application,
    /// Redeems gift codes and vouchers.
    Shop,
    /// Reads data that is not personal: states, counts and topics.
    Reader,
    /// A reader who also reads triggers, dead letters, series and calendars, and changes nothing.
    Inspector,
    /// Runs sales, and imports triggers into the topics of its key.
    Marketer,
    /// Finds, resends and refunds the gifts and orders of customers.
    Support,
    /// Another node of the cluster, which has already authorized its own caller.
    Node,
}

impl Role {
    /// Returns the name that the keys file uses.
    pub fn name(self) -> &'static str {
        match self {
            Role::Operator => "operator",
            Role::Service => "service",
            Role::Executor => "executor",
            Role::Application => "application",
            Role::Shop => "shop",
            Role::Reader => "reader",
            Role::Inspector => "inspector",
            Role::Marketer => "marketer",
            Role::Support => "support",
            Role::Node => "node",
        }
    }

    /// Returns whether the role may call the method with the path `/package.Service/Method`.
    pub fn may_call(self, path: &str) -> bool {
        match self {
            Role::Node => true,
            Role::Operator => !is_role_listed_for_call("node", path),
            Role::Application => Service.may_call(path) || Executor.may_call(path),
            Role::Inspector => Reader.may_call(path) || is_role_listed_for_call(self.name(), path),
            _ => {
                is_role_listed_for_call(self.name(), path)
                    || roles_of_undeclared_method(path).is_some_and(|roles| roles.contains(&self))
            }
        }
    }
}

/// Returns whether the declaration of a call lists this role.
pub fn is_role_listed_for_call(role: &str, path: &str) -> bool {
    CALLS.iter().any(|call| call.path == path && call.roles.contains(&role))
}

/// Returns whether a signed-in end user, who has a session token, may call a method.
pub fn allows_session_token(path: &str) -> bool {
    is_role_listed_for_call("user", path)
        || matches!(path.rsplit('/').next(), Some("WatchGift" | "WatchOrder" | "WatchPlace" | "Leaders"))
            && roles_of_undeclared_method(path).is_some()
}

const ALL_ROLES: &[Role] = &[Service, Executor, Shop, Reader, Marketer, Role::Support];
const OPERATORS_ONLY: &[Role] = &[];
const SERVICE: &[Role] = &[Service];
const EXECUTOR: &[Role] = &[Executor];

/// The methods of a service, each with the roles that may call it.
type ServiceMethods = (&'static str, &'static [(&'static str, &'static [Role])]);

/// The roles that may call each method, in addition to operators and nodes.
#[rustfmt::skip]
const UNDECLARED_METHOD_ROLES: &[ServiceMethods] = &[
    ("grpc.reflection.v1alpha.ServerReflection", &[("ServerReflectionInfo", ALL_ROLES)]),
    ("grpc.reflection.v1.ServerReflection", &[("ServerReflectionInfo", ALL_ROLES)]),
    ("bosingak.v1.SchedulerService", &[
        ("BatchSchedule", &[Service, Marketer]), ("ScheduleStream", SERVICE), ("BatchCancel", SERVICE),
        ("Watch", SERVICE),
    ]),
    ("bosingak.v1.ExecutorService", &[
        ("Work", EXECUTOR), ("Poll", EXECUTOR), ("Complete", EXECUTOR), ("ExtendLeases", EXECUTOR), ("Leaders", ALL_ROLES),
    ]),
    ("bosingak.admin.v1.ClusterService", &[
        ("AddNode", OPERATORS_ONLY), ("RemoveNode", OPERATORS_ONLY), ("DrainNode", OPERATORS_ONLY),
        ("AdvanceClock", OPERATORS_ONLY),
    ]),
    ("bosingak.admin.v1.RecoveryService", &[("Backup", OPERATORS_ONLY)]),
    ("bosingak.gift.v1.GiftService", &[("WatchGift", SERVICE)]),
    ("bosingak.sale.v1.SaleService", &[("WatchOrder", SERVICE), ("WatchPlace", SERVICE)]),
];

/// Returns the roles that may call a method, or `None` if the table does not list it.
fn roles_of_undeclared_method(path: &str) -> Option<&'static [Role]> {
    if path == "/metrics" {
        return Some(&[Reader]);
    }
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let (_, methods) = UNDECLARED_METHOD_ROLES.iter().find(|(name, _)| *name == service)?;
    methods.iter().find(|(name, _)| *name == method).map(|(_, roles)| *roles)
}

/// Returns whether an API key that is limited to certain namespaces may call a method. Such a method checks the
/// caller's namespaces itself, or reveals nothing about any namespace.
pub fn allows_namespace_limited_key(path: &str) -> bool {
    const UNDECLARED_METHODS: &[&str] = &[
        "BatchSchedule",
        "ScheduleStream",
        "BatchCancel",
        "Watch",
        "Work",
        "Poll",
        "Complete",
        "ExtendLeases",
        "WatchGift",
        "WatchOrder",
        "WatchPlace",
        "Leaders",
        "ServerReflectionInfo",
    ];
    CALLS.iter().any(|call| call.path == path)
        || path.rsplit('/').next().is_some_and(|name| UNDECLARED_METHODS.contains(&name))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message;

    use super::*;

    /// Fails if a method has no roles, or if a listed method does not exist.
    #[test]
    fn every_method_has_its_roles() {
        let set = prost_types::FileDescriptorSet::decode(proto::DESCRIPTORS).expect("descriptors");
        let mut there = BTreeSet::new();
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    there.insert(format!("/{}.{}/{}", file.package(), service.name(), method.name()));
                }
            }
        }
        let ours = UNDECLARED_METHOD_ROLES.iter().filter(|(service, _)| service.starts_with("bosingak."));
        let listed =
            ours.flat_map(|(service, methods)| methods.iter().map(move |(method, _)| format!("/{service}/{method}")));
        let listed: BTreeSet<String> = listed.chain(CALLS.iter().map(|call| call.path.to_owned())).collect();
        assert_eq!(there, listed);
        assert!(there.len() > 40, "{there:?}");
    }

    #[test]
    fn roles_may_call_their_own_methods() {
        let cases = [
            (Role::Operator, "/bosingak.admin.v1.ClusterService/AddNode", true),
            (Role::Service, "/bosingak.admin.v1.ClusterService/AddNode", false),
            (Role::Service, "/bosingak.gift.v1.GiftService/Reserve", true),
            (Role::Executor, "/bosingak.gift.v1.GiftService/Reserve", false),
            (Role::Executor, "/bosingak.gift.v1.GiftDeliveryService/BeginSend", true),
            (Role::Service, "/bosingak.gift.v1.GiftDeliveryService/GetLink", false),
            (Role::Shop, "/bosingak.gift.v1.GiftService/RedeemGift", true),
            (Role::Shop, "/bosingak.gift.v1.GiftService/GetGift", false),
            (Role::Reader, "/bosingak.v1.SchedulerService/Forecast", true),
            (Role::Reader, "/bosingak.v1.SchedulerService/Get", false),
            (Role::Service, "/bosingak.v1.SchedulerService/NoSuch", false),
            (Role::Service, "bosingak.v1.SchedulerService/Schedule", false),
            (Role::Node, "/bosingak.gift.v1.GiftService/ResolveGift", true),
            (Role::Service, "/bosingak.payment.v1.PaymentService/ResolveRefund", false),
            (Role::Shop, "/bosingak.sale.v1.SaleService/UseVoucher", true),
            (Role::Reader, "/bosingak.sale.v1.SaleService/PlaceOrder", false),
        ];
        for (role, path, may) in cases {
            assert_eq!(role.may_call(path), may, "{} {path}", role.name());
        }
    }
}
