pub(super) mod backup;
pub(super) mod hosts;
mod kafka;
mod layout;

use super::dry_run::{self, DryRun};
use crate::args::duration;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::screen::units::millis;
use crate::show::access::ChangedReport;
use clap::{Args, ValueEnum};
use layout::{Host, Layout};
use primacy_config::GroupsFile;
use primacy_core::view::SafetyTimes;
use primacy_core::{Address, Profile, Rpo, SiteName, Timings};
use primacy_rules::decide::check::forecast;
use std::path::PathBuf;
use std::time::Duration;

/// Writes a directory for each host, with its configuration, certificates and passwords
///
/// By default the sites get one Redis group that loses no acknowledged write. Or choose a scenario, or give your
/// objectives. The command says what they cost, and refuses those that no setting meets.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy init --sites east=10.0.0.1,north=10.0.1.1,west=10.0.2.1
  primacy init --sites east=10.0.0.1,west=10.0.2.1 --arbiter north=10.0.1.1
  primacy init --scenario trading --sites east=10.0.0.1,north=10.0.1.1,west=10.0.2.1
  primacy init --rto 10s --rpo 1s --rtt 40ms --sites east=10.0.0.1,north=10.0.1.1,west=10.0.2.1")]
pub(crate) struct InitArgs {
    /// A typical use
    #[arg(long, value_name = "NAME", conflicts_with_all = ["rto", "rpo"])]
    scenario: Option<Scenario>,

    /// With --scenario active-active: also a Kafka group for each of the first two sites, on the clusters of both
    #[arg(long, requires = "scenario")]
    kafka: bool,

    /// Three sites or more, the main one first, each with the host of its node and servers; name a site twice for two hosts
    #[arg(long, value_name = "SITE=HOST,...", value_delimiter = ',', value_parser = site, required = true)]
    sites: Vec<(SiteName, Address)>,

    /// A site that gets a node and no data, as beside two data centres; with its host, unless --sites has that
    #[arg(long, value_name = "SITE[=HOST]", value_parser = site_or_host)]
    arbiter: Option<(SiteName, Option<Address>)>,

    #[arg(skip)]
    layout: Layout,

    /// The longest time without writes
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "rpo")]
    rto: Option<Duration>,

    /// The most that may be lost: a size or a duration
    #[arg(long, value_name = "AMOUNT", requires = "rto")]
    rpo: Option<Rpo>,

    /// The longest round trip between the sites
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "30ms")]
    rtt: Duration,

    /// Where the files go
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,

    /// Let the Redis servers speak no TLS; their data and passwords then cross the network in the clear
    #[arg(long)]
    plain_servers: bool,

    /// Create no certificates at all; every program that reaches a node can then do everything
    #[arg(long)]
    no_tls: bool,

    /// Do nothing if the files exist already
    #[arg(long)]
    keep: bool,

    #[command(flatten)]
    backup: backup::BackupOptions,

    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Scenario {
    /// Orders in Redis, of which none may be lost.
    Trading,
    /// A feature store that must answer fast.
    Recommendation,
    /// The state of devices in Redis, and their events in Kafka.
    SmartCity,
    /// Features in Redis, and a model endpoint that follows them.
    ModelServing,
    /// One Redis group for each site, at home there and readable at every site.
    ActiveActive,
}

/// The ports of the first Redis group. Each further group has the next ones.
pub(super) const SERVER_PORT: u16 = 6379;
const GATE_PORT: u16 = 6400;
/// The line of a group whose members are at two sites.
pub(super) const DEGRADE_LINE: &str = "on_no_site = \"degrade\"  # one site that is left serves without a second copy; \"refuse\" stops writes then\n";

pub(super) fn site(text: &str) -> Result<(SiteName, Address), String> {
    let (site, host) = text.split_once('=').ok_or("write SITE=HOST, such as east=10.0.0.1")?;
    Ok((site.parse::<SiteName>().map_err(|e| e.to_string())?, self::host(host)?))
}

