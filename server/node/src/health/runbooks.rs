//! The section of a runbook that explains what to do about each kind of alarm.

use proto::admin::v1::AlarmKind;

/// Returns the section's path in the repository, like the `runbook_url` of a Prometheus alert.
pub(super) fn link(kind: AlarmKind) -> Option<String> {
    use AlarmKind::*;
    let section = match kind {
        Unspecified => return None,
        NotMember | NoReplicas | MissingReplicas | NoVote => "README.md#a-node-is-not-a-full-member",
        OutdatedBuild => "README.md#a-node-runs-an-old-release",
        AllDrained => "README.md#all-nodes-are-drained",
        CannotForward | ForwardingDenied => "README.md#a-node-cannot-forward-calls",
        GiftKeysDiffer | PayloadKeysDiffer | GiftKeyMissing | PayloadKeyMissing => "README.md#keys-differ",
        NoLinkBase => "README.md#gifts-have-no-link-base",
        Unreachable | DataLost | NoReport => "BosingakMembersDown.md#what-to-do",
        NoLeader | LimitsStall => "BosingakNoLeader.md#what-to-do",
        CanaryOverdue => "BosingakCanaryStale.md#what-to-do",
        Halted | Rebuilding => "BosingakGroupHalted.md#what-to-do",
        CatchingUp | Silent => "BosingakFollowerLagging.md#what-to-do",
        CannotReach | NoLeaderContact | BadLink | UnfitNetwork | UnfitCutOff => "BosingakNodeUnfit.md#what-to-do",
        UnfitDisk | DiskHangs => "BosingakSyncSlow.md#what-to-do",
        DiskLow => "DiskFull.md#find-what-uses-the-space",
        NamespaceFillsDisk => "DiskFull.md#free-a-namespaces-space",
        UnfitClock | ClockAhead | ClockBehind | ClocksDisagree => "BosingakClockSkew.md#what-to-do",
        ClockHeld => "BosingakClockHeld.md#what-to-do",
        Overload => "BosingakNamespaceOverloads.md#what-to-do",
        ProviderFails => "BosingakProviderFails.md#what-to-do",
        GiftsInReview => "BosingakGiftsNeedAttention.md#what-to-do",
        OrdersInReview => "BosingakOrdersNeedAttention.md#what-to-do",
    };
    Some(format!("docs/runbooks/{section}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anchor(heading: &str) -> String {
        heading.to_lowercase().replace(' ', "-").replace('\'', "")
    }

    #[test]
    fn every_kind_links_to_an_existing_section() {
        for kind in (1..1_000).filter_map(|number| AlarmKind::try_from(number).ok()) {
            let link = link(kind).unwrap();
            let (path, section) = link.split_once('#').expect(&link);
            let page = std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).expect(&link);
            let mut headings = page.lines().filter_map(|line| line.strip_prefix("## ").or(line.strip_prefix("### ")));
            assert!(headings.any(|heading| anchor(heading) == section), "{kind:?}: {link}");
        }
    }
}
