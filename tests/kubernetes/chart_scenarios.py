"""The life of a Helm release: its installation, its values, an upgrade and a fourth node."""

import json
import re

import monitoring
from control_plane import CORE, NAMESPACE, Json
from deployment import PODS, STATEFUL_SET, UPGRADE, Site
from operator_shell import REPOSITORY, documented
from tasks import wait_for


def three_commands_start_a_secure_cluster(site: Site) -> None:
    steps, _ = documented("Start a cluster")
    assert len(steps.splitlines()) == 3
    site.shell.run(f"IMAGE=bosingak:old\n{steps}")
    site.wait_until_ready(PODS)
    site.schedule()
    site.shell.write("wrong.key", "operator.wrong")
    assert site.shell.start("bosingak --api-key-file wrong.key cluster status").wait() == 7


def the_secret_of_another_folder_is_rejected(site: Site) -> None:
    before = site.api.call("GET", f"{CORE}/secrets/bosingak")
    for heading in ("Start a cluster", "Add a node", "Replace a lost volume", "Move to Helm"):
        steps = re.findall(r"^(?:bosingak setup|kubectl apply) .*\n", documented(heading)[0], re.MULTILINE)
        site.shell.start('cd "$(mktemp -d -p .)"\n' + "".join(steps)).fail_with("field is immutable")
    assert site.api.call("GET", f"{CORE}/secrets/bosingak") == before


def wrong_values_are_named_and_change_nothing(site: Site) -> None:
    site.shell.run("helm lint --strict packaging/helm --set image=bosingak --kube-version 1.31.0")
    for value, message in [
        ("image=", "image: expected"),
        ("node=4", "'node' not allowed"),
        ("nodes=0", "/nodes"),
        ("nodes=4", "nodes: expected 3"),
        ("storage.size=100GB", "/storage/size"),
        ("options.log.fromat=json", "'fromat' not allowed"),
        ("options.tls.mode=false", "/options/tls/mode"),
        ("options.storage.threads=65", "/options/storage/threads"),
        ("options.node.id=1", "'node' not allowed"),
        (r"'podLabels.app\.kubernetes\.io/name=shop'", "/podLabels/app.kubernetes.io"),
        ("serviceMonitor.enabled=true", "serviceMonitor.cluster: expected"),
    ]:
        site.shell.start(f"{UPGRADE} --set {value}").fail_with(message)
    assert site.api.call("GET", STATEFUL_SET)["metadata"]["generation"] == 1


def values_reach_the_stateful_set(site: Site) -> None:
    copied = {
        "imagePullSecrets": [{"name": "registry"}],
        "nodeSelector": {"disk": "ssd"},
        "priorityClassName": "high",
        "tolerations": [{"key": "database", "operator": "Exists"}],
        "terminationGracePeriodSeconds": 90,
    }
    resources = {"requests": {"cpu": "500m", "memory": "1Gi"}, "limits": {"memory": "2Gi"}}
    values = {
        **copied,
        "image": "registry.example:5000/bosingak:1",
        "resources": resources,
        "storage": {"size": "1Ti", "className": "fast"},
        "spread": {"machines": False, "zones": False},
        "podAnnotations": {"team": "shop"},
        "podLabels": {"cost-center": "42"},
    }
    site.shell.write("values.json", json.dumps(values))
    site.shell.run("helm -n default template packaging/helm -f values.json -s templates/stateful-set.yaml >set.yaml")
    spec = json.loads(site.shell.run("kubectl create --dry-run=server -o json -f set.yaml"))["spec"]

    pod = spec["template"]["spec"]
    assert {name: pod[name] for name in copied} == copied
    assert "affinity" not in pod and "topologySpreadConstraints" not in pod
    assert pod["containers"][0]["resources"] == resources
    assert spec["template"]["metadata"]["annotations"] == {"team": "shop"}
    assert spec["template"]["metadata"]["labels"] == {**spec["selector"]["matchLabels"], "cost-center": "42"}
    claim = spec["volumeClaimTemplates"][0]["spec"]
    assert claim["storageClassName"] == "fast"
    assert claim["resources"]["requests"]["storage"] == "1Ti"


