//! The distinguished names in certificates, as text.

use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::prelude::{AttributeTypeAndValue, X509Name};

/// Common names under which Active Directory and its kin keep many accounts.
const CONTAINERS: [&str; 5] = ["users", "computers", "accounts", "builtin", "managed service accounts"];

/// A distinguished name: its parts, the most specific one first. A part may have several attributes.
pub(crate) struct Subject(Vec<Vec<(String, String)>>);

impl Subject {
    /// X.500 puts the most specific part last. Some authorities follow the notation of LDAP, and put it first.
    pub(crate) fn read(name: &X509Name<'_>) -> Subject {
        let mut subject = Subject(name.iter().map(|part| part.iter().map(attribute).collect()).collect());
        if !subject.begins_with_the_most_specific() {
            subject.0.reverse();
        }
        subject
    }

    /// The values of an attribute, the most specific one first.
    pub(crate) fn values<'a>(&'a self, key: &'a str) -> impl DoubleEndedIterator<Item = &'a str> {
        self.0.iter().flatten().filter(move |(of, _)| of == key).map(|(_, value)| value.as_str())
    }

    /// The notation of LDAP, such as `CN=Alice Smith,CN=Users,DC=corp`. A common name that stands alone has no `CN=`.
    pub(crate) fn text(&self) -> String {
        if let [(key, value)] = &self.0.concat()[..]
            && key == "CN"
            && !value.contains('=')
        {
            return value.clone();
        }
        let escaped = |value: &str| value.replace('\\', "\\\\").replace(',', "\\,").replace('+', "\\+");
        let part = |part: &Vec<(String, String)>| {
            part.iter().map(|(key, value)| format!("{key}={}", escaped(value))).collect::<Vec<_>>().join("+")
        };
        self.0.iter().map(part).collect::<Vec<_>>().join(",")
    }

    fn begins_with_the_most_specific(&self) -> bool {
        let is_container = |name: &str| CONTAINERS.contains(&name.to_lowercase().as_str());
        let (first, last) = (self.values("CN").next(), self.values("CN").next_back());
        if first.is_some_and(is_container) != last.is_some_and(is_container) {
            return last.is_some_and(is_container);
        }
        let place =
            |keys: &[&str]| self.0.iter().position(|part| part.iter().any(|(key, _)| keys.contains(&&**key)));
        matches!((place(&["CN"]), place(&["DC", "C", "O", "OU"])), (Some(name), Some(outer)) if name < outer)
    }
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> (String, String) {
    let (kind, bytes) = (attribute.attr_type(), attribute.as_slice());
    let key = oid2abbrev(kind, oid_registry()).map_or_else(|_| kind.to_id_string(), str::to_owned);
    let value = if attribute.attr_value().tag() == Tag::BmpString {
        let units = bytes.as_chunks::<2>().0.iter().map(|unit| u16::from_be_bytes(*unit));
        String::from_utf16(&units.collect::<Vec<_>>()).ok()
    } else {
        String::from_utf8(bytes.to_vec()).ok()
    };
    // The rest is Latin-1 in practice. No two values become the same text by that.
    (key, value.unwrap_or_else(|| bytes.iter().copied().map(char::from).collect()))
}
