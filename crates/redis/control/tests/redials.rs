//! Members that refuse connections: many of them are tried less often, and are found when they are back.

use crate::common::{Watch, address, open_access, server};
use primacy_core::view::{ConnectFailure, Reach};
use primacy_redis::Sighting;
use primacy_testbed::Workdir;
use std::time::Duration;

/// The pause between the probes of an idle standby.
const PAUSE: Duration = Duration::from_millis(900);

fn is_refused(seen: &Sighting) -> bool {
    matches!(seen.reach, Reach::Down { connect: Some(ConnectFailure::Refused), .. })
}

#[tokio::test]
async fn long_only_many_refused_members_wait_for_their_turn() {
    let dir = Workdir::create().unwrap();
    let mut a = server(&dir, "a", &[]).await;
    a.kill().unwrap();
    let (links, address) = (open_access(), address(&a));
    let watch = |n: u32| {
        let watch = Watch::at(&links, &format!("m{n}"), &address);
        watch.handle.set_pause(PAUSE, false);
        watch
    };
    let mut first = watch(0);
    for _ in 0..3 {
        assert_eq!(first.until("a refusal", is_refused).await.pause, PAUSE);
    }

    let _others: Vec<_> = (1..300).map(watch).collect();
    let waiting = first.until("a wait for its turn", |seen| seen.pause > PAUSE).await;
    assert!(is_refused(&waiting) && waiting.pause <= PAUSE + Duration::from_secs(3), "{waiting:?}");

    a.restart().await.unwrap();
    assert_eq!(first.until("an answer", |seen| matches!(seen.reach, Reach::Up(_))).await.pause, PAUSE);
}