/// The address of the node on a host.
pub(super) fn host(text: &str) -> Result<Address, String> {
    let host = text.trim_matches(['[', ']']);
    let without_zone = host.split_once('%').map_or(host, |(address, _)| address);
    if host.contains([':', '[', ']']) && without_zone.parse::<std::net::Ipv6Addr>().is_err() {
        return Err("write the host alone, without a port, such as 10.0.0.1 or fd00::1".to_owned());
    }
    let address = Address { host: host.to_owned(), port: 7101, tls: false }.authority().parse::<Address>();
    address.map_err(|e| e.to_string())
}

pub(super) fn site_or_host(text: &str) -> Result<(SiteName, Option<Address>), String> {
    if text.contains('=') {
        return site(text).map(|(site, at)| (site, Some(at)));
    }
    Ok((text.parse::<SiteName>().map_err(|error| error.to_string())?, None))
}

pub(crate) fn run(args: InitArgs, screen: Screen) -> Result<(), Failure> {
    let args = &InitArgs { layout: Layout::new(&args.sites, args.arbiter.as_ref())?, ..args };
    if args.kafka && args.scenario != Some(Scenario::ActiveActive) {
        return Err(Failure::usage("--kafka is for the scenario active-active")
            .remedy("remove --kafka; the scenario smart-city has one Kafka group"));
    }
    let sites_max = usize::from(GATE_PORT - SERVER_PORT);
    if args.scenario == Some(Scenario::ActiveActive) && args.layout.data_sites().count() > sites_max {
        return Err(Failure::usage("the ports of the servers would reach those of the gates")
            .remedy(format!("name at most {sites_max} sites")));
    }
    let (word, profile) = match args.rtt.as_millis() {
        0..=5 => ("lan", Profile::Lan),
        6..=50 => ("continent", Profile::Continent),
        51..=100 => ("wan", Profile::Wan),
        _ => {
            return Err(
                Failure::usage("no profile has round trips above 100 ms").remedy("choose closer sites")
            );
        }
    };
    let timings = Timings::of(profile);
    let groups = args.groups(&timings);
    let mut lines = args.costs(&groups, &timings)?;
    let files = hosts::files(args, &groups, word)?;
    let existing: Vec<_> =
        files.iter().map(|file| args.dir.join(&file.path)).filter(|path| path.exists()).collect();
    // Earlier releases wrote fewer files.
    let is_complete = files.iter().all(|file| {
        ["/app.password", "/server/server.", "/client-exporter."]
            .iter()
            .any(|later| file.path.contains(later))
            || args.dir.join(&file.path).exists()
    });
    match existing.first() {
        None if args.dry_run.is_set => {
            for path in files.iter().map(|file| args.dir.join(&file.path)) {
                path.parent()
                    .map_or(Ok(()), dry_run::check_creatable)
                    .map_err(|error| super::cert::unwritten(&path, &error))?;
                lines.push(format!("would write {}", path.display()));
            }
        }
        None => {
            lines.extend(hosts::write(&args.dir, &files)?);
            lines.extend(args.client_urls());
            lines.push(args.backup.advice(&args.dir));
        }
        Some(_) if args.keep && is_complete => {
            lines = vec!["the files exist, and stay as they are".to_owned()];
        }
        Some(path) => {
            return Err(
                Failure::usage(format!("{} exists", path.display())).remedy("name another directory: --dir")
            );
        }
    }
    if args.dry_run.is_set {
        return dry_run::show(lines, screen);
    }
    lines.push("Next, on each host: install the package, copy the directory of its site there, and run its `setup` as root".to_owned());
    ChangedReport { changes: lines, token: None }.show(screen)
}

impl InitArgs {
    fn has_tls_servers(&self) -> bool {
        !(self.no_tls || self.plain_servers)
    }

