//! Reads PEM files, and says what a file holds instead if it cannot be used.
//!
//! Authorities deliver many formats under the same few file names. So the content decides, and each remedy converts
//! that format.

use crate::{Certificate, Unusable};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// The object identifiers of PKCS #7 and of PKCS #5 begin with these bytes.
const PKCS7: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07";
const PKCS5: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05";

/// One block of a file.
struct Block {
    label: String,
    /// None if the block has no end.
    body: Option<String>,
}

impl Block {
    fn decode<T: PemObject>(&self) -> Option<T> {
        let (label, body) = (&self.label, self.body.as_ref()?.split_whitespace().collect::<String>());
        T::from_pem_slice(format!("{BEGIN}{label}{DASHES}\n{body}\n{END}{label}{DASHES}\n").as_bytes()).ok()
    }

    fn has_passphrase(&self) -> bool {
        self.label.starts_with("ENCRYPTED")
            || self.body.as_ref().is_some_and(|body| body.contains("ENCRYPTED"))
    }
}

/// The blocks, whatever stands around them. Files that were joined have byte order marks in the middle, or lack a
/// line break.
fn blocks(pem: &[u8]) -> Vec<Block> {
    let block = |text: &str| {
        let (label, rest) = text.split_once(DASHES).unwrap_or((text.lines().next().unwrap_or_default(), ""));
        Block { label: label.to_owned(), body: rest.split_once(END).map(|(body, _)| body.to_owned()) }
    };
    String::from_utf8_lossy(pem).split(BEGIN).skip(1).map(block).collect()
}

/// Whether the bytes have a certificate, a key or a list of revoked certificates, in any format.
pub fn has_credentials(bytes: &[u8]) -> bool {
    !blocks(bytes).is_empty() || binary_format(bytes).is_some()
}

/// The certificates of a file, at least one. `key` names the file in the error.
pub fn certificates(key: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let read =
        |block: &Block| block.decode::<CertificateDer<'_>>().filter(|der| Certificate::read(der).is_some());
    all_of(key, pem, "CERTIFICATE", "certificate", read)
}

/// The lists of revoked certificates in a file, at least one.
pub(crate) fn lists(pem: &[u8]) -> Result<Vec<CertificateRevocationListDer<'static>>, Unusable> {
    let is_list = |der: &CertificateRevocationListDer<'_>| CertificateRevocationList::from_der(der).is_ok();
    all_of("crl_file", pem, "X509 CRL", "list of revoked certificates", |block| {
        block.decode().filter(is_list)
    })
}

/// The lists of a file as text, in the order of [`lists`].
pub(crate) fn list_texts(pem: &[u8]) -> Vec<String> {
    let text = |Block { label, body }| Some(format!("{BEGIN}{label}{DASHES}{}{END}{label}{DASHES}\n", body?));
    blocks(pem).into_iter().filter(|block| block.label == "X509 CRL").filter_map(text).collect()
}

/// The first private key of a file.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Unusable> {
    let wrong = |reason: &str, remedy: &str| Unusable::new("key_file", reason, remedy);
    let Some(block) = blocks(pem).into_iter().find(|block| block.label.ends_with("PRIVATE KEY")) else {
        return Err(lacks("key_file", pem, "PRIVATE KEY", "private key"));
    };
    block.decode().filter(|_| !block.has_passphrase()).ok_or_else(|| match block.label.as_str() {
        _ if block.has_passphrase() => {
            wrong("it has a passphrase", "remove that: openssl pkey -in OLD -out NEW")
        }
        "OPENSSH PRIVATE KEY" => {
            wrong("it is a key of SSH", "name the key for which the certificate was issued")
        }
        "DSA PRIVATE KEY" => wrong("it is a DSA key, which is not supported", crate::explain::KEY_REMEDY),
        _ => wrong("the key in it is damaged or cut off", "copy the file again"),
    })
}

fn all_of<T>(
    key: &'static str,
    pem: &[u8],
    label: &str,
    noun: &str,
    read: impl Fn(&Block) -> Option<T>,
) -> Result<Vec<T>, Unusable> {
    let blocks = blocks(pem);
    let damaged =
        |n| Unusable::new(key, format!("{noun} {n} in it is damaged or cut off"), "copy the file again");
    let wanted = blocks.iter().filter(|block| block.label == label);
    let all: Vec<T> =
        wanted.zip(1..).map(|(block, n)| read(block).ok_or_else(|| damaged(n))).collect::<Result<_, _>>()?;
    if all.is_empty() { Err(lacks(key, pem, label, noun)) } else { Ok(all) }
}

