//! The primary's site is cut off while a standby's request for the stream is on its way. The standby is
//! detached and becomes the primary, but its kernel still sends the request. The old primary counts any
//! replica that requests the stream.

use super::{ByGate, DEGRADE, PATIENCE, SITES, Scene, far_apart, over_a_wan};
use crate::harness::eventually;
use anyhow::ensure;
use primacy_testbed::Host;
use primacy_wan::{Verdict, Wan, WanLink};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

/// A replica logs this just before it requests the stream.
const ASKS: &str = "Trying a partial resynchronization";
/// A primary logs this when it accepts a request. The replica counts from then on.
const ACCEPTED: &str = "accepted. Sending";
/// The delay in one direction. It is much longer than the test needs to notice the replica's log line.
const SLOW: Duration = Duration::from_millis(300);
/// In `/proc/net/tcp`, the state of a closed connection whose last bytes have no acknowledgement.
const FIN_WAIT_1: &str = "04";

fn times(words: &str, log: &Path) -> usize {
    std::fs::read_to_string(log).unwrap().matches(words).count()
}

/// Makes the standby reconnect, and cuts the primary's site off while the standby's request is on its way.
async fn cut_while_it_asks(scene: &Scene, wan: &Wan) {
    let standby = scene.d.group.member("north-a").unwrap().log().to_owned();
    let before = times(ASKS, &standby);
    let mut primary = scene.d.group.member("east-a").unwrap().connection().await.unwrap();
    let mut kill = redis::cmd("CLIENT");
    let closed: u64 = kill.arg("KILL").arg("TYPE").arg("replica").query_async(&mut primary).await.unwrap();
    assert!(closed > 0, "no replica was attached");
    tokio::time::timeout(PATIENCE, async {
        while times(ASKS, &standby) == before {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await
    .unwrap();
    wan.isolate("east").unwrap();
}

/// How many closed connections to `target` still have unacknowledged bytes in the kernel of `host`.
fn unfinished(host: &Host, target: Ipv4Addr) -> usize {
    let connections = host.enter(|| std::fs::read_to_string("/proc/thread-self/net/tcp")).unwrap().unwrap();
    let remote = format!("{:08X}:", u32::from_le_bytes(target.octets()));
    let ends = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        words.get(2).is_some_and(|w| w.starts_with(&remote)) && words.get(3) == Some(&FIN_WAIT_1)
    };
    connections.lines().filter(|line| ends(line)).count()
}

/// Lets the two servers reach each other. The cut remains for all other traffic of the east site.
fn join_servers(wan: &Wan, servers: [Ipv4Addr; 2]) {
    wan.heal("east", "north").unwrap();
    for (from, to) in [("east", "north"), ("north", "east")] {
        wan.filter(from, to, move |header| {
            let both = servers.contains(header.source.ip()) && servers.contains(header.target.ip());
            if both { Verdict::Pass } else { Verdict::Drop }
        })
        .unwrap();
    }
}

#[test]
fn a_delayed_request_for_the_stream_does_not_open_the_old_primary() {
    over_a_wan(&["east/redis", "north/redis"], async |wan| {
        let mut options = far_apart(&wan);
        options.member_sites = SITES[..2].iter().map(|&site| site.to_owned()).collect();
        options.group_settings.push(DEGRADE.to_owned());
        options.member_hosts =
            SITES[..2].iter().map(|site| ((*site).to_owned(), format!("{site}/redis"))).collect();
        let mut scene = Scene::start(options).await;
        let [east, north] = ["east/redis", "north/redis"].map(|name| wan.host(name).unwrap().clone());
        wan.set_link_one_way("north", "east", &WanLink { delay: SLOW, ..WanLink::default() }).unwrap();

        cut_while_it_asks(&scene, &wan).await;
        scene.written_elsewhere("east-a").await;
        scene.writes_go_on(50).await;
        assert!(unfinished(&north, east.address()) > 0, "nothing was on its way");
        let old = scene.d.group.member("east-a").unwrap().log().to_owned();
        let accepted = times(ACCEPTED, &old);
        join_servers(&wan, [east.address(), north.address()]);
        eventually("the question to arrive", async || {
            let left = unfinished(&north, east.address());
            ensure!(left == 0, "{left} connections");
            Ok(())
        })
        .await;
        assert_eq!(times(ACCEPTED, &old), accepted, "the old primary counts a replica");
        wan.heal_all();

        scene.at_rest().await;
        let t = scene.next_transition(1).await;
        assert_eq!((&t["proof"], &t["outcome"]), (&"expired".into(), &"settled".into()), "{t}");
        scene.reckon("a delayed request for the stream", ByGate::WithinReport).await;
    });
}
