//! One drill per runbook: the incident, and the state that the runbook's commands must reach.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fakes::switches::{Failure, Mode, Switch};
use fakes::{solapi, toss};

use super::machines::NODES;
use super::scene::{GIFTS, Scene};

/// Stops a midnight burst after its first gift, and refunds the remaining gifts. In another topic, one trigger is moved
/// and one is cancelled.
pub async fn pause_delivery(scene: &mut Scene) -> Result<()> {
    let later = scene.due + Duration::from_secs(3_600);
    scene.set("TOPIC", "gift.send");
    scene.set("OTHER", "mail");
    scene.set("FROM", scene.due);
    scene.set("TO", later + Duration::from_secs(1));
    for id in ["early", "wrong"] {
        let schedule = format!("bosingak trigger schedule --id {id} --topic mail --label campaign={id} --at {later}");
        scene.run(None, &schedule).await?;
    }
    // With four gifts at a time and a slow provider, the burst lasts nine seconds.
    scene.run(None, "bosingak topic update gift.send --max-concurrency 4").await?;
    let all_told = || scene.world.fakes().inbox().all().len() >= GIFTS;
    scene.until("news for all senders", all_told).await?;
    scene.world.fakes().switches().set(Switch::new(solapi::NAME, Mode::Slow { ms: 1_500 })).await?;
    scene.midnight().await?;
    scene.until("first gift", || scene.arrived() > 0).await?;

    scene.follow_to("See what waits").await?;
    let sent = scene.arrived();
    ensure!(sent < GIFTS, "the pause held nothing back");
    scene.world.fakes().switches().reset(solapi::NAME).await?;
    scene.follow_to_end().await?;

    let moved = (later + Duration::from_secs(30 * 60)).strftime("%FT%T").to_string();
    has(&scene.run(None, "bosingak -o jsonl trigger get early").await?, &moved)?;
    has(&scene.run(None, "bosingak -o jsonl trigger get wrong").await?, "CANCELLED")?;
    let topic = scene.run(None, "bosingak -o jsonl topic get gift.send").await?;
    ensure!(!topic.contains("\"paused\":true"), "the topic is still paused");
    scene.ends_with(sent).await
}

/// The provider rejects every call at midnight. After it recovers, every gift arrives.
pub async fn provider_down(scene: &mut Scene) -> Result<()> {
    let switches = scene.world.fakes().switches().clone();
    scene.until("news for all senders", || scene.world.fakes().inbox().all().len() >= GIFTS).await?;
    switches.set(Switch::new(solapi::NAME, Mode::Fail(Failure::new(503, "ServiceUnavailable")))).await?;
    scene.midnight().await?;
    let refused = || switches.list().iter().any(|status| status.switch.provider == solapi::NAME && status.hit > 0);
    scene.until("refused call", refused).await?;
    scene.set("GIFT", "midnight-0000");
    scene.set("RATE", 10);

    scene.follow_to("When the provider is back").await?;
    ensure!(scene.arrived() == 0, "gifts arrived during the outage");
    switches.reset(solapi::NAME).await?;
    scene.follow_to("When nothing waits").await?;
    scene.ends_with(GIFTS).await?;
    scene.follow_to_end().await.map(drop)
}