/// The error for a file without a block with that label.
fn lacks(key: &'static str, bytes: &[u8], label: &str, noun: &str) -> Unusable {
    let name_one = format!("name a PEM file with {BEGIN}{label}{DASHES}");
    let convert = |command: &str| format!("convert it: {command}");
    let found = blocks(bytes).first().map(|block| match block.label.as_str() {
        "PKCS7" | "CMS" => ("a bundle of PKCS #7", convert("openssl pkcs7 -print_certs -in OLD -out NEW")),
        "TRUSTED CERTIFICATE" => {
            ("a certificate with OpenSSL's trust settings", convert("openssl x509 -in OLD -out NEW"))
        }
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => {
            ("a request for a certificate", format!("have your authority sign that, and {name_one}"))
        }
        "CERTIFICATE" => ("a certificate", name_one.clone()),
        "X509 CRL" => ("a list of revoked certificates", name_one.clone()),
        other if other.ends_with("PRIVATE KEY") => ("a private key", name_one.clone()),
        other if other.ends_with("PUBLIC KEY") => ("a public key", name_one.clone()),
        _ => ("a block of another kind", name_one.clone()),
    });
    let binary = || {
        let (what, command) = binary_format(bytes)?;
        let part = match key {
            "key_file" => "-nocerts -nodes",
            "ca_file" => "-cacerts -nokeys",
            _ => "-nokeys",
        };
        Some((what, convert(&command.replace("PART", part))))
    };
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/= \r\n".contains(byte);
    let (reason, remedy) = match found.or_else(binary) {
        Some((what, remedy)) => (format!("it holds no PEM {noun}, but {what}"), remedy),
        None if bytes.trim_ascii().is_empty() => ("it is empty".to_owned(), name_one),
        None if bytes.starts_with(b"LS0tLS1CRUdJTi") => {
            ("it is PEM that was encoded in Base64 once more".to_owned(), convert("base64 -d OLD > NEW"))
        }
        None if bytes.starts_with(b"MI") && bytes.iter().all(is_base64) => (
            "it is Base64 without the first and the last line of PEM".to_owned(),
            format!("put it between {BEGIN}{label}{DASHES} and {END}{label}{DASHES}"),
        ),
        None => (format!("it holds no PEM {noun}"), name_one),
    };
    Unusable::new(key, reason, remedy)
}

/// What a binary file is, and the command that converts it.
fn binary_format(bytes: &[u8]) -> Option<(&'static str, &'static str)> {
    if bytes.starts_with(b"\xfe\xed\xfe\xed") || bytes.starts_with(b"\xce\xce\xce\xce") {
        let command = "keytool -importkeystore -srckeystore OLD -destkeystore STORE.p12 -deststoretype pkcs12, and \
                       then openssl pkcs12 -in STORE.p12 PART -out NEW";
        return Some(("a key store of Java", command));
    }
    // The content of the outer sequence.
    let [0x30, length, rest @ ..] = bytes else { return None };
    let content = rest.get(usize::from(length.saturating_sub(0x80))..)?;
    let begins_with =
        |oid: &[u8]| content[..content.len().min(20)].windows(oid.len()).any(|part| part == oid);
    Some(match content {
        [2, 1, 3, ..] => ("an archive of PKCS #12", "openssl pkcs12 -in OLD PART -out NEW"),
        [2, 1, 0 | 1, ..] => ("a private key in DER", "openssl pkey -inform der -in OLD -out NEW"),
        _ if begins_with(PKCS5) => {
            ("a private key in DER with a passphrase", "openssl pkey -inform der -in OLD -out NEW")
        }
        _ if begins_with(PKCS7) => {
            ("a bundle of PKCS #7 in DER", "openssl pkcs7 -inform der -print_certs -in OLD -out NEW")
        }
        _ if Certificate::read(bytes).is_some() => {
            ("a certificate in DER", "openssl x509 -inform der -in OLD -out NEW")
        }
        _ if CertificateRevocationList::from_der(bytes).is_ok() => {
            ("a list of revoked certificates in DER", "openssl crl -inform der -in OLD -out NEW")
        }
        _ => return None,
    })
}
