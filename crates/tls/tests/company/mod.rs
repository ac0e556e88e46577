//! Files as the authority of a company delivers them, made by OpenSSL.

use super::{connect, names, now};
use primacy_base::NodeId;
use primacy_tls::{Certificate, ClientName, Pems, Revocations, Tls, pem};
use std::process::Command;

/// `issue NAME AUTHORITY EXTENSIONS [OPTIONS]` writes NAME.crt and NAME.key. `SUBJECT` and `KEY` change its defaults.
const PREPARE: &str = r#"
set -e
P256="ec -pkeyopt ec_paramgen_curve:P-256"
BOTH=extendedKeyUsage=serverAuth,clientAuth
NODE="$BOTH\nsubjectAltName=DNS:node-1.prod.primacy"
root() { openssl req -x509 -newkey $P256 -nodes -keyout $1.key -out $1.crt -subj "/CN=$2" -days 9; }
issue() {
    name=$1 by=$2; printf "$3" >extensions; shift 3
    openssl req -newkey ${KEY:-$P256} -nodes -keyout $name.key -out $name.csr -subj "${SUBJECT:-/CN=$name}"
    openssl x509 -req -in $name.csr -CA $by.crt -CAkey $by.key -days 9 -extfile extensions -out $name.crt "$@"
}
list() {
    name=$1 by=$2; shift 2; : >index
    printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=9\n' >ca.cnf
    for file; do openssl ca -config ca.cnf -cert $by.crt -keyfile $by.key -revoke $file; done
    openssl ca -config ca.cnf -cert $by.crt -keyfile $by.key -gencrl -out $name.crl
}
root ca Root
issue node ca "$NODE"
"#;

struct Files(tempfile::TempDir);

impl Files {
    fn make(script: &str) -> Files {
        let dir = tempfile::tempdir().unwrap();
        let output = Command::new("bash")
            .arg("-c")
            .arg(format!("{PREPARE}{script}"))
            .current_dir(&dir)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Files(dir)
    }

    /// The files with these names, joined.
    fn read(&self, names: &str) -> Vec<u8> {
        names.split('+').flat_map(|name| std::fs::read(self.0.path().join(name)).unwrap()).collect()
    }

    /// `files` names the authority, the certificate, the key, and perhaps lists.
    fn pems(&self, files: &str) -> Pems {
        let mut files = files.split(' ').map(|names| self.read(names));
        Pems { ca: files.next().unwrap(), own: files.next().zip(files.next()), crl: files.next() }
    }

    fn tls(&self, files: &str) -> Tls {
        Tls::new(&self.pems(files), now()).unwrap()
    }

    fn check(&self, files: &str) -> String {
        let checked =
            Tls::new(&self.pems(files), now()).and_then(|tls| tls.check_node(NodeId(1), &names(), now()));
        checked.map_or_else(|unusable| unusable.to_string(), |()| "valid".to_owned())
    }

    fn expect(&self, cases: &[(&str, &str)]) {
        for (files, words) in cases {
            let said = self.check(files);
            assert!(
                if *words == "valid" { said == "valid" } else { said.contains(words) },
                "{files}: {said}"
            );
            assert!(
                !["{", "Error", "Context", "0x", "UNIX"].iter().any(|raw| said.contains(raw)),
                "{files}: {said}"
            );
        }
    }
}

