//! The mirror of Primacy in a process of its own.

use anyhow::Result;
use primacy_kafka::{ClusterAccess, Patterns};
use primacy_kafka_mirror::{Authority, Gaps, Mirror, MirrorPlan};

/// Mirrors a topic until the process is killed.
pub(crate) async fn run(source: &str, target: &str, topic: &str) -> Result<()> {
    let access = |bootstrap: &str| ClusterAccess {
        bootstrap: bootstrap.split(',').map(str::to_owned).collect(),
        client_id: "primacy-bench".to_owned(),
        ..ClusterAccess::default()
    };
    let mirror = Mirror::start(MirrorPlan {
        clients_use_gates: true,
        group: "bench".to_owned(),
        standby: "standby".to_owned(),
        epoch: 1,
        source: access(source),
        target: access(target),
        topics: Patterns::new([topic])?,
        groups: Patterns::new([".*"])?,
        gaps: Gaps::default(),
        rate: None,
        authority: Authority::always(),
        hold: None,
        exports_dir: "exports".into(),
        exports: None,
        deletions: None,
        buffer_bytes_max: MirrorPlan::BUFFER_BYTES_MAX,
    });
    // The benchmark reads these lines in the log of the process.
    let mut watch = mirror.watch();
    loop {
        watch.changed().await?;
        let status = watch.borrow_and_update();
        if let Some(why) = &status.stopped {
            crate::progress!("the mirror stopped: {why}");
        }
        for (topic, why) in status.unaligned() {
            crate::progress!("{topic}: {why}");
        }
    }
}
