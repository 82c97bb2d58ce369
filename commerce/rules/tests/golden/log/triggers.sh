#!/usr/bin/env bash
# Everything that happens to triggers, once, on a node of its own: `triggers.sh DIR-OF-BINARIES DATA` leaves its log in DATA/node-1.
set -euo pipefail

binaries=$1 data=$2
export BOSINGAK_ADDRESS=http://127.0.0.1:17300
"$binaries/bosingakd" dev --nodes 1 --port 17300 --data "$data" --set canary.interval=0ms --set cluster.partitions=1 &
server=$!
trap 'kill "$server"' EXIT
# Some of it is refused.
b() { "$binaries/bosingak" "$@" -o json || true; }
work() { timeout 10 "$binaries/bosingak" executor run --topic "$1" --exec "$2" --count "$3" || true; }
until "$binaries/bosingak" cluster status >/dev/null 2>&1; do sleep 0.1; done

b topic update mail --lease 5s --retention 10s --max-attempts 3 --initial-backoff 100ms --max-backoff 1s
b topic update slow --rate 20
b topic update one --max-concurrency 1
b topic pause held
for i in 1 2 3 4 5 6; do
    b trigger schedule --topic mail --id "run-$i" --in 1s --payload "payload $i" -l kind=kept --shard-key "s$((i % 2))"
done
b trigger schedule --topic mail --id high --in 1s --priority high
b trigger schedule --topic mail --id low --in 1s --priority low
b trigger schedule --topic mail --id local --at "2027-05-05T08:00 America/New_York" --payload hello
b trigger schedule --topic mail --id far --in 20d --skip-when-later-than 10s --max-attempts 2 --initial-backoff 10s
b trigger schedule --topic mail --id far --in 21d
for id in cancelled moved hurried; do b trigger schedule --topic mail --id "$id" --in 1h; done
for id in held-1 held-2; do b trigger schedule --topic held --id "$id" --in 0s; done
b trigger schedule --topic late --id too-late --in 0s --skip-when-later-than 1s
b trigger schedule --topic late --id not-too-late --in 0s
for id in cancelled cancelled nobody; do b trigger cancel "$id"; done
b trigger reschedule moved --in 2h
b trigger reschedule moved --in 3h
b trigger run-now hurried
for i in $(seq 60); do echo "{\"topic\":\"slow\",\"id\":\"slow-$i\",\"in\":\"500ms\"}"; done >"$data/batch.jsonl"
for i in $(seq 40); do echo "{\"topic\":\"one\",\"id\":\"one-$i\",\"in\":\"500ms\",\"payloadText\":\"payload $i\"}"; done >>"$data/batch.jsonl"
b trigger schedule --batch "$data/batch.jsonl"
work mail true 9
work slow true 60 &
work one true 40 &
for i in 1 2 3 4; do b trigger schedule --topic fails --id "fail-$i" --in 0s --max-attempts 2 --initial-backoff 50ms; done
work fails 'exit 1' 8
b dead-letter requeue fail-1 fail-2
b dead-letter drop fail-3 --yes
work fails true 2
work late true 1
b trigger schedule --topic gives-up --id given-up --in 0s
work gives-up 'exit 65' 1
b topic resume held
work held true 2
# An executor dies over its work, and the lease runs out.
b topic update dies --lease 1s --max-attempts 2 --initial-backoff 50ms
b trigger schedule --topic dies --id died --in 0s
"$binaries/bosingak" executor run --topic dies --exec 'sleep 30' &
executor=$!
sleep 1
kill -9 "$executor"
work dies true 1
# After the retention an id is free again.
sleep 10
b trigger schedule --topic mail --id run-1 --in 1s --payload again
work mail true 1