/// Every node is below `storage.free_space_min` at midnight. The drill raises that setting, whereas the fault
/// `full-disk` fills a real disk.
pub async fn disk_full(scene: &mut Scene) -> Result<()> {
    const WRITE: &str = "bosingak --timeout 3s trigger schedule --id write --topic mail --in 1h";
    scene.set("TOPIC", "gift.send");
    for node in NODES {
        let raise = r#"printf '[storage]\nfree_space_min = "1024GiB"\n' >>"$CONFIG"; systemctl restart bosingakd"#;
        scene.run(Some(node), raise).await?;
    }
    let refused = format!("until [[ $({WRITE} 2>&1) == *free_space_min* ]]; do sleep 1; done");
    scene.run(None, &refused).await.context("this drill needs a --dir with less than 1 TiB free")?;
    scene.midnight().await?;

    scene.follow_to("Move to a larger disk").await?;
    scene.run(None, &WRITE.replace("3s", "30s")).await?;
    scene.follow_to_end().await?;
    for node in NODES {
        scene.run(Some(node), r#"test ! -e "$DATA" && test -d "$NEW_DATA""#).await?;
    }
    scene.run(None, "bosingak trigger get write").await?;
    scene.ends_with(GIFTS).await
}

/// Every node presents a new certificate while gifts are sent, and the old access file still works.
pub async fn renew_certificates(scene: &mut Scene) -> Result<()> {
    const PRESENTED: &str = r#"openssl s_client -connect "$ADDRESS" 2>/dev/null | openssl x509 -noout -fingerprint"#;
    scene.set("SETUP", "shop");
    fs::copy(scene.machines.access(), scene.machines.place.join("old.access"))?;
    let mut old = Vec::new();
    for node in NODES {
        old.push(scene.run(Some(node), PRESENTED).await?);
    }
    scene.midnight().await?;

    scene.follow_to_end().await?;
    for node in NODES {
        ensure!(!old.contains(&scene.run(Some(node), PRESENTED).await?), "node {node} presents its old certificate");
    }
    scene.run(None, "bosingak --access old.access topic list").await?;
    scene.ends_with(GIFTS).await
}

/// The backup is taken before midnight, and all data is lost after the gifts were sent. No gift is sent twice.
pub async fn restore(scene: &mut Scene) -> Result<()> {
    scene.set("BACKUP", "backup");
    scene.set("SETUP", "shop");
    scene.run(None, "bosingak cluster backup backup").await?;
    scene.midnight().await?;
    scene.ends_with(GIFTS).await?;
    recover(scene, &NODES, "Resume").await
}

/// Two nodes are lost before midnight. The gifts wait until the operator resumes delivery, and then all arrive.
pub async fn quorum_lost(scene: &mut Scene) -> Result<()> {
    // A node that leads a partition has all its entries, so the survivor lacks no gift.
    let lead = "for partition in 0 1 2 3; do bosingak cluster transfer-leader $partition --to 1; done";
    scene.run(None, lead).await?;
    recover(scene, &[2, 3], "Check and resume").await
}

/// An entry halts a partition before midnight. After the skip, its trigger does not exist and the gifts arrive.
pub async fn poison_entry(scene: &mut Scene) -> Result<()> {
    let poison =
        "! bosingak --timeout 3s trigger schedule --id poison --topic mail --in 1h --payload POISON-ENTRY-DRILL";
    scene.run(None, poison).await?;
    let majority = "until bosingak cluster status | grep digest >alarms; test $(wc -l <alarms) -ge 2; do sleep 1; done";
    scene.run(None, majority).await?;
    let alarm = scene.run(None, "head -n 1 alarms").await?;
    for name in ["partition", "index", "digest"] {
        let value = alarm.split([' ', ':', '(', ')']).skip_while(|word| *word != name).nth(1);
        scene.set(&name.to_uppercase(), value.with_context(|| format!("no {name} in {alarm:?}"))?);
    }

    scene.follow_to_end().await?;
    scene.run(None, "bosingak trigger get poison && exit 1; test $? = 3").await?;
    scene.midnight().await?;
    scene.ends_with(GIFTS).await
}

/// Deletes the data of these nodes and follows the runbook. No gift may be sent before the heading `resume`.
async fn recover(scene: &mut Scene, lost: &[usize], resume: &str) -> Result<()> {
    lost.iter().try_for_each(|node| scene.machines.lose(*node))?;
    // The new cluster starts after midnight.
    scene.machines.behind = Duration::ZERO;
    let payments = scene.world.fakes().toss().ledger(GIFTS).payments;
    let rows: String =
        payments.iter().map(|it| format!("{},{},{}\n", it.order_id, it.captured_won, it.refunded_won)).collect();
    fs::write(scene.machines.place.join("toss.csv"), format!("order_id,captured_won,refunded_won\n{rows}"))?;
    scene.set("PAYMENTS", "toss.csv");
    fs::write(scene.machines.place.join("toss.key"), toss::SECRET_KEY)?;
    scene.set("TOSS_KEY", "toss.key");
    scene.set("TOSS_URL", scene.world.fakes().url_of(toss::NAME));
    scene.set("SINCE", scene.due - Duration::from_secs(3_600));
    scene.set("GIFT_PREFIX", "midnight-");
    scene.set("CLUSTER", "shop-2");
    for (node, [client, peers, _]) in NODES.into_iter().zip(scene.machines.addresses.clone()) {
        scene.set(&format!("NODE_{node}"), client);
        scene.set(&format!("PEER_{node}"), peers);
    }

    let printed = scene.follow_to(resume).await?;
    has(&printed, "cluster shop-2")?;
    let waiting = scene.gifts.on_their_way(&scene.world).await?;
    ensure!(waiting == GIFTS, "expected all {GIFTS} gifts to wait for the resume, got {waiting}");
    has(&(printed + &scene.follow_to_end().await?), &format!("0 of {GIFTS} payments differ"))?;
    scene.ends_with(GIFTS).await
}

fn has(printed: &str, expected: &str) -> Result<()> {
    ensure!(printed.contains(expected), "expected {expected:?} in {printed:?}");
    Ok(())
}