    /// A line for each Redis group.
    fn client_urls(&self) -> Vec<String> {
        let (password, authority) = (self.dir.join("app.password"), self.dir.join("admin/ca.crt"));
        let line = |(port, group): (u16, String)| {
            let gate = self
                .layout
                .with_data()
                .next()
                .map_or_default(|host| Address { port, ..host.at.clone() }.authority());
            let with_tls = format!(
                ", or from another site to rediss://{gate} with the authority {}",
                authority.display()
            );
            format!(
                "{group}: applications connect to the gate of their site, such as redis://{gate}{}; their password is in {}",
                if self.no_tls { "" } else { &with_tls },
                password.display()
            )
        };
        (GATE_PORT..).zip(self.redis_groups()).map(line).collect()
    }

    /// The names of the Redis groups. The n-th is at home at the n-th site.
    fn redis_groups(&self) -> Vec<String> {
        let name = match self.scenario {
            Some(Scenario::Trading) => "orders",
            Some(Scenario::Recommendation | Scenario::ModelServing) | None => "features",
            Some(Scenario::SmartCity) => "devices",
            Some(Scenario::ActiveActive) => {
                return self.layout.data_sites().map(|host| format!("users-{}", host.site)).collect();
            }
        };
        vec![name.to_owned()]
    }

    fn redis_group(&self, n: u16, name: &str, timings: &Timings) -> String {
        let (seconds, rpo) = match self.scenario {
            Some(Scenario::Trading) | None => (10, Rpo::Bytes(0)),
            Some(Scenario::Recommendation | Scenario::ModelServing | Scenario::ActiveActive) => {
                (10, Rpo::Ms(1_000))
            }
            Some(Scenario::SmartCity) => (30, Rpo::Ms(5_000)),
        };
        let (rto, rpo) = (
            humantime::format_duration(self.rto.unwrap_or(Duration::from_secs(seconds))),
            self.rpo.unwrap_or(rpo),
        );
        let is_held =
            !self.rpo.is_some_and(|rpo| SafetyTimes::of(timings.lease_ttl).keeps_without_second_site(rpo));
        let durability = if !is_held {
            "durability = \"local\"  # replies wait for no other site; a site that is cut off loses the writes of some seconds\n"
        } else if self.layout.data_sites().count() < 3 {
            DEGRADE_LINE
        } else {
            ""
        };
        let own = match self.scenario {
            Some(Scenario::Trading) => {
                "approvals  = 2        # a loss or a lower setting needs two users; needs [tls]\n"
            }
            Some(Scenario::ActiveActive) => {
                "failback   = \"10m\"    # the group returns to its home once that has been healthy for so long\n"
            }
            Some(Scenario::Recommendation | Scenario::SmartCity | Scenario::ModelServing) | None => "",
        };
        format!(
            "# Clients write through the gate at their site, port {}. A member at each site keeps a standby when one is lost.\n\
             [[redis]]\nname       = \"{name}\"\nrto        = \"{rto}\"\nrpo        = \"{rpo}\"\n\
             entrance   = \"gate\"   # no client connects to a server itself, so a lost site is replaced sooner\n{durability}{own}{}{}",
            GATE_PORT + n,
            self.backup.group_line(),
            self.members("redis", self.layout.with_data(), n, |at| format!(
                "address  = \"{}{}\"",
                if self.has_tls_servers() { "rediss://" } else { "" },
                at(SERVER_PORT + n)
            ))
        )
    }

