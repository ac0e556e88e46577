//! What a group of Kafka clusters must be.

use super::{invalid, of, of_member};
use crate::apply::Rejected;
use crate::{CanaryMode, Durability, Entrance, FailoverMode, GroupSpec, KafkaSpec, MirrorEngine, Probe};

pub(super) fn check(spec: &GroupSpec, KafkaSpec { durability, mirror }: &KafkaSpec) -> Result<(), Rejected> {
    for m in &spec.members {
        let entered =
            matches!(&m.probe, Probe::Cluster { bootstrap } if bootstrap.first() == Some(&m.address));
        if !entered {
            let remedy = "write bootstrap = [\"HOST:PORT\"], some of its brokers";
            return Err(invalid(of_member(spec, m, ".bootstrap"), "it names no broker", remedy));
        }
        if m.address.tls {
            let reason = format!("{} is no address of a broker", m.address);
            let remedy = "write HOST:PORT, and TLS as [kafka.NAME] in node.toml";
            return Err(invalid(of_member(spec, m, ".bootstrap"), reason, remedy));
        }
    }
    if *durability == Durability::Site {
        let reason = "a Kafka gate does not hold the answers to producers";
        return Err(invalid(
            of(spec, ".durability"),
            reason,
            "write durability = \"local\", or remove the key",
        ));
    }
    if spec.failover == FailoverMode::Automatic && mirror.entrance == Entrance::Direct {
        let reason = "it is automatic, and nothing could lead direct clients to another cluster";
        let remedy =
            "write failover = \"manual\", or connect the clients to gates and write entrance = \"gate\"";
        return Err(invalid(of(spec, ".failover"), reason, remedy));
    }
    let can_switch = (mirror.entrance, mirror.engine) == (Entrance::Gate, MirrorEngine::Builtin);
    if spec.policy.failback_ms.is_some() && !can_switch {
        let reason = "a switchover needs gates and the built-in mirror";
        let remedy = "remove the key, or write entrance = \"gate\" and mirror = \"builtin\"";
        return Err(invalid(of(spec, ".failback"), reason, remedy));
    }
    if spec.policy.canary != CanaryMode::Off && mirror.entrance == Entrance::Direct {
        let remedy = "remove the key, or write entrance = \"gate\"";
        return Err(invalid(of(spec, ".canary"), "the canary is a client of the gates", remedy));
    }
    if mirror.topics.is_empty() {
        let reason = "no topic is mirrored";
        return Err(invalid(of(spec, ".topics"), reason, "name topics, such as topics = [\".*\"]"));
    }
    if mirror.rate_max_bytes == Some(0) {
        let remedy = "write a rate such as \"50 MiB/s\", or remove the key";
        return Err(invalid(of(spec, ".mirror_rate"), "nothing would ever be copied", remedy));
    }
    Ok(())
}
