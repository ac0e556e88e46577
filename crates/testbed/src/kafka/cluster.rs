//! A cluster of one or three brokers.

use std::iter;
use std::path::PathBuf;

use anyhow::{Result, anyhow, ensure};
use futures::future::try_join_all;
use rand::RngExt;

use super::broker::{Broker, BrokerPorts};
use super::install::{Jvm, KafkaVersion};
use super::rights::{APP_USER, Acl, NODE_USER, PASSWORD};
use crate::host::Host;
use crate::ports;

/// How a cluster is set up.
#[derive(Clone, Debug)]
pub struct KafkaOptions {
    /// The name in messages: that of the member.
    pub name: String,
    /// The cluster's own directory, created when missing: configurations, logs, data.
    pub dir: PathBuf,
    /// The number of brokers. Each is also a controller. Their ids begin at 1.
    pub brokers: u16,
    /// The version of Kafka.
    pub version: KafkaVersion,
    /// The cluster's id, 22 characters of base64; random by default.
    pub cluster_id: String,
    /// The clients' ports, by broker; free ports when empty.
    pub ports: Vec<u16>,
    /// The protocol of the listener for clients: `PLAINTEXT`, `SASL_PLAINTEXT`, `SSL`, `SASL_SSL`. The
    /// settings that it needs go into `config`.
    pub protocol: String,
    /// Further lines of server.properties. They override the earlier ones.
    pub config: Vec<String>,
    /// Arguments of the tool that formats the directories: SCRAM users, for instance.
    pub format: Vec<String>,
    /// The ACLs that the cluster gets when it starts.
    pub acls: Vec<Acl>,
    /// Environment variables of the brokers.
    pub env: Vec<(String, String)>,
    /// Memory and compiler of the brokers' JVMs.
    pub jvm: Jvm,
    /// The hosts of the brokers, by id. Brokers without a host of their own run at the first one. All run on
    /// 127.0.0.1 when empty.
    pub hosts: Vec<Host>,
}

impl KafkaOptions {
    /// One small broker on a free port, without login or encryption.
    pub fn new(name: impl Into<String>, dir: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            dir: dir.into(),
            brokers: 1,
            version: KafkaVersion::V4_4,
            cluster_id: random_id(),
            ports: Vec::new(),
            protocol: "PLAINTEXT".to_owned(),
            config: Vec::new(),
            format: Vec::new(),
            acls: Vec::new(),
            env: Vec::new(),
            jvm: Jvm::small(),
            hosts: Vec::new(),
        }
    }

    /// Sets the number of brokers. Topics have a replica on each, and a write needs a majority of them.
    pub fn set_brokers(&mut self, count: u16) {
        self.brokers = count;
        let keys = ["min.insync.replicas", "transaction.state.log.min.isr"];
        self.config.extend(keys.map(|key| format!("{key}={}", count / 2 + 1)));
    }

    /// Requires logins, and gives only [`Acl::listed_in_manual`] and [`Acl::for_applications`] for these topics.
    pub fn require_logins(&mut self, topics: &[&str]) {
        self.authorize(&[(NODE_USER, PASSWORD), (APP_USER, PASSWORD)], &[]);
        self.acls.extend([Acl::listed_in_manual(topics), Acl::for_applications(topics)].concat());
    }

    /// Requires clients to log in with SCRAM-SHA-512 as one of these users, given with their passwords, and
    /// enables an authorizer. The users in `supers` may do everything, and so may the brokers.
    pub fn authorize(&mut self, users: &[(&str, &str)], supers: &[&str]) {
        let all: Vec<String> =
            iter::once(&"ANONYMOUS").chain(supers).map(|user| format!("User:{user}")).collect();
        "SASL_PLAINTEXT".clone_into(&mut self.protocol);
        self.config.extend([
            "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
            "listener.name.client.scram-sha-512.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required;"
                .to_owned(),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            format!("super.users={}", all.join(";")),
        ]);
        for (user, password) in users {
            let user = format!("SCRAM-SHA-512=[name={user},password={password}]");
            self.format.extend(["--add-scram".to_owned(), user]);
        }
    }
}