    fn groups(&self, timings: &Timings) -> String {
        let redis: Vec<String> =
            (0..).zip(self.redis_groups()).map(|(n, name)| self.redis_group(n, &name, timings)).collect();
        let redis = redis.join("\n");
        let more = match self.scenario {
            Some(Scenario::ActiveActive) if self.kafka => kafka::groups(self),
            Some(Scenario::SmartCity) => format!(
                "\n# Clients bootstrap at the gates, port 9100.\n[[kafka]]\nname     = \"events\"\ntopics   = [\".*\"]\nrto      = \"30s\"\nrpo      = \"5s\"\n\
                 failover = \"automatic\"\n{}",
                self.members("kafka", self.layout.data_sites().take(2), 0, |at| format!(
                    "bootstrap = [\"{}\"]",
                    at(9092)
                ))
            ),
            Some(Scenario::ModelServing) => format!(
                "\n# Clients call the gates, port 8400.\n[[endpoint]]\nname  = \"model\"\nrto   = \"10s\"\nafter = [\"features\"]  # an evacuation moves its data first\n{}",
                self.members("endpoint", self.layout.with_data(), 0, |at| format!(
                    "address  = \"{}\"\nprobe    = \"http:/healthz\"",
                    at(8000)
                ))
            ),
            Some(Scenario::Trading | Scenario::Recommendation | Scenario::ActiveActive) | None => {
                String::new()
            }
        };
        let grant = if self.no_tls {
            ""
        } else {
            "\n# The certificate in admin/.\n[[grant]]\nidentity = \"admin\"\nrole     = \"admin\"\n"
        };
        format!(
            "{redis}{more}{grant}\n# Practise once a month, in a quiet hour.\n[[drill]]\ngroups = [\"*\"]\nevery  = \"30d\"\nwindow = \"Sun 03:00-05:00 UTC\"\n"
        )
    }

