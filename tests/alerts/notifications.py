"""Checks that a fault causes one notification that names it, and that a healthy campaign causes none.

Four clusters run side by side. The rules keep their real durations, because those decide whether a cause fires before
its effects, and outlasts them. Prometheus and Alertmanager must be on the PATH.
"""

import argparse
import shutil
import sys
import tempfile
import time
from pathlib import Path

from nodes import wait_until
from processes import TOPIC, Cluster, Machine, Monitoring

# The slowest effects fire after 15 minutes.
FAULT_SECONDS = 17 * 60
# A cause keeps firing for up to ten minutes, and an effect that outlasts it would notify then.
RECOVERY_SECONDS = 12 * 60
JOBS_PER_SECOND = 4
CAMPAIGN_JOBS = 1_000
# The receiver and some labels of each notification, by cluster.
EXPECTED = {
    "healthy": [],
    "stopped": [{"receiver": "on-call", "alertname": "BosingakNoExecutor", "namespace": "default", "topic": TOPIC}],
    "killed": [{"receiver": "same-day", "alertname": "BosingakMembersDown", "node": "3"}],
    "hung": [{"receiver": "same-day", "alertname": "BosingakNodeUnfit", "node": "3", "cause": "disk"}],
}


def cause_and_repair_faults(machine: Machine) -> Monitoring:
    healthy = Cluster(machine, "healthy", nodes=1, partitions=4)
    stopped = Cluster(machine, "stopped", nodes=1, partitions=16)
    killed = Cluster(machine, "killed", nodes=3, partitions=3)
    hung = Cluster(machine, "hung", nodes=3, partitions=3)
    faulty = [stopped, killed, hung]
    monitoring = Monitoring(machine, [healthy, *faulty])
    healthy.start_worker("--exec", "sleep 0.3")
    workers = {cluster: cluster.start_worker("--print") for cluster in faulty}

    start = time.time() + 20
    healthy.schedule([start] * CAMPAIGN_JOBS + [start + 6 * 3600] * CAMPAIGN_JOBS)
    jobs = (FAULT_SECONDS + RECOVERY_SECONDS) * JOBS_PER_SECOND
    for cluster in faulty:
        cluster.schedule([start + number / JOBS_PER_SECOND for number in range(jobs)])
    wait_until("jobs complete", lambda: all(cluster.completed() > 50 for cluster in faulty))

    print(time.strftime("%T"), "the faults begin", flush=True)
    workers[stopped].kill()
    killed.nodes[2].process.kill()
    hung.nodes[2].set_disk(hangs=True)
    time.sleep(FAULT_SECONDS)
    alarms = hung.alarms()
    assert not any("node 3 is catching up" in alarm for alarm in alarms), f"the disk explains the lag: {alarms}"

    print(time.strftime("%T"), "the faults end", flush=True)
    stopped.start_worker("--print")
    killed.nodes[2].start(killed.settings)
    hung.nodes[2].set_disk(hangs=False)
    time.sleep(RECOVERY_SECONDS)

    wait_until("the campaign is complete", lambda: healthy.completed() == CAMPAIGN_JOBS)
    wait_until("all jobs are complete", lambda: all(cluster.completed() == jobs for cluster in faulty))
    wait_until("all alerts have resolved", lambda: not monitoring.query('ALERTS{alertstate="firing"}'))
    return monitoring


def has_expected_notifications(monitoring: Monitoring, cluster: str) -> bool:
    found = [
        {"receiver": notification["receiver"], **notification["commonLabels"]}
        for notification in monitoring.notifications
        if notification["commonLabels"].get("cluster", cluster) == cluster
    ]
    fired = monitoring.query(f'last_over_time(ALERTS{{alertstate="firing", cluster="{cluster}"}}[1h])')
    print(f"{cluster}: fired {sorted(alert['alertname'] for alert in fired)}, notified {found}")
    expected = EXPECTED[cluster]
    return len(found) == len(expected) and all(
        wanted.items() <= labels.items() for wanted, labels in zip(expected, found, strict=True)
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, required=True, help="the folder with bosingakd and bosingak")
    programs = parser.parse_args().programs.resolve()
    folder = Path(tempfile.mkdtemp(prefix="bosingak-alerts-"))
    print(f"logs are in {folder}, which is kept after a failure", flush=True)
    with Machine(programs, folder) as machine:
        monitoring = cause_and_repair_faults(machine)
        failed = [cluster for cluster in EXPECTED if not has_expected_notifications(monitoring, cluster)]
    if failed:
        sys.exit("\n".join(f"{cluster}: expected {EXPECTED[cluster]}" for cluster in failed))
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
