//! What a certificate says: its names, its validity, and the identity that it proves.

use primacy_core::{Identity, NodeId, WallTime};
use rustls::pki_types::DnsName;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The parts of a certificate that Primacy reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The common name. Without one, the first alternative name that is an email address, a URI or a host.
    pub name: Option<String>,
    /// The alternative names that are host names.
    pub hosts: Vec<String>,
    /// The begin of its validity.
    pub begins_at: WallTime,
    /// The end of its validity.
    pub ends_at: WallTime,
}

impl Certificate {
    /// Reads a certificate in DER. None if it is none.
    pub fn read(der: &[u8]) -> Option<Certificate> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let (mut hosts, mut others) = (Vec::new(), Vec::new());
        for name in
            certificate.subject_alternative_name().ok()?.iter().flat_map(|names| &names.value.general_names)
        {
            match name {
                GeneralName::DNSName(host) => hosts.push(host.to_lowercase()),
                GeneralName::RFC822Name(name) | GeneralName::URI(name) => others.push((*name).to_owned()),
                _ => {}
            }
        }
        let common = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        let name = common.map(str::to_owned).or_else(|| others.iter().chain(&hosts).next().cloned());
        let at = |time: x509_parser::time::ASN1Time| {
            WallTime(u64::try_from(time.timestamp()).unwrap_or(0) * 1_000_000)
        };
        let validity = certificate.validity();
        Some(Certificate { name, hosts, begins_at: at(validity.not_before), ends_at: at(validity.not_after) })
    }

    /// The identity that it proves. One with the names of several nodes proves none. Nor does one whose name looks
    /// like that of a token or a node.
    pub fn identity(&self, names: &NodeNames) -> Option<Identity> {
        let nodes: Vec<NodeId> = self.hosts.iter().filter_map(|host| names.node_of(host)).collect();
        match nodes[..] {
            [] => self.name.as_ref()?.parse().ok().filter(|identity| matches!(identity, Identity::Client(_))),
            [node] => Some(Identity::Node(node)),
            _ => None,
        }
    }
}

/// The host name that marks the certificate of each node, such as `node-{id}.prod.primacy`. It need not resolve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeNames {
    before: String,
    after: String,
}

impl NodeNames {
    /// None unless the text has `{id}` once, and is a host name with a number in that place.
    pub fn new(template: &str) -> Option<NodeNames> {
        let (before, after) = template.split_once("{id}")?;
        let names = NodeNames { before: before.to_lowercase(), after: after.to_lowercase() };
        DnsName::try_from(names.of(NodeId(1))).is_ok().then_some(names)
    }

    /// The name of a node.
    pub fn of(&self, node: NodeId) -> String {
        format!("{}{node}{}", self.before, self.after)
    }

    fn node_of(&self, host: &str) -> Option<NodeId> {
        let node = NodeId(host.strip_prefix(&self.before)?.strip_suffix(&self.after)?.parse().ok()?);
        (self.of(node) == host).then_some(node)
    }
}
