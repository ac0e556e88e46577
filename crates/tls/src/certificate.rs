//! What a certificate says: its names, its validity, and the identity that it proves.

use crate::subject::Subject;
use primacy_base::{Identity, NodeId, Token, WallTime};
use rustls::pki_types::DnsName;
use x509_parser::der_parser::asn1_rs::Any;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The user principal name of Active Directory.
const PRINCIPAL_NAME: &str = "1.3.6.1.4.1.311.20.2.3";
/// The longest identity, and how much of a hash ends the identity of a longer name.
const IDENTITY_CHARS_MAX: usize = 128;
const HASH_CHARS: usize = 32;

/// Which name in the certificate of a client is its identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientName {
    /// [`Certificate::name`].
    CommonName,
    /// [`Certificate::subject`].
    Subject,
    /// The user principal name, or else the email address. Without either, the subject.
    Email,
}

/// The parts of a certificate that Primacy reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The most specific common name. Without one, the first alternative name that is an email address, a URI or a host.
    pub name: Option<String>,
    /// The whole subject in the notation of LDAP. A common name that stands alone has no `CN=`.
    pub subject: String,
    /// The issuing authority in the notation of LDAP. A common name that stands alone has no `CN=`.
    pub issuer: String,
    /// The alternative names that are host names.
    pub hosts: Vec<String>,
    /// The begin of its validity.
    pub begins_at: WallTime,
    /// The end of its validity.
    pub ends_at: WallTime,
    /// The user principal name, or else the email address.
    email: Option<String>,
    /// Whether the certificate's usages, if it has any, include serverAuth.
    pub may_be_server: bool,
    /// Whether the certificate's usages, if it has any, include clientAuth, and digitalSignature.
    pub(crate) may_be_client: bool,
    pub(crate) may_sign: bool,
}

impl Certificate {
    /// Reads a certificate in DER. None if it is none.
    pub fn read(der: &[u8]) -> Option<Certificate> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let (mut hosts, mut others, mut email, mut principal) = (Vec::new(), Vec::new(), None, None);
        for name in
            certificate.subject_alternative_name().ok()?.iter().flat_map(|names| &names.value.general_names)
        {
            match name {
                GeneralName::DNSName(host) => hosts.push(host.to_lowercase()),
                GeneralName::URI(uri) => others.push((*uri).to_owned()),
                GeneralName::RFC822Name(address) => {
                    others.push((*address).to_owned());
                    email = email.or(Some(*address));
                }
                GeneralName::OtherName(kind, value) if kind.to_id_string() == PRINCIPAL_NAME => {
                    principal = principal.or_else(|| tagged_text(value));
                }
                _ => {}
            }
        }
        let subject = Subject::read(certificate.subject());
        let common = subject.values("CN").next().map(str::to_owned);
        let name = common.or_else(|| others.iter().chain(&hosts).next().cloned());
        let at = |time: x509_parser::time::ASN1Time| {
            WallTime(u64::try_from(time.timestamp()).unwrap_or(0) * 1_000_000)
        };
        let (extended, usage) = (certificate.extended_key_usage().ok().flatten(), certificate.key_usage());
        Some(Certificate {
            name,
            subject: subject.text(),
            issuer: Subject::read(certificate.issuer()).text(),
            hosts,
            begins_at: at(certificate.validity().not_before),
            ends_at: at(certificate.validity().not_after),
            email: principal.or(email).or_else(|| subject.values("Email").next()).map(str::to_owned),
            may_be_server: extended.as_ref().is_none_or(|extended| extended.value.server_auth),
            may_be_client: extended.is_none_or(|extended| extended.value.client_auth),
            may_sign: usage.ok().flatten().is_none_or(|usage| usage.value.digital_signature()),
        })
    }

    /// The identity that it proves. One with the names of several nodes proves none. Nor does one whose name looks
    /// like that of a token or a node.
    pub fn identity(&self, names: &NodeNames, client: ClientName) -> Option<Identity> {
        let subject = || Some(&self.subject).filter(|subject| !subject.is_empty()).or(self.name.as_ref());
        let name = match client {
            ClientName::CommonName => self.name.as_ref(),
            ClientName::Subject => subject(),
            ClientName::Email => self.email.as_ref().or_else(subject),
        };
        match self.nodes(names)[..] {
            [] => shortened(name?).parse().ok().filter(|identity| matches!(identity, Identity::Client(_))),
            [node] => Some(Identity::Node(node)),
            _ => None,
        }
    }

    /// What tells its holder from another one with the same common name. A renewal keeps it.
    pub fn holder(&self) -> String {
        let subject = format!("{:?}", self.subject);
        self.email
            .as_ref()
            .map_or_else(|| subject.clone(), |email| format!("{subject} <{}>", email.escape_debug()))
    }

    /// The nodes whose names it has. A wildcard is no such name.
    pub(crate) fn nodes(&self, names: &NodeNames) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.hosts.iter().filter_map(|host| names.node_of(host)).collect();
        nodes.dedup();
        nodes
    }
}

/// A string inside an explicit tag.
fn tagged_text(der: &[u8]) -> Option<&str> {
    let (_, tagged) = Any::from_der(der).ok()?;
    std::str::from_utf8(Any::from_der(tagged.data).ok()?.1.data).ok()
}

/// A name that is too long for an identity ends in a hash of the whole.
fn shortened(name: &str) -> String {
    if name.chars().count() <= IDENTITY_CHARS_MAX {
        return name.to_owned();
    }
    let begin: String = name.chars().take(IDENTITY_CHARS_MAX - HASH_CHARS - 1).collect();
    format!("{begin}#{}", &Token::hash_of(name)[..HASH_CHARS])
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