#[test]
fn a_file_in_another_format_is_read_or_named_with_its_conversion() {
    Files::make(
        r"
openssl x509 -in node.crt -outform der -out crt.der
openssl pkey -in node.key -outform der -out key.der
openssl pkey -in node.key -aes128 -passout pass:secret -out locked.key
openssl ec -in node.key -aes128 -passout pass:secret -out traditional.key
openssl pkcs8 -topk8 -in node.key -passout pass:secret -outform der -out locked.der
openssl ec -in node.key -no_public -out java.key
openssl pkcs12 -export -in node.crt -inkey node.key -certfile ca.crt -name ENCRYPTED -passout pass: -out node.p12
openssl pkcs12 -in node.p12 -passin pass: -nodes -out bag.pem
openssl crl2pkcs7 -nocrl -certfile node.crt -out node.p7b
openssl crl2pkcs7 -nocrl -certfile node.crt -outform der -out p7b.der
{ printf '\357\273\277'; sed 's/^/  /; s/$/\r/' node.crt; } >windows.crt
head -c -1 ca.crt >unended.crt
head -n 4 node.crt >cut.crt
grep -v -e ----- node.crt >bare.crt
base64 node.crt >twice.crt
list empty ca
openssl crl -in empty.crl -outform der -out crl.der
: >nothing
",
    )
    .expect(&[
        ("ca.crt bag.pem bag.pem", "valid"),
        ("ca.crt unended.crt+windows.crt node.key", "valid"),
        ("ca.crt node.crt node.key empty.crl", "valid"),
        ("ca.crt crt.der node.key", "cert_file: it holds no PEM certificate, but a certificate in DER"),
        ("ca.crt node.crt key.der", "but a private key in DER; convert it: openssl pkey -inform der"),
        ("ca.crt node.crt locked.key", "key_file: it has a passphrase"),
        ("ca.crt node.crt traditional.key", "key_file: it has a passphrase"),
        ("ca.crt node.crt locked.der", "in DER with a passphrase"),
        ("ca.crt node.crt java.key", "if it lacks its public part"),
        ("ca.crt node.p12 node.key", "PKCS #12; convert it: openssl pkcs12 -in OLD -nokeys"),
        ("ca.crt node.crt node.p12", "PKCS #12; convert it: openssl pkcs12 -in OLD -nocerts -nodes"),
        ("node.p7b node.crt node.key", "ca_file: it holds no PEM certificate, but a bundle of PKCS #7;"),
        ("ca.crt p7b.der node.key", "PKCS #7 in DER"),
        ("ca.crt node.csr node.key", "a request for a certificate"),
        ("ca.crt node.key node.crt", "cert_file: it holds no PEM certificate, but a private key"),
        ("ca.crt cut.crt+ca.crt node.key", "certificate 1 in it is damaged or cut off"),
        ("ca.crt bare.crt node.key", "Base64 without"),
        ("ca.crt twice.crt node.key", "Base64 once more"),
        ("ca.crt nothing node.key", "it is empty"),
        ("ca.crt node.crt node.key crl.der", "openssl crl -inform der"),
    ]);
}

#[test]
fn long_a_certificate_that_no_node_would_accept_is_refused_with_its_cause() {
    let files = Files::make(
        r#"
issue middle ca basicConstraints=CA:TRUE
issue below middle "$NODE"
issue under_leaf node "$NODE"
root twin Root
KEY="ec -pkeyopt ec_paramgen_curve:P-521" issue p521 ca "$NODE"
KEY=rsa:1024 issue short ca "$NODE"
issue sha512 ca "$NODE" -sha512
issue sha1 ca "$NODE" -sha1
issue server ca "${NODE/,clientAuth/}"
issue client ca "${NODE/serverAuth,/}"
issue wild ca "$BOTH\nsubjectAltName=DNS:*.prod.primacy"
SUBJECT=/CN=node-1.prod.primacy issue unnamed ca "$BOTH"
issue web ca "$BOTH\nsubjectAltName=DNS:web.example"
issue critical ca "$NODE\n1.2.3.4=critical,ASN1:NULL"
issue cipher ca "$NODE\nkeyUsage=keyAgreement"
issue narrow ca "basicConstraints=CA:TRUE\nnameConstraints=permitted;DNS:example"
issue outside narrow "$NODE"
"#,
    );
    files.expect(&[
        ("ca.crt ca.crt+middle.crt+below.crt below.key", "valid"),
        ("ca.crt below.crt below.key", "its chain ends at \"middle\", which is in neither file"),
        ("middle.crt node.crt+ca.crt node.key", "ends at \"Root\", which is a root that ca_file lacks"),
        ("twin.crt node.crt node.key", "the trusted authority of that name has not signed it"),
        ("ca.crt middle.crt+ca.crt below.key", "cert_file: it holds only authorities"),
        ("ca.crt under_leaf.crt+node.crt under_leaf.key", "its intermediate is no authority"),
        ("ca.crt ca.crt ca.key", "the certificate of an authority"),
        ("ca.crt node.crt below.key", "which was issued for another key"),
        ("ca.crt p521.crt p521.key", "key_file: it is a key on the curve P-521"),
        ("ca.crt short.crt short.key", "an RSA key of 1024 bits"),
        ("ca.crt sha512.crt sha512.key", "by ECDSA with SHA-512"),
        ("ca.crt sha1.crt sha1.key", "with SHA-1"),
        ("ca.crt server.crt server.key", "lacks the extended key usage clientAuth"),
        ("ca.crt client.crt client.key", "lacks the extended key usage serverAuth"),
        ("ca.crt wild.crt wild.key", "a wildcard marks no node"),
        ("ca.crt unnamed.crt unnamed.key", "the common name does not count"),
        ("ca.crt web.crt web.key", "it is for web.example"),
        ("ca.crt critical.crt critical.key", "a critical extension"),
        ("ca.crt outside.crt+narrow.crt outside.key", "name constraints"),
    ]);
    let warned = |stem: &str, host| {
        let warnings = files.tls(&format!("ca.crt {stem}.crt {stem}.key")).warnings(host);
        warnings.into_iter().map(|warning| warning.reason).collect::<String>()
    };
    assert_eq!(warned("node", "node-1.prod.primacy"), "");
    assert!(warned("node", "10.0.0.1").contains("not valid for 10.0.0.1"));
    assert!(warned("cipher", "node-1.prod.primacy").contains("digitalSignature"));
}

