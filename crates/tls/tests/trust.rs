//! Which certificates are trusted, and for whom.
#![allow(clippy::unwrap_used)]

mod company;

use primacy_base::{NodeId, WallTime};
use primacy_tls::issue::{Authority, IssuedCertificate};
use primacy_tls::{ClientName, NodeNames, Pems, Protocol, Tls, TrustedStream};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use std::time::{Duration, UNIX_EPOCH};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

const DAY: Duration = Duration::from_hours(24);

fn now() -> WallTime {
    WallTime(UNIX_EPOCH.elapsed().unwrap().as_micros() as u64)
}

fn names() -> NodeNames {
    NodeNames::new("node-{id}.prod.primacy").unwrap()
}

struct Pki {
    root: IssuedCertificate,
    authority: Authority,
}

impl Pki {
    fn new() -> Pki {
        let root = Authority::create(now().before(9 * DAY), 99 * DAY).unwrap();
        Pki { authority: Authority::open(&root.certificate, &root.key).unwrap(), root }
    }

    fn node(&self, id: u64) -> IssuedCertificate {
        self.authority.issue("a node", &[names().of(NodeId(id))], now(), DAY).unwrap()
    }

    fn pems(&self, own: &IssuedCertificate) -> Pems {
        let own = Some((own.certificate.clone().into(), own.key.clone().into()));
        Pems { ca: self.root.certificate.clone().into(), own, crl: None }
    }

    fn tls(&self, own: &IssuedCertificate) -> Tls {
        Tls::new(&self.pems(own), now()).unwrap()
    }
}

/// Both ends of a connection to what the client takes for node 1.
async fn connect(
    client: &Tls,
    server: &Tls,
) -> std::io::Result<(TrustedStream<DuplexStream>, TrustedStream<DuplexStream>)> {
    let ((near, far), names) = (tokio::io::duplex(1 << 16), names());
    tokio::try_join!(client.connect_node(near, NodeId(1), &names), server.accept(far, Protocol::Grpc))
}

#[tokio::test]
async fn a_certificate_proves_one_identity_or_none() {
    let pki = Pki::new();
    let (server, two) = (pki.tls(&pki.node(1)), [2, 3].map(|id| names().of(NodeId(id))));
    let issue = |name, hosts: &[String]| pki.authority.issue(name, hosts, now(), DAY).unwrap();
    for (own, expected) in [
        (pki.node(2), Some("node:2")),
        (issue("alice", &[]), Some("alice")),
        (issue("node-2.prod.primacy", &[]), Some("node-2.prod.primacy")),
        (issue("web", &["*.prod.primacy".to_owned(), "node-02.prod.primacy".to_owned()]), Some("web")),
        (issue("node:2", &[]), None),
        (issue("token:ci", &[]), None),
        (issue("both", &two), None),
    ] {
        let (_, accepted) = connect(&pki.tls(&own), &server).await.unwrap();
        assert_eq!(
            accepted
                .peer()
                .unwrap()
                .identity(&names(), ClientName::CommonName)
                .map(|i| i.to_string())
                .as_deref(),
            expected
        );
    }
}

#[tokio::test]
async fn a_handshake_fails_for_a_wrong_authority_a_wrong_name_and_an_expired_certificate() {
    let (pki, other) = (Pki::new(), Pki::new());
    let (then, [one, two]) = (now().before(3 * DAY), [1, 2].map(|id| pki.tls(&pki.node(id))));
    let expired = Tls::new(&pki.pems(&pki.authority.issue("old", &[], then, DAY).unwrap()), then).unwrap();
    let named = |hosts: &[&str]| {
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        pki.tls(&pki.authority.issue("a host", &hosts, now(), DAY).unwrap())
    };
    for (client, server, why) in [
        (&pki.tls(&other.node(2)), &one, "no trusted authority has signed it"),
        (&two, &pki.tls(&other.node(1)), "no trusted authority has signed it"),
        (&one, &two, "not valid for name node-1.prod.primacy, only for node-2.prod.primacy"),
        (&two, &named(&["*.prod.primacy"]), "it has a wildcard"),
        (&two, &named(&["*.prod.primacy", "node-2.prod.primacy"]), "it has a wildcard"),
        (&two, &named(&["node-1.prod.primacy", "node-2.prod.primacy"]), "other nodes' names"),
        (&expired, &one, &format!("has expired on {}", &then.after(DAY).to_string()[..19])),
    ] {
        let error = connect(client, server).await.err().unwrap().to_string();
        assert!(error.contains(why), "{why}: {error}");
    }
}

#[tokio::test]
async fn a_renewal_keeps_a_connection_and_a_revocation_ends_it() {
    let pki = Pki::new();
    let (two, server) = (pki.node(2), pki.tls(&pki.node(1)));
    let (mut near, mut far) = connect(&pki.tls(&two), &server).await.unwrap();
    near.write_all(b"ab").await.unwrap();
    server.replace(&pki.tls(&pki.node(1)));
    assert_eq!(far.read_u8().await.unwrap(), b'a');
    let list = pki.authority.revoke(None, Some(&two.certificate), now()).unwrap();
    let list = pki.authority.revoke(Some(&list), Some(&pki.node(9).certificate), now()).unwrap();
    server.replace(&Tls::new(&Pems { crl: Some(list.into()), ..pki.pems(&pki.node(1)) }, now()).unwrap());
    assert!(far.read_u8().await.unwrap_err().to_string().contains("is revoked"));
    assert!(connect(&pki.tls(&two), &server).await.is_err());
    assert!(connect(&pki.tls(&pki.node(2)), &server).await.is_ok());
}

#[test]
fn a_file_that_does_not_fit_is_named() {
    let pki = Pki::new();
    let check = |own: &IssuedCertificate, at| {
        Tls::new(&pki.pems(own), at)
            .and_then(|tls| tls.check_node(NodeId(1), &names(), at))
            .map_err(|e| e.to_string())
    };
    for (own, at, why) in [
        (pki.node(1), now().after(2 * DAY), "cert_file: the certificate \"a node\" has expired"),
        (pki.node(1), now().before(DAY), "cert_file: the certificate \"a node\" is valid only from"),
        (pki.node(2), now(), "cert_file: it is the certificate of node:2"),
        (Pki::new().node(1), now(), "cert_file: no authority in ca_file"),
        (IssuedCertificate { key: pki.node(1).key, ..pki.node(1) }, now(), "key_file: it does not work"),
        (
            IssuedCertificate { certificate: "text".into(), ..pki.node(1) },
            now(),
            "cert_file: it holds no PEM",
        ),
    ] {
        let error = check(&own, at).unwrap_err();
        assert!(error.starts_with(why), "{error}");
    }
}

#[tokio::test]
async fn a_certificate_of_an_intermediate_works_with_that_behind_it() {
    let pki = Pki::new();
    let root =
        Issuer::from_ca_cert_pem(&pki.root.certificate, KeyPair::from_pem(&pki.root.key).unwrap()).unwrap();
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "an intermediate");
    let intermediate = params.signed_by(&key, &root).unwrap().pem();
    let below = Authority::open(&intermediate, &key.serialize_pem()).unwrap();
    let mut own = below.issue("a host", &[names().of(NodeId(1))], now(), DAY).unwrap();
    assert!(
        pki.tls(&own).check_node(NodeId(1), &names(), now()).unwrap_err().remedy.contains("intermediates")
    );
    own.certificate += &intermediate;
    pki.tls(&own).check_node(NodeId(1), &names(), now()).unwrap();
    connect(&pki.tls(&own), &pki.tls(&own)).await.unwrap();
}