def an_upgrade_under_load_changes_the_image_and_options(site: Site) -> None:
    before = site.kubelet.pods()
    options = {
        "rebalance": {"peak_per_minute": 2_000_000},
        "console": {"commerce": False},
        "listen": {"trusted_proxies": ["198.51.100.1", "198.51.100.2"]},
        "seller": {"name": '보신각 "$(POD)"'},
    }
    site.shell.run(documented("Options and keys")[0])
    set_values(site, {"options": options})
    site.wait_until_ready(PODS)
    assert site.kubelet.pods() == before

    with site.without_downtime(), site.running_jobs():
        site.finish_rollout(site.start_rollout("bosingak"), "bosingak")

    expected = {
        "BOSINGAK__REBALANCE__PEAK_PER_MINUTE": "2000000",
        "BOSINGAK__CONSOLE__COMMERCE": "false",
        "BOSINGAK__LISTEN__TRUSTED_PROXIES": "198.51.100.1,198.51.100.2",
        "BOSINGAK__SELLER__NAME": '보신각 "$(POD)"',
    }
    for pod in site.kubelet.pods().values():
        assert expected.items() <= pod.container.variables.items(), pod.container.variables
    # Both commands need a key that the documented steps have added.
    site.shell.run("bosingak namespace update shop --sealed")
    site.shell.run("bosingak --access shop/orders.access -n shop trigger schedule --topic mail --in 24h --payload a")


def a_fourth_node_takes_its_share_under_load(site: Site) -> None:
    before = site.kubelet.pods()
    site.kubelet.add_machine(4)
    with site.without_downtime(), site.running_jobs():
        (steps,) = documented("Add a node")
        site.shell.run(steps)
        site.pod_names = [*PODS, "bosingak-4"]
        site.wait_until_ready(site.pod_names)
    assert before.items() < site.kubelet.pods().items(), "an earlier pod has restarted"

    status = json.loads(site.shell.run("bosingak cluster status --output json 2>/dev/null || true"))
    voters = [int(node) for partition in status["partitions"] for node in partition["voters"]]
    assert [voters.count(node) for node in (1, 2, 3, 4)] == [12] * 4, voters
    # An initial member that loses its volume must not start a second cluster.
    files = site.kubectl("get secret bosingak --template '{{range .data}}{{base64decode .}}{{end}}'")
    assert files.count('\njoin = "true"') == 4


def an_upgrade_that_forgets_the_fourth_node_is_rejected(site: Site) -> None:
    upgrade = site.shell.start(f"helm -n {NAMESPACE} upgrade bosingak packaging/helm --set image=bosingak")
    upgrade.fail_with("nodes: expected 4")


def the_network_policy_admits_only_the_listed_callers(site: Site) -> None:
    policies = f"/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/networkpolicies"
    assert site.api.items(policies) == []
    nodes = {
        "podSelector": {"matchLabels": site.api.call("GET", STATEFUL_SET)["spec"]["template"]["metadata"]["labels"]}
    }
    shop = [{"namespaceSelector": {"matchLabels": {"team": "shop"}}}]
    for values, port in [({"clients": shop, "metrics": []}, 7300), ({"clients": [], "metrics": shop}, 7302)]:
        set_values(site, {"networkPolicy": {"enabled": True, **values}})
        (policy,) = site.api.items(policies)
        ingress = [{"from": [nodes]}, {"from": shop, "ports": [{"port": port, "protocol": "TCP"}]}]
        assert policy["spec"] == {**nodes, "policyTypes": ["Ingress"], "ingress": ingress}, policy["spec"]


def prometheus_loads_the_rules_and_scrapes_every_node(site: Site) -> None:
    monitoring.define_kinds(site)
    site.shell.run(documented("Monitoring and network policy")[0])
    set_values(site, {"serviceMonitor": {"interval": "2s"}})
    sources = "".join(path.read_text() for path in (REPOSITORY / "grafana/rules").glob("*.yml"))
    with monitoring.prometheus(site):
        loaded = [rule["name"] for group in monitoring.get("rules")["groups"] for rule in group["rules"]]
        assert sorted(loaded) == sorted(re.findall(r"- (?:alert|record): (\S+)", sources))
        # The labels of `up` come from the chart, and those of the other metric from the node.
        query = 'up{job="bosingak", namespace=""} == 1 and on (cluster, node, instance) bosingak_build_info'
        wait_for("every node's metrics", lambda: len(monitoring.get("query", query=query)["result"]) == 4)


def set_values(site: Site, values: Json) -> None:
    site.shell.write("values.json", json.dumps(values))
    site.shell.run(f"{UPGRADE} -f values.json")


SCENARIOS = [
    three_commands_start_a_secure_cluster,
    the_secret_of_another_folder_is_rejected,
    wrong_values_are_named_and_change_nothing,
    values_reach_the_stateful_set,
    an_upgrade_under_load_changes_the_image_and_options,
    a_fourth_node_takes_its_share_under_load,
    an_upgrade_that_forgets_the_fourth_node_is_rejected,
    the_network_policy_admits_only_the_listed_callers,
    prometheus_loads_the_rules_and_scrapes_every_node,
]