/// A cluster that this process started. Dropping it kills its brokers.
#[derive(Debug)]
pub struct KafkaCluster {
    name: String,
    cluster_id: String,
    brokers: Vec<Broker>,
}

impl KafkaCluster {
    /// Starts all brokers at once and waits until each of them serves.
    ///
    /// # Errors
    /// When Kafka is not installed or a broker does not start; the message has the end of the broker's log.
    pub async fn start(options: KafkaOptions) -> Result<Self> {
        ensure!(options.brokers > 0, "a cluster needs a broker");
        let given = options.ports.iter().copied().map(Some).chain(std::iter::repeat(None));
        let ports = given.take(options.brokers.into()).map(ports_of).collect::<Result<Vec<_>>>()?;
        let ids = 1..=i32::from(options.brokers);
        let mut brokers = ids.map(|id| Broker::prepare(&options, id, &ports)).collect::<Result<Vec<_>>>()?;
        for broker in &brokers {
            broker.format().await?;
        }
        for broker in &mut brokers {
            broker.spawn()?;
        }
        let cluster = Self { name: options.name, cluster_id: options.cluster_id, brokers };
        cluster.wait_ready().await?;
        Box::pin(cluster.allow(&options.acls)).await?;
        Ok(cluster)
    }

    /// The name given in the options.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The cluster id that the brokers report.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// `host:port` of each broker, for clients.
    pub fn bootstrap(&self) -> Vec<String> {
        self.brokers.iter().map(|broker| broker.address().to_owned()).collect()
    }

    /// `host:port` of each broker's listener for other brokers, which has no login. For tests that observe
    /// the cluster.
    pub fn internal_bootstrap(&self) -> Vec<String> {
        self.brokers.iter().map(|broker| broker.internal_address().to_owned()).collect()
    }

    /// All its brokers, by id.
    pub fn brokers(&self) -> &[Broker] {
        &self.brokers
    }

    /// One broker by its id, from 1.
    pub fn broker(&self, id: i32) -> Result<&Broker> {
        self.brokers
            .iter()
            .find(|broker| broker.id() == id)
            .ok_or_else(|| anyhow!("{} has no broker {id}", self.name))
    }

    /// One broker by its id, to start it again.
    pub fn broker_mut(&mut self, id: i32) -> Result<&mut Broker> {
        self.brokers
            .iter_mut()
            .find(|broker| broker.id() == id)
            .ok_or_else(|| anyhow!("there is no broker {id}"))
    }

    /// SIGKILL for every broker; returns when all have ended.
    pub fn kill(&self) -> Result<()> {
        self.brokers.iter().try_for_each(Broker::kill)
    }

    /// SIGSTOP for every broker.
    pub fn freeze(&self) -> Result<()> {
        self.brokers.iter().try_for_each(Broker::freeze)
    }

    /// SIGCONT for every broker.
    pub fn thaw(&self) -> Result<()> {
        self.brokers.iter().try_for_each(Broker::thaw)
    }

    /// Kills the brokers that still run, starts all again with their data, and waits until each serves.
    pub async fn restart(&mut self) -> Result<()> {
        for broker in &mut self.brokers {
            broker.spawn()?;
        }
        self.wait_ready().await
    }

    /// Waits until the log of each broker says that it serves.
    pub async fn wait_ready(&self) -> Result<()> {
        try_join_all(self.brokers.iter().map(Broker::wait_ready)).await.map(drop)
    }
}

fn ports_of(client: Option<u16>) -> Result<BrokerPorts> {
    let [internal, controller] = ports::free_many()?;
    Ok(BrokerPorts { client: client.map_or_else(ports::free, Ok)?, internal, controller })
}

/// An id of 16 bytes, as base64 without padding. It must not begin with a dash, which tools would take for an
/// option.
fn random_id() -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut random = rand::rng();
    let mut id = String::from("P");
    for _ in 0..20 {
        id.push(char::from(DIGITS[random.random_range(0..DIGITS.len())]));
    }
    // The last digit has only two bits of the id.
    id.push('A');
    id
}