    /// The members on these hosts, at home at the site with the number `home`.
    fn members<'a>(
        &self,
        kind: &str,
        hosts: impl Iterator<Item = &'a Host>,
        home: u16,
        lines: impl Fn(&dyn Fn(u16) -> String) -> String,
    ) -> String {
        let home = self.layout.data_sites().nth(home.into()).map(|host| &host.site);
        // With equal priorities a failover stays at its site, and the first member is the home.
        let are_equal = self.layout.has_second_hosts();
        let mut hosts: Vec<&Host> = hosts.collect();
        hosts.sort_by_key(|host| are_equal && Some(&host.site) != home);
        let member = |Host { member, site, at, .. }: &Host| {
            let lines = lines(&|port| Address { port, ..at.clone() }.authority());
            let priority = if are_equal || Some(site) == home { 100 } else { 50 };
            format!(
                "\n[[{kind}.member]]\nname     = \"{member}\"\nsite     = \"{site}\"\n{lines}\npriority = {priority}\n"
            )
        };
        hosts.into_iter().map(member).collect::<Vec<_>>().concat()
    }

    /// Refuses an objective that these groups would miss.
    fn costs(&self, groups: &str, timings: &Timings) -> Result<Vec<String>, Failure> {
        let groups = GroupsFile::parse(groups)
            .map_err(|problems| super::invalid_file("groups.toml".as_ref(), &problems))?;
        let mut lines = Vec::new();
        for group in groups {
            let loses_leader = true;
            let faults = forecast::faults(
                &group,
                forecast::KeptOpenBy::intended(&group),
                forecast::SilentFence::intended(&group),
                timings,
                self.rtt,
                loses_leader,
                &[],
            );
            let words: Vec<String> =
                faults.iter().map(|f| format!("{} {}", f.fault, millis(f.ms.unwrap_or(0) as f64))).collect();
            if let Some(longest) =
                faults.iter().filter_map(|fault| fault.ms).max().filter(|ms| Some(*ms) > group.policy.rto_ms)
            {
                let message = format!("no safe setting meets that rto: {}", words.join(", "));
                return Err(Failure::usage(message)
                    .remedy(format!("choose --rto {}s, or closer sites", longest.div_ceil(1_000))));
            }
            let is_held = group.durability() == primacy_core::Durability::Site;
            let latency = if is_held {
                format!("; each write takes {} more", millis(self.rtt.as_secs_f64() * 1e3))
            } else {
                String::new()
            };
            lines.push(format!(
                "{}: {} members{latency}; recovery takes about: {}",
                group.name,
                group.members.len(),
                words.join(", ")
            ));
            lines.extend(group.may_degrade().then(|| {
                format!(
                    "{}: writes go on after the loss of any one site, which takes no acknowledged write. While one data \
                     centre is alone, it serves without a second copy: if it is lost too, so are those writes. To stop \
                     writes instead, set on_no_site = \"refuse\" in groups.toml",
                    group.name
                )
            }));
        }
        Ok(lines)
    }

    fn node(&self, id: u32, Host { site, at, is_arbiter, .. }: &Host, profile: &str) -> String {
        let any = if at.host.contains(':') { "[::]" } else { "0.0.0.0" };
        let peers = self.layout.0.iter().zip(1..).map(|(Host { site, at, .. }, id)| {
            format!("\n[[cluster.peer]]\nid      = {id}\nsite    = \"{site}\"\naddress = \"{at}\"\n")
        });
        let gate =
            |group: &str, port| format!("\n[[gate]]\ngroup  = \"{group}\"\nlisten = \"{any}:{port}\"\n");
        let reads = match self.scenario {
            Some(Scenario::ActiveActive) => {
                "reads  = \"session\"  # the member at this site answers reads; keep each client at one gate\n"
            }
            Some(
                Scenario::Trading | Scenario::Recommendation | Scenario::SmartCity | Scenario::ModelServing,
            )
            | None => "",
        };
        let own = format!("cert_file = \"certs/node-{id}.crt\"\nkey_file  = \"certs/node-{id}.key\"\n");
        let (of_login, of_members) = if self.has_tls_servers() {
            let for_members = own.lines().map(|line| format!("member_{line}\n")).collect::<Vec<_>>().concat();
            (format!("ca_file   = \"certs/ca.crt\"\n{own}"), for_members)
        } else {
            Default::default()
        };
        let of_gate = if self.no_tls {
            String::new()
        } else {
            format!("{own}{of_members}plain_clients = true  # without this line, clients must speak TLS\n")
        };
        let redis =
            (GATE_PORT..).zip(self.redis_groups()).map(|(port, group)| gate(&group, port) + reads + &of_gate);
        let more = match self.scenario {
            Some(Scenario::SmartCity) => {
                format!("{}ports  = \"9200-9215\"\nannounce = \"{}\"\n", gate("events", 9100), at.host)
            }
            Some(Scenario::ActiveActive) if self.kafka => kafka::gates(self, &at.host, gate),
            Some(Scenario::ModelServing) => gate("model", 8400),
            Some(Scenario::Trading | Scenario::Recommendation | Scenario::ActiveActive) | None => {
                String::new()
            }
        };
        let (role, backup, gates) = if *is_arbiter {
            ("arbiter   = true  # votes and observes, and gets no data\n", String::new(), String::new())
        } else {
            ("", self.backup.node_lines(), redis.chain([more]).collect())
        };
        let passwords = self.redis_groups().into_iter().map(|group| {
            format!("\n[[passwords.{group}.user]]\nname          = \"default\"\npassword_file = \"app.password\"\n")
        });
        let passwords = passwords.collect::<Vec<_>>().concat();
        let (open, tls) = if self.no_tls {
            (
                "open      = true  # every program that reaches this node can command the cluster\n",
                String::new(),
            )
        } else {
            ("", format!("\n[tls]\nca_file   = \"certs/ca.crt\"\ncrl_file  = \"certs/ca.crl\"\n{own}"))
        };
        format!(
            "[node]\nid        = {id}\nsite      = \"{site}\"\n{role}{open}data_dir  = \"/var/lib/primacy\"\nlisten    = \"{any}:7101\"\nadvertise = \"{at}\"\n\
             witness   = \"{any}:7102\"\nhttp      = \"{any}:7103\"\ngroups_file = \"groups.toml\"  # applied when it changes\n\
             # sentinel = \"{any}:26379\"  # for clients of Redis Sentinel\n\n\
             [cluster]\nname    = \"prod\"\nprofile = \"{profile}\"  # for round trips of {} ms\n{}\n\
             [redis.default]\nusername      = \"primacy\"\npassword_file = \"redis.password\"\n{of_login}{passwords}{tls}{backup}{gates}",
            self.rtt.as_millis(),
            peers.collect::<Vec<_>>().concat()
        )
    }
}