#[test]
fn two_persons_of_a_directory_have_two_identities() {
    let files = Files::make(
        r#"
person() { SUBJECT=$2 issue $1 ca "extendedKeyUsage=clientAuth\n$3"; }
person x500 "/DC=corp/CN=Users/CN=Alice Smith" "subjectAltName=email:a@corp,otherName:msUPN;UTF8:alice@corp"
person ldap "/CN=Alice Smith/CN=Staff/DC=corp"
person bare "/CN=Alice Smith/CN=Users"
person sales "/O=Corp/OU=Sales/CN=Smith, Jo/emailAddress=jo@corp"
person plain /CN=admin
long=$(printf 'x%.0s' {1..60})
person long1 "/O=1/OU=$long/OU=$long/CN=Jo"
person long2 "/O=2/OU=$long/OU=$long/CN=Jo"
"#,
    );
    let read = |stem| {
        Certificate::read(&pem::certificates("", &files.read(&format!("{stem}.crt"))).unwrap()[0]).unwrap()
    };
    let identities = |stem| {
        [ClientName::CommonName, ClientName::Subject, ClientName::Email]
            .map(|by| read(stem).identity(&names(), by).unwrap().to_string())
    };
    assert_eq!(identities("x500"), ["Alice Smith", "CN=Alice Smith,CN=Users,DC=corp", "alice@corp"]);
    assert_eq!(identities("ldap")[..2], ["Alice Smith", "CN=Alice Smith,CN=Staff,DC=corp"]);
    assert_eq!(identities("bare")[0], "Alice Smith");
    assert_eq!(identities("sales"), ["Smith, Jo", "Email=jo@corp,CN=Smith\\, Jo,OU=Sales,O=Corp", "jo@corp"]);
    assert_eq!(identities("plain"), ["admin"; 3]);
    assert_ne!(identities("long1")[1], identities("long2")[1]);
}

#[tokio::test]
async fn a_revocation_counts_in_any_list_and_is_remembered_without_one() {
    let files = Files::make(
        r"
root next Next
issue middle ca basicConstraints=CA:TRUE
issue alice ca extendedKeyUsage=clientAuth -set_serial 7
issue bob next extendedKeyUsage=clientAuth -set_serial 7
issue carol middle extendedKeyUsage=clientAuth
list old ca
list new ca alice.crt middle.crt
list next next
",
    );
    let server = |lists: &str| files.pems(&format!("ca.crt+next.crt+middle.crt node.crt node.key {lists}"));
    let admitted = async |server: &Tls| {
        let mut admitted = Vec::new();
        for name in ["alice", "bob", "carol"] {
            let client = files.tls(&format!("ca.crt {name}.crt {name}.key"));
            admitted.extend(connect(&client, server).await.ok().map(|_| name));
        }
        admitted
    };
    assert_eq!(admitted(&Tls::new(&server("old.crl"), now()).unwrap()).await, ["alice", "bob", "carol"]);
    let joined = Tls::new(&server("next.crl+old.crl+new.crl"), now()).unwrap();
    assert_eq!(admitted(&joined).await, ["bob"]);
    let remembered = Revocations::from_text(&joined.revocations_text());
    assert_eq!(admitted(&Tls::remembering(&server("next.crl"), remembered, now()).unwrap()).await, ["bob"]);
}
