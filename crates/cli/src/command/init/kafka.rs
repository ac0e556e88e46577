//! The Kafka groups of the scenario `active-active`: each cluster is active for one, and the standby of the other.

use super::{Host, InitArgs};

const CLUSTERS: u16 = 2;

/// The ports of the first group's gates. The second group has the next ones.
const BOOTSTRAP_PORT: u16 = 9100;
const FIRST_BROKER_PORT: u16 = 9200;
const BROKER_PORTS: u16 = 16;

pub(super) fn groups(args: &InitArgs) -> String {
    let groups = (0..CLUSTERS).zip(args.layout.data_sites()).map(|(n, Host { site, .. })| {
        let hosts = args.layout.data_sites().take(CLUSTERS.into());
        let members = args.members("kafka", hosts, n, |at| format!("bootstrap = [\"{}\"]", at(9092)));
        // A dash would not keep the sites `us` and `us-west` apart.
        let pattern = format!("{site}.").replace('.', "[.]") + ".*";
        format!(
            "\n# Topics and consumer groups such as {site}.orders. Their clients bootstrap at the gates, port {}.\n\
             [[kafka]]\nname     = \"events-{site}\"\ntopics   = [\"{pattern}\"]\ngroups   = [\"{pattern}\"]\n\
             rto      = \"30s\"\nrpo      = \"5s\"\nfailover = \"automatic\"\nfailback = \"10m\"\n{members}",
            BOOTSTRAP_PORT + n
        )
    });
    groups.collect::<Vec<_>>().concat()
}

/// `gate` writes the keys that every gate has.
pub(super) fn gates(args: &InitArgs, host: &str, gate: impl Fn(&str, u16) -> String) -> String {
    let gates = (0..CLUSTERS).zip(args.layout.data_sites()).map(|(n, Host { site, .. })| {
        let (common, first) =
            (gate(&format!("events-{site}"), BOOTSTRAP_PORT + n), FIRST_BROKER_PORT + n * BROKER_PORTS);
        format!("{common}ports  = \"{first}-{}\"\nannounce = \"{host}\"\n", first + BROKER_PORTS - 1)
    });
    gates.collect::<Vec<_>>().concat()
}
