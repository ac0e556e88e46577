//! A small certificate authority for clusters that have none, and the secrets of tokens. Keys are ECDSA P-256.

use crate::Unusable;
use crate::material::certificates;
use primacy_core::WallTime;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    SerialNumber,
};
use ring::rand::{SystemRandom, generate};
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use std::fmt::Write;
use std::time::Duration;
use time::OffsetDateTime;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

/// A certificate is valid from so long before its creation, for hosts whose clocks are behind.
const BACKDATED: Duration = Duration::from_hours(1);

/// Why nothing was issued.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// A file cannot be used.
    #[error("{}", .0.reason)]
    File(#[from] Unusable),
    /// A key or a name cannot be used.
    #[error(transparent)]
    Content(#[from] rcgen::Error),
    /// Anything else.
    #[error("{0}")]
    Other(&'static str),
}

/// A new certificate and its key, in PEM.
pub struct IssuedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The key.
    pub key: String,
    /// The end of its validity.
    pub ends_at: WallTime,
}

/// An authority with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its name in DER.
    subject: Vec<u8>,
    ends_at: WallTime,
}

impl Authority {
    /// Creates the certificate and the key of a new authority.
    pub fn create(now: WallTime, valid: Duration) -> Result<IssuedCertificate, IssueError> {
        // Two authorities must differ in their names, so that both can be trusted during a change.
        let name = format!("Primacy CA {}", &secret()?[..8]);
        let (mut params, key) = (params(&name, &[], now, now.after(valid))?, KeyPair::generate()?);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(IssuedCertificate {
            certificate: params.self_signed(&key)?.pem(),
            key: key.serialize_pem(),
            ends_at: now.after(valid),
        })
    }

    /// Reads an authority. Of several certificates, the one that belongs to the key counts.
    pub fn open(certificate: &str, key: &str) -> Result<Authority, IssueError> {
        let key = KeyPair::from_pem(key)?;
        for (der, read) in certificates("ca_file", certificate.as_bytes())? {
            let Ok((_, parsed)) = X509Certificate::from_der(&der) else { continue };
            if parsed.public_key().subject_public_key.data.as_ref() == key.public_key_raw() {
                let subject = parsed.subject().as_raw().to_vec();
                return Ok(Authority {
                    issuer: Issuer::from_ca_cert_der(&der, key)?,
                    subject,
                    ends_at: read.ends_at,
                });
            }
        }
        Err(IssueError::Other("the key of the authority does not belong to its certificate"))
    }

    /// Issues a certificate. With `hosts` it is for a node, and without for a client, which no client takes for a
    /// server. It ends with the authority at the latest.
    pub fn issue(
        &self,
        name: &str,
        hosts: &[String],
        now: WallTime,
        valid: Duration,
    ) -> Result<IssuedCertificate, IssueError> {
        if self.ends_at <= now {
            return Err(IssueError::Other("the authority has expired"));
        }
        let ends_at = now.after(valid).min(self.ends_at);
        let (mut params, key) = (params(name, hosts, now, ends_at)?, KeyPair::generate()?);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.extended_key_usages.extend(hosts.first().map(|_| ExtendedKeyUsagePurpose::ServerAuth));
        Ok(IssuedCertificate {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
            ends_at,
        })
    }

    /// The list of revoked certificates in PEM: those of the list `before`, and the first one in `certificate`.
    pub fn revoke(
        &self,
        before: Option<&str>,
        certificate: Option<&str>,
        now: WallTime,
    ) -> Result<String, IssueError> {
        let mut serials = std::collections::BTreeSet::new();
        if let Some(before) = before {
            let damaged = || IssueError::Other("the list of revoked certificates is damaged");
            let der =
                CertificateRevocationListDer::from_pem_slice(before.as_bytes()).map_err(|_| damaged())?;
            let (_, list) = CertificateRevocationList::from_der(&der).map_err(|_| damaged())?;
            serials.extend(list.iter_revoked_certificates().map(|revoked| revoked.raw_serial().to_vec()));
        }
        if let Some(certificate) = certificate {
            let all = certificates("cert_file", certificate.as_bytes())?;
            let parsed = all.first().and_then(|(der, _)| X509Certificate::from_der(der).ok());
            let ours =
                parsed.filter(|(_, parsed)| parsed.issuer().as_raw() == self.subject && !parsed.is_ca());
            serials.insert(
                ours.ok_or(IssueError::Other("this authority has not issued it"))?.1.raw_serial().to_vec(),
            );
        }
        let revoked = |serial| RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date(now),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date(now.before(BACKDATED)),
            next_update: date(self.ends_at),
            crl_number: SerialNumber::from(now.0),
            issuing_distribution_point: None,
            revoked_certs: serials.into_iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer)?.pem()?)
    }
}

/// 256 random bits in hexadecimal.
pub fn secret() -> Result<String, IssueError> {
    let random = generate::<[u8; 32]>(&SystemRandom::new());
    let bytes = random.map_err(|_| IssueError::Other("the system gives no random numbers"))?.expose();
    Ok(bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    }))
}

fn params(
    name: &str,
    hosts: &[String],
    now: WallTime,
    ends_at: WallTime,
) -> Result<CertificateParams, IssueError> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (date(now.before(BACKDATED)), date(ends_at));
    Ok(params)
}

fn date(at: WallTime) -> OffsetDateTime {
    OffsetDateTime::UNIX_EPOCH.saturating_add(time::Duration::seconds((at.0 / 1_000_000).cast_signed()))
}
